"""What the server's core and the client's have in common: requests by ticket, and locks."""

from __future__ import annotations

import asyncio
import atexit
import copy
import functools
import json
import threading
import weakref
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol, Self

from zlayer_native._bridge.blocking_calls import BlockingCalls, BlockingCore
from zlayer_native._bridge.completions import Completion, Completions
from zlayer_native._bridge.wakeup import Wakeup
from zlayer_native._bridge.write_queue import WriteQueue
from zlayer_native.errors import CoreStopped
from zlayer_native.model.coordination import LockLease
from zlayer_native.model.generated.coordination import LockRequest
from zlayer_native.system.supervision import start
from zlayer_native.system.threads import in_thread

#: Maximum number of completions drained at one wake-up, before other tasks get a turn.
DRAIN_MAX = 1024
#: Seconds that a cancelled acquisition waits for the servers to confirm that it has left the queue.
#: After that, the core continues in the background.
_WITHDRAW_SECS = 0.5


class CoreCalls(BlockingCore, Protocol):
    """The part of a core that responds by ticket and holds locks."""

    def wake_fd(self) -> int: ...
    def drain(self, most: int, /) -> Sequence[Completion]: ...
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None: ...
    def cancel_acquire(self, ticket: int) -> None: ...
    def release(self, ticket: int, name: str, fence: int) -> None: ...
    def holds_lock(self, name: str, fence: int) -> bool: ...
    def close_locks(self) -> bool: ...
    def is_closing(self) -> bool: ...


class Requests:
    """Calls a core, and matches its responses by ticket."""

    def __init__(self, core: CoreCalls, subject: str) -> None:
        self._core = core
        self._completions = Completions(subject, core.is_closing)
        self._queue = WriteQueue(core.write, self._completions)
        #: Set only in the copies that `in_calling_thread` returns.
        self._blocking: BlockingCalls | None = None
        self._writes: WriteQueue | BlockingCalls = self._queue
        self._sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
        #: For each lock that is held or waited for, the ticket that reports its end.
        self._claims: set[int] = set()
        self._has_used_locks = False
        #: Whether `close_locks` got no response, so that the rest of closing should expect none.
        self.is_unanswered = False
        self._wakeup = Wakeup(core.wake_fd(), self._drain)
        self._loop = asyncio.get_running_loop()
        # A weak reference, so that an object that the program has dropped stops renewing its locks.
        reference = weakref.ref(self)

        def at_exit() -> None:
            if (requests := reference()) is not None:
                requests._release_at_exit()

        self._at_exit = atexit.register(at_exit)

    @property
    def is_stopped(self) -> bool:
        """Whether the program has closed the core."""
        return self._completions.is_closed

    @property
    def state(self) -> str:
        """`open`, `closed`, or the owning process; for `repr`."""
        return self._completions.state

    def check_open(self) -> None:
        """Check that the core is still usable, so that no read returns its leftover state.

        Raises:
            Closed: the core was closed.
            ForkedProcess: this is a forked child.
        """
        self._completions.check_open()

    def in_calling_thread(self) -> Self:
        """Return a view of this core whose reads and writes of values never suspend.

        They block their thread instead, so any thread can run them without an event loop.
        """
        view = copy.copy(self)
        view._blocking = view._writes = BlockingCalls(self._core, self._completions)
        view._sleep = BlockingCalls.sleep
        return view

    def _drain(self) -> None:
        # Further completions are not lost: the core keeps its descriptor readable.
        self._completions.resolve(self._core.drain(DRAIN_MAX))

    def _detach(self) -> None:
        """Stop receiving wake-ups, and unregister the exit handler."""
        atexit.unregister(self._at_exit)
        self._wakeup.close()

    async def _call(self, send: Callable[[int], None]) -> Any:
        """Send under a new ticket, and wait for its completion."""
        if self._blocking is not None:
            return await self._blocking.call(send)
        ticket, future = self._completions.open()
        self._queue.flush()  # Requests reach the core in the order in which they were made.
        try:
            send(ticket)
            return await future
        finally:
            self._completions.discard(ticket)

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock; see `Coordination.acquire_lock`."""
        payload = json.dumps(wanted).encode()
        ended_ticket, ended = self._completions.open()
        ticket, acquired = self._completions.open()
        self._queue.flush()
        self._has_used_locks = True
        self._claims.add(ended_ticket)
        try:
            self._core.acquire_lock(ticket, ended_ticket, payload)
            fence = int((await acquired)["fence"])
        except asyncio.CancelledError:
            self._core.cancel_acquire(ticket)
            ended.add_done_callback(lambda _: self._forget_claim(ended_ticket))
            await asyncio.wait([ended], timeout=_WITHDRAW_SECS)
            raise
        except BaseException:
            self._forget_claim(ended_ticket)
            raise
        finally:
            self._completions.discard(ticket)
        is_held = functools.partial(self._core.holds_lock, wanted["name"], fence)
        return LockLease(fence, start(self._wait_end(ended_ticket, ended)), is_held)

    def _forget_claim(self, ticket: int) -> None:
        self._claims.discard(ticket)
        self._completions.discard(ticket)

    async def _wait_end(self, ticket: int, ended: asyncio.Future[Any]) -> str | None:
        try:
            reason: str | None = (await ended)["lost"]
            return reason
        except CoreStopped as error:
            return str(error)
        finally:
            # When `asyncio.run` exits, it cancels this task without releasing the lock. In that
            # case the claim stays, so that the exit handler releases it.
            if not ended.cancelled():
                self._forget_claim(ticket)

    async def release(self, name: str, fence: int) -> None:
        """Release a lock; see `Coordination.release`."""
        await self._call(lambda ticket: self._core.release(ticket, name, fence))

    async def close_locks(self) -> None:
        """Release every lock and leave every queue, as the first step of closing.

        Holders lose their locks, and waiters get `Closed`. This returns when the servers have
        confirmed everything, or when none has responded for 1.5 s.
        """
        if not self._has_used_locks or self.is_stopped:
            return
        try:
            if threading.main_thread().is_alive():  # Otherwise no thread can start.
                await in_thread(self._core.close_locks)
        finally:
            # Returns at once, unless this task was cancelled, as it is if it held a lock itself.
            self.is_unanswered = not self._core.close_locks()

    def _release_at_exit(self) -> None:
        """Release the locks of a loop that has stopped without ending its tasks, as Jupyter's does.

        A loop that still runs, in another thread, may be in the body of a lock: it keeps them.
        """
        if self._claims and not (
            self.is_stopped or self._wakeup.is_inherited or self._loop.is_running()
        ):
            self._core.close_locks()
