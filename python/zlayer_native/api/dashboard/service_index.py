"""An index of the services and of the replicas on each node, copied from the leader."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from typing import NamedTuple, TypedDict, cast

from zlayer_native._bridge.generated.services import ItemChange, ItemOfServiceReplica, ReplicaState
from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.service_health import (
    ServiceCounts,
    ServiceRow,
    counts_of,
    list_services,
    row_of,
)
from zlayer_native.cluster.service_watch import services_of_core
from zlayer_native.errors import PASSING
from zlayer_native.supervision import restarted
from zlayer_native.verdicts import unknown

#: Seconds between two listings: at least, and more for each service, which bounds their cost.
_GAP_SECS, _GAP_SECS_PER_SERVICE = 0.25, 0.0015
#: Seconds after which the services are listed without news: their messages name deadlines.
_AGE_SECS = 5.0
#: Seconds that the leader has for a listing before the last one counts as stale.
LIST_SECS = 5.0
#: The verdict on what was listed before the leader stopped answering.
STALE = unknown("no leader answers")


class ReplicaOnNode(TypedDict):
    """A replica that is assigned to a node."""

    service: str
    fence: int
    slot: int
    version: int
    state: ReplicaState
    restarts: int
    detail: str


class _Replica(NamedTuple):
    """A `ReplicaOnNode` in a third of the memory."""

    service: str
    slot: int
    fence: int
    version: int
    state: ReplicaState
    restarts: int
    detail: str


class ServiceIndex:
    """The services as they were last listed; current while `list_forever` and `follow` run.

    Attributes:
        rows: the services, in order of name.
        counts: their sums; None before the first listing.
        is_stale: whether the last listing failed.
        listings: number of listings that succeeded.
        was_followed: set once all replicas are known.
    """

    def __init__(self, core: Server) -> None:
        self._core = core
        self.rows: dict[str, ServiceRow] = {}
        self.counts: ServiceCounts | None = None
        self.is_stale = False
        self.listings = 0
        self._was_listed, self.was_followed = asyncio.Event(), asyncio.Event()
        #: Services that changed: since the last listing began, and until it.
        self._noted: set[str] = set()
        self._changed: set[str] = set()
        self._has_news = asyncio.Event()
        self._on_node: dict[int, dict[int, _Replica]] = {}
        self._node_of: dict[int, int] = {}

    def note(self, names: Iterable[str]) -> None:
        """Have the services listed soon, since these have changed."""
        self._noted.update(names)
        if self._noted:
            self._has_news.set()

    def take_changed(self) -> set[str]:
        """Return the services that have changed since the last call; `rows` has the changes."""
        changed, self._changed = self._changed, set()
        return changed

    async def wait_listed(self, timeout: float = LIST_SECS) -> None:
        """Wait until a listing was tried, at most `timeout` seconds."""
        if not self._was_listed.is_set():
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._was_listed.wait(), timeout)

    def count_on(self, node_id: int) -> int:
        """Return the number of replicas on a node."""
        return len(self._on_node.get(node_id, ()))

    def replicas_on(self, node_id: int) -> list[ReplicaOnNode]:
        """Return the replicas on a node, by service and slot."""
        replicas = sorted(self._on_node.get(node_id, {}).values())
        return [cast("ReplicaOnNode", replica._asdict()) for replica in replicas]

    @restarted("the dashboard's list of services")
    async def list_forever(self) -> None:
        """List the services whenever they have changed, but not too often."""
        while True:
            self._has_news.clear()
            await self._list()
            self._was_listed.set()
            await asyncio.sleep(_GAP_SECS + _GAP_SECS_PER_SERVICE * len(self.rows))
            if not self.is_stale:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._has_news.wait(), _AGE_SECS)

    async def _list(self) -> None:
        noted, self._noted = self._noted, set()
        try:
            async with asyncio.timeout(LIST_SECS):
                rows = await list_services(self._core)
        except (*PASSING, TimeoutError):
            self._noted |= noted
            self.is_stale = True
            if self.counts is not None:
                stale = self.rows.items()
                self._put({name: row_of({**row, "verdict": STALE}) for name, row in stale})  # type: ignore[typeddict-unknown-key]
            return
        self._changed |= noted
        self._put(rows)
        self.is_stale = False
        self.listings += 1

    def _put(self, rows: dict[str, ServiceRow]) -> None:
        self._changed |= self.rows.keys() - rows.keys()
        self._changed.update(name for name, row in rows.items() if self.rows.get(name) != row)
        self.rows, self.counts = rows, counts_of(rows.values())

    @restarted("the dashboard's watch of services")
    async def follow(self) -> None:
        """Follow the leader's feed of services and replicas."""
        async for part in services_of_core(self._core, ()):
            if part["reset"]:
                self._on_node, self._node_of = {}, {}
            for change in part["changes"]:
                self._take(change)
            self.note(change["service"] for change in part["changes"])
            if not part["more"]:
                self.was_followed.set()
                await asyncio.sleep(_GAP_SECS)  # Changes that come meanwhile share one part.

    def _take(self, change: ItemChange) -> None:
        fence, item = change["fence"], change["item"]
        if (before := self._node_of.pop(fence, None)) is not None:
            del self._on_node[before][fence]
        if item is not None and "replica" in item:
            one = cast("ItemOfServiceReplica", item)["replica"]
            self._node_of[fence] = one["node_id"]
            self._on_node.setdefault(one["node_id"], {})[fence] = _Replica(
                change["service"],
                one["slot"],
                fence,
                one["version"],
                one["state"],
                one["restarts"],
                one["detail"],
            )
