"""A running cluster, without asyncio."""

from __future__ import annotations

import asyncio
from types import TracebackType
from typing import TYPE_CHECKING

from zlayer_native._public import public_blocking
from zlayer_native.blocking.generated.administration import Administration
from zlayer_native.blocking.locks import Locks
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.blocking.opener import ObjectOpener
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.model.views.nodes import LeaderInfo
from zlayer_native.node.cluster.base import ClusterOpening as AsyncOpening
from zlayer_native.node.cluster.modes.open import Cluster as AsyncCluster
from zlayer_native.system.process_bound import ProcessBound
from zlayer_native.system.supervision import start

if TYPE_CHECKING:
    from zlayer_native.node.cluster.base import Configured


async def _run_until_closed(
    opening: AsyncOpening,
    opened: asyncio.Future[AsyncCluster],
    closing: asyncio.Event,
) -> None:
    """Run the cluster until `closing` is set, or this task is cancelled."""
    try:
        async with opening as cluster:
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

    def __init__(self, opening: AsyncOpening) -> None:
        self._opening = opening
        self._loop: EventLoopThread | None = None
        self._tasks: list[asyncio.Task[None]] = []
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
            return Cluster(self._loop.run(self._open_cluster()), self._loop)
        except BaseException:
            self._loop.end()
            raise

    async def _open_cluster(self) -> AsyncCluster:
        opened = asyncio.get_running_loop().create_future()
        self._tasks.append(
            start(_run_until_closed(self._opening, opened, self._closing), "cluster")
        )
        cluster: AsyncCluster = await opened
        return cluster

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self._loop is None or self._loop.is_inherited:
            return
        try:
            self._loop.run(self._close_cluster())
        finally:
            self._loop.end()

    async def _close_cluster(self) -> None:
        self._closing.set()
        await asyncio.wait(self._tasks)
        self._tasks[0].result()


@public_blocking
class Cluster(Locks, Administration, ObjectOpener):
    """A running cluster, usable from any thread; see `zlayer_native.Cluster`."""

    def __init__(self, cluster: AsyncCluster, loop: EventLoopThread) -> None:
        Locks.__init__(self, cluster, loop)
        Administration.__init__(self, cluster, loop)
        self._cluster = cluster
        self.mode = cluster.mode
        self.node_id = cluster.node_id

    @staticmethod
    def open(config: Configured, *, serve_api: bool = False) -> ClusterOpening:
        """Run this process as a server of the cluster until the block exits.

        `with blocking.Cluster.open("cluster.yaml") as cluster: …`

        Arguments and errors are those of `zlayer_native.Cluster.open`.
        """
        return ClusterOpening(AsyncCluster.open(config, serve_api=serve_api))

    def is_leader(self) -> bool:
        """Whether this process is currently the leader."""
        self._loop.check_process()
        return self._cluster.is_leader()

    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none."""
        self._loop.check_process()
        return self._cluster.leader()

    def wait_ready(self, timeout: float | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it."""
        self._loop.run(self._cluster.wait_ready(timeout))
