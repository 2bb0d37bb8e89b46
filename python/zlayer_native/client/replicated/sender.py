"""Stores a copy's calls, so that each is applied exactly once.

Calls that are made in one iteration of the event loop share a key, as a batch. Every process then
handles one change for all of them.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from typing import NamedTuple

from pydantic_core import to_json

from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.replicated.commands import Outcome
from zlayer_native.client.replicated.follower import Follower
from zlayer_native.client.replicated.layout import CALLS_BYTES_MAX, BatchHeader
from zlayer_native.client.replicated.replay import Replay
from zlayer_native.client.replicated.snapshots import SnapshotWriter
from zlayer_native.errors import (
    PASSING,
    ClassMismatch,
    Closed,
    CopyDiverged,
    LimitReached,
    NoLeader,
    OutcomeUnknown,
    Overloaded,
    Refused,
    RevisionMismatch,
    ZLayerError,
)
from zlayer_native.system.supervision import start

#: Calls of one copy that are in flight at a time; further ones wait.
CALLS_IN_FLIGHT_MAX = 1024
#: Seconds for which a batch is retried while it has certainly not been stored, and between tries.
_GIVE_UP_SECS = 30.0
_RETRY_SECS = 0.05


class _Call(NamedTuple):
    command_name: str
    text: bytes
    outcome: asyncio.Future[Outcome]


class _Batch:
    """Calls that share a key, and the task that stores them."""

    task: asyncio.Task[None]

    def __init__(self) -> None:
        self.calls: list[_Call] = []
        self.size = 0


class Sender:
    """Writes the calls of one copy, and waits until the copy has applied them."""

    def __init__(
        self, values: KV, replay: Replay, follower: Follower, writer: SnapshotWriter
    ) -> None:
        self._values = values
        self._replay = replay
        self._follower = follower
        self._writer = writer
        self._loop = asyncio.get_running_loop()
        self._numbers = itertools.count()
        self._slots = asyncio.Semaphore(CALLS_IN_FLIGHT_MAX)
        self._calls_in_flight = 0
        #: The batch that takes further calls, until its task begins to run.
        self._open_batch: _Batch | None = None

    async def send(self, command_name: str, text: bytes) -> Outcome:
        """Store a call that `Command.encode` has made, and return its outcome in this copy."""
        self._follower.check_running()
        await self._slots.acquire()
        batch = self._open_batch
        if batch is None or batch.size + len(text) > CALLS_BYTES_MAX:
            batch = self._open_batch = _Batch()
            batch.task = start(self._run(batch), "store calls")
        outcome: asyncio.Future[Outcome] = self._loop.create_future()
        batch.calls.append(_Call(command_name, text, outcome))
        batch.size += len(text)
        self._calls_in_flight += 1
        try:
            return await outcome
        except asyncio.CancelledError:
            if batch is not self._open_batch and all(call.outcome.done() for call in batch.calls):
                batch.task.cancel()
            raise
        finally:
            self._calls_in_flight -= 1
            self._slots.release()

    async def _run(self, batch: _Batch) -> None:
        if self._open_batch is batch:
            self._open_batch = None
        try:
            await self._submit_until_applied(batch.calls)
        except Exception as error:
            for call in batch.calls:
                if not call.outcome.done():
                    call.outcome.set_exception(error)
        else:
            if self._replay.is_snapshot_due(self._calls_in_flight):
                self._writer.start_compaction()
        finally:
            for call in batch.calls:
                call.outcome.cancel()  # This affects a call only if the task was cancelled.

    async def _submit_until_applied(self, calls: list[_Call]) -> None:
        """Try again for as long as the calls have certainly not been applied."""
        deadline = time.monotonic() + _GIVE_UP_SECS
        has_compacted = False
        while calls := [call for call in calls if not call.outcome.cancelled()]:
            self._follower.check_running()
            try:
                if self._replay.head is None:
                    await self._writer.compact()  # The first snapshot creates the object.
                if self._replay.head is not None and (outcomes := await self._submit(calls)):
                    for call, outcome in zip(calls, outcomes, strict=True):
                        if not call.outcome.cancelled():
                            call.outcome.set_result(outcome)
                    return
            except LimitReached:
                if has_compacted:
                    raise
                has_compacted = True
                with contextlib.suppress(ZLayerError):
                    await self._writer.compact()  # A dead process may have left obsolete keys.
            except (NoLeader, Overloaded):
                if time.monotonic() > deadline:
                    raise
            await asyncio.sleep(_RETRY_SECS)

    async def _submit(self, calls: list[_Call]) -> list[Outcome] | None:
        """Write a batch under a new number, and repeat that write until its outcome is known.

        Returns:
            The outcomes; None if the batch was ignored, because this caller had expired.
        """
        replay = self._replay
        number = next(self._numbers)
        key = replay.keys.batch(replay.caller_id, number)
        after = replay.position
        loads = replay.loads
        may_be_stored = False
        replay.awaited[number] = None
        try:
            header = BatchHeader(after=after, floor=next(iter(replay.awaited)))
            value = b"".join([to_json(header), *(call.text for call in calls)])
            while (outcomes := replay.awaited[number]) is None:
                self._follower.check_running()
                if after < replay.callers.expired_until:
                    if replay.loads == loads:
                        return None  # This copy has seen every batch since the calls began.
                    raise self._unknown(calls, "this copy fell behind, and its record expired")
                revision, loads_at_write = 0, replay.loads
                try:
                    revision = await self._write(key, value)
                except PASSING as error:
                    if not may_be_stored and not isinstance(error, OutcomeUnknown):
                        raise
                    await asyncio.sleep(_RETRY_SECS)
                except Refused as error:
                    if not may_be_stored:
                        raise
                    with contextlib.suppress(ZLayerError):
                        await self._follower.sync()
                    if replay.awaited[number] is None:
                        raise self._unknown(calls, f"its retry was refused: {error}") from None
                may_be_stored = True
                with contextlib.suppress(ClassMismatch):  # The unknown command may be a later one.
                    await self._follower.reach(revision, loads_at_write)
            return outcomes
        except Exception as error:
            if may_be_stored and error is self._follower.error and not isinstance(error, Closed):
                raise self._stopped_during(calls, error) from None
            raise
        finally:
            del replay.awaited[number]

    async def _write(self, key: str, value: bytes) -> int:
        """Write a batch unless its key exists; return the key's revision."""
        try:
            return await self._values.put(key, value, if_revision=0)
        except RevisionMismatch as mismatch:  # An earlier attempt has succeeded.
            return mismatch.revision or 0

    def _stopped_during(self, calls: list[_Call], error: Exception) -> ZLayerError:
        """Return the error of calls that may be stored, so that nobody takes it for a refusal."""
        unknown = self._unknown(calls, f"this copy has stopped ({error})")
        if isinstance(error, ClassMismatch | CopyDiverged):
            return type(error)(str(unknown))
        return unknown

    def _unknown(self, calls: list[_Call], reason: str) -> OutcomeUnknown:
        names = ", ".join(dict.fromkeys(f"`{call.command_name}`" for call in calls))
        return OutcomeUnknown(
            f"the command {names} of {self._replay.keys.name} was applied once or not at all:"
            f" {reason}. Read the object before you call it again"
        )
