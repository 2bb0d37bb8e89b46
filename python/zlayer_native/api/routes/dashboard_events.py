"""Handler of `/api/v1/dashboard/events`: a search of the event log, newest first."""

import asyncio
from typing import Annotated, NotRequired, TypedDict

from pydantic import Field
from starlette.requests import Request

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard import paging
from zlayer_native.api.messages import fields, parsing
from zlayer_native.api.messages.answers import Json
from zlayer_native.api.routes.events import CLASSES
from zlayer_native.api.security import access
from zlayer_native.model.generated.views import Event, EventClass, EventKind
from zlayer_native.model.scalars.projects import shown

#: Events that one request scans, and that it reads in one batch. A full scan takes about 50 ms.
SEARCHED_MAX, _BATCH = 10_000, 500

#: Maximum number of cached searches: one for each stream that may be open.
_CACHED_MAX = 64


class EventSearch(parsing.Parameters):
    """Which events to find."""

    #: Only revisions below this one; pass `next_before` from the previous page.
    before: Annotated[int, fields.Whole(0, fields.ID_MAX)] = fields.ID_MAX
    #: Maximum number of events per page.
    limit: Annotated[int, fields.Whole(1, paging.LIMIT_MAX)] = paging.LIMIT_DEFAULT
    #: Only events in one of these classes.
    classes: fields.SomeOf[EventClass] = Field(alias="class", default_factory=list)
    #: Only events of one of these kinds.
    kind: list[Annotated[EventKind, fields.Expected("a kind of event, such as suspect")]] = Field(
        default_factory=list
    )
    #: Only events about this node.
    node_id: Annotated[int | None, fields.Whole(1, fields.ID_MAX)] = None
    #: Only events about this service.
    service: fields.QualifiedOrEmpty = ""
    #: Only events with this text in a name, the detail or the actor (case-insensitive).
    q: paging.Text = ""

    def matches(self, event: Event) -> bool:
        """Return whether an event of the wanted classes passes the other filters."""
        texts = [event["node_name"], event["service"], event["detail"], event["actor"]]
        texts += [shown(event["service"]), event.get("text") or ""] if self.q else []
        return (
            self.node_id in (None, event["node_id"])
            and self.service in ("", event["service"])
            and (not self.kind or event["kind"] in self.kind)
            and (not self.q or self.q.lower() in "\n".join(texts).lower())
        )


class EventsFound(TypedDict):
    """Events, newest first."""

    items: list[Event]
    #: Pass as `before` to continue, even if this page is empty; null at the end of the log.
    next_before: int | None
    #: The names in `service` of the `service_changed` events that belong to existing jobs.
    jobs: NotRequired[list[str]]


class DashboardEvents:
    """Handler of event searches. A repeated search reads only the new events."""

    def __init__(self) -> None:
        #: By project and query: the newest revision at the time, and the result. Least recently
        #: used first.
        self._cache: dict[str, tuple[int, EventsFound]] = {}

    async def index(self, request: Request, query: EventSearch) -> Json[EventsFound]:
        """Search the event log, newest first. One request scans at most 10,000 events."""
        core, key = access.core(request), f"{access.explicit_project(request)}?{request.url.query}"
        newest = min(parse(core.events(0, 1))["revision"], max(query.before - 1, 0))
        revision, page = self._cache.pop(key, (0, None))
        if page is None or not 0 <= newest - revision <= _BATCH:
            page = await self._search(core, query, newest + 1)
        else:
            new = self._read(core, query, revision, newest + 1, _BATCH)
            found = [*filter(query.matches, new), *page["items"]]
            page = _page(query, found, page["next_before"])
        self._cache[key] = newest, page
        if len(self._cache) > _CACHED_MAX:
            del self._cache[next(iter(self._cache))]
        changed = {
            event["service"] for event in page["items"] if event["kind"] == "service_changed"
        }
        jobs = [name for name in sorted(changed) if _is_job(core, name)]
        return Json({**page, "jobs": jobs} if jobs else page)

    async def _search(self, core: Server, query: EventSearch, before: int | None) -> EventsFound:
        found: list[Event] = []
        searched, count = 0, query.limit + 1  # Without a filter the first read is enough.
        while before is not None and len(found) <= query.limit and searched < SEARCHED_MAX:
            events = self._read(core, query, 0, before, count)
            found += filter(query.matches, events)
            before = events[-1]["revision"] if len(events) == count else None
            searched, count = searched + count, _BATCH
            await asyncio.sleep(0)
        return _page(query, found, before)

    def _read(
        self, core: Server, query: EventSearch, after: int, before: int, count: int
    ) -> list[Event]:
        """Return the newest events of the wanted classes between two revisions, newest first."""
        classes = [name for name in CLASSES if name in query.classes]
        return parse(core.events(after, count, classes, before=before))["items"][::-1]


def _is_job(core: Server, name: str) -> bool:
    spec = core.service_spec(name, 0)
    return spec is not None and bool(parse(spec).get("job"))


def _page(query: EventSearch, found: list[Event], next_before: int | None) -> EventsFound:
    items = paging.truncate_to_size_limit(found[: query.limit])
    is_truncated = len(items) < len(found)
    return {"items": items, "next_before": items[-1]["revision"] if is_truncated else next_before}
