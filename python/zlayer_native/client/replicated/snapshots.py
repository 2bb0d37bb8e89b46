"""Writes snapshots, and deletes the keys that they make obsolete.

A copy begins a snapshot by writing the draft key. Every later write is conditional on that key's
revision, so a writer that was replaced, or whose history was lost in a restore, changes nothing.
The process may die at any step: the next writer replaces the draft and deletes the leftovers.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping

from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.replicated.follower import Follower
from zlayer_native.client.replicated.layout import FORMAT, PART_BYTES, Head
from zlayer_native.client.replicated.replay import Draft, Replay
from zlayer_native.errors import LimitReached, OutcomeUnknown, RevisionMismatch
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import start
from zlayer_native.system.time_limits import time_limit

#: Seconds without progress after which another copy's draft is replaced.
_STALLED_SECS = 5.0
#: Parts and deletions in one transaction; both are within its limits.
_PARTS_AT_ONCE = 12
_DELETIONS_AT_ONCE = 128

_log = get_logger("zlayer_native.replicated")


class SnapshotWriter:
    """Compacts one object. Any number of copies may try that at the same time."""

    def __init__(self, values: KV, replay: Replay, follower: Follower) -> None:
        self._values = values
        self._replay = replay
        self._keys = replay.keys
        self._follower = follower
        #: The newest compaction of this copy.
        self.task: asyncio.Task[None] | None = None

    def start_compaction(self) -> asyncio.Task[None]:
        """Start a compaction in the background, unless this copy is compacting already."""
        if self.task is None or self.task.done():
            self.task = start(self._compact(), f"compact {self._keys.name}")
            self.task.add_done_callback(self._log_failure)
        return self.task

    async def compact(self) -> None:
        """Delete obsolete keys, and write a snapshot if one is due or was left unfinished.

        Raises:
            LimitReached: the store has no room for the snapshot; its parts were deleted again.
        """
        task = self.start_compaction()
        await asyncio.wait([task])  # A cancelled caller leaves the task running.
        if not task.cancelled():
            with contextlib.suppress(OutcomeUnknown):  # That is not about the caller's command.
                task.result()

    def _log_failure(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.warning("a snapshot was not written", name=self._keys.name, why=str(error))

    async def _compact(self) -> None:
        replay, keys = self._replay, self._keys
        with contextlib.suppress(RevisionMismatch):  # Another copy has taken over.
            await self._delete_obsolete()
            if keys.draft in replay.stored:
                if not await self._is_draft_abandoned():
                    return
            elif not replay.is_snapshot_due():
                return
            revision = await self._write({keys.draft: replay.caller_id}, self._unchanged())
            draft, replay.own_draft = replay.own_draft, None
            if draft is not None and draft.revision == revision:
                await self._delete_obsolete()
                await self._finish(draft)

    async def _is_draft_abandoned(self) -> bool:
        """Wait until the draft's writer has finished, or has made no progress for too long."""
        replay, keys = self._replay, self._keys

        def progress() -> tuple[int, int]:
            draft = replay.revision_of(keys.draft)
            count = 0
            while keys.part(draft, count) in replay.stored:
                count += _PARTS_AT_ONCE
            return draft, count

        first_draft = replay.revision_of(keys.draft)
        if replay.stored[keys.draft].value == replay.caller_id.encode():
            return True
        while (before := progress())[0] == first_draft:
            try:
                async with time_limit(_STALLED_SECS):
                    await self._follower.until(lambda: progress() != before)
            except TimeoutError:
                return True
        return False

    async def _finish(self, draft: Draft) -> None:
        keys = self._keys
        still_ours = {keys.draft: draft.revision}
        parts = [
            (keys.part(draft.revision, index), draft.content[offset : offset + PART_BYTES])
            for index, offset in enumerate(range(0, len(draft.content), PART_BYTES))
        ]
        head = Head(
            format=FORMAT,
            revision=draft.revision,
            parts=len(parts),
            expire_until=draft.expire_until,
        )
        try:
            for offset in range(0, len(parts), _PARTS_AT_ONCE):
                some = dict(parts[offset : offset + _PARTS_AT_ONCE])
                await self._values.transact(some, if_revisions=still_ours)
            await self._write({keys.head: head.model_dump_json(), keys.draft: None}, still_ours)
        except LimitReached:
            with contextlib.suppress(RevisionMismatch):
                await self._write({keys.draft: None}, still_ours)
                await self._delete_obsolete()
            raise
        await self._delete_obsolete()

    async def _delete_obsolete(self) -> None:
        replay = self._replay
        obsolete = [key for key, stored in replay.stored.items() if replay.is_obsolete(stored)]
        # Conditional, because a restore of the cluster can make these keys necessary again.
        unchanged = self._unchanged()
        deletions = (
            self._values.transact(
                dict.fromkeys(obsolete[offset : offset + _DELETIONS_AT_ONCE]),
                if_revisions=unchanged,
            )
            for offset in range(0, len(obsolete), _DELETIONS_AT_ONCE)
        )
        for outcome in await asyncio.gather(*deletions, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome

    def _unchanged(self) -> dict[str, int]:
        """Return the condition that the head and the draft are as this copy knows them."""
        return {key: self._replay.revision_of(key) for key in (self._keys.head, self._keys.draft)}

    async def _write(self, writes: Mapping[str, str | None], conditions: dict[str, int]) -> int:
        """Write a transaction, and wait until this copy has seen it; return its revision."""
        loads = self._replay.loads
        revision = await self._values.transact(writes, if_revisions=conditions)
        await self._follower.reach(revision, loads)
        return revision
