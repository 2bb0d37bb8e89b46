"""Handler of `/api/v1/services/{name}/logs`: the output of all replicas, merged by time."""

from typing import Annotated

from pydantic import Field
from starlette.requests import Request

from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.operations.logs.cursors import PATTERN
from zlayer_native.api.operations.logs.service_output import read_last_output, read_output
from zlayer_native.api.routes.services import service_name
from zlayer_native.api.security import access
from zlayer_native.model.output.lines import Output

#: Highest number that a slot can have.
_SLOT_MAX = (1 << 32) - 1


class LogsParameters(parsing.Parameters):
    """Query parameters for reading a service's output."""

    #: Only output of the replica in this slot.
    slot: Annotated[int | None, fields.Whole(0, fields.ID_MAX)] = None
    #: Only output of the replica with this fence, even if it has ended.
    fence: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None
    #: With `slot` and `fence`: read that replica on this node, even if the service was removed.
    node_id: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None
    #: Start time, in Unix milliseconds.
    since_ms: Annotated[int, fields.Whole(0, fields.ID_MAX)] = 0
    #: Read the output of the most recently ended replica in each slot.
    previous: fields.Switch = False
    #: Return less output, so that the response stays below 256 KiB.
    brief: fields.Switch = False
    #: The `cursors` from the previous response; the output continues from there.
    cursors: Annotated[
        str, Field(pattern=PATTERN), fields.Expected("the cursors of an earlier response")
    ] = ""


class ServiceLogs:
    """Handler of the output of services."""

    async def show(self, request: Request, query: LogsParameters) -> Json[Output]:
        """Read the next part of a service's output, with the `cursors` to continue from.

        `slot` selects one replica, and `since_ms` a start time. `previous=true` reads the most
        recently ended replica in each slot, such as one that failed during an update.

        A WebSocket at this path gets each part as soon as it is written.
        """
        if query.node_id is not None:
            return Json(await self._read_last(request, query.node_id, query))
        which = query.model_dump(exclude={"node_id"})
        return Json(await read_output(access.core(request), service_name(request), **which))

    async def _read_last(self, request: Request, node_id: int, query: LogsParameters) -> Output:
        if query.slot is None or query.fence is None or query.slot > _SLOT_MAX:
            raise parsing.invalid_field(
                "node_id", "requires the parameters slot and fence, which identify the replica"
            )
        return await read_last_output(
            access.core(request),
            service_name(request),
            query.cursors,
            node_id=node_id,
            slot=query.slot,
            fence=query.fence,
            since_ms=query.since_ms,
            brief=query.brief,
        )
