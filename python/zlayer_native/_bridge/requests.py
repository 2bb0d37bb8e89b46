"""What the server's core and the client's have in common: requests by ticket, and locks."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import json
import time
import weakref
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from zlayer_native._bridge.completions import Completion, Completions
from zlayer_native._bridge.wakeup import Wakeup
from zlayer_native._bridge.write_queue import WriteQueue
from zlayer_native.errors import CoreStopped, ZLayerError
from zlayer_native.model.coordination import LockLease
from zlayer_native.model.generated.coordination import LockRequest
from zlayer_native.model.values import ValueWrite
from zlayer_native.system.supervision import start

#: Maximum number of completions drained at one wake-up, before other tasks get a turn.
DRAIN_MAX = 1024
#: Seconds allowed for releasing locks when the interpreter exits.
_EXIT_SECS = 2.0


class CoreCalls(Protocol):
    """The part of a core that responds by ticket and holds locks."""

    def wake_fd(self) -> int: ...
    def drain(self, most: int, /) -> Sequence[Completion]: ...
    def write(self, writes: list[tuple[int, ValueWrite]], /) -> Sequence[tuple[int, str]]: ...
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None: ...
    def cancel_acquire(self, ticket: int) -> None: ...
    def release(self, ticket: int, name: str, fence: int) -> None: ...


class Requests:
    """Calls a core, and matches its responses by ticket."""

    def __init__(self, core: CoreCalls, subject: str) -> None:
        self._core = core
        self._completions = Completions(subject)
        self._writes = WriteQueue(core.write, self._completions)
        #: Name and fence of each held lock, by the ticket that reports the lock's end.
        self._held: dict[int, tuple[str, int]] = {}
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

    def _drain(self) -> None:
        # Further completions are not lost: the core keeps its descriptor readable.
        self._completions.resolve(self._core.drain(DRAIN_MAX))

    def _detach(self) -> None:
        """Stop receiving wake-ups, and unregister the exit handler."""
        atexit.unregister(self._at_exit)
        self._wakeup.close()

    async def _call(self, send: Callable[[int], None]) -> Any:
        """Send under a new ticket, and wait for its completion."""
        ticket, future = self._completions.open()
        self._writes.flush()  # Requests reach the core in the order in which they were made.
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
        acquired.add_done_callback(lambda _: self._completions.discard(ticket))
        self._writes.flush()
        try:
            self._core.acquire_lock(ticket, ended_ticket, payload)
            # Shielded, so that a lock that is granted to a cancelled caller can be released.
            outcome = await asyncio.shield(acquired)
        except BaseException as error:
            self._completions.discard(ended_ticket)
            if isinstance(error, asyncio.CancelledError):
                acquired.add_done_callback(lambda _: self._release_unwanted(wanted, acquired))
                self._core.cancel_acquire(ticket)
            else:
                acquired.cancel()
            raise
        fence = int(outcome["fence"])
        self._held[ended_ticket] = (wanted["name"], fence)
        return LockLease(fence, start(self._wait_end(ended_ticket, ended)))

    async def _wait_end(self, ticket: int, ended: asyncio.Future[Any]) -> str | None:
        try:
            reason: str | None = (await ended)["lost"]
            return reason
        except CoreStopped as error:
            return str(error)
        finally:
            self._completions.discard(ticket)
            # When `asyncio.run` exits, it cancels this task without releasing the lock. In that
            # case the lock stays in `_held`, so that the exit handler can release it.
            if not ended.cancelled():
                del self._held[ticket]

    def _release_unwanted(self, wanted: LockRequest, acquired: asyncio.Future[Any]) -> None:
        """Release the lock if it was granted to a caller that was cancelled."""
        if acquired.cancelled() or acquired.exception() is not None:
            return
        fence = acquired.result().get("fence")
        if fence is None or self._completions.is_closed:  # A core that stops renews nothing more.
            return
        ticket, released = self._completions.open()
        # Nothing waits for the response: without a leader, the lock expires by its TTL.
        released.add_done_callback(lambda done: done.cancelled() or done.exception())
        released.add_done_callback(lambda _: self._completions.discard(ticket))
        self._core.release(ticket, wanted["name"], int(fence))

    async def release(self, name: str, fence: int) -> None:
        """Release a lock; see `Coordination.release`."""
        await self._call(lambda ticket: self._core.release(ticket, name, fence))

    def _release_at_exit(self) -> None:
        """Release the locks of a loop that has stopped without ending its tasks, as Jupyter's does.

        A loop that still runs, in another thread, may be in the body of a lock: it keeps them.
        """
        if (
            not self._held
            or self.is_stopped
            or self._wakeup.is_inherited
            or self._loop.is_running()
        ):
            return
        waiting = {self._completions.new_ticket(): held for held in self._held.values()}
        deadline = time.monotonic() + _EXIT_SECS
        with contextlib.suppress(ZLayerError):  # The locks then expire by their TTL.
            for ticket, (name, fence) in waiting.items():
                self._core.release(ticket, name, fence)
            while waiting and (left := deadline - time.monotonic()) > 0:
                self._wakeup.wait(left)
                for ticket, _, _ in self._core.drain(DRAIN_MAX):
                    waiting.pop(ticket, None)
        if not self._loop.is_closed():
            # If a later exit handler runs the loop again, its locks are lost.
            self._completions.close()
            self._completions.fail_pending()
