"""One acquisition of a lock, and the acquisitions that the running code is inside of.

The latter are a context variable. Tasks and `asyncio.to_thread` copy the context, so they stay
inside the acquisitions of the code that started them. Threads and greenlets start outside of all.
"""

import asyncio
import contextlib
import os
import threading
from contextvars import ContextVar
from typing import Any

from zlayer_native.model.coordination import Caller, LockLease

#: Why a lock was lost, until the core has given the exact reason.
_LEASE_ENDED = "its lease has ended"

_entered: ContextVar[tuple[Hold, ...]] = ContextVar("zlayer_native.holds", default=())
#: Returns the holds that the running code is inside of, the outermost first.
entered_holds = _entered.get


class Hold:
    """One acquisition of a lock, created by the thread or task that asks for it.

    Any thread may use it.

    Attributes:
        lock: identifies the lock object.
        name: name of the lock.
        caller: the object whose writes it fences.
        lease: set once the lock is granted.
        loss_events: tell the program of a loss; set once the lock is granted.
        blocks: number of open `with` blocks and election loops that rely on it.
        is_released: whether its release has begun, also after a loss.
        is_released_by_write: whether a write has released it, as the completion of an item does.
        loss: why it was lost, as far as that is known.
        cancelled_task: the task that its loss has cancelled.
        releasing: the task that releases it.
        needs_loop: whether a task of the event loop waits for its end or its release.
        is_released_in_caller: whether a thread has sent its release, without the event loop.
        freed: set at its release, if another user of the lock object waits for that.
    """

    loss_events: LossEvents

    def __init__(self, lock: object, name: str, caller: Caller) -> None:
        self.lock = lock
        self.name = name
        self.caller = caller
        self.process = os.getpid()
        self.lease: LockLease | None = None
        self.blocks = 0
        self.is_released = False
        self.is_released_by_write = False
        self.loss: str | None = None
        self.cancelled_task: asyncio.Task[Any] | None = None
        self.releasing: asyncio.Task[None] | None = None
        self.needs_loop = True
        self.is_released_in_caller = False
        self.freed: asyncio.Event | None = None
        self._thread = threading.get_ident()
        self._task = _current_task()
        self._guarded: asyncio.Task[Any] | None = None

    @property
    def fence(self) -> int:
        """The fencing token; 0 until the lock is granted."""
        return 0 if self.lease is None else self.lease.fence

    @property
    def is_lost(self) -> bool:
        """Whether the lock ended before its release. This asks the clock, and never turns false."""
        lease = self.lease
        if self.loss is None and lease is not None and not self.is_released and not lease.is_held():
            self.lose(_LEASE_ENDED)
        return self.loss is not None

    def lose(self, reason: str) -> None:
        """Record a loss, unless the lock was released before. A first exact reason is kept."""
        if self.loss == _LEASE_ENDED or (self.loss is None and not self.is_released):
            self.loss = reason

    def let_go(self) -> None:
        """Begin the release. From now on no task is cancelled, and the lock can't be lost."""
        self._guarded = None
        if self.process == os.getpid():
            _ = self.is_lost
        self.is_released = True

    def announce_loss(self) -> None:
        """Wake those who wait for the loss, and cancel the guarded task. Call this on the loop."""
        self.loss_events.set()
        self._cancel_guarded()

    def guard(self) -> None:
        """Let the loss of the lock cancel the current task."""
        if not self.is_released:
            self._guarded = _current_task()
            if self.is_lost:
                self._cancel_guarded()

    def _cancel_guarded(self) -> None:
        task = self._guarded
        if task is None or self.cancelled_task is not None:
            return
        if task.get_loop() is running_loop():
            self.cancelled_task = task
            task.cancel()
        else:
            with contextlib.suppress(RuntimeError):  # That loop is closed.
                task.get_loop().call_soon_threadsafe(self._cancel_guarded)

    def is_own(self, *, blocks_thread: bool = False) -> bool:
        """Whether the running thread or task has asked for this lock.

        Args:
            blocks_thread: also count the other tasks of this thread, which a blocking call stops.
        """
        if self._thread != threading.get_ident():
            return False
        if self._task is None:  # A pool's thread serves many callers, each in its own context.
            return self in entered_holds()
        return blocks_thread or self._task is _current_task()

    @property
    def is_over(self) -> bool:
        """Whether it was released normally, and no block is left to end it."""
        return self.is_released and self.loss is None and not self.blocks

    def enter(self) -> None:
        """Put the running code inside this hold, in place of its own earlier one of the lock."""
        kept = []
        for hold in entered_holds():
            if hold is self:
                continue
            if hold.name == self.name and hold.caller is self.caller and hold.is_own():
                if hold.lock is self.lock:  # Released inside its block, and now acquired again.
                    self.blocks, hold.blocks = self.blocks + hold.blocks, 0
                if not hold.blocks:
                    continue
            if not hold.is_over:
                kept.append(hold)
        _entered.set((*kept, self))

    def leave(self) -> None:
        """Take the running code out of this hold, unless it is still in one of its blocks."""
        holds = entered_holds()
        if not self.blocks and self in holds:
            _entered.set(tuple(hold for hold in holds if hold is not self))


class LossEvents:
    """The event `lost` of a lock object, for threads and for tasks.

    Each check asks the clock, because a paused process learns of a loss late.

    Attributes:
        hold: the acquisition that the events currently follow.
    """

    def __init__(self) -> None:
        self.hold: Hold | None = None
        #: Most locks are released before anyone asks for their events.
        self._created: dict[type, Any] = {}

    @property
    def for_threads(self) -> threading.Event:
        """The event for threads."""
        return self._event(_ThreadEvent)

    @property
    def for_tasks(self) -> asyncio.Event:
        """The event for tasks."""
        return self._event(_TaskEvent)

    def _event[E: (_ThreadEvent, _TaskEvent)](self, kind: type[E]) -> E:
        event: E = self._created.get(kind) or self._created.setdefault(kind, kind(self))
        return event

    @property
    def are_set(self) -> bool:
        """Whether the events are set, and so of no use to another acquisition."""
        return self.for_threads.is_set() if self._created else self.is_due

    @property
    def is_due(self) -> bool:
        """Whether the lock is lost, even if the events have not been set yet."""
        return self.hold is not None and self.hold.is_lost

    def set(self) -> None:
        """Set both events. Call this on the loop."""
        self.for_threads.set()
        self.for_tasks.set()


class _ThreadEvent(threading.Event):
    def __init__(self, events: LossEvents) -> None:
        super().__init__()
        self._events = events

    def is_set(self) -> bool:
        return super().is_set() or self._events.is_due

    def wait(self, timeout: float | None = None) -> bool:
        return self.is_set() or super().wait(timeout) or self.is_set()


class _TaskEvent(asyncio.Event):
    def __init__(self, events: LossEvents) -> None:
        super().__init__()
        self._events = events

    def is_set(self) -> bool:
        return super().is_set() or self._events.is_due

    async def wait(self) -> Any:
        return self.is_set() or await super().wait()


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop that runs in this thread, if any."""
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


def _current_task() -> asyncio.Task[Any] | None:
    loop = running_loop()
    return None if loop is None else asyncio.current_task(loop)
