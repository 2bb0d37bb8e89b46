"""Leader elections: one of the candidate processes leads at a time."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from types import TracebackType
from typing import Self

from zlayer_native._public import public
from zlayer_native.client.coordination.lock import Duration, Lock
from zlayer_native.errors import PASSING, LockLost, LockNotHeld, ZLayerError
from zlayer_native.model.coordination import Coordination
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.system.log import get_logger
from zlayer_native.system.process_bound import ProcessBound, short_traceback

#: Seconds between retries while the servers have no leader. Each attempt also waits for one.
_RETRY_SECS = 0.2

_log = get_logger("zlayer_native.cluster.election")


def election_lock(name: str) -> str:
    """Return the name of an election's lock, which differs from a plain lock of the same name."""
    return f"elect/{name}"


@public
class Leadership(ProcessBound):
    """One term of leadership; `async with leadership` runs its body while the term lasts.

    The body is cancelled when the leadership is lost.

    Attributes:
        name: name of the election.
        fence: fencing token that increases with each term; pass it to the resource that you
            protect.
    """

    def __init__(self, name: str, lock: Lock) -> None:
        self.name = name
        self._lock = lock
        self._is_over = False

    def _describe(self) -> str:
        return self._lock._describe()

    @property
    def fence(self) -> int:
        """The fencing token of this term."""
        return self._lock.fence

    @property
    def held(self) -> HeldLock:
        """The lock of this term; values bound to it are deleted when the term ends."""
        return self._lock.held

    @property
    def _cluster_id(self) -> str:
        return self._lock._cluster_id

    async def __aenter__(self) -> Self:
        """Enter the term, which is already won; losing it cancels the current task."""
        self._lock.guard()
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> bool | None:
        """End the term.

        A body that the loss of leadership has ended exits without an error, whether it was
        cancelled or a write with `if_held` was refused.
        """
        self._is_over = True
        try:
            await self._lock.__aexit__(kind, error, trace)
        except LockLost:
            return True
        return isinstance(error, LockNotHeld) and error.fence == self.fence

    async def resign(self) -> None:
        """Give up the leadership. Does nothing if the term has ended."""
        if not self._is_over:
            self._is_over = True
            await self._lock.release()


async def win(lock: Lock) -> None:
    """Acquire an election's lock, retrying for as long as the servers are unavailable.

    Raises:
        InvalidRequest: the name or the ttl is out of range.
        CoreStopped: the cluster was closed.
    """
    while True:
        try:
            return await lock.acquire()
        # If the lock was granted but the response was lost, it expires after its TTL.
        except PASSING as error:
            _log.debug("an election waits for the servers", name=lock.name, why=str(error))
        await asyncio.sleep(_RETRY_SECS)


@short_traceback
async def campaign(core: Coordination, name: str, ttl: Duration) -> AsyncIterator[Leadership]:
    """Yield this process's terms of leadership; each iteration campaigns again.

    The campaign survives periods in which the servers have no leader, and ends when the program
    closes `core`.

    Raises:
        InvalidRequest: the name or the ttl is out of range.
        CoreStopped: the core stopped unexpectedly.
    """
    while True:
        lock = Lock(core, election_lock(name), ttl=ttl, wait=None)
        await win(lock)
        leadership = Leadership(name, lock)
        try:
            yield leadership
        finally:
            with contextlib.suppress(ZLayerError):  # The lock is already lost, or will expire.
                await leadership.resign()
