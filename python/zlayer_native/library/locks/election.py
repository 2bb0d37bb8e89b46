"""Leader elections: one of the candidate processes leads at a time."""

import asyncio
import functools
from collections.abc import AsyncIterator, Callable
from types import TracebackType
from typing import Self

from zlayer_native._public import public
from zlayer_native.errors import PASSING, Closed, LockLost
from zlayer_native.library.locks.acquisitions import Acquisitions, checked_ttl_ms
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.locks.lock_base import LockBase, is_refusal_of
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.scalars.arguments import Duration, checked_key
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import ProcessBound, short_traceback

#: Seconds between retries while the servers have no leader. Each attempt also waits for one.
_RETRY_SECS = 0.2


_log = get_logger("zlayer_native.cluster.election")


def election_lock(name: str) -> str:
    """Return the name of an election's lock, which differs from a plain lock of the same name."""
    return f"elect/{checked_key(name, 'name')}"


@public
class Leadership(Lock):
    """One term of leadership: a lock that `elect` has acquired.

    `async with term` runs its body while the term lasts. The body is cancelled when the leadership
    is lost.

    Attributes:
        name: name of the election.
    """

    def __init__(self, name: str, acquisitions: Acquisitions) -> None:
        super().__init__(acquisitions)
        self.name = name

    async def resign(self) -> None:
        """Give up the leadership; the same as `release`."""
        await self.release()

    async def __aenter__(self) -> Self:
        """Enter the term, which is already won; losing it cancels the current task.

        Raises:
            LockNotHeld: this process has resigned.
        """
        self._open_block().guard()
        return self

    async def __aexit__(  # type: ignore[override]
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        """End the term.

        A body that the loss of leadership has ended exits without an error, whether it was
        cancelled or one of its writes was refused.
        """
        hold = self._current()
        try:
            await super().__aexit__(kind, error, trace)
        except LockLost:
            return True
        return is_refusal_of(hold, error)


class Candidate[Term: LockBase](AsyncIterator[Term]):
    """The terms of one candidate, with and without asyncio.

    The program's thread or task calls `prepare` before each step, and `enter` after it. The step
    itself, and `aclose`, run on the core's event loop.

    Args:
        new_lock: returns the election's lock for another term.
        new_term: returns the object that the program gets for that lock.
    """

    def __init__(
        self, new_lock: Callable[[], Acquisitions], new_term: Callable[[Acquisitions], Term]
    ) -> None:
        self._new_lock = new_lock
        self._new_term = new_term
        self._next: tuple[Acquisitions, Hold] | None = None
        #: The lock of the last term that was won.
        self.won: tuple[Acquisitions, Hold] | None = None
        self.is_closed = False

    def prepare(self, *, blocks_thread: bool) -> None:
        """Let go of the last term, and note who asks for the next."""
        if self.won is not None:
            self.won[1].let_go()
            self.won[1].leave()
        lock = self._new_lock()
        self._next = lock, lock.new_hold(blocks_thread=blocks_thread)

    def enter(self) -> None:
        """Fence the running code's writes with the term that was just won."""
        if self.won is not None:
            self.won[1].enter()

    def leave(self) -> None:
        """End the fence of the last term, if the running code has asked for that term."""
        if self.won is not None and self.won[1].is_own():
            self.won[1].leave()

    async def __anext__(self) -> Term:
        await self._resign()
        if self._next is None or self.is_closed:
            raise StopAsyncIteration
        (lock, hold), self._next = self._next, None
        term = self._new_term(lock)
        while hold.lease is None and not self.is_closed:
            try:
                await lock.acquire(hold, None)
            # If the lock was granted but the response was lost, it expires after its TTL.
            except PASSING as error:
                _log.debug("an election waits for the servers", name=lock.name, why=str(error))
                await asyncio.sleep(_RETRY_SECS)
        self.won = lock, hold
        if self.is_closed:
            await self._resign()
            raise StopAsyncIteration
        return term

    async def aclose(self) -> None:
        """Resign. For code that still relies on the term, that is a loss."""
        self.is_closed = True
        if self.won is not None and not (hold := self.won[1]).is_released:
            hold.lose("its campaign was closed")
            hold.announce_loss()
        await self._resign()

    async def _resign(self) -> None:
        if self.won is not None:
            await self.won[0].release(self.won[1])


class LoopBody[Term: LockBase]:
    """Keeps the body of a `for` loop inside its term, even after the term was lost and released."""

    def __init__(self, candidate: Candidate[Term]) -> None:
        self._candidate = candidate
        self._term: Term | None = None

    def begin(self, term: Term) -> Term:
        """Begin an iteration."""
        term._open_block()
        self._term = term
        return term

    def end(self) -> bool:
        """End an iteration, and let go of its term; return whether one had begun."""
        term, self._term = self._term, None
        if term is None or (hold := term._current()) is None:
            return False
        hold.blocks = max(0, hold.blocks - 1)
        hold.let_go()
        if hold.is_own():  # The garbage collector can end a loop from anywhere.
            hold.leave()
        return True

    def resign_soon(self) -> None:
        """End the last iteration, and resign without waiting."""
        if self.end() and (won := self._candidate.won) is not None:
            won[0].release_soon(won[1])


class Campaign(ProcessBound, AsyncIterator[Leadership]):
    """Yields this process's terms of leadership; each step resigns, and campaigns again.

    The campaign survives periods in which the servers have no leader, and ends when the program
    closes `core`.

    Attributes:
        name: name of the election.
        new_lock: returns the election's lock for another term.
    """

    def __init__(self, core: Coordination, name: str, ttl: Duration) -> None:
        checked_ttl_ms(ttl)
        self.name = name
        self.new_lock = functools.partial(Acquisitions, core, election_lock(name), ttl, None)
        self._candidate = Candidate(self.new_lock, functools.partial(Leadership, name))

    def _describe(self) -> str:
        return f"{self.name!r} {'closed' if self._candidate.is_closed else 'open'}"

    def __aiter__(self) -> AsyncIterator[Leadership]:
        return _Loop(self)

    @short_traceback
    async def __anext__(self) -> Leadership:
        """Resign, and wait for the next term.

        Raises:
            InvalidRequest: the name is not valid.
            CoreStopped: the core stopped unexpectedly.
        """
        candidate = self._candidate
        candidate.prepare(blocks_thread=False)
        try:
            term = await anext(candidate)
        except Closed as error:
            if candidate.won is None and not error.is_meanwhile:
                raise
            raise StopAsyncIteration from None
        candidate.enter()
        return term

    async def aclose(self) -> None:
        """End the campaign, and resign."""
        self._candidate.leave()
        await self._candidate.aclose()


class _Loop(AsyncIterator[Leadership]):
    """The iterator of one `async for` loop. Leaving the loop drops it, which resigns.

    It is not a generator, whose clean-up would run later and in another task.
    """

    def __init__(self, campaign: Campaign) -> None:
        self._campaign = campaign
        self._body = LoopBody(campaign._candidate)

    @short_traceback
    async def __anext__(self) -> Leadership:
        self._body.end()
        return self._body.begin(await anext(self._campaign))

    async def aclose(self) -> None:
        """End the campaign, and resign."""
        self._body.end()
        await self._campaign.aclose()

    def __del__(self) -> None:
        self._body.resign_soon()
