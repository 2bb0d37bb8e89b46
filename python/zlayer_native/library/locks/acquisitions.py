"""The acquisitions of one lock object: what locks and terms do, with and without asyncio.

The coroutines run on the core's event loop, except those named `in_caller`, which never suspend.
Those and the other methods run in the thread or task that uses the lock.
"""

import asyncio
import contextlib
import os
import socket
import time

from zlayer_native.errors import InvalidRequest, LockHeld, LockTimeout, NestedLock, ZLayerError
from zlayer_native.library.locks.hold import Hold, LossEvents, entered_holds, running_loop
from zlayer_native.model.coordination import Coordination, LockLease
from zlayer_native.model.generated.coordination import LockMode, LockRequest
from zlayer_native.model.limits import LOCK_TTL_MS_MAX, LOCK_TTL_MS_MIN, PERMITS_MAX
from zlayer_native.model.scalars.arguments import (
    Duration,
    checked_count,
    checked_key,
    optional_seconds,
    seconds,
    wrong_type,
)
from zlayer_native.model.scalars.units import duration_text
from zlayer_native.system.supervision import spawn


def owner() -> str:
    """Return how this process is shown as the holder of a lock: `host:pid`."""
    return f"{socket.gethostname() or 'localhost'}:{os.getpid()}"


def checked_ttl_ms(ttl: Duration) -> int:
    """Return the TTL of a lock in milliseconds.

    Raises:
        InvalidRequest: it is out of range.
    """
    ttl_ms = round(seconds(ttl, "ttl") * 1000)
    if not LOCK_TTL_MS_MIN <= ttl_ms <= LOCK_TTL_MS_MAX:
        raise InvalidRequest(
            f"ttl: expected {duration_text(LOCK_TTL_MS_MIN)} to {duration_text(LOCK_TTL_MS_MAX)};"
            f" got {ttl!r}. The ttl only says how long the lock outlasts a dead holder: a live one"
            " keeps it for any time",
            code="invalid",
        )
    return ttl_ms


def shared_mode(shared: bool) -> LockMode | None:
    """Return the mode of a lock with the argument `shared`."""
    if not isinstance(shared, bool):
        raise wrong_type("shared", "True or False; to limit the holders, use `semaphore`", shared)
    return {"shared": {}} if shared else None


def semaphore_mode(permits: int) -> LockMode:
    """Return the mode of a semaphore."""
    return {"semaphore": {"permits": checked_count(permits, "permits", PERMITS_MAX)}}


