"""Exclusive locks with fencing tokens. A block under a lock is cancelled if the lock is lost.

Rust renews the lease, so a busy event loop or a held GIL does not lose the lock. If renewal fails,
the block is cancelled by the holder's own clock before another process can acquire the lock. The
protected resource should still reject a smaller `fence` than it has seen, because a suspended
process learns of the loss only when it resumes.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import platform
import secrets
from datetime import timedelta
from types import TracebackType
from typing import Any, Self

from zlayer_native._public import public
from zlayer_native.errors import LockHeld, LockLost, LockNotHeld, LockTimeout, ZLayerError
from zlayer_native.model.coordination import Coordination, LockLease
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.scalars.durations import parse_duration
from zlayer_native.system.process_bound import ProcessBound, check_process
from zlayer_native.system.supervision import spawn

Duration = float | int | str | timedelta

#: Why a lock was lost, until the core has given the exact reason.
_LEASE_ENDED = "its lease has ended"


def seconds(value: Duration, parameter: str) -> float:
    """Return a duration such as `30`, `0.5`, `"30s"` or a `timedelta` in seconds.

    Raises:
        ValueError: the value is not a duration; the message names `parameter`.
    """
    try:
        if isinstance(value, timedelta):
            parsed = value.total_seconds()
        else:
            parsed = float(parse_duration(value) if isinstance(value, str) else value)
    except (TypeError, ValueError, OverflowError):
        parsed = math.nan
    if not 0 <= parsed < math.inf:
        raise ValueError(f"{parameter}: expected seconds, or text such as 30s or 5m; got {value!r}")
    return parsed


def owner() -> str:
    """Return how this process is shown as the holder of a lock: `host:pid`."""
    return f"{platform.node() or 'localhost'}:{os.getpid()}"


@public
class Lock(ProcessBound):
    """A lock of the cluster: `async with cluster.lock("migrate", ttl=30) as lock`.

    The object can be reused after it is released; each acquisition gets a new fence.

    Attributes:
        name: name of the lock.
        fence: fencing token of this acquisition; increases with each new holder.
    """

    def __init__(
        self, core: Coordination, name: str, *, ttl: Duration, wait: Duration | None
    ) -> None:
        self.name = name
        self._core = core
        self._ttl_ms = round(seconds(ttl, "ttl") * 1000)
        is_endless = wait is None or wait == math.inf
        self._wait_ms = None if is_endless else round(seconds(wait or 0, "wait") * 1000)
        self._process = os.getpid()
        self._held: LockLease | None = None
        #: The same as `_held`, but only until the release begins.
        self._renewed: LockLease | None = None
        self._fence: int | None = None
        self._is_in_use = False
        self._body: asyncio.Task[Any] | None = None
        self._watch: asyncio.Task[None] | None = None
        self._lost: str | None = None
        self._has_cancelled = False

    def _describe(self) -> str:
        if os.getpid() != self._process:
            state = f"of process {self._process}"
        elif self.is_lost:
            state = "lost"
        else:
            state = "not held" if self._held is None else f"held, fence {self._held.fence}"
        return f"{self.name!r} {state}"

    @property
    def fence(self) -> int:
        """The fencing token to pass to the resource that the lock protects.

        After a release, this is still the token of the last acquisition.

        Raises:
            ZLayerError: the lock has not been acquired.
            ForkedProcess: this is a forked child: its parent holds the lock.
        """
        self._check_process()
        if self._fence is None:
            raise ZLayerError(f"lock {self.name} is not held")
        return self._fence

    @property
    def held(self) -> HeldLock:
        """The cluster's record of the lock.

        Raises:
            LockNotHeld: the lock has not been acquired, or has been released.
            ForkedProcess: this is a forked child.
        """
        self._check_process()
        if self._held is None:
            raise LockNotHeld(f"lock {self.name} is not held", fence=self._fence)
        return {"name": self.name, "fence": self._held.fence}

    @property
    def _cluster_id(self) -> str:
        return self._core.cluster_id

    @property
    def is_lost(self) -> bool:
        """Whether the lock was acquired and then lost.

        This compares the clock with the lease's deadline, so it is right even after a pause.

        Raises:
            ForkedProcess: this is a forked child.
        """
        self._check_process()
        lease = self._renewed
        # The last condition: in another thread, a release may have begun meanwhile.
        if lease is not None and not lease.is_held() and self._renewed is lease:
            return True
        return self._lost is not None

    def _check_process(self) -> None:
        check_process(
            self._process,
            "acquire a lock there; to act under the parent's lock, pass its `fence` to the child",
        )

    async def acquire(self) -> None:
        """Acquire the lock; a loss cancels a task only after `guard`. Raises as `__aenter__`."""
        if self._is_in_use:
            raise ZLayerError(
                f"lock {self.name}: this object is already in use; release it first, or create"
                " another one"
            )
        self._is_in_use = True
        try:
            self._held = await self._core.acquire_lock(
                {
                    "name": self.name,
                    "holder": secrets.token_hex(16),
                    "owner": owner(),
                    "ttl_ms": self._ttl_ms,
                    "wait_ms": self._wait_ms,
                }
            )
        except LockHeld as error:
            raise LockTimeout(str(error), owner=error.owner, fence=error.fence) from None
        finally:
            self._is_in_use = self._held is not None
        self._lost, self._has_cancelled = None, False
        self._fence = self._held.fence
        self._renewed = self._held
        self._watch = spawn(self._watch_end(self._held), f"lock {self.name}")

    async def _watch_end(self, held: LockLease) -> None:
        self._lost = await held.ended or self._lost
        self._cancel_body()

    async def ended(self) -> str | None:
        """Wait until the lock is no longer held; return why it was lost, or None if released."""
        return None if self._held is None else await asyncio.shield(self._held.ended)

    def guard(self) -> None:
        """Let the loss of the lock cancel the current task, until `release`."""
        self._body = asyncio.current_task()
        if self._lost is None and self.is_lost:
            self._lost = _LEASE_ENDED
        self._cancel_body()

    def _cancel_body(self) -> None:
        if self._lost is not None and self._body is not None and not self._has_cancelled:
            self._has_cancelled = True
            self._body.cancel()

    async def release(self) -> None:
        """Release the lock, if it is held. No task is cancelled after this.

        Raises:
            LockLost: the lock had already been lost.
        """
        held, self._body = self._held, None
        if held is None:
            return
        try:
            # A forked child may leave the block too, and releases nothing.
            if self._lost is None and os.getpid() == self._process and self.is_lost:
                self._lost = _LEASE_ENDED
                self._lost = await asyncio.shield(held.ended) or _LEASE_ENDED
            self._renewed = None
            if self._lost is None:
                # If the request fails, Rust still stops renewing, and the lock expires.
                with contextlib.suppress(ZLayerError):
                    await asyncio.shield(self._core.release(self.name, held.fence))
        finally:
            if self._held is held:  # Otherwise a concurrent release has cleaned up.
                if self._watch is not None:
                    self._watch.cancel()
                self._held, self._renewed, self._is_in_use = None, None, False
        if self._lost is not None:
            raise LockLost(f"lock {self.name}: {self._lost}")

    async def __aenter__(self) -> Self:
        """Acquire the lock.

        Raises:
            LockTimeout: another process still held the lock when `wait` ran out.
            InvalidRequest: the name or the ttl is out of range.
            LimitReached: this client or cluster already waits for too many locks.
            NoLeader: there is no leader.
        """
        await self.acquire()
        self.guard()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """Release the lock.

        Raises:
            LockLost: the lock was lost, and the block was cancelled.
        """
        body = self._body
        try:
            await self.release()
        except LockLost as lost:
            is_cancelled = body is not None and self._has_cancelled
            is_delivered = kind is asyncio.CancelledError
            # Before Python 3.13, `uncancel` does not clear a cancellation that is still pending.
            is_met = is_cancelled and not is_delivered and await _consume_cancellation()
            others = body.uncancel() if body is not None and is_cancelled else 0
            if others and is_met:
                raise asyncio.CancelledError from error  # Other code has also cancelled the task.
            if kind is not None and not (is_cancelled and is_delivered):
                return  # The block's own exception is more informative.
            if others:
                return  # The other cancellation is already propagating.
            raise lost from error


async def _consume_cancellation() -> bool:
    """Consume a pending cancellation of the current task; return whether there was one."""
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError:
        return True
    return False
