"""A running cluster, without asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from types import TracebackType
from typing import TYPE_CHECKING

from zlayer_native._process_bound import ProcessBound
from zlayer_native._public import public_blocking
from zlayer_native.blocking.jobs import ClusterJobs
from zlayer_native.blocking.kv import KV
from zlayer_native.blocking.locks import Locks
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.blocking.secrets import ClusterSecrets
from zlayer_native.blocking.services import ClusterServices
from zlayer_native.cluster.events import EventsCompacted, NodeEvent
from zlayer_native.cluster.health import ClusterHealth
from zlayer_native.cluster.model import LeaderInfo, Node
from zlayer_native.cluster.modes.open import Cluster as AsyncCluster
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.supervision import start

if TYPE_CHECKING:
    from zlayer_native.cluster.base import Configured


async def _keep(
    config: Configured,
    opened: asyncio.Future[AsyncCluster],
    closing: asyncio.Event,
) -> None:
    """Run the cluster until `closing` is set, or this is cancelled at any time."""
    try:
        async with AsyncCluster.open(config) as cluster:
            opened.set_result(cluster)
            await closing.wait()
    except BaseException as error:
        if opened.done():
            raise
        opened.set_exception(
            CoreStopped("the opening was cancelled")
            if isinstance(error, asyncio.CancelledError)
            else error
        )


class ClusterOpening(ProcessBound):
    """The single-use context manager that `Cluster.open` returns."""

    def __init__(self, config: Configured) -> None:
        self._config = config
        self._loop: EventLoopThread | None = None
        self._keeping: list[asyncio.Task[None]] = []
        self._closing = asyncio.Event()

    def _describe(self) -> str:
        return "not used yet" if self._loop is None else "used"

    def __enter__(self) -> Cluster:
        if self._loop is not None:
            raise ZLayerError(
                "this `Cluster.open(…)` has already been used: call `open` again for a new one"
            )
        self._loop = EventLoopThread("open a cluster there, with a data_dir of its own")
        try:
            self._loop.start()
            return Cluster(self._loop.run(self._begin()), self._loop)
        except BaseException:
            self._loop.end()
            raise

    async def _begin(self) -> AsyncCluster:
        opened = asyncio.get_running_loop().create_future()
        self._keeping.append(start(_keep(self._config, opened, self._closing), "cluster"))
        found: AsyncCluster = await opened
        return found

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._loop is None or self._loop.is_inherited:
            return
        try:
            self._loop.run(self._finish())
        finally:
            self._loop.end()

    async def _finish(self) -> None:
        self._closing.set()
        await asyncio.wait(self._keeping)
        self._keeping[0].result()


@public_blocking
class Cluster(Locks):
    """A running cluster, usable from any thread; see `zlayer_native.Cluster`."""

    def __init__(self, cluster: AsyncCluster, loop: EventLoopThread) -> None:
        super().__init__(cluster, loop)
        self._cluster = cluster
        self.mode = cluster.mode
        self.node_id = cluster.node_id
        self.values = KV(cluster, loop)
        self.services = ClusterServices(cluster, loop)
        self.jobs = ClusterJobs(cluster, loop)
        self.secrets = ClusterSecrets(cluster, loop)

    def _describe(self) -> str:
        return self._cluster._describe()

    @staticmethod
    def open(config: Configured) -> ClusterOpening:
        """Run this process as a server of the cluster until the block exits.

        `with blocking.Cluster.open("cluster.yaml") as cluster: …`

        Arguments and errors are those of `zlayer_native.Cluster.open`.
        """
        return ClusterOpening(config)

    def is_leader(self) -> bool:
        """Whether this process is currently the leader."""
        self._loop.check_process()
        return self._cluster.is_leader()

    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none."""
        self._loop.check_process()
        return self._cluster.leader()

    def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id."""
        return self._loop.run(self._cluster.nodes(selector, stale=stale))

    def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], Iterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events."""
        nodes, events = self._loop.run(self._cluster.watch_nodes(selector))
        return nodes, self._loop.each(events)

    def health(self) -> ClusterHealth:
        """Return the cluster's health, and what needs attention."""
        return self._loop.run(self._cluster.health())

    def cordon(self, node_id: int) -> None:
        """Stop placing new replicas on a node; its current replicas keep running."""
        self._loop.run(self._cluster.cordon(node_id))

    def uncordon(self, node_id: int) -> None:
        """Allow new replicas on a node again."""
        self._loop.run(self._cluster.uncordon(node_id))

    def drain(
        self,
        node_id: int,
        *,
        force: bool = False,
        reason: str = "",
        detach: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Move a node's replicas to other nodes, and wait until none is left."""
        self._loop.run(
            self._cluster.drain(node_id, force=force, reason=reason, detach=detach, timeout=timeout)
        )

    def undrain(self, node_id: int) -> None:
        """Stop draining a node, and allow new replicas on it again."""
        self._loop.run(self._cluster.undrain(node_id))

    def label(
        self, node_id: int, labels: Mapping[str, str] | None = None, *, unset: Iterable[str] = ()
    ) -> None:
        """Set labels on a node, and remove the labels whose keys are in `unset`."""
        self._loop.run(self._cluster.label(node_id, labels, unset=unset))

    def rename(self, node_id: int, name: str) -> None:
        """Change the name of a worker or a client."""
        self._loop.run(self._cluster.rename(node_id, name))

    def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it."""
        self._loop.run(self._cluster.wait_ready(timeout))
