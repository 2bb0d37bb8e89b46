"""Handlers of `/api/v1/queue` and `/api/v1/accounting`. Any server forwards to the leader."""

from typing import Annotated

from starlette.requests import Request

from zlayer_native.api.dashboard.paging import Text
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.security import access
from zlayer_native.model.generated.queue import QueueView, UsageReport
from zlayer_native.model.jobs.queue import PAGE_MAX


class QueueParameters(parsing.Parameters):
    """Query parameters for filtering and paging the queue."""

    #: Only the work of the token with this name.
    owner: Text = ""
    #: Only work that waits.
    waiting: fields.Switch = False
    #: Number of entries to skip.
    offset: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Maximum number of entries; 0 for the totals alone.
    limit: Annotated[int, fields.Whole(0, PAGE_MAX)] = 100


class AccountingParameters(parsing.Parameters):
    """Query parameters that select the period of a usage report."""

    #: Start time, in Unix milliseconds; by default, all that is kept.
    since_ms: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0


async def queue(request: Request, query: QueueParameters) -> Json[QueueView]:
    """List running and waiting work in the scheduler's order, with each project's totals.

    Without a project, it covers all that the token may see.
    """
    view = await access.core(request).admin_request(
        {
            "queue": {
                "owner": query.owner or None,
                "waiting": query.waiting,
                "offset": query.offset,
                "limit": query.limit,
            }
        }
    )
    view["items"] = access.shown_rows(request, view["items"])
    return Json(view)


async def accounting(request: Request, query: AccountingParameters) -> Json[UsageReport]:
    """Get the CPU, memory and device time that was reserved, by project and owner.

    Without a project, it covers all that the token may see.
    """
    return Json(await access.core(request).admin_request({"usage": {"since_ms": query.since_ms}}))
