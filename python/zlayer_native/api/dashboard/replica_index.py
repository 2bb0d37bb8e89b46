"""An index of the replicas on each node, which follows the leader's feed of services."""

from __future__ import annotations

import asyncio
from typing import NamedTuple, TypedDict, cast

from zlayer_native._bridge.server import Server
from zlayer_native.api.dashboard.leader_list import LIST_SECS, ServiceList, not_listed, wait_for
from zlayer_native.api.operations.feeds import services_of_core
from zlayer_native.model.generated.services import ItemChange, ItemOfServiceReplica, ReplicaState
from zlayer_native.system.supervision import restarted

#: Seconds between two parts of the feed. Changes that come meanwhile share one part.
_GAP_SECS = 0.25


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


class ReplicaIndex:
    """The replicas on each node; current while `follow` runs, which also notifies `services`."""

    def __init__(self, core: Server, services: ServiceList) -> None:
        self._core, self._services = core, services
        self._is_whole = asyncio.Event()
        self._on_node: dict[int, dict[int, _Replica]] = {}
        self._node_of: dict[int, int] = {}

    async def wait_until_whole(self) -> None:
        """Wait until all replicas are known.

        Raises:
            Problem: no leader has listed them in time.
        """
        if not await wait_for(self._is_whole, LIST_SECS):
            raise not_listed("replicas")

    def count_on(self, node_id: int) -> int:
        """Return the number of replicas on a node."""
        return len(self._on_node.get(node_id, ()))

    def replicas_on(self, node_id: int) -> list[ReplicaOnNode]:
        """Return the replicas on a node, by service and slot."""
        replicas = sorted(self._on_node.get(node_id, {}).values())
        return [cast("ReplicaOnNode", replica._asdict()) for replica in replicas]

    @restarted("the index of replicas")
    async def follow(self) -> None:
        """Follow the leader's feed of services and replicas."""
        async for part in services_of_core(self._core, (), all_projects=True):
            if part["reset"]:
                self._on_node, self._node_of = {}, {}
            for change in part["changes"]:
                self._take(change)
            self._services.note(change["service"] for change in part["changes"])
            if not part["more"]:
                self._is_whole.set()
                await asyncio.sleep(_GAP_SECS)

    def _take(self, change: ItemChange) -> None:
        fence, item = change["fence"], change["item"]
        if (before := self._node_of.pop(fence, None)) is not None:
            del self._on_node[before][fence]
        if item is not None and "replica" in item:
            one = cast("ItemOfServiceReplica", item)["replica"]
            node_id = self._node_of[fence] = one["node_id"]
            facts = one["slot"], fence, one["version"], one["state"], one["restarts"], one["detail"]
            self._on_node.setdefault(node_id, {})[fence] = _Replica(change["service"], *facts)
