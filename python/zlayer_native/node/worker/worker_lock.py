"""A worker's lock, which works with and without asyncio."""

import threading
from collections.abc import Callable
from typing import Any

from zlayer_native.library import blocking
from zlayer_native.library.access import ClusterAccess
from zlayer_native.library.locks.acquisitions import checked_ttl_ms
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.locks.lock import Lock
from zlayer_native.library.locks.lock_base import LockBase, under_lock
from zlayer_native.model.scalars.arguments import Duration, checked_key, optional_seconds
lazy from zlayer_native.model.generated.coordination import LockMode


class WorkerLock(LockBase):
    """A lock of a worker, for `with`, for `async with`, or as a decorator.

    Its methods are those of `blocking.Lock`. It can be created before the worker starts.

    Args:
        in_threads: returns the worker's blocking access to the cluster.
        on_loop: returns its access for the running event loop.
        name: name of the lock.
        ttl: as for `Worker.lock`.
        wait: as for `Worker.lock`.
        mode: how the lock is shared; None for not at all.
    """

    def __init__(
        self,
        in_threads: Callable[[], blocking.ClusterAccess],
        on_loop: Callable[[], ClusterAccess],
        name: str,
        ttl: Duration,
        wait: Duration | None,
        mode: LockMode | None = None,
    ) -> None:
        self.name = checked_key(name, "name")
        checked_ttl_ms(ttl)
        self._arguments = (name, ttl, optional_seconds(wait, "wait"), mode)
        self._in_threads = in_threads
        self._on_loop = on_loop
        #: The lock of each access that this object was used through: one for all threads, and one
        #: for each event loop.
        self._locks: dict[object, Any] = {}

    def _lock_of(self, access: blocking.ClusterAccess | ClusterAccess) -> Any:
        if (lock := self._locks.get(access)) is not None:
            return lock
        for earlier, lock in self._locks.copy().items():
            hold = lock._acquisitions.current()
            if lock._acquisitions.core.is_stopped and (hold is None or hold.is_released):
                self._locks.pop(earlier, None)
        return self._locks.setdefault(access, access._new_lock(*self._arguments))

    def _blocking(self) -> blocking.Lock:
        lock: blocking.Lock = self._lock_of(self._in_threads())
        return lock

    def _current(self) -> Hold | None:
        locks = [lock._acquisitions for lock in self._locks.copy().values()]
        holds = [hold for lock in locks if (hold := lock.entered())]
        holds = holds or [hold for lock in locks if (hold := lock.current())]
        return max(holds, key=lambda hold: hold.fence, default=None)

    def _used(self) -> Any:
        """Return the lock that has the current acquisition, if any."""
        hold = self._current()
        locks = self._locks.copy().values()
        return next((lock for lock in locks if hold and lock._acquisitions is hold.lock), None)

    @property
    def _cluster_id(self) -> str:
        return str(self._used()._cluster_id)

    @property
    def lost(self) -> threading.Event:
        """Event that is set when the lock is lost; see `blocking.Lock.lost`."""
        hold = self._own_hold()
        return self._blocking().lost if hold is None else hold.loss_events.for_threads

    def acquire(self, blocking: bool = True, timeout: Duration | None = None) -> bool:
        """Acquire the lock; see `blocking.Lock.acquire`."""
        return self._blocking().acquire(blocking, timeout)

    def release(self) -> None:
        """Release the lock, if `acquire` or `with` has acquired it; see `blocking.Lock.release`."""
        if isinstance(lock := self._used(), blocking.Lock):
            lock.release()

    def locked(self) -> bool:
        """Ask the servers whether any process holds the lock."""
        return self._blocking().locked()

    def ended(self) -> str | None:
        """Wait until the lock is no longer held; see `blocking.Lock.ended`."""
        return self._blocking().ended()

    def __call__[Function: Callable[..., Any]](self, function: Function) -> Function:
        """Decorate a `def` or `async def` function, so that each call runs in a block."""
        return under_lock(function, self, self)

    def __enter__(self) -> blocking.Lock:
        """Acquire the lock, blocking the caller. Raises as `Lock.acquire`."""
        return self._blocking().__enter__()

    def __exit__(self, *outcome: Any) -> None:
        """Release the lock; raises as `blocking.Lock.__exit__`."""
        if (lock := self._used()) is not None:
            lock.__exit__(*outcome)

    async def __aenter__(self) -> Lock:
        """Acquire the lock; its loss cancels the body. Raises as `Lock.acquire`."""
        lock: Lock = self._lock_of(self._on_loop())
        return await lock.__aenter__()

    async def __aexit__(self, *outcome: Any) -> None:
        """Release the lock; raises as `Lock.__aexit__`."""
        if (lock := self._used()) is not None:
            await lock.__aexit__(*outcome)
