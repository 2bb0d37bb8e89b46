"""Async generators that watch the core's events and services, and yield changes in batches."""

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence

from zlayer_native._bridge.server import Server
from zlayer_native.errors import PASSING
from zlayer_native.library.discovery.events import NODE_EVENTS, EventsPart
from zlayer_native.model.generated.admin import ServiceWatchQuery
from zlayer_native.model.generated.services import ServicesNews

#: Number of events in one read.
_PAGE = 500
#: Maximum wait for the next event in seconds, after which the core's state is checked again.
_WAIT_SECS = 60.0
#: Seconds before retrying while there is no leader.
_RETRY_SECS = 0.2


async def watch_core_events(core: Server, after: int) -> AsyncGenerator[EventsPart]:
    """Yield the events above the revision `after`, for as long as the core runs.

    Raises:
        CoreStopped: the core ended.
    """
    while True:
        page = json.loads(core.events(after, _PAGE))
        lost = max(0, page["first_kept"] - after - 1)
        after += lost
        items = [item for item in page["items"] if item["revision"] > after]
        for item in items:
            content = core.node(item["node_id"]) if item["kind"] in NODE_EVENTS else None
            item["node"] = None if content is None else json.loads(content)
        after = items[-1]["revision"] if items else after
        if len(page["items"]) < _PAGE:  # Any remaining events belong to other projects.
            after = max(after, page["revision"])
        if items or lost:
            yield {"items": items, "revision": after, "lost": lost}
        while after >= page["revision"] and await core.wait_revision(after, _WAIT_SECS) <= after:
            if core.failed.done():
                raise core.failed.result()
            if core.is_stopped:
                return


async def services_of_core(
    core: Server,
    names: Sequence[str],
    *,
    all_projects: bool = False,
    port: str | None = None,
    names_only: bool = False,
) -> AsyncGenerator[ServicesNews]:
    """Yield the state of these services, or of all, for as long as the core runs.

    With `all_projects`, also those of other projects that the core shows, by qualified names.
    `port` and `names_only` are described at `ServiceWatchQuery`. Parts have `stale` until the
    watch has caught up with the leader.

    Raises:
        CoreStopped: the core ended.
    """
    core = core if all_projects else core.within(core.project)
    query: ServiceWatchQuery = {
        "after": {"table": 0, "change": 0, "begin": 0},
        "names": [*names],
        "port": port,
        "names_only": names_only,
    }
    wanted = set(names)
    is_stale = False
    while True:
        try:
            part = await core.admin_request({"service_watch": query})
        except PASSING:
            await asyncio.sleep(_RETRY_SECS)
            continue
        # Only the first request, and those with `catch_up`, compare the feed with the leader's.
        is_stale = part.get("stale", False) or (is_stale and not query.get("catch_up"))
        query["after"] = part["position"]
        query["catch_up"] = is_stale and not part["more"]
        changes = [change for change in part["changes"] if not names or change["service"] in wanted]
        part = {**part, "changes": changes}
        if is_stale:
            part["stale"] = True
        yield part
