"""An open replicated object: its calls, and the tasks that follow and compact it."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import secrets
import time
from collections.abc import AsyncIterator, Callable
from typing import Any, Generic, TypeVar

from zlayer_native.client.coordination.kv import KV
from zlayer_native.client.coordination.lock import Duration, seconds
from zlayer_native.client.replicated.commands import Arguments, Command, Outcome
from zlayer_native.client.replicated.follower import Follower
from zlayer_native.client.replicated.layout import Keys
from zlayer_native.client.replicated.model import Replicated, set_link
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
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import start
from zlayer_native.system.time_limits import time_limit

#: Calls of one copy that are in flight at a time; further ones wait.
CALLS_IN_FLIGHT_MAX = 1024
#: Seconds for which a call is retried while it has certainly not been stored, and between tries.
_GIVE_UP_SECS = 30.0
_RETRY_SECS = 0.05
#: Seconds that closing waits for this copy's snapshot. Without that wait, an object that only
#: short-lived processes use would never be compacted.
_CLOSE_SECS = 15.0

_Model = TypeVar("_Model", bound=Replicated)

_log = get_logger("zlayer_native.replicated")


class Copy(Generic[_Model]):
    """One process's copy of an object, on one event loop. It is the `Link` of its `view`."""

    def __init__(self, values: KV, name: str, kind: type[_Model]) -> None:
        _check_class(kind)
        self.view = kind.model_construct()
        set_link(self.view, self)
        self._process = os.getpid()
        self._values = values
        self._keys = Keys(name)
        self._replay = Replay(self._keys, kind, secrets.token_hex(8))
        self._commands = {command.function: command for command in self._replay.commands.values()}
        self._follower = Follower(values, self._replay, self.view)
        self._writer = SnapshotWriter(values, self._replay, self._follower)
        self._numbers = itertools.count()
        self._slots = asyncio.Semaphore(CALLS_IN_FLIGHT_MAX)
        self._following: asyncio.Task[None] | None = None
        self._compacting: asyncio.Task[None] | None = None

    @property
    def has_stopped(self) -> bool:
        """Whether this copy will apply no more commands."""
        return self._follower.error is not None

    async def open(self) -> None:
        """Load the object, and start to follow it. Call `close` even if this raises."""
        # Unlike a watch, this read fails without a leader, and on servers too old for `sync`.
        await self._values.snapshot(self._keys.head)
        self._following = start(self._follower.run(), f"follow {self._keys.name}")
        await self._follower.until(lambda: self._replay.loads)
        self._follower.check_running()

    async def close(self, error: BaseException | None) -> None:
        """Finish a snapshot in progress, unless `error` is a cancellation or an exit; then stop."""
        if os.getpid() != self._process:
            return
        try:
            if self._compacting is not None and isinstance(error, Exception | None):
                await asyncio.wait([self._compacting], timeout=_CLOSE_SECS)
        finally:
            tasks = [task for task in (self._following, self._compacting) if task is not None]
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def sync(self) -> None:
        """See `Replicated.sync`."""
        await self._follower.sync()

    async def changed(self, timeout: Duration | None) -> None:
        """See `Replicated.changed`."""
        before = self._replay.changes
        await self.wait_for(lambda: self._replay.changes != before, timeout)

    async def wait_for(self, condition: Callable[[], object], timeout: Duration | None) -> None:
        """See `Replicated.wait_for`."""
        limit = None if timeout is None else seconds(timeout, "timeout")
        try:
            async with time_limit(limit):
                await self._follower.until(condition)
        except TimeoutError as error:
            error.args = error.args or (f"waited {limit} s for a change of {self._keys.name}",)
            raise
        self._follower.check_running()

    def between_commands(self, function: Callable[[], Any]) -> Any:
        """See `Replicated.between_commands`."""
        return function()

    async def call(self, function: Callable[..., Any], args: Any, kwargs: Any) -> Any:
        """Store a command, and return its result once this copy has applied it."""
        if (command := self._commands.get(function)) is None:
            raise TypeError(
                f"{function.__qualname__} can't be called: it is overridden, or `@command` is not"
                " its outermost decorator"
            )
        arguments = command.encode(args, kwargs)
        async with self._slots:
            outcome = await self._submit_until_applied(command, arguments)
        if self._replay.is_snapshot_due:
            self._start_compaction()
        return command.deliver(outcome)

    async def _submit_until_applied(self, command: Command, arguments: Arguments) -> Outcome:
        """Try again for as long as the command has certainly not been applied."""
        deadline = time.monotonic() + _GIVE_UP_SECS
        has_compacted = False
        while True:
            self._follower.check_running()
            try:
                if self._replay.head is None:
                    await self._compact()  # The first snapshot creates the object.
                if self._replay.head is not None:
                    outcome = await self._submit(command, arguments)
                    if outcome is not None:
                        return outcome
            except LimitReached:
                if has_compacted:
                    raise
                has_compacted = True
                with contextlib.suppress(ZLayerError):
                    await self._compact()  # A dead process may have left obsolete keys.
            except (NoLeader, Overloaded):
                if time.monotonic() > deadline:
                    raise
            await asyncio.sleep(_RETRY_SECS)

    async def _submit(self, command: Command, arguments: Arguments) -> Outcome | None:
        """Write a command under a new number, and repeat that write until its outcome is known.

        Returns:
            The outcome; None if the command was ignored, because this caller had expired.
        """
        replay = self._replay
        number = next(self._numbers)
        key = self._keys.command(replay.caller_id, number)
        after = replay.position
        loads = replay.loads
        may_be_stored = False
        replay.awaited[number] = None
        try:
            value = command.stored_form(arguments, after, floor=next(iter(replay.awaited)))
            while (outcome := replay.awaited[number]) is None:
                self._follower.check_running()
                if after < replay.callers.expired_until:
                    if replay.loads == loads:
                        return None  # This copy has seen every command since the call began.
                    raise self._unknown(command, "this copy fell behind, and its record expired")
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
                        raise self._unknown(command, f"its retry was refused: {error}") from None
                may_be_stored = True
                with contextlib.suppress(ClassMismatch):  # The unknown command may be a later one.
                    await self._follower.reach(revision, loads_at_write)
            return outcome
        except Exception as error:
            if may_be_stored and error is self._follower.error and not isinstance(error, Closed):
                raise self._stopped_during(command, error) from None
            raise
        finally:
            del replay.awaited[number]

    async def _write(self, key: str, value: bytes) -> int:
        """Write a command unless its key exists; return the key's revision."""
        try:
            return await self._values.put(key, value, if_revision=0)
        except RevisionMismatch as mismatch:  # An earlier attempt has succeeded.
            return mismatch.revision or 0

    def _stopped_during(self, command: Command, error: Exception) -> ZLayerError:
        """Return the error of a call that may be stored, so that nobody takes it for a refusal."""
        unknown = self._unknown(command, f"this copy has stopped ({error})")
        if isinstance(error, ClassMismatch | CopyDiverged):
            return type(error)(str(unknown))
        return unknown

    def _unknown(self, command: Command, why: str) -> OutcomeUnknown:
        return OutcomeUnknown(
            f"the command `{command.name}` of {self._keys.name} was applied once or not at all:"
            f" {why}. Read the object before you call it again"
        )

    def _start_compaction(self) -> asyncio.Task[None]:
        if self._compacting is None or self._compacting.done():
            self._compacting = start(self._writer.compact(), f"compact {self._keys.name}")
            self._compacting.add_done_callback(self._log_failure)
        return self._compacting

    async def _compact(self) -> None:
        task = self._start_compaction()
        await asyncio.wait([task])  # A cancelled caller leaves the task running.
        if not task.cancelled():
            with contextlib.suppress(OutcomeUnknown):  # That is not about the caller's command.
                task.result()

    def _log_failure(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            _log.warning("a snapshot was not written", name=self._keys.name, why=str(error))


@contextlib.asynccontextmanager
async def open_copy(values: KV, name: str, kind: type[_Model]) -> AsyncIterator[_Model]:
    """Open a copy on the running event loop."""
    copy = Copy(values, name, kind)
    error: BaseException | None = None
    try:
        await copy.open()
        yield copy.view
    except BaseException as raised:
        error = raised
        raise
    finally:
        await copy.close(error)


def _check_class(kind: object) -> None:
    if not (isinstance(kind, type) and issubclass(kind, Replicated)):
        raise TypeError(f"`replicated` needs a subclass of `Replicated`, not {kind!r}")
    for name, field in kind.model_fields.items():
        if field.is_required():
            raise TypeError(f"{kind.__name__}.{name} needs a default, for the initial state")
    for name in kind.__private_attributes__:
        raise TypeError(
            f"{kind.__name__}.{name} is private, and would not be stored: make it a field"
        )
