"""What the server's core and the client's have in common: requests by ticket, and locks."""

import asyncio
import atexit
import functools
import json
import math
import threading
import time
import weakref
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, Self, cast

from zlayer_native._bridge.blocking_calls import BlockingCalls, BlockingCore
from zlayer_native._bridge.completions import Completion, Completions
from zlayer_native._bridge.settling import all_once_settled, once_settled
from zlayer_native._bridge.wakeup import Wakeup
from zlayer_native._bridge.write_queue import WriteQueue
from zlayer_native.errors import NoLeader, ZLayerError
from zlayer_native.model.coordination import Caller, LockLease
from zlayer_native.model.generated.coordination import LockRequest, ValueUpdate
from zlayer_native.model.values import LockCondition, Transaction, Updated, ValueWrite
from zlayer_native.system.threads import in_thread

#: Maximum number of completions drained at one wake-up, before other tasks get a turn.
DRAIN_MAX = 1024
#: Seconds that a cancelled acquisition waits for the servers to confirm that it has left the queue.
#: After that, the core continues in the background.
_WITHDRAW_SECS = 0.5
#: Requests are built here and have no cycles. Checking for them would double the encoding time.
_encode = json.JSONEncoder(check_circular=False).encode


def encode_request(request: object) -> bytes:
    """Return a request as JSON."""
    return _encode(request).encode()


class CoreCalls(BlockingCore, Protocol):
    """The part of a core that responds by ticket and holds locks."""

    def wake_fd(self) -> int: ...
    def drain(self, most: int, /) -> Sequence[Completion]: ...
    def acquire_lock(self, ticket: int, ended: int, wanted_json: bytes) -> None: ...
    def cancel_acquire(self, ticket: int) -> None: ...
    def release(self, ticket: int, name: str, fence: int) -> None: ...
    def forget_lock(self, name: str, fence: int, reports_end: bool) -> None: ...
    def holds_lock(self, name: str, fence: int) -> bool: ...
    def close_locks(self) -> bool: ...
    def is_closing(self) -> bool: ...


@dataclass
class _Claims:
    """Whether a core was ever asked for a lock; all its views share this."""

    were_made: bool = False


