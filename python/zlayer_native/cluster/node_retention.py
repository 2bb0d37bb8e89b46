"""Removal of workers that have been gone for long: `cluster.node_retention`.

Only the leader removes, and it takes its time: a machine that starts together with its servers has
to have its chance, and a clock that is wrong for a while must not cost a node.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterator
from datetime import UTC, datetime

from zlayer_native._bridge.documents import parse
from zlayer_native._bridge.generated.views import Node, NodeState
from zlayer_native._bridge.server import Server
from zlayer_native.errors import Refused, ZLayerError
from zlayer_native.log import get_logger
from zlayer_native.operations.nodes import NodeOperations
from zlayer_native.supervision import restarted

#: Seconds between two looks. Chosen: a retention is hours or days.
_LOOK_SECS = 60.0
#: Seconds that a leader waits before its first removal, where the retention is not shorter.
_SETTLED_SECS = 3600.0
#: Nodes of one look. Chosen: the log takes their removal within a second.
_NODES_MAX = 1000

_GONE: list[NodeState] = ["Left", "Unreachable"]

_log = get_logger(__name__)


class _Leadership:
    """Time since this server came to lead, by a clock that does not jump.

    Args:
        term: the term that it leads for.
        began_s: the cluster's time at its begin, in Unix seconds.
        monotonic: a clock in seconds.
    """

    def __init__(self, term: int, began_s: float, monotonic: Callable[[], float]) -> None:
        self.term = term
        self._began_s = began_s
        self._monotonic = monotonic
        self._start = monotonic()

    @property
    def age_s(self) -> float:
        """Seconds since the begin."""
        return self._monotonic() - self._start

    def now_s(self, cluster_time_s: float) -> float:
        """Return the cluster's time without what it has jumped ahead since the begin."""
        return min(cluster_time_s, self._began_s + self.age_s)


@restarted("removal of nodes that are gone")
async def remove_gone_nodes(
    core: Server,
    node_id: int,
    retention_secs: int,
    *,
    sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    monotonic: Callable[[], float] = time.monotonic,
) -> None:
    """Remove workers that have been Left or Unreachable for too long, until cancelled.

    Args:
        core: a running core with a control log.
        node_id: id of this server.
        retention_secs: how long they are kept; 0 keeps them for ever.
        sleep: waits for the next look, for tests.
        monotonic: the clock in seconds, for tests.
    """
    leadership: _Leadership | None = None
    #: Nodes that the cluster refuses to remove: each is told of once.
    told: set[int] = set()
    while retention_secs and not core.is_stopped:
        await sleep(min(_LOOK_SECS, retention_secs))
        members = core.members()
        if members["leader"] != node_id:
            leadership = None
            continue
        if leadership is None or leadership.term != members["term"]:
            leadership = _Leadership(members["term"], core.cluster_time_s(), monotonic)
        if leadership.age_s < min(_SETTLED_SECS, retention_secs):
            continue
        try:
            await core.read_barrier()
            for node in _due(core, leadership, retention_secs):
                await core.read_barrier()  # Removals take time, and leaders lose their leadership.
                if core.members()["term"] == leadership.term and _is_still(core, node):
                    await _remove(core, node, node_id, told)
        except ZLayerError as error:
            _log.debug("can't remove departed nodes yet", why=str(error))


def _due(core: Server, leadership: _Leadership, retention_secs: int) -> Iterator[Node]:
    """Yield the workers that have been gone for too long, unless there is doubt about it."""
    status = parse(core.status())
    if not status["clock"]["agreed"] or status["expiry_held"]:
        return
    before_ms = (leadership.now_s(core.cluster_time_s()) - retention_secs) * 1000
    after = 0
    while True:
        page = parse(core.nodes({"after_id": after, "limit": _NODES_MAX, "states": _GONE}))["items"]
        for node in page:
            # A server's node ends with the server: `zlayerd raft remove`.
            if node["role"] == "worker" and node["since_ms"] <= before_ms:
                yield node
        if len(page) < _NODES_MAX:
            return
        after = page[-1]["id"]


def _is_still(core: Server, node: Node) -> bool:
    """Whether a node is as it was listed."""
    content = core.node(node["id"])
    if content is None:
        return False
    now = parse(content)
    is_same = (now["state"], now["since_ms"]) == (node["state"], node["since_ms"])
    return is_same and not now["connected"]


async def _remove(core: Server, node: Node, server_id: int, told: set[int]) -> None:
    """Remove a node, in the name of this setting; tell why one that is refused stays."""
    actor = f"node_retention of server {server_id}"
    since = str(datetime.fromtimestamp(node["since_ms"] / 1000, UTC))
    about = {"node": node["id"], "name": node["name"], "state": node["state"], "since": since}
    if node["state"] == "Unreachable" and node["replicas"]:
        # Their disconnect policy waits for the node, and a removal would overrule it.
        why = "its replicas may still run: once the machine is off, use `zlayerd node remove`"
    else:
        try:
            await NodeOperations(core, actor).remove(node["id"])
        except Refused as error:
            why = str(error)
        else:
            _log.info("removed a node that was gone for longer than node_retention", **about)
            return
    if node["id"] not in told:
        told.add(node["id"])
        _log.warning("can't remove a node that is past node_retention", **about, why=why)
