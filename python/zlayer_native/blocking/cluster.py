"""A running cluster, without asyncio."""

import asyncio
import atexit
from collections.abc import Callable, Mapping
from os import PathLike
from typing import Self

from zlayer_native._public import public_blocking
from zlayer_native.blocking.generated.administration import Administration
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.library.blocking.coordinator import Coordinator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.opener import ObjectOpener
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.node.cluster.base import ClusterOpening as AsyncOpening
from zlayer_native.node.cluster.base import Configured
from zlayer_native.node.cluster.modes.open import Cluster as AsyncCluster
from zlayer_native.system.forks import (
    STAYS_WITH_PARENT,
    close_if_dormant,
    reopen_after_fork,
    stop_reopening,
)
from zlayer_native.system.supervision import start
lazy from zlayer_native.model.views.nodes import LeaderInfo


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


class _ClusterThread:
    """Runs an asynchronous cluster on an event loop in a thread of its own."""

    def __init__(self) -> None:
        self.loop = EventLoopThread(STAYS_WITH_PARENT)
        self.is_closed = False
        #: The exit handler, which also keeps the `Cluster` from being collected.
        self.at_exit: Callable[[], None] = self.close
        self._closing = asyncio.Event()

    def open(self, opening: AsyncOpening) -> AsyncCluster:
        """Start the thread, and open the cluster. Call `loop.end` if this raises."""
        self.loop.start()
        return self.loop.run(self._open(opening))

    async def _open(self, opening: AsyncOpening) -> AsyncCluster:
        opened = asyncio.get_running_loop().create_future()
        self._running = start(_run_until_closed(opening, opened, self._closing), "cluster")
        cluster: AsyncCluster = await opened
        return cluster

    def close(self) -> None:
        if self.is_closed or self.loop.is_inherited:
            return
        self.is_closed = True
        atexit.unregister(self.at_exit)
        try:
            self.loop.run(self._close())
        finally:
            self.loop.end()

    async def _close(self) -> None:
        self._closing.set()
        await asyncio.wait([self._running])
        self._running.result()


@public_blocking
class Cluster(Coordinator, Administration, ObjectOpener):
    """A running cluster, usable from any thread; see `zlayer_native.Cluster`."""

    def __init__(self, opening: AsyncOpening) -> None:
        self._thread = thread = _ClusterThread()
        try:
            self._cluster = cluster = thread.open(opening)
            Coordinator.__init__(self, cluster, thread.loop)
            Administration.__init__(self, cluster, thread.loop)
        except BaseException:
            thread.loop.end()
            raise
        thread.at_exit = atexit.register(self.close)
        self.mode = cluster.mode
        self.node_id = cluster.node_id

    @staticmethod
    def open(
        config: Configured | None = None,
        *,
        data_dir: str | PathLike[str] | None = None,
        keys_file: str | PathLike[str] | None = None,
        peers: Mapping[int, str] | None = None,
        node_id: int | None = None,
        serve_api: bool = False,
        timeout: Duration | None = None,
    ) -> Cluster:
        """Open a data folder. Any number of processes can do so, and share its locks and values.

        `cluster = blocking.Cluster.open(data_dir="data")`

        The cluster stays open until `close`, the end of a `with` block, or the program's exit.
        Arguments and errors are those of `zlayer_native.Cluster.open`.
        """
        opening = AsyncCluster.open(
            config,
            data_dir=data_dir,
            keys_file=keys_file,
            peers=peers,
            node_id=node_id,
            serve_api=serve_api,
            timeout=timeout,
        )
        cluster = Cluster(opening)
        if (rejoin := stop_reopening(cluster._cluster)) is not None:

            async def begin() -> AsyncCluster:
                guest: AsyncCluster = rejoin()
                return guest

            reopen_after_fork(cluster, lambda: Cluster(AsyncOpening(begin)))
        return cluster

    def close(self) -> None:
        """Release this process's locks, and leave the folder. Safe to call more than once."""
        if not close_if_dormant(self):
            self._thread.close()

    def __enter__(self) -> Self:
        if self._thread.is_closed:
            raise ZLayerError(
                "this `Cluster.open(…)` has already been used: call `open` again for a new one"
            )
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def is_leader(self) -> bool:
        """Whether this server is currently the leader."""
        self._loop.check_process()
        return self._cluster.is_leader()

    def leader(self) -> LeaderInfo | None:
        """Return the leader known to this process, or None if there is none."""
        self._loop.check_process()
        return self._cluster.leader()

    def wait_ready(self, timeout: Duration | None = None) -> None:
        """Wait until there is a leader and this process has caught up with it."""
        self._loop.run(self._cluster.wait_ready(timeout))