class Requests:
    """Calls a core, and matches its responses by ticket.

    Attributes:
        caller: the object that the program makes these calls through.
        timeout: limit of each request in seconds; None for the core's defaults.
    """

    def __init__(self, core: CoreCalls, subject: str) -> None:
        self._core = core
        self.caller = Caller()
        self.timeout: float | None = None
        self._timeout_ms: int | None = None
        self._completions = Completions(subject, core.is_closing)
        self._queue = WriteQueue(core.write, self._completions)
        #: Set only in the copies that `in_calling_thread` returns.
        self._blocking: BlockingCalls | None = None
        self._calling_thread_view: Self | None = None
        self._writes: WriteQueue | BlockingCalls = self._queue
        self._sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
        self._claims = _Claims()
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
        if (view := self._calling_thread_view) is None:
            view = self._copy()
            view._blocking = view._writes = BlockingCalls(self._core, self._completions)
            view._sleep = BlockingCalls.sleep
            self._calling_thread_view = view
        return view

    def with_timeout(self, seconds: float) -> Self:
        """Return a view of this core; see `Coordination.with_timeout`."""
        view = self._copy()
        view.timeout, view._timeout_ms = seconds, math.ceil(seconds * 1000)
        return view

    def _copy(self) -> Self:
        view = object.__new__(type(self))  # `copy.copy` would cost a tenth of a call.
        view.__dict__ = vars(self) | {"_calling_thread_view": None}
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
            return self._blocking.call(send, self._timeout_ms)
        ticket, future = self._completions.open()
        self._queue.flush()  # Requests reach the core in the order in which they were made.
        try:
            send(ticket)
            return await future
        finally:
            self._completions.discard(ticket)

    async def update(
        self, update: ValueUpdate | Transaction, if_held: Sequence[LockCondition] = ()
    ) -> Updated:
        """Carry out a write that involves expiry or a counter; see `Values.update`."""
        write = (update if isinstance(update, tuple) else encode_request(update), if_held)
        written = once_settled(lambda: self._writes.write(write, self._timeout_ms), self._sleep)
        return cast("Updated", await written)

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        """Write several values; see `Coordination.put_values`."""
        puts: list[ValueWrite] = [(key, value, None) for key, value in values]
        return await all_once_settled(
            puts, lambda writes: self._writes.write_many(writes, self._timeout_ms), self._sleep
        )

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock; see `Coordination.acquire_lock`."""
        return await once_settled(lambda: self._acquire_lock(wanted))

    async def _acquire_lock(self, wanted: LockRequest) -> LockLease:
        ticket, acquired = self._completions.open()
        end_ticket, ended = self._completions.open_lock_end()
        self._queue.flush()
        try:
            self._request_lock(ticket, end_ticket, wanted)
            return self._lease(wanted["name"], (await acquired)["fence"], end_ticket, ended)
        except asyncio.CancelledError:
            self._core.cancel_acquire(ticket)
            await asyncio.wait([ended], timeout=_WITHDRAW_SECS)
            raise
        except BaseException:
            self._completions.discard_lock_end(end_ticket)
            raise
        finally:
            self._completions.discard(ticket)

    async def acquire_in_caller(
        self, wanted: LockRequest, accept: Callable[[LockLease], bool]
    ) -> None:
        """Acquire a lock in the calling thread; see `Coordination.acquire_in_caller`."""
        await once_settled(lambda: self._acquire_in_caller(wanted, accept), BlockingCalls.sleep)

    async def _acquire_in_caller(
        self, wanted: LockRequest, accept: Callable[[LockLease], bool]
    ) -> None:
        end_ticket, ended = self._completions.open_lock_end()
        ticket = 0

        def send(new_ticket: int) -> None:
            nonlocal ticket
            ticket = new_ticket
            self._request_lock(ticket, end_ticket, wanted)

        try:
            fence = (await self.in_calling_thread()._call(send))["fence"]
            if accept(self._lease(wanted["name"], fence, end_ticket, ended)):
                return
        except ZLayerError:
            self._completions.discard_lock_end(end_ticket)
            self._withdraw(ticket)  # A signal handler may have raised the error.
            raise
        except BaseException:
            self._withdraw(ticket, ended)
            raise
        self._withdraw(ticket, ended)

    def _withdraw(self, ticket: int, ended: asyncio.Future[str | None] | None = None) -> None:
        """Leave a lock's queue, or release the lock; block for a moment until it has `ended`."""
        if self._wakeup.is_inherited:
            return
        self._core.cancel_acquire(ticket)
        deadline = time.monotonic() + _WITHDRAW_SECS
        # Only the event loop could wait for the future without polling.
        while ended is not None and not ended.done() and time.monotonic() < deadline:
            time.sleep(_WITHDRAW_SECS / 100)

    def _request_lock(self, ticket: int, end_ticket: int, wanted: LockRequest) -> None:
        payload = encode_request({**wanted, "timeout_ms": self._timeout_ms})
        self._claims.were_made = True
        self._core.acquire_lock(ticket, end_ticket, payload)

    def _lease(
        self, name: str, fence: int, end_ticket: int, ended: asyncio.Future[str | None]
    ) -> LockLease:
        is_held = functools.partial(self._core.holds_lock, name, fence)
        return LockLease(fence, ended, is_held, end_ticket)

    async def release_in_caller(self, name: str, lease: LockLease) -> None:
        """Release a lock in the calling thread; see `Coordination.release_in_caller`."""
        self._completions.discard_lock_end(lease.end_ticket)
        try:
            # Nobody reads this response, and so it wakes no event loop.
            self._core.expect_response(lease.end_ticket)
            BlockingCalls(self._core, self._completions).call(
                lambda ticket: self._core.release(ticket, name, lease.fence),
                self._timeout_ms,
                gives_up=True,
            )
        finally:
            self._core.forget_response(lease.end_ticket)

    async def release(self, name: str, fence: int) -> None:
        """Release a lock; see `Coordination.release`."""
        try:
            # The core goes on after the timeout: others should not wait for the TTL.
            async with asyncio.timeout(self.timeout):
                await self._call(lambda ticket: self._core.release(ticket, name, fence))
        except TimeoutError:
            raise NoLeader(f"no leader has confirmed the release of lock {name} in time") from None

    def forget_lock(self, name: str, lease: LockLease, *, reports_end: bool) -> None:
        """Stop renewing a lock; see `Coordination.forget_lock`."""
        if not reports_end:
            self._completions.discard_lock_end(lease.end_ticket)
        self._core.forget_lock(name, lease.fence, reports_end)

    async def close_locks(self) -> None:
        """Release every lock and leave every queue, as the first step of closing.

        Holders lose their locks, and waiters get `Closed`. This returns when the servers have
        confirmed everything, or when none has responded for 1.5 s.
        """
        if not self._claims.were_made or self.is_stopped:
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
        if self._completions.has_locks and not (
            self.is_stopped or self._wakeup.is_inherited or self._loop.is_running()
        ):
            self._core.close_locks()
