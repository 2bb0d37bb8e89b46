"""Locks, elections, values and nodes, without asyncio: for workers and clients."""

import atexit
import contextlib
import os
import threading
from collections.abc import Callable, Coroutine, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, Self

from zlayer_native._public import public_blocking
from zlayer_native.errors import ZLayerError
from zlayer_native.library.access import ClusterAccess as AsyncAccess
from zlayer_native.library.blocking.coordinator import Coordinator
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.opener import ObjectOpener
from zlayer_native.library.blocking.values import KV
from zlayer_native.library.discovery.endpoints import Endpoint
from zlayer_native.library.discovery.events import EventsCompacted, NodeEvent
from zlayer_native.library.discovery.service_watch import ServiceState
from zlayer_native.model.scalars.arguments import Duration
from zlayer_native.model.views.nodes import Node
from zlayer_native.system.forks import (
    STAYS_WITH_PARENT,
    close_if_dormant,
    reopen_after_fork,
    stop_reopening,
)
from zlayer_native.system.process_bound import check_process
lazy from zlayer_native.library.client import Client as AsyncClient


@public_blocking
class ClusterAccess(Coordinator, ObjectOpener):
    """A worker's or client's access to its cluster; see `zlayer_native.ClusterAccess`.

    Thread-safe. A call blocks only the calling thread.
    """

    def __init__(self, access: AsyncAccess, loop: EventLoopThread) -> None:
        super().__init__(access, loop)
        self._access = access
        self.node_id = access.node_id
        self.values = KV(access, loop)

    def _describe(self) -> str:
        return self._access._describe()

    def nodes(self, selector: str = "", *, stale: bool = False) -> list[Node]:
        """Return the nodes, sorted by id."""
        return self._loop.run(self._access.nodes(selector, stale=stale))

    def watch_nodes(
        self, selector: str = ""
    ) -> tuple[list[Node], ClosableIterator[NodeEvent | EventsCompacted]]:
        """Return the current nodes and a stream of their subsequent events."""
        nodes, events = self._loop.run(self._access.watch_nodes(selector))
        return nodes, self._loop.each(events)

    def watch_services(self, *names: str) -> ClosableIterator[ServiceState]:
        """Yield the current state of each service and its replicas, then every change."""
        return self._loop.each(self._access.watch_services(*names))

    def endpoints(self, name: str, port: str | None = None) -> tuple[Endpoint, ...]:
        """Return the current endpoints of a service; `str()` of each is `host:port`."""
        return self._loop.run(self._access.endpoints(name, port))

    def watch_endpoints(
        self, name: str, port: str | None = None
    ) -> ClosableIterator[tuple[Endpoint, ...]]:
        """Yield the current endpoints of a service, and again whenever they change."""
        return self._loop.each(self._access.watch_endpoints(name, port))


@public_blocking
class Client(ClusterAccess):
    """A client of the cluster, used as a context manager; see `zlayer_native.Client`.

    `with blocking.Client(servers=[…], token_file=…) as client: client.values.get("conf/a")`

    In a framework with startup and shutdown hooks, call `client.start()` and `client.close()`
    instead.
    """

    def __init__(
        self,
        *,
        servers: Sequence[str] | None = None,
        token_file: Path | str | None = None,
        token: str | None = None,
        name: str | None = None,
        identity_dir: Path | str | None = None,
        data_dir: Path | str | None = None,
        enrol_timeout: Duration | None = 60.0,
        timeout: Duration | None = None,
    ) -> None:
        """Accept the same arguments as `zlayer_native.Client`."""
        self._client = AsyncClient(
            servers=servers,
            token_file=token_file,
            token=token,
            name=name,
            identity_dir=identity_dir,
            data_dir=data_dir,
            enrol_timeout=enrol_timeout,
            timeout=timeout,
        )
        self._exits = contextlib.ExitStack()

    if not TYPE_CHECKING:  # Type checkers would accept any attribute.

        def __getattr__(self, name: str) -> NoReturn:
            if name in ("_access", "_grantor", "_loop", "values", "node_id"):
                raise ZLayerError("the client was not started: use `with`, or `client.start()`")
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")

    def _describe(self) -> str:
        return self._client._describe()

    def start(self) -> Self:
        """Enrol if needed, and return this client. Raises as `zlayer_native.Client.start`."""

        async def start() -> AsyncClient:
            await self._client.start()
            return self._client

        self._run(start)
        if (reconnect := stop_reopening(self._client)) is not None:
            client: Client = self
            reopen_after_fork(client, lambda: _reconnected(reconnect))
        return self

    def _run(self, start: Callable[[], Coroutine[Any, Any, AsyncClient]]) -> None:
        """Start the asynchronous client on a new thread."""
        loop = EventLoopThread(STAYS_WITH_PARENT)
        with contextlib.ExitStack() as exits:
            exits.callback(loop.end)
            loop.start()
            client = self._client = loop.run(start())
            exits.callback(lambda: loop.is_inherited or loop.run(client.close()))
            exits.callback(atexit.unregister, atexit.register(self.close))
            self._exits = exits.pop_all()
        super().__init__(client, loop)

    def close(self) -> None:
        """Release everything that the client holds, as `zlayer_native.Client.close` does."""
        if not close_if_dormant(self):
            self._exits.close()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.close()


def _reconnected(reconnect: Callable[[], AsyncClient]) -> Client:
    """Return a client for a forked child."""

    async def start() -> AsyncClient:
        return reconnect()

    client = Client.__new__(Client)
    client._run(start)
    return client


class LazyAccess:
    """Blocking cluster access that starts its thread on first use.

    Args:
        begin: creates the asynchronous access, on the thread's event loop.
    """

    def __init__(self, begin: Callable[[], AsyncAccess]) -> None:
        self._begin = begin
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._loop: EventLoopThread | None = None
        self._access: ClusterAccess | None = None

    def get(self) -> ClusterAccess:
        """Return the `ClusterAccess`, which the first call creates. Errors of `begin` propagate."""
        in_child = "start a worker there, with an identity_dir of its own"
        # Check first: in a forked child, the lock may be held forever.
        check_process(self._process, in_child)
        with self._lock:
            if self._access is None:
                loop = EventLoopThread(in_child)

                async def begin() -> AsyncAccess:
                    return self._begin()

                try:
                    loop.start()
                    self._access = ClusterAccess(loop.run(begin()), loop)
                except BaseException:
                    loop.end()
                    raise
                self._loop = loop
            return self._access

    def end(self) -> None:
        """Stop the thread, if any, and fail its pending calls. Does nothing in a forked child."""
        if os.getpid() != self._process:
            return
        with self._lock:
            if self._loop is not None and self._access is not None:
                access = self._access

                async def end() -> None:
                    access._access.end()

                self._loop.run(end())
                self._loop.end()
                self._loop = self._access = None
