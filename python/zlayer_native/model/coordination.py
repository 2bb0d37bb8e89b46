"""The interface to locks and values, implemented by a server's process and by remote clients."""

import asyncio
import itertools
import weakref
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Protocol, Self

from zlayer_native.model.generated.coordination import LockRequest, ValueRead, ValueUpdate
from zlayer_native.model.values import (
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    Transaction,
    Updated,
    WatchPart,
)
from zlayer_native.model.views.locks import LockHolder

#: Source of unique watch ids.
watch_numbers = itertools.count(1)


@dataclass(frozen=True)
class LockLease:
    """A held lock.

    Attributes:
        fence: its fencing token.
        ended: completes with the reason if the lock is lost, or with None on release.
        is_held: compares the clock with the lease's deadline, in any thread. Once it has returned
            false, `ended` completes soon.
        end_ticket: the core's number for `ended`.
    """

    fence: int
    ended: asyncio.Future[str | None]
    is_held: Callable[[], bool]
    end_ticket: int = 0


class Caller:
    """Stands for one `Cluster`, `Client` or `Worker`, whose locks fence only its own writes.

    Attributes:
        holds: the latest acquisition of each lock, by name.
    """

    def __init__(self) -> None:
        self.holds: weakref.WeakValueDictionary[str, Any] = weakref.WeakValueDictionary()


class Values(Protocol):
    """The cluster operations that the key-value store needs.

    Each call raises `NoLeader` if no server leads, `CoreStopped` once the core has ended, and the
    matching subclass of `Refused` if the cluster refuses it. A write with `if_held` needs each of
    those locks, the innermost first.
    """

    #: The object that the program makes these calls through.
    caller: Caller
    #: Limit of each request in seconds; None for the defaults.
    timeout: float | None

    def with_timeout(self, seconds: float) -> Self:
        """Return a view whose requests each take at most that long. Waits are not limited."""

    @property
    def state(self) -> str:
        """`open`, `closed`, or the process that owns the handle; for display."""

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        """Return a value, or None. A `stale` read is local, and may miss the latest writes."""

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        """Return the values whose keys begin with `prefix`, all at one revision."""

    async def read(self, read: ValueRead, *, stale: bool) -> Any:
        """Carry out any read of the core; return a `StoredSnapshot` or a number.

        Raises:
            NotSupported: the server is older than 0.7.0.
        """

    async def update(
        self, update: ValueUpdate | Transaction, if_held: Sequence[LockCondition] = ()
    ) -> Updated:
        """Carry out any write that involves expiry or a counter; raises as `read`."""

    def put_value(self, key: str, value: bytes, if_revision: int | None) -> Awaitable[int]:
        """Write a value; return its revision."""

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        """Write several values independently; return their revisions."""

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: Sequence[LockCondition] = ()
    ) -> int:
        """Delete a key; return the revision that it had, 0 if there was no such key."""

    async def delete_prefix(self, prefix: str, if_held: Sequence[LockCondition] = ()) -> int:
        """Delete all keys that begin with `prefix` atomically; return their number."""

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: Sequence[LockCondition] = (),
    ) -> int:
        """Write several keys atomically if all conditions hold; return their revision."""

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        """Wait for the next changes of a watch. If `seen` is 0, start with all values.

        Args:
            watch: id of this watch, from `watch_numbers`.
            prefix: prefix of the watched keys.
            seen: revision of the last part without `more`.
        """

    def close_watch(self, watch: int) -> None:
        """End a watch."""


class Coordination(Values, Protocol):
    """The additional operations that locks and elections need; the same errors apply."""

    #: Id of the cluster. Locks of two clusters can have the same name and fence.
    cluster_id: str

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock, which Rust renews from then on.

        Raises:
            LockHeld: another holder had the lock for the whole wait.
            LimitReached: too many acquisitions are waiting.
        """

    async def acquire_in_caller(
        self, wanted: LockRequest, accept: Callable[[LockLease], bool]
    ) -> None:
        """As `acquire_lock`, but block the calling thread, which may be any, and never suspend.

        The lease is passed to `accept`. If that returns False, or if an interrupt arrives before
        it has returned, the lock is released again.
        """

    async def release_in_caller(self, name: str, lease: LockLease) -> None:
        """As `release`, but block the calling thread. The lease's `ended` never completes then."""

    def forget_lock(self, name: str, lease: LockLease, *, reports_end: bool) -> None:
        """Stop renewing a lock that a write has released. `ended` completes if `reports_end`."""

    async def lock_holder(self, name: str) -> LockHolder | None:
        """Return the current holder of a lock, or None if the lock is free."""

    async def release(self, name: str, fence: int) -> None:
        """Release a lock. Its renewal stops even if this raises."""
