"""Lets callers take turns, so that a fast caller can't make a slow one lose for ever.

A caller that keeps losing writes a key below `turn/`, and deletes it with its commit. While there
are such keys, only the writer of the oldest one commits. Turns are a courtesy: the condition on the
head decides, so a turn that is ignored or lost does no harm.
"""

import asyncio
import contextlib

from zlayer_native.errors import LimitReached, OutcomeUnknown, RevisionMismatch, ZLayerError
from zlayer_native.library.replicated.follower import Follower
from zlayer_native.library.replicated.layout import Keys, new_id
from zlayer_native.library.replicated.planning import Writes
from zlayer_native.library.values.kv import KV
from zlayer_native.library.values.value_types import ValueChange

#: Each change of the caller wastes a commit or two. So before a caller asks for a turn, it lets a
#: busy one continue for a few pauses, and stops waiting after a pause without a commit.
_PAUSE_SECS = 0.01
_PAUSES_MAX = 4


class Turns:
    """One copy's place in the queue of callers."""

    def __init__(self, values: KV, keys: Keys, follower: Follower) -> None:
        self._values = values
        self._follower = follower
        self._key = keys.turns + new_id()

    @property
    def may_commit(self) -> bool:
        """Whether no other caller has asked for a turn before this one."""
        return (first := self._first()) is None or first.key == self._key

    def ending(self) -> Writes:
        """Return the writes that end this caller's turn."""
        return {self._key: None} if self._key in self._follower.turns else {}

    async def wait(self, hold_secs: float) -> None:
        """Ask for a turn, and wait for it.

        Args:
            hold_secs: how long the others are to wait for this caller's next write.
        """
        follower = self._follower
        if self._key not in follower.turns:
            for _ in range(_PAUSES_MAX):
                progress = follower.progress
                await asyncio.sleep(_PAUSE_SECS)
                if follower.progress == progress:
                    break
        while True:
            if self._key not in follower.turns:
                await self._write({self._key: b"%d" % (hold_secs * 1000)}, {})
            if (first := self._first()) is None or first.key == self._key:
                return
            await self._wait_behind(first)

    async def leave(self) -> None:
        """Give up the turn, unless a commit has ended it."""
        if turn := self._follower.turns.get(self._key):
            with contextlib.suppress(ZLayerError):
                await self._end(turn)

    def _first(self) -> ValueChange | None:
        turns = self._follower.turns.values()
        return min(turns, key=lambda turn: (turn.revision, turn.key), default=None)

    async def _wait_behind(self, first: ValueChange) -> None:
        """Wait for a sign of life from the first caller, or else end its turn."""
        follower = self._follower
        progress = follower.progress
        hold_ms = int(first.value) if first.value and first.value.isdigit() else 0
        try:
            async with asyncio.timeout(hold_ms / 1000):
                await follower.until(
                    lambda: self._first() != first or follower.progress != progress
                )
        except TimeoutError:
            await self._end(first)

    async def _end(self, turn: ValueChange) -> None:
        # Without the condition, this could delete nothing, and the watch would never report it.
        await self._write({turn.key: None}, {turn.key: turn.revision})

    async def _write(self, writes: Writes, conditions: dict[str, int]) -> None:
        listings = self._follower.listings
        with contextlib.suppress(LimitReached, OutcomeUnknown, RevisionMismatch):
            revision = await self._values.transact(writes, if_revisions=conditions, if_held=False)
            await self._follower.reach(revision, listings)
