"""Runs a copy's calls and commits their effect, until no other caller has come between.

The calls that arrive during one commit form the next batch, and share its commit.
"""

import asyncio
import time
from collections.abc import Sequence

from pydantic import BaseModel

from zlayer_native.errors import (
    Closed,
    LimitReached,
    LockNotHeld,
    NoLeader,
    Overloaded,
    Refused,
    RevisionMismatch,
)
from zlayer_native.library.replicated.batch_fence import BatchFence
from zlayer_native.library.replicated.calls import Call, run_calls
from zlayer_native.library.replicated.follower import Follower
from zlayer_native.library.replicated.layout import Keys, Version
from zlayer_native.library.replicated.state.loaded import LoadedState
from zlayer_native.library.replicated.state.pieces import Piece, Unstored
from zlayer_native.library.replicated.turns import Turns
from zlayer_native.library.replicated.view import View
from zlayer_native.library.replicated.writer import RETRY_SECS, Writer
from zlayer_native.library.values.kv import KV

#: Calls that share a commit; further ones wait for the next.
BATCH_CALLS_MAX = 1024
#: Seconds without a leader after which a batch fails, if it has certainly not been committed.
_GIVE_UP_SECS = 30.0
#: Conflicts after which a caller asks for a turn.
_CONFLICTS_MAX = 2
#: Seconds that the others wait for a caller whose turn it is, on top of the time of its commands.
_TURN_SECS = 1.0


class Committer:
    """Serves the calls of one copy, one batch at a time."""

    def __init__(
        self, values: KV, keys: Keys, kind: type[BaseModel], follower: Follower, view: View
    ) -> None:
        self._name = keys.name
        self._kind = kind
        self._follower = follower
        self._view = view
        self._writer = Writer(values, keys, follower)
        self._turns = Turns(values, keys, follower)
        #: The instance that commands run on. A process that only reads never loads it.
        self._state: LoadedState | None = None
        self._waiting: list[Call] = []
        self._has_calls = asyncio.Event()
        self._is_closed = False

    def add(self, call: Call) -> None:
        """Queue a call, which is then finished sooner or later."""
        if self._is_closed:
            raise Closed(f"this program has closed {self._name}")
        self._waiting.append(call)
        self._has_calls.set()

    async def run(self) -> None:
        """Serve calls until this is cancelled."""
        batch: list[Call] = []
        try:
            while True:
                await self._has_calls.wait()
                batch = self._take_batch()
                await self._serve(batch)
                await self._turns.leave()
                await asyncio.sleep(0)  # Lets the callers of this batch join the next one.
        finally:
            self._is_closed = True
            for call in batch + self._waiting:
                closed = f"this program has closed {self._name} during a call of {call.name}"
                call.finish(Closed(closed, is_meanwhile=True))

    def _take_batch(self) -> list[Call]:
        """Take the oldest call, and the later ones with the same fence."""
        fence = self._waiting[0].fence
        batch: list[Call] = []
        others: list[Call] = []
        for call in self._waiting:
            fits = len(batch) < BATCH_CALLS_MAX and call.fence == fence
            (batch if fits else others).append(call)
        self._waiting = others
        if not others:
            self._has_calls.clear()
        return batch

    async def _serve(self, calls: list[Call]) -> None:
        failure = None
        try:
            await self._apply(calls)
        except Exception as error:
            failure = error
        if isinstance(failure, LimitReached) and len(calls) > 1:
            # A call that makes room must not fail together with one that needs more.
            await self._serve(calls[: len(calls) // 2])
            await self._serve(calls[len(calls) // 2 :])
        for call in calls:
            call.finish(failure)

    async def _apply(self, calls: list[Call]) -> None:
        """Run the calls on the newest state, until their outcomes are final."""
        follower = self._follower
        if not all(call.finished.done() for call in calls):
            self._view.check_unchanged()
        deadline = None
        conflicts = turns_taken = 0
        is_synced = False
        while calls := [call for call in calls if not call.finished.done()]:
            follower.check_running()
            base = follower.version
            progress = follower.progress
            began = time.monotonic()
            piece = self._run(calls, base)
            try:
                if isinstance(piece, Unstored) or piece == base.piece:
                    # The outcomes hold if the state is at least as new as the calls.
                    if is_synced:
                        return
                    await follower.sync()
                    # A call that has timed out has had no effect, not even on another's result.
                    if follower.version.piece == base.piece and not _any_abandoned(calls):
                        return
                    is_synced = True
                elif conflicts >= _CONFLICTS_MAX or not self._turns.may_commit:
                    conflicts = 0
                    turns_taken += 1
                    run_secs = time.monotonic() - began
                    await self._turns.wait((_TURN_SECS + 2 * run_secs) * turns_taken)
                else:
                    await self._commit(calls, base, piece)
                    return
            except RevisionMismatch:
                deadline = None
                conflicts += 1
                await follower.until_progress(progress)
            except LockNotHeld:
                if not _any_abandoned(calls):  # Otherwise the rest retry; see `BatchFence`.
                    raise
            except NoLeader, Overloaded:
                deadline = deadline or began + _GIVE_UP_SECS
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(RETRY_SECS)

    def _run(self, calls: Sequence[Call], base: Version) -> Piece | Unstored:
        """Run the calls on the state of `base`, and return the result."""
        # After an unexpected error, the instance is in no known state, and must be loaded anew.
        state, self._state = self._state, None
        if state is None:
            state = LoadedState(self._kind, base.piece)
        else:
            state.load(base.piece)
        run_calls(state, calls)
        self._state = state
        return state.piece

    async def _commit(self, calls: Sequence[Call], base: Version, piece: Piece) -> None:
        for call in calls:
            call.may_be_stored = True
        try:
            await self._writer.commit(base, piece, BatchFence.of_calls(calls), self._turns.ending())
        except Refused, NoLeader, Overloaded:
            for call in calls:
                call.may_be_stored = False
            raise


def _any_abandoned(calls: Sequence[Call]) -> bool:
    """Whether one of the callers was cancelled, or has timed out."""
    return any(call.finished.done() for call in calls)
