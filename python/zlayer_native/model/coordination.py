"""The interface to locks and values, implemented by a server's process and by remote clients."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from zlayer_native.model.generated.coordination import LockRequest
from zlayer_native.model.values import (
    KeyCondition,
    KeyValue,
    KeyWrite,
    LockCondition,
    StoredSnapshot,
    WatchPart,
)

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
    """

    fence: int
    ended: asyncio.Future[str | None]
    is_held: Callable[[], bool]


class Values(Protocol):
    """The cluster operations that the key-value store needs.

    Each call raises `NoLeader` if no server leads, `CoreStopped` once the core has ended, and the
    matching subclass of `Refused` if the cluster refuses it.
    """

    @property
    def state(self) -> str:
        """`open`, `closed`, or the process that owns the handle; for display."""

    async def read_value(self, key: str, *, stale: bool) -> KeyValue | None:
        """Return a value, or None. A `stale` read is local, and may miss the latest writes."""

    async def snapshot_values(self, prefix: str, *, stale: bool) -> StoredSnapshot:
        """Return the values whose keys begin with `prefix`, all at one revision.

        Raises:
            NotSupported: the server is older than 0.6.0. The core then implements `PagedValues`.
        """

    def put_value(self, key: str, value: bytes, if_revision: int | None) -> Awaitable[int]:
        """Write a value; return its revision."""

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        """Write several values independently; return their revisions."""

    async def delete_value(
        self, key: str, if_revision: int | None, if_held: LockCondition | None = None
    ) -> int:
        """Delete a key; return the revision that it had, 0 if there was no such key."""

    async def delete_prefix(self, prefix: str, if_held: LockCondition | None = None) -> int:
        """Delete all keys that begin with `prefix` atomically; return their number."""

    async def transact(
        self,
        writes: Sequence[KeyWrite],
        conditions: Sequence[KeyCondition],
        if_held: LockCondition | None = None,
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


class PagedValues(Protocol):
    """The listing of a server that is too old for snapshots."""

    async def read_values(self, prefix: str, after: str, *, stale: bool) -> Sequence[KeyValue]:
        """Return a page of the values whose keys begin with `prefix`, after the key `after`."""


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

    async def release(self, name: str, fence: int) -> None:
        """Release a lock. Its renewal stops even if this raises."""
