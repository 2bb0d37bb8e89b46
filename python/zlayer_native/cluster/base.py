"""Interface of a running cluster: what every mode offers."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Coroutine, Generator, Iterable, Mapping
from os import PathLike
from typing import TYPE_CHECKING, Any, ClassVar, TypeAlias

from zlayer_native._bridge.server import Server
from zlayer_native._process_bound import ProcessBound
from zlayer_native._public import public
from zlayer_native.cluster.drain_wait import wait_drained
from zlayer_native.cluster.election import Leadership
from zlayer_native.cluster.events import EventsCompacted, NodeEvent
from zlayer_native.cluster.health import ClusterHealth
from zlayer_native.cluster.jobs.access import ClusterJobs
from zlayer_native.cluster.kv import KV
from zlayer_native.cluster.lock import Duration, Lock, owner
from zlayer_native.cluster.model import LeaderInfo, Node
from zlayer_native.cluster.secrets import ClusterSecrets
from zlayer_native.cluster.services import ClusterServices
from zlayer_native.errors import ZLayerError
from zlayer_native.operations.nodes import NodeOperations

if TYPE_CHECKING:
    from zlayer_native.config import ClusterMode, Config

    #: What says how a process is part of its cluster.
    Configured: TypeAlias = Config | ClusterMode | Mapping[str, Any] | str | PathLike[str]


class ClusterOpening(ProcessBound):
    """What `Cluster.open` returns, for one use: `async with` it, or `await` it."""

    def __init__(self, begin: Callable[[], Coroutine[Any, Any, Cluster]]) -> None:
        self._begin: Callable[[], Coroutine[Any, Any, Cluster]] | None = begin
        self._process = 0
        self._cluster: Cluster | None = None

    def _describe(self) -> str:
        return "not used yet" if self._begin is not None else "used"

    def __await__(self) -> Generator[Any, None, Cluster]:
        """Open the cluster; `close` ends it. Raises as `Cluster.open`."""
        return self._open().__await__()

    async def _open(self) -> Cluster:
        begin, self._begin = self._begin, None
        if begin is None:
            raise ZLayerError(
                "this `Cluster.open(…)` has already been used: call `open` again for a new one"
            )
        self._process = os.getpid()
        self._cluster = await begin()
        return self._cluster

    async def __aenter__(self) -> Cluster:
        return await self._open()

    async def __aexit__(self, *_: object) -> None:
        # A forked child that leaves the block must not end its parent's part.
        if self._cluster is not None and self._process == os.getpid():
            await self._cluster.close()


@public
class Cluster(ProcessBound, ABC):
    """This process as a server of its cluster. Belongs to one event loop.

    Attributes:
        mode: `single-node`, `raft`, `static` or `worker-tier`.
        node_id: id of this process.
        values: the replicated key-value store.
        services: the cluster's services.
        jobs: the cluster's jobs.
        secrets: the secrets of services and jobs.
    """

    mode: str
    node_id: int
    values: KV
    services: ClusterServices
    jobs: ClusterJobs
    secrets: ClusterSecrets
    _core: Server

    #: Set by the module `open`, which knows the modes; they are made of this class.
    opener: ClassVar[Callable[[Configured], Coroutine[Any, Any, Cluster]]]

    def __repr__(self) -> str:
        return f"<Cluster {self._describe()}>"  # Whatever class the mode has.

    def _node_operations(self) -> NodeOperations:
        return NodeOperations(self._core, owner())

    @staticmethod
    def open(config: Configured) -> ClusterOpening:
        """Run this process as a server of the cluster until the block exits.

        `async with Cluster.open("cluster.yaml") as cluster: …`

        Where a block is impractical, as in a notebook, use
        `cluster = await Cluster.open("cluster.yaml")`, and `await cluster.close()` at the end.

        Args:
            config: the whole configuration, or the path of its file, which is read with
                `load_config`; or its `cluster` block alone: state is then kept below the default
                data directory. Either can be a dict in the file's form.

        Raises:
            ConfigError: the configuration is invalid; the message has a line for each problem.
            NotSupported: `Cluster` is not available in this mode, or in the worker role.
            IdentityError: the CA's files, or the data directory, can't be used.
            CoreError: a port or the control log can't be used.
        """
        return ClusterOpening(lambda: Cluster.opener(config))

    @abstractmethod
    def is_leader(self) -> bool:
        """Whether this process is currently the leader.

        Leadership can change before you act on the result. Protect work that must not be done twice
        with the `fence` of a lock or an election.

        Raises:
            Closed: the cluster was closed.
        """

    @abstractmethod
    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none.

        Like `is_leader`, this reads local state, need not be awaited, and can raise `Closed`.
        """

    @abstractmethod
    async def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id.

        Args:
            selector: such as `gpu=a100,zone in (eu-1,eu-2),!spot`; empty selects all.
            stale: return this process's local view immediately, without waiting for all
                acknowledged writes.

        Raises:
            ConfigError: the selector is not valid.
            NoLeader: there is no leader, and `stale` is not set.
        """

    @abstractmethod
    async def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], AsyncIterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events, without a gap.

        A reader that is too slow gets one `EventsCompacted` in place of the events that were
        dropped, and should list the nodes again. Raises as `nodes`.
        """

    async def health(self) -> ClusterHealth:
        """Return the cluster's health, and what needs attention, as `zlayerd status` shows it.

        The leader gives the verdict. Without one it is `down`, after up to three seconds.

        Raises:
            Closed: the cluster was closed.
        """
        return ClusterHealth.of(await self._core.admin_request({"health": {}}))

    async def cordon(self, node_id: int) -> None:
        """Stop placing new replicas on a node; its current replicas keep running.

        Raises:
            NodeNotFound: there is no such node.
            NoLeader: there is no leader.
            OutcomeUnknown: the change may have been made.
        """
        await self._node_operations().cordon(node_id, on=True)

    async def uncordon(self, node_id: int) -> None:
        """Allow new replicas on a node again. Raises as `cordon`."""
        await self._node_operations().cordon(node_id, on=False)

    async def drain(
        self,
        node_id: int,
        *,
        force: bool = False,
        reason: str = "",
        detach: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Move a node's replicas to other nodes, and wait until none is left.

        Nothing new is placed there until `undrain`. Each replica stops once its successor is
        healthy elsewhere. Cancelling stops waiting; the drain continues. Also raises the errors of
        `cordon`.

        Args:
            node_id: id of the node.
            force: stop all replicas at once, without waiting for replacements.
            reason: a note for operators, stored with the node.
            detach: do not wait.
            timeout: longest wait in seconds; None waits indefinitely.

        Raises:
            DrainTimeout: replicas were left after `timeout`; the drain continues.
        """
        await self._node_operations().drain(node_id, on=True, force=force, reason=reason)
        if not detach:
            await wait_drained(self._core, node_id, timeout)

    async def undrain(self, node_id: int) -> None:
        """Stop draining a node, and allow new replicas on it again. Raises as `cordon`."""
        await self._node_operations().drain(node_id, on=False)

    async def label(
        self, node_id: int, labels: Mapping[str, str] | None = None, *, unset: Iterable[str] = ()
    ) -> None:
        """Set labels on a node, and remove the labels whose keys are in `unset`.

        Running replicas stay, except those of `per_node` services that no longer match. Raises as
        `cordon`, and `InvalidRequest` for an invalid label.
        """
        await self._node_operations().label(node_id, labels or {}, unset)

    async def rename(self, node_id: int, name: str) -> None:
        """Change the name of a worker or a client. Names need not be unique.

        The node of a server is named in its configuration. Raises as `cordon`, and `InvalidRequest`
        for an invalid name.
        """
        await self._node_operations().rename(node_id, name)

    @abstractmethod
    async def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it.

        Args:
            timeout: seconds; None waits indefinitely.

        Raises:
            NoLeader: the timeout expired; the message names the servers that do not answer.
        """

    @abstractmethod
    def lock(self, name: str, ttl: Duration = 30, wait: Duration | None = None) -> Lock:
        """Return a cluster-wide lock. If the lock is lost, the block that holds it is cancelled.

        `async with cluster.lock("migrate", ttl=30, wait=5) as lock: …  # lock.fence`

        Args:
            name: name of the lock; 1..256 bytes of printable ASCII.
            ttl: how long the lock stays held if this process dies; seconds, or text such as `30s`;
                from 1 s to 1 h.
            wait: how long to wait for the lock, in the same format as `ttl`; None waits
                indefinitely.
        """

    @abstractmethod
    def elect(self, name: str, ttl: Duration = 15) -> AsyncIterator[Leadership]:
        """Campaign, and yield a leadership each time that this process is elected.

        `async for term in cluster.elect("reports"): async with term: …  # term.fence`

        Only one process is the leader at a time. Campaigns again after a loss, or when the body
        finishes; leave the loop to stop. The body is cancelled when the leadership is lost. The
        loop ends when the program closes the cluster.

        Args:
            name: name of the election; 1..256 bytes of printable ASCII.
            ttl: how long the leadership stays held if this process dies; see `lock`.

        Raises:
            InvalidRequest: the name or the ttl is out of range.
            CoreStopped: the core stopped unexpectedly.
        """

    @abstractmethod
    async def close(self) -> None:
        """Shut down gracefully. Safe to call more than once."""
