"""What every lock and term has, with and without asyncio."""

import contextlib
import functools
import inspect
import os
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from typing import Any, Self, cast

from zlayer_native.errors import LockLost, LockNotHeld, ZLayerError
from zlayer_native.library.locks.hold import Hold, entered_holds
from zlayer_native.model.coordination import Caller
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.scalars.arguments import Duration, optional_seconds, wrong_type
from zlayer_native.system.forks import reopen_after_fork, reopens
from zlayer_native.system.process_bound import ProcessBound, check_process


class LockBase(ProcessBound):
    """The attributes of a lock. Inside a block, they describe that block's own acquisition."""

    name: str

    def _current(self) -> Hold | None:
        """Return the running code's own acquisition, or else the latest."""
        raise NotImplementedError

    def _reopening_with(self, source: object, new_lock: Callable[[], Self]) -> Self:
        """Let a forked child use this lock, if it can use `source` and the lock is not held."""
        if reopens(source):
            reopen_after_fork(self, new_lock, unless=LockBase._is_acquired)
        return self

    def _is_acquired(self) -> bool:
        return (hold := self._current()) is not None and not hold.is_released

    def _own_hold(self) -> Hold | None:
        """As `_current`, but raise `ForkedProcess` for an acquisition of the parent."""
        if (hold := self._current()) is not None:
            check_process(
                hold.process,
                "acquire a lock there; to act under the parent's lock, pass its `fence` to the"
                " child",
            )
        return hold

    def _describe(self) -> str:
        hold = self._current()
        if hold is not None and hold.process != os.getpid():
            state = f"of process {hold.process}"
        elif hold is not None and hold.is_lost:
            state = "lost"
        else:
            state = "not held" if hold is None or hold.is_released else f"held, fence {hold.fence}"
        return f"{self.name!r} {state}"

    @property
    def fence(self) -> int:
        """The fencing token to pass to another system; it increases with each new holder.

        After a release, this is still the token of the last acquisition.

        Raises:
            ZLayerError: the lock has not been acquired.
            ForkedProcess: this is a forked child: its parent holds the lock.
        """
        if (hold := self._own_hold()) is None:
            raise ZLayerError(f"lock {self.name} is not held")
        return hold.fence

    @property
    def held(self) -> HeldLock:
        """The cluster's record of the lock.

        Raises:
            LockNotHeld: the lock has not been acquired, or has been released.
            ForkedProcess: this is a forked child.
        """
        hold = self._own_hold()
        if hold is None or hold.is_released:
            fence = None if hold is None else hold.fence
            raise LockNotHeld(f"lock {self.name} is not held", fence=fence)
        return {"name": hold.name, "fence": hold.fence}

    @property
    def is_lost(self) -> bool:
        """Whether the lock was acquired and then lost.

        This compares the clock with the lease's deadline, so it is right even after a pause.

        Raises:
            ForkedProcess: this is a forked child.
        """
        return (hold := self._own_hold()) is not None and hold.is_lost

    def guard(self) -> None:
        """Let the loss of the lock cancel the current asyncio task, until `release`."""
        if (hold := self._own_hold()) is not None:
            hold.guard()

    def _open_block(self) -> Hold:
        """Begin a block that relies on the lock; raise `LockNotHeld` if it has been released."""
        hold = self._own_hold()
        if hold is None or (hold.is_released and hold.loss is None):
            raise LockNotHeld(f"lock {self.name} is not held")
        hold.blocks += 1
        hold.enter()
        return hold

    def _close_block(self) -> Hold | None:
        """End a block; return the acquisition to release."""
        if (hold := self._current()) is not None:
            hold.blocks = max(0, hold.blocks - 1)
            hold.let_go()
            hold.leave()
        return hold

    def _let_go(self, caller: Caller) -> tuple[Hold | None, bool]:
        """Begin `release`; return the acquisition, and whether this is its first release."""
        if (hold := self._current()) is None:
            same_lock = (
                hold for hold in entered_holds() if (hold.name, hold.caller) == (self.name, caller)
            )
            if any(not hold.is_released and hold.is_own() for hold in same_lock):
                raise LockNotHeld(
                    f"lock {self.name} was acquired through another object, and is still held:"
                    " keep the object whose `acquire` you call, and release that one"
                )
            return None, False
        is_first = not hold.is_released
        hold.let_go()
        hold.leave()
        return hold, is_first


def raise_if_lost(hold: Hold | None) -> None:
    """Raise `LockLost` if an acquisition that has ended was lost."""
    if hold is not None and hold.loss is not None:
        raise LockLost(f"lock {hold.name}: {hold.loss}")


def is_refusal_of(hold: Hold | None, error: BaseException | None) -> bool:
    """Return whether `error` is a write that was refused because this acquisition has ended."""
    return hold is not None and isinstance(error, LockNotHeld) and error.fence == hold.fence


def wait_of(blocking: bool, timeout: Duration | None) -> float | None:
    """Return the limit in seconds that the arguments of `acquire` set; None for no limit."""
    if not isinstance(blocking, bool):
        raise wrong_type("blocking", "True or False; to limit the wait, pass timeout=", blocking)
    limit = None if timeout == -1 else optional_seconds(timeout, "timeout")  # As in `threading`.
    if not blocking and limit is not None:
        raise ValueError("timeout: a call with blocking=False does not wait: pass only one of them")
    return limit if blocking else 0


def under_lock[Function: Callable[..., Any]](
    function: Function,
    for_threads: AbstractContextManager[object] | None,
    for_tasks: AbstractAsyncContextManager[object],
) -> Function:
    """Return a function that calls `function` in a lock's block.

    Raises:
        TypeError: the function would do its work after it has returned, and so without the lock.
    """
    if not callable(function):
        raise wrong_type("function", "a function to decorate", function)
    name = getattr(function, "__qualname__", repr(function))
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{name} is a generator, which runs after the call: use the lock inside it")
    if inspect.iscoroutinefunction(function):

        async def await_locked(*args: Any, **kwargs: Any) -> Any:
            async with for_tasks:
                return await function(*args, **kwargs)

        return cast("Function", functools.wraps(function)(await_locked))
    if for_threads is None:
        raise TypeError(
            f"{name} can't await this lock: declare it with `async def`, or take the lock from"
            " zlayer_native.blocking"
        )

    def call_locked(*args: Any, **kwargs: Any) -> Any:
        with for_threads:
            result = function(*args, **kwargs)
            if inspect.iscoroutine(result):
                with contextlib.closing(result):
                    raise TypeError(
                        f"{name} returns a coroutine, which would run without the lock: put the"
                        " lock's decorator directly above `async def`"
                    )
            return result

    return cast("Function", functools.wraps(function)(call_locked))
