"""Elections without asyncio."""

from collections.abc import Iterator
from types import TracebackType
from typing import Self

from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.locks import Lock
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.locks import election
from zlayer_native.library.locks.acquisitions import Acquisitions
from zlayer_native.library.locks.lock_base import is_refusal_of
from zlayer_native.system.process_bound import short_traceback


@public_blocking
class Leadership(Lock):
    """One term of leadership: a lock that `elect` has acquired. `with term` resigns at its end.

    Attributes:
        name: name of the election.
    """

    def __init__(self, name: str, acquisitions: Acquisitions, loop: EventLoopThread) -> None:
        super().__init__(acquisitions, loop)
        self.name = name

    def resign(self) -> None:
        """Give up the leadership; the same as `release`."""
        self.release()

    def __enter__(self) -> Self:
        """Enter the term, which is already won.

        Raises:
            LockNotHeld: this process has resigned.
        """
        self._open_block()
        return self

    def __exit__(  # type: ignore[override]
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        """End the term. Neither its loss, nor a write that was refused for it, is an error."""
        hold = self._close_block()
        self._release(hold)
        return is_refusal_of(hold, error)


class Campaign(ClosableIterator[Leadership]):
    """Yields this process's terms of leadership; see `election.Campaign`."""

    def __init__(self, campaign: election.Campaign, loop: EventLoopThread) -> None:
        self._candidate = election.Candidate(
            campaign.new_lock, lambda lock: Leadership(campaign.name, lock, loop)
        )
        self._thread = loop
        super().__init__(self._candidate, loop)

    def __iter__(self) -> Iterator[Leadership]:
        """Iterate for one `for` loop. Leaving the loop drops this generator, which resigns."""
        body = election.LoopBody(self._candidate)
        term: Leadership | None = None
        try:
            while (term := next(self, None)) is not None:
                yield body.begin(term)
                body.end()
        finally:
            body.resign_soon()
            # The garbage collector may run in the loop's thread, and must not block there.
            if term is not None and not self._thread.is_current:
                term._release(term._current())

    @short_traceback
    def __next__(self) -> Leadership:
        self._candidate.prepare(blocks_thread=True)
        term = super().__next__()
        self._candidate.enter()
        return term

    def close(self) -> None:
        """Leave the election. If this process leads, its term is lost, and it resigns."""
        self._candidate.leave()
        super().close()
