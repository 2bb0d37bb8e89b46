"""Requests to a core by ticket, and locks: what a server's core and a client's have in common."""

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

#: Completions taken from the core at one wake-up before the loop gets its turn. Chosen.
DRAIN_MAX = 1024
#: Seconds for the release of locks when the interpreter ends. Chosen.
_EXIT_SECS = 2.0


class CoreCalls(Protocol):
    """The part of a core that answers by ticket and holds locks."""

    def wake_fd(self) -> int: ...
    def drain(self, most: int, /) -> Sequence[Completion]: ...
    def write(self, writes: list[tuple[int, ValueWrite]], /) -> Sequence[tuple[int, str]]: ...
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None: ...
    def cancel_acquire(self, ticket: int) -> None: ...
    def release(self, ticket: int, name: str, fence: int) -> None: ...


class Requests:
    """Calls of a core whose answers come under their tickets."""

    def __init__(self, core: CoreCalls, subject: str) -> None:
        self._core = core
        self._completions = Completions(subject)
        self._writes = WriteQueue(core.write, self._completions)
        #: Name and fence of each lock that is held, by the ticket of its end.
        self._held: dict[int, tuple[str, int]] = {}
        self._wakeup = Wakeup(core.wake_fd(), self._drain)
        self._loop = asyncio.get_running_loop()
        own = weakref.ref(self)  # One that the program has dropped must stop renewing its locks.

        def at_exit() -> None:
            if (found := own()) is not None:
                found._release_at_exit()

        self._at_exit = atexit.register(at_exit)

    @property
    def is_stopped(self) -> bool:
        """Whether the program has closed it."""
        return self._completions.is_closed

    @property
    def state(self) -> str:
        """`open`, `closed`, or the process that it belongs to; for people."""
        return self._completions.state

    def check_open(self) -> None:
        """Refuse to answer from what is left of a core that was closed.

        Raises:
            Closed: it was.
            ForkedProcess: this is a forked child.
        """
        self._completions.check_open()

    def _drain(self) -> None:
        # What is left after this is not lost: the core keeps its descriptor readable.
        self._completions.resolve(self._core.drain(DRAIN_MAX))

    def _detach(self) -> None:
        """Take no more wake-ups, and do nothing when the interpreter ends."""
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
            # Shielded: a grant that has come, or comes, although the caller gives up is released.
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
            why: str | None = (await ended)["lost"]
            return why
        except CoreStopped as error:
            return str(error)
        finally:
            self._completions.discard(ticket)
            if not ended.cancelled():  # The end of `asyncio.run` cancels, and releases nothing.
                del self._held[ticket]

    def _release_unwanted(self, wanted: LockRequest, acquired: asyncio.Future[Any]) -> None:
        """Release the lock if it was granted to a caller that was cancelled."""
        if acquired.cancelled() or acquired.exception() is not None:
            return
        fence = acquired.result().get("fence")
        if fence is None or self._completions.is_closed:  # A core that stops renews nothing more.
            return
        ticket, released = self._completions.open()
        # Nobody waits for the answer: without a leader the lock ends with its TTL.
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
        with contextlib.suppress(ZLayerError):  # Then they end with their TTL.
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