class Acquisitions:
    """Acquires and releases one lock, for any number of threads and tasks.

    Each of them has its own place in the cluster's queue, so they take turns as processes do. If
    the lock has a `mode`, several of them can hold it together.

    Attributes:
        core: the core that holds the lock.
        name: name of the lock.
        wait: the default limit of a wait for the lock, in seconds.
        latest: the last acquisition that was granted.
        loss_events: those of `latest`, or of the first acquisition to come.
        ends_with_loop: whether to give the lock up when the event loop stops. On the program's own
            loop, the lock's block may still be cleaning up then.
    """

    def __init__(
        self,
        core: Coordination,
        name: str,
        ttl: Duration,
        wait: Duration | None,
        mode: LockMode | None = None,
    ) -> None:
        self.core = core
        self.name = checked_key(name, "name")
        self._ttl_ms = checked_ttl_ms(ttl)
        self.wait = optional_seconds(wait, "wait")
        self._mode = mode
        self.latest: Hold | None = None
        #: With a mode, the granted acquisitions in order, of which some may be released.
        self._granted: dict[Hold, None] = {}
        self.loss_events = LossEvents()
        self.ends_with_loop = False

    def entered(self) -> Hold | None:
        """Return the acquisition that the running code is inside of, if any."""
        holds = reversed(entered_holds())
        return next((hold for hold in holds if hold.lock is self and not hold.is_over), None)

    def current(self) -> Hold | None:
        """Return the running code's own acquisition, or else the latest that is not released."""
        if (hold := self.entered()) is not None:
            return hold
        unreleased = (hold for hold in reversed(self._granted.copy()) if not hold.is_released)
        return next(unreleased, self.latest)

    def new_hold(self, *, blocks_thread: bool) -> Hold:
        """Return an acquisition for the running thread or task, to pass to `acquire`.

        Raises:
            NestedLock: it would wait for a lock that this thread or task holds.
        """
        caller = self.core.caller
        entered = (
            hold for hold in entered_holds() if (hold.name, hold.caller) == (self.name, caller)
        )
        for hold in (self.latest, caller.holds.get(self.name), *entered):
            if hold is None or hold.is_released or not hold.is_own(blocks_thread=blocks_thread):
                continue
            if hold.lock is self or not hold.is_lost:
                raise NestedLock(
                    f"lock {self.name}: this thread or task has already acquired it, and would wait"
                    " for itself: release it first, or acquire it only in the outer function",
                    owner=owner(),
                    fence=hold.fence,
                )
        return Hold(self, self.name, self.core.caller)

    async def acquire(self, hold: Hold, wait: float | None) -> None:
        """Wait at most `wait` seconds for the lock, and grant it to `hold`.

        Raises:
            LockTimeout: another holder still had the lock.
        """
        deadline = None if wait is None else time.monotonic() + wait
        lease = await self._request(wait)
        while (previous := self._unreleased()) is not None:
            # This object's previous user has lost the lock, but may still be using the object.
            await asyncio.shield(spawn(self._send_release(lease), f"lock {self.name}"))
            await self._wait_until_free(previous, _remaining(deadline))
            lease = await self._request(_remaining(deadline))
        self._grant(hold, lease)
        spawn(self._watch(hold, lease), f"lock {self.name}")
        if hold.is_released:  # Another thread has given up the wait meanwhile.
            self._begin_release(hold)

    async def acquire_in_caller(self, hold: Hold, wait: float | None) -> bool:
        """As `acquire`, without the event loop; return False if `acquire` is needed instead."""

        def accept(lease: LockLease) -> bool:
            if self._unreleased() is not None:
                return False
            hold.needs_loop = False
            self._grant(hold, lease)
            # A future that has just completed may refuse this thread. The clock shows that loss.
            with contextlib.suppress(RuntimeError):
                lease.ended.add_done_callback(lambda ended: _report_end(hold, ended.result()))
            return True

        try:
            await self.core.acquire_in_caller(self._wanted(wait), accept)
        except LockHeld as error:
            raise self.timed_out(error) from None
        return hold.lease is not None

    async def _request(self, wait: float | None) -> LockLease:
        try:
            return await self.core.acquire_lock(self._wanted(wait))
        except LockHeld as error:
            raise self.timed_out(error) from None

    def _wanted(self, wait: float | None) -> LockRequest:
        return {
            "name": self.name,
            "holder": os.urandom(16).hex(),
            "owner": owner(),
            "ttl_ms": self._ttl_ms,
            "wait_ms": None if wait is None else round(wait * 1000),
            "mode": self._mode,
        }

    def timed_out(self, error: LockHeld) -> LockTimeout:
        """Return the error of a wait that has ended with this refusal."""
        return LockTimeout(str(error), owner=error.owner, fence=error.fence)

    def _unreleased(self) -> Hold | None:
        """Return the acquisition that the next must wait for, if any."""
        return None if self._mode or (hold := self.latest) is None or hold.is_released else hold

    def _grant(self, hold: Hold, lease: LockLease) -> None:
        events = self.loss_events
        # Other holders keep the old events, and so does code of a lost acquisition.
        if (self._mode and self._join_holders(hold)) or events.are_set:
            events = self.loss_events = LossEvents()
        hold.loss_events, hold.lease = events, lease
        self.latest = events.hold = self.core.caller.holds[self.name] = hold

    def _join_holders(self, hold: Hold) -> bool:
        """Record an acquisition of a lock with a mode; return whether this object has others."""
        self._granted[hold] = None
        for other in self._granted.copy():
            if other.is_released:
                self._granted.pop(other, None)
        return len(self._granted) > 1

    async def _wait_until_free(self, previous: Hold, wait: float | None) -> None:
        try:
            async with asyncio.timeout(wait):
                previous.needs_loop, previous.freed = True, previous.freed or asyncio.Event()
                if not previous.is_released:
                    await previous.freed.wait()
        except TimeoutError:
            raise LockTimeout(
                f"lock {self.name}: another thread or task has lost the lock, and has not released"
                " this object yet",
                owner=owner(),
                fence=previous.fence,
            ) from None

    async def _watch(self, hold: Hold, lease: LockLease) -> None:
        """Report a loss. The core refers to this task, so a dropped lock stays held."""
        try:
            if (reason := await asyncio.shield(lease.ended)) is not None:
                hold.lose(reason)
        except asyncio.CancelledError:
            # The program is exiting. Release, so that others need not wait for the TTL.
            if self.ends_with_loop or hold.is_released:
                hold.lose("the program is exiting")
                with contextlib.suppress(ZLayerError):
                    await self.core.release(self.name, lease.fence)
            raise
        finally:
            if hold.loss is not None:
                hold.announce_loss()

    async def release(self, hold: Hold) -> None:
        """Release an acquisition, unless that was done. Cancelling this call does not stop that."""
        hold.let_go()
        if (releasing := self._begin_release(hold)) is not None:
            await asyncio.shield(releasing)

    async def release_in_caller(self, hold: Hold) -> bool:
        """As `release`, without the event loop; return False if `release` is needed instead."""
        hold.let_go()
        if hold.is_released_in_caller or hold.is_released_by_write:
            return True
        if hold.lease is None or hold.needs_loop or hold.releasing or not hold.lease.is_held():
            return False
        hold.is_released_in_caller = True
        # If the request fails, the core still stops renewing, and the lock expires.
        with contextlib.suppress(ZLayerError):
            await self.core.release_in_caller(self.name, hold.lease)
        return True

    def forget(self, hold: Hold) -> None:
        """End an acquisition that a write has released."""
        hold.is_released_by_write = True
        if hold.lease is not None:
            self.core.forget_lock(self.name, hold.lease, reports_end=hold.needs_loop)

    def release_soon(self, hold: Hold) -> None:
        """Release an acquisition without waiting, from any thread, even before it is granted."""
        hold.let_go()
        if hold.lease is None or hold.process != os.getpid():
            return
        loop = hold.lease.ended.get_loop()
        if loop is running_loop():
            self._begin_release(hold)
        else:
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(self._begin_release, hold)

    def _begin_release(self, hold: Hold) -> asyncio.Task[None] | None:
        # A forked child may leave the block too, and releases nothing.
        if hold.lease is None or hold.process != os.getpid() or hold.is_released_by_write:
            return None
        if hold.freed is not None:
            hold.freed.set()
        if hold.releasing is None:
            hold.releasing = spawn(self._end(hold, hold.lease), f"lock {self.name}")
        return None if hold.releasing.done() else hold.releasing

    async def _end(self, hold: Hold, lease: LockLease) -> None:
        if hold.is_released_in_caller or lease.is_held():  # That thread was interrupted.
            await self._send_release(lease)
        elif (reason := await asyncio.shield(lease.ended)) is not None:
            hold.lose(reason)

    async def _send_release(self, lease: LockLease) -> None:
        # If the request fails, the core still stops renewing, and the lock expires.
        with contextlib.suppress(ZLayerError):
            await self.core.release(self.name, lease.fence)

    async def is_locked(self) -> bool:
        """Ask the servers whether any process holds the lock."""
        return await self.core.lock_holder(self.name) is not None

    async def ended(self, hold: Hold | None) -> str | None:
        """Wait until an acquisition has ended; return why it was lost, or None if released."""
        if hold is None or hold.lease is None:
            return None
        hold.needs_loop = True
        if not hold.is_released and (reason := await asyncio.shield(hold.lease.ended)):
            hold.lose(reason)
        return hold.loss


def _report_end(hold: Hold, loss: str | None) -> None:
    if loss is not None:
        hold.lose(loss)
    if hold.loss is not None:
        hold.announce_loss()


def _remaining(deadline: float | None) -> float | None:
    return None if deadline is None else max(0, deadline - time.monotonic())
