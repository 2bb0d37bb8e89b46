"""Implementation of `Cluster` over a core in this process, for the modes that have a log."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from typing import Any

from zlayer_native._bridge.selector import Selector
from zlayer_native._bridge.server import Server
from zlayer_native.cluster.base import Cluster
from zlayer_native.cluster.election import Leadership, campaign
from zlayer_native.cluster.events import EventsCompacted, NodeEvent, events_of_core, follow
from zlayer_native.cluster.jobs.access import ClusterJobs
from zlayer_native.cluster.kv import KV
from zlayer_native.cluster.lifetime import LockLifetime
from zlayer_native.cluster.lock import Duration, Lock
from zlayer_native.cluster.model import LeaderInfo, Node
from zlayer_native.cluster.secrets import ClusterSecrets
from zlayer_native.cluster.services import ClusterServices
from zlayer_native.errors import NoLeader
from zlayer_native.identity.authority import Authority
from zlayer_native.identity.server_certificates import ServerCertificates
from zlayer_native.operations.observing import observe

_PAGE = 1000
#: Seconds between two tries to read while there is no leader. Chosen.
_RETRY_SECS = 0.02


def _nothing() -> None:
    return


class CoreCluster(Cluster):
    """A running server of a cluster.

    Attributes:
        core: the running core.
        authority: the cluster's CA and token signer.
        certificates: those of this server's ports.
    """

    def __init__(
        self,
        mode: str,
        node_id: int,
        core: Server,
        parts: contextlib.AsyncExitStack,
        authority: Authority,
        certificates: ServerCertificates,
        *,
        extra_metrics: Callable[[], dict[str, float]] = dict,
        keep_replicas: Callable[[], None] = _nothing,
    ) -> None:
        """Wrap a running core.

        Args:
            mode: name of the mode.
            node_id: id of this server.
            core: the running core.
            parts: closes all that runs, the core last.
            authority: the cluster's CA and token signer.
            certificates: those of this server's ports.
            extra_metrics: returns counters and gauges beside the core's, in the same form.
            keep_replicas: called before `close`, lets this node's replicas run on after it.
        """
        self.mode = mode
        self.node_id = node_id
        self.core = self._core = core
        self.authority = authority
        self.certificates = certificates
        self.values = KV(core, LockLifetime(core, node_id))
        self.services = ClusterServices(core)
        self.jobs = ClusterJobs(core)
        self.secrets = ClusterSecrets(core, authority.secret_key)
        self.extra_metrics = extra_metrics
        self.keep_replicas = keep_replicas
        self._parts = parts

    def _describe(self) -> str:
        return f"{self.mode} {self.node_id} {self.core.state}"

    def is_leader(self) -> bool:
        """Whether this process leads now; see `Cluster.is_leader`."""
        self.core.check_open()
        return bool(self.core.metrics()["raft_leads"])

    def leader(self) -> LeaderInfo | None:
        """Return the leader; see `Cluster.leader`."""
        self.core.check_open()
        status = json.loads(self.core.status())
        leader = status["leader"]
        if leader is None:
            return None
        known = {item["id"]: item["api_addr"] for item in self.core.members()["items"]}
        return LeaderInfo(leader, known.get(leader, ""), status["term"])

    async def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the members; see `Cluster.nodes`."""
        selects = Selector(selector)
        if stale:
            self.core.check_open()
        else:
            await self.core.read_barrier()
        return (await self._read(selects, asks_leader=not stale))[0]

    async def _read(
        self, selector: Selector, *, asks_leader: bool = True
    ) -> tuple[list[Node], int]:
        """Return all nodes that are selected, and the revision of the oldest page of them."""
        found: list[Node] = []
        revision: int | None = None
        after = 0
        while True:
            page = json.loads(
                self.core.nodes({"after_id": after, "limit": _PAGE, "selector": str(selector)})
            )
            revision = page["revision"] if revision is None else revision
            if asks_leader:
                await observe(self.core, page["items"])
            found += map(Node.of, page["items"])
            if len(page["items"]) < _PAGE:
                return found, revision
            after = page["items"][-1]["id"]
            # Reading a page takes milliseconds; other tasks run before the next one.
            await asyncio.sleep(0)

    async def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], AsyncIterator[NodeEvent | EventsCompacted]]:
        """Return the members and their events; see `Cluster.watch_nodes`."""
        selects = Selector(selector)
        await self.core.read_barrier()
        nodes, revision = await self._read(selects)
        events = follow(
            events_of_core(self.core, revision),
            lambda node: selects.matches(dict(node.labels)),
            [node.id for node in nodes],
        )
        return nodes, events

    async def wait_ready(self, timeout: float | None = None) -> None:
        """Wait for a leader; see `Cluster.wait_ready`."""
        try:
            async with asyncio.timeout(timeout):
                while True:
                    with contextlib.suppress(NoLeader):
                        await self.core.read_barrier()
                        return
                    await asyncio.sleep(_RETRY_SECS)
        except TimeoutError:
            raise NoLeader(f"no leader after {timeout:g} s; {self._missing_servers()}") from None

    def _missing_servers(self) -> str:
        status: dict[str, Any] = json.loads(self.core.status())
        others = status["peers"]
        if not others:
            return "this server belongs to no cluster yet"
        told = (
            f"{other['id']} at {other['raft_addr']}"
            + (f" ({other['refused']})" if other["refused"] else "")
            for other in others
        )
        return f"this server needs a majority with: {', '.join(told)}"

    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Return a lock; see `Cluster.lock`."""
        return Lock(self.core, name, ttl=ttl, wait=wait)

    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign; see `Cluster.elect`."""
        return campaign(self.core, name, ttl)

    async def close(self) -> None:
        """Leave in order; see `Cluster.close`."""
        await self._parts.aclose()
