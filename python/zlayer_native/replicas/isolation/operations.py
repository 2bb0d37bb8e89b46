"""Runs each replica's start, stop or removal as its own task, so the runner need not wait."""

import asyncio
from collections.abc import Awaitable, Callable, KeysView

from zlayer_native.replicas.isolation.bulkhead import activity
from zlayer_native.replicas.isolation.faults import Faults
from zlayer_native.system.supervision import spawn

#: Seconds that the runner waits for an operation to end, and the maximum number of such waits. Most
#: operations take milliseconds, so waiting lets the report on an assignment include its result.
_WAIT_SECS, _WAITS_MAX = 0.5, 4
#: If a replica's next operation begins within this many seconds after a slow one, it counts as a
#: retry, and the runner does not wait for it.
_RETRY_SECS = 2.0


class Operations:
    """At most one operation per replica. `faults` gets their errors; `wake` requests a step."""

    def __init__(self, faults: Faults, wake: Callable[[], None]) -> None:
        self._faults, self._wake = faults, wake
        self._tasks: dict[int, asyncio.Task[None]] = {}
        #: Replicas whose last operation was slow. Waiting for their retries would delay every step.
        self._slow: set[int] = set()
        #: The operations that `settle` has yet to wait for.
        self._new: set[asyncio.Task[None]] = set()

    @property
    def fences(self) -> KeysView[int]:
        """The replicas that have an operation in progress."""
        return self._tasks.keys()

    def begin(self, fence: int, doing: str, operation: Callable[[], Awaitable[object]]) -> None:
        """Begin an operation, unless the replica has one."""
        loop = asyncio.get_running_loop()
        slow_from = loop.time() + _WAIT_SECS

        async def run() -> None:
            with activity(fence, doing):
                await self._faults.wait(fence, doing, operation)

        def end(task: asyncio.Task[None]) -> None:
            del self._tasks[fence]
            if loop.time() >= slow_from:
                self._slow.add(fence)
                loop.call_later(_RETRY_SECS, self._slow.discard, fence)
            if task not in self._new:
                self._wake()

        if fence not in self._tasks:
            task = self._tasks[fence] = spawn(run(), "zlayer-replica")
            task.add_done_callback(end)
            if fence not in self._slow:
                self._new.add(task)
            self._slow.discard(fence)

    def cancel(self, fence: int) -> None:
        """Cancel an operation. It stays in progress until its effect is known."""
        if (task := self._tasks.get(fence)) and not task.cancelling() and task.cancel():
            self._new.add(task)

    async def settle(self) -> None:
        """Wait briefly for new and cancelled operations. Those that end later wake the runner."""
        try:
            for _ in range(_WAITS_MAX):
                if not self._new:
                    return
                ended, self._new = await asyncio.wait(self._new, timeout=_WAIT_SECS)
                if not ended:
                    return
        finally:
            self._new = set()

    async def close(self) -> None:
        """Cancel all operations."""
        for fence in self._tasks:
            self.cancel(fence)
        await self.settle()
