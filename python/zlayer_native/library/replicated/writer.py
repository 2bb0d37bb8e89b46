"""Commits a changed state once, on condition that the object has not changed meanwhile."""

import asyncio
import contextlib
from typing import Literal

from zlayer_native.errors import (
    PASSING,
    Closed,
    LimitReached,
    NoLeader,
    OutcomeUnknown,
    Refused,
    RevisionMismatch,
    ZLayerError,
)
from zlayer_native.library.replicated.follower import Follower
from zlayer_native.library.replicated.layout import CALLERS_MAX, Keys, Version, encode, new_id
from zlayer_native.library.replicated.planning import Writes, plan_cleanup, plan_commit
from zlayer_native.library.replicated.state.pieces import Piece, Unstored, json_size
from zlayer_native.library.values.fence import Fence
from zlayer_native.library.values.kv import KV

#: Seconds between the attempts of a write.
RETRY_SECS = 0.05
#: Spaces at the end of a head. In a full store, they are room for the record of the next commit.
_PADDING_BYTES = 64


class Writer:
    """Writes the commits of one copy, one at a time."""

    def __init__(self, values: KV, keys: Keys, follower: Follower) -> None:
        self._values = values
        self._keys = keys
        self._follower = follower
        self._caller = new_id()

    async def commit(self, base: Version, piece: Piece, fence: Fence, also: Writes) -> None:
        """Replace the state of `base`, and wait until this copy shows the result.

        Args:
            base: the follower's version, which the commands ran on.
            piece: the new state.
            fence: the locks that must be held.
            also: further writes for the transaction that commits.

        Raises:
            RevisionMismatch: the object has changed.
            OutcomeUnknown: the state may have been committed. After any other error but `Closed`,
                it was not.
        """
        if base.is_format_1:
            base = await self._claim(base, fence)
        try:
            await self._commit(base, piece, fence, also, is_store_full=False)
        except LimitReached:
            if json_size(piece) > _state_size(base):
                raise
            await self._commit(self._current(base), piece, fence, also, is_store_full=True)

    async def _commit(
        self, base: Version, piece: Piece, fence: Fence, also: Writes, *, is_store_full: bool
    ) -> None:
        """Commit once. If the store is full, do without everything that the state doesn't need."""
        keys = self._keys
        follower = self._follower
        head = base.head.next(self._caller, callers_max=1 if is_store_full else CALLERS_MAX)
        new = encode(keys, piece, head, base)
        size = len(new.head) + _PADDING_BYTES
        if is_store_full and (stored := follower.stored.get(keys.head)):
            size = min(size, len(stored.value or b""))
        new = new._replace(head=new.head.ljust(size))
        plan = plan_commit(keys, follower.stored, base, new, may_grow=not is_store_full)
        if plan.staging:
            base = await self._claim(base, fence)
        listings = follower.listings
        try:
            for writes in plan.staging:
                await self._prepare(writes, base.revision, fence)
            writes = plan.commit | also | ({} if base.revision else {keys.draft: None})
            revision = await self._write_once(writes, base.revision, head.commit, fence)
        except Refused as refusal:
            if plan.staging and not isinstance(refusal, RevisionMismatch):
                await follower.sync()
                await self._clean_up(plan_cleanup(keys, follower.stored, base), base.revision)
            raise
        revision = await self._clean_up(plan.cleanup, revision)
        with contextlib.suppress(Exception):  # The commit stands, even if this copy stops.
            await follower.reach(revision, listings)

    async def _claim(self, base: Version, fence: Fence) -> Version:
        """Write the head again with the same state, and return the resulting version.

        That stops everybody else who is staging parts, so their keys can be deleted. It also stops
        the processes of 0.6.0, if the object is in format 1.
        """
        listings = self._follower.listings
        writes = {self._keys.head: base.head.dump(), self._keys.draft: None}
        revision = await self._prepare(writes, base.revision, fence)
        await self._follower.reach(revision, listings)
        if self._follower.version.revision != revision:
            raise self._conflict()
        return self._current(base)

    def _current(self, base: Version) -> Version:
        """Return the follower's version, if it still has the state of `base`."""
        if self._follower.version.piece != base.piece:
            raise self._conflict()
        return self._follower.version

    async def _write(self, writes: Writes, revision: int, fence: Fence | Literal[False]) -> int:
        conditions = {self._keys.head: revision}
        return await self._values.transact(writes, if_revisions=conditions, if_held=fence)

    async def _prepare(self, writes: Writes, revision: int, fence: Fence) -> int:
        try:
            return await self._write(writes, revision, fence)
        except OutcomeUnknown as error:  # Whatever became of this write, the state is unchanged.
            raise NoLeader(f"{self._keys.name} was not changed: {error}") from None

    async def _clean_up(self, transactions: list[Writes], revision: int) -> int:
        """Write what is possible, and return the last revision. The next commit does the rest."""
        last = revision
        with contextlib.suppress(ZLayerError):
            for writes in transactions:
                last = await self._write(writes, revision, False)
        return last

    async def _write_once(self, writes: Writes, revision: int, number: int, fence: Fence) -> int:
        """Write commit `number`, and repeat that until its outcome is known.

        Returns:
            The revision of the head, or 0 if a later commit or claim has replaced it already.
        """
        with contextlib.suppress(OutcomeUnknown):
            return await self._write(writes, revision, fence)
        try:
            while True:
                await asyncio.sleep(RETRY_SECS)
                with contextlib.suppress(*PASSING):
                    try:
                        return await self._write(writes, revision, fence)
                    except Refused as error:
                        refusal = str(error)
                    await self._follower.sync()
                    break
        except Closed:
            raise
        except Exception as error:
            raise self._unknown(f"this copy can't find out ({error})") from None
        current = self._follower.version
        if current.revision == revision:  # The first attempt may still arrive.
            raise self._unknown(f"its retry was refused ({refusal})")
        match current.head.has_commit(self._caller, number):
            case None:
                raise self._unknown("the object has forgotten this caller meanwhile")
            case False:
                raise self._conflict()
        head = self._keys.head
        return current.revision if self._follower.stored[head].value == writes[head] else 0

    def _conflict(self) -> RevisionMismatch:
        return RevisionMismatch(f"{self._keys.name} has changed")

    def _unknown(self, cause: str) -> OutcomeUnknown:
        # The next commit may get the same number, and must not be confused with this one.
        self._caller = new_id()
        return OutcomeUnknown(
            f"a command of {self._keys.name} was applied once or not at all: {cause}. Read the"
            " object before you call the command again"
        )


def _state_size(version: Version) -> int:
    if isinstance(version.piece, Unstored):
        return sum(map(len, version.parts.values()))
    return json_size(version.piece)
