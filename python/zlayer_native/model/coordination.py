"""Locks and values as a program asks for them, in a server's process or from elsewhere."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Awaitable, Sequence
from dataclasses import dataclass
from typing import Protocol

from zlayer_native.model.generated.coordination import LockRequest
from zlayer_native.model.values import KeyCondition, KeyWrite, StoredValue, WatchPart

#: Numbers for watches.
watch_numbers = itertools.count(1)


@dataclass(frozen=True)
class LockLease:
    """A lock that is held. `ended` is done when it is no longer: why it was lost, or None."""

    fence: int
    ended: asyncio.Future[str | None]


class Values(Protocol):
    """What values need of the cluster.

    Each call raises `NoLeader` if no server leads, `CoreStopped` once the core has ended, and the
    subclass of `Refused` that the cluster's refusal has.
    """

    @property
    def state(self) -> str:
        """`open`, `closed`, or the process that it belongs to; for people."""

    async def read_value(self, key: str, *, stale: bool) -> StoredValue | None:
        """Return a value, or None; `stale`: at once, perhaps without the latest writes."""

    async def read_values(self, prefix: str, after: str, *, stale: bool) -> Sequence[StoredValue]:
        """Return a page of the values whose keys begin with `prefix`, after the key `after`."""

    def put_value(self, key: str, value: bytes, if_revision: int | None) -> Awaitable[int]:
        """Write a value; return its revision."""

    async def put_values(self, values: Sequence[tuple[str, bytes]]) -> list[int]:
        """Write several values, each by itself; return their revisions."""

    async def delete_value(self, key: str, if_revision: int | None) -> int:
        """Delete a key; return the revision that it had, 0 if there was no such key."""

    async def transact(self, writes: Sequence[KeyWrite], conditions: Sequence[KeyCondition]) -> int:
        """Write several keys if all conditions hold, or none; return their revision."""

    async def next_changes(self, watch: int, prefix: str, seen: int) -> WatchPart:
        """Wait for the next part of a watch; it begins with all values where `seen` is 0.

        Args:
            watch: number of this watch, of `watch_numbers`.
            prefix: how the keys begin.
            seen: revision of the last part without `more`.
        """

    def close_watch(self, watch: int) -> None:
        """End a watch."""


class Coordination(Values, Protocol):
    """What locks and elections need too; the same errors apply."""

    async def acquire_lock(self, wanted: LockRequest) -> LockLease:
        """Acquire a lock, which Rust renews from then on.

        Raises:
            LockHeld: another holder had it all the time.
        """

    async def release(self, name: str, fence: int) -> None:
        """Release a lock. It is not renewed any more, whatever is raised."""
