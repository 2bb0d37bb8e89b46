"""The argument of an attached service's handler: one replica to run."""

import asyncio
import contextlib
import threading
from collections.abc import Awaitable, Callable, Mapping

from zlayer_native._public import public


class StopRequest:
    """Tells a handler that its replica should stop. Usable from any thread or event loop."""

    def __init__(self) -> None:
        self._made = threading.Event()
        self._lock = threading.Lock()
        #: Callbacks that wake the waiting coroutines.
        self._wakers: set[Callable[[], object]] = set()

    def is_set(self) -> bool:
        """Whether the replica should stop."""
        return self._made.is_set()

    def wait(self, timeout: float | None = None) -> bool:
        """Block for up to `timeout` seconds; return whether the replica should stop."""
        return self._made.wait(timeout)

    async def wait_async(self, timeout: float | None = None) -> bool:
        """Asynchronous version of `wait`."""
        loop, woken = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            with contextlib.suppress(RuntimeError):  # That loop has ended.
                loop.call_soon_threadsafe(woken.set)

        with self._lock:
            if self.is_set():
                return True
            self._wakers.add(wake)
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout):
                    await woken.wait()
        finally:
            with self._lock:
                self._wakers.discard(wake)
        return self.is_set()

    def make(self) -> None:
        """Request the stop. Called by the worker."""
        with self._lock:
            self._made.set()
            wakers = list(self._wakers)
        for wake in wakers:
            wake()


@public
class Assignment:
    """One replica of an attached service, for the handler that runs it.

    ```python
    @worker.service("embedder")
    def run(assignment):
        model = load_model()
        assignment.ready()
        while not assignment.stopping.wait(0.1):
            model.work()
    ```

    Attributes:
        service: name of the service.
        slot: number of the replica in its service, from 0 on.
        version: version of the service.
        fence: fencing token that increases with each replica that the cluster starts. Of two
            replicas of a slot, the one with the higher fence is current. Storage that remembers the
            highest fence can reject the other.
        ports: assigned ports, by their names in the service.
        env: what a process would have in its environment: the service's `env`, `ZLAYER_SLOT`,
            `PORT_HTTP`, `CUDA_VISIBLE_DEVICES` and so on. `os.environ` is not changed.
        stopping: `is_set()`, `wait(timeout)` and `await wait_async(timeout)` tell whether the
            replica should stop; the handler must then return.
    """

    def __init__(
        self,
        *,
        service: str,
        slot: int,
        version: int,
        fence: int,
        ports: Mapping[str, int],
        env: Mapping[str, str],
        on_ready: Callable[[], object] = lambda: None,
    ) -> None:
        self.service = service
        self.slot = slot
        self.version = version
        self.fence = fence
        self.ports = dict(ports)
        self.env = dict(env)
        self.stopping = StopRequest()
        self._on_ready = on_ready

    def ready(self) -> None:
        """Report that the replica is ready; it counts as healthy from now on. Thread-safe."""
        self._on_ready()

    def __repr__(self) -> str:
        return f"<Assignment {self.service}.{self.slot} fence={self.fence}>"


#: Runs a replica until it returns. A coroutine function runs on the worker's event loop, any other
#: in a thread of its own.
Handler = Callable[[Assignment], Awaitable[object] | object]
