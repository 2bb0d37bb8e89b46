"""Cached copies of the leader's lists of services and of jobs, refreshed in the background."""

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Iterable
from typing import Any, ClassVar, Literal, cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.service_health import ServiceCounts, counts_of
from zlayer_native.api.messages.problem import Problem
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.api.operations.listing import page_of
from zlayer_native.errors import PASSING, ZLayerError
from zlayer_native.model.generated.jobs import JobSummary
from zlayer_native.model.generated.services import ServiceSummary
from zlayer_native.model.views.verdicts import unknown
from zlayer_native.system.supervision import restarted

#: Time limit for a listing, after which the cached list counts as stale.
LIST_SECS = 5.0
#: The health verdict that cached rows get while the leader does not respond.
_STALE = unknown("no leader answers")
_PAGE = 1000

Kind = Literal["services", "jobs"]


class LeaderList[Row: ServiceSummary | JobSummary]:
    """A cached list from the leader, kept current while `list_forever` runs.

    Attributes:
        rows: the items, in order of name.
        revision: the revision at which they were read.
        is_stale: whether the last listing failed.
        listings: number of listings that succeeded.
        was_tried: set once the first listing has succeeded or failed.
    """

    kind: ClassVar[Kind]
    #: The pause between two listings is `_GAP_SECS` plus `_GAP_SECS_PER_ROW` for each row, so that
    #: long lists are refreshed less often.
    _GAP_SECS: ClassVar[float]
    _GAP_SECS_PER_ROW: ClassVar[float]
    #: Seconds to wait for a change after that pause, before refreshing anyway.
    _NEWS_SECS: ClassVar[float]
    #: Errors that make the list stale; others are logged.
    _EXPECTED: ClassVar[tuple[type[Exception], ...]]

    def __init__(self, core: Server) -> None:
        self._core = core
        self.rows: dict[str, Row] = {}
        self.revision = self.listings = 0
        self.is_stale = False
        self.was_tried = asyncio.Event()
        self._has_changes = asyncio.Event()
        #: Names of the changed rows: `_noted` since the last listing started, and `_changed` before
        #: that.
        self._noted: set[str] = set()
        self._changed: set[str] = set()

    def note(self, names: Iterable[str]) -> None:
        """Refresh the list soon, because these rows have changed."""
        self._noted.update(names)
        if self._noted:
            self._has_changes.set()

    def take_changed(self) -> set[str]:
        """Return the names that have changed since the last call; `rows` has the changes."""
        changed, self._changed = self._changed, set()
        return changed

    @restarted("the index of services or jobs")
    async def list_forever(self) -> None:
        """Refresh the list whenever it may have changed, at a limited rate."""
        while True:
            self._has_changes.clear()
            await self._refresh_rows()
            self.was_tried.set()
            await asyncio.sleep(self._GAP_SECS + self._GAP_SECS_PER_ROW * len(self.rows))
            if not self.is_stale:
                await wait_for(self._has_changes, self._NEWS_SECS)

    async def _refresh_rows(self) -> None:
        noted, self._noted = self._noted, set()
        try:
            async with asyncio.timeout(LIST_SECS):
                pages = await self._fetch_pages()
        except self._EXPECTED:
            self._noted |= noted
            self.is_stale = True
            if self.listings:
                self._replace_rows(
                    cast("Row", {**row, "verdict": _STALE}) for row in self.rows.values()
                )
            return
        self._changed |= noted
        self._replace_rows(row for page in pages for row in page["items"])
        self.revision = pages[0]["revision"] if pages else 0
        self.is_stale = False
        self.listings += 1

    async def _fetch_pages(self) -> list[Any]:
        return [page async for page in pages_of(self._core, self.kind, all_projects=True)]

    def _replace_rows(self, listed: Iterable[Row]) -> None:
        rows = {row["name"]: row for row in listed}
        self._changed |= self.rows.keys() - rows.keys()
        self._changed.update(name for name, row in rows.items() if self.rows.get(name) != row)
        self.rows = rows


class ServiceList(LeaderList[ServiceSummary]):
    """The cached services. Refreshed even without changes, as their messages contain deadlines.

    Attributes:
        counts: totals by health; None before the first listing.
    """

    kind = "services"
    _GAP_SECS = 0.25
    _GAP_SECS_PER_ROW = 0.0015
    _NEWS_SECS = 5.0
    _EXPECTED = (*PASSING, TimeoutError)
    counts: ServiceCounts | None = None

    @restarted("the dashboard's watch of services")
    async def note_changes(self) -> None:
        """Watch the services, and note each one that changes or whose replicas change."""
        async for part in services_of_core(self._core, (), all_projects=True, names_only=True):
            changed = (change["service"] for change in part["changes"])
            self.note(self.rows if part["reset"] else changed)
            await asyncio.sleep(self._GAP_SECS)

    def _replace_rows(self, listed: Iterable[ServiceSummary]) -> None:
        super()._replace_rows(listed)
        self.counts = counts_of(self.rows.values())


class JobList(LeaderList[JobSummary]):
    """The jobs. They are polled, because the progress of their tasks causes no events."""

    kind = "jobs"
    _GAP_SECS = 1.0
    _GAP_SECS_PER_ROW = 0.003
    _NEWS_SECS = 0.0
    _EXPECTED = (ZLayerError, TimeoutError)


async def pages_of(
    core: Server, kind: Kind, most: float = math.inf, *, all_projects: bool = False
) -> AsyncIterator[Any]:
    """Yield the leader's pages of services or jobs, until they have more than `most` items.

    With `all_projects` they cover the core's whole scope, and not only `default`.

    Raises:
        NoLeader: no server leads.
    """
    after = ""
    while most >= 0:
        yield (page := await page_of(core, kind, after, _PAGE, all_projects=all_projects))
        if len(page["items"]) < _PAGE:
            return
        after = page["items"][-1]["name"]
        most -= _PAGE


async def wait_for(event: asyncio.Event, secs: float) -> bool:
    """Wait for an event, at most `secs` seconds; return whether it is set."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(secs):
            await event.wait()
    return event.is_set()


def no_listing_problem(what: str) -> Problem:
    """Build the problem for a list that no leader has returned yet."""
    return Problem(503, "no_leader", f"no leader answered, so {what} can't be listed", "try again")
