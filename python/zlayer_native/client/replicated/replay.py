"""Computes an object's state from its stored keys, without I/O."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable
from typing import NamedTuple

from pydantic_core import from_json

from zlayer_native.client.coordination.value_types import ChangeBatch, ValueChange
from zlayer_native.client.replicated.callers import Callers
from zlayer_native.client.replicated.codec import Codec, reason
from zlayer_native.client.replicated.commands import (
    Outcome,
    commands_of,
    load_exception,
    parse_header,
    store_exception,
)
from zlayer_native.client.replicated.layout import (
    FORMAT,
    BatchHeader,
    Head,
    Keys,
    SnapshotHeader,
)
from zlayer_native.client.replicated.model import Replicated
from zlayer_native.errors import ClassMismatch, CopyDiverged

#: Bytes that a batch counts for in the backlog, on top of its size: keys are limited too.
_BATCH_OVERHEAD_BYTES = 1024
#: Smallest backlog that makes a snapshot due: about 120 small batches.
_BACKLOG_BYTES_MIN = 128 * 1024
#: Concurrent calls share their commits, and a snapshot takes five. So each call in flight raises
#: that backlog by this much, for up to `_CONCURRENT_CALLS_MAX` calls.
_BACKLOG_BYTES_PER_CALL = 16 * _BATCH_OVERHEAD_BYTES
_CONCURRENT_CALLS_MAX = 64


class Draft(NamedTuple):
    """A snapshot that this copy is to write."""

    revision: int
    content: bytes
    expire_until: int


class Replay:
    """One copy's state, and the stored keys that it results from.

    Attributes:
        state: the instance that commands run on.
        stored: the object's keys, as of `seen`.
        seen: revision that the watch has reached.
        position: revision of the last batch or head.
        loads: how often the state was loaded from a snapshot, which may skip commands.
        changes: number of loads and applied batches.
        awaited: this copy's batches in flight by ascending number, with their outcomes once known.
        own_draft: set when the log reaches a draft of this copy.
    """

    state: Replicated

    def __init__(self, keys: Keys, kind: type[Replicated], caller_id: str) -> None:
        self.keys = keys
        self.caller_id = caller_id
        self.commands = commands_of(kind)
        self._kind = kind
        self._codec = Codec(kind)
        self.stored: dict[str, ValueChange] = {}
        self.seen = self.position = self.loads = self.changes = 0
        self.head: Head | None = None
        self.callers = Callers()
        self.awaited: OrderedDict[int, list[Outcome] | None] = OrderedDict()
        self.own_draft: Draft | None = None
        #: The state at the newest draft, to compare with the snapshot; None if it has no JSON form.
        self._state_at_draft: bytes | None = None
        #: Bytes of commands since the newest draft, and the number that makes a snapshot due.
        self._backlog = 0
        self._backlog_max = _BACKLOG_BYTES_MIN

    def is_snapshot_due(self, calls_in_flight: int = 0) -> bool:
        """Whether the object has no snapshot, or enough commands to justify the cost of one."""
        shared = min(calls_in_flight, _CONCURRENT_CALLS_MAX) * _BACKLOG_BYTES_PER_CALL
        return self.head is None or self._backlog >= max(self._backlog_max, shared)

    def revision_of(self, key: str) -> int:
        """Return the revision of a stored key, or 0."""
        return self.stored[key].revision if key in self.stored else 0

    def is_obsolete(self, stored: ValueChange) -> bool:
        """Whether a key is a batch that the snapshot covers, or a part of an unused snapshot."""
        keys = self.keys
        current = self.head.revision if self.head else 0
        if stored.key.startswith(keys.parts):
            in_use = (keys.part(current), keys.part(self.revision_of(keys.draft)))
            return not stored.key.startswith(in_use)
        return stored.revision < current and keys.is_batch(stored.key)

    def follow(self, batch: ChangeBatch) -> None:
        """Take the next changes of the object's keys.

        Raises:
            ClassMismatch: the class does not know a stored command or state.
            CopyDiverged: the state differs from a new snapshot.
        """
        must_load = batch.is_listing
        if batch.is_listing:
            self.stored = {}
        for change in batch.changes:
            if change.value is None:
                deleted = self.stored.pop(change.key, None)
                if deleted and deleted.key != self.keys.draft and not self.is_obsolete(deleted):
                    must_load = True  # Somebody has deleted the object.
                continue
            self.stored[change.key] = change
            # The first snapshot fixes the initial state, which may differ from this class's.
            must_load = must_load or (self.head is None and change.key == self.keys.head)
            if not must_load:
                if change.key == self.keys.head:
                    self._compare_with_snapshot()
                self._apply(change)
        if must_load:
            self._load()
        self.seen = batch.revision

    def _load(self) -> None:
        """Start again from the snapshot, and apply the later entries in the order of revisions."""
        self.head, self.callers = None, Callers()
        self.position = self._backlog = 0
        if self.keys.head in self.stored:
            head = self._read_head()
            header, text = self._read_snapshot(head)
            self.state = self._parse_state(header, text)
            self.callers = Callers(header.callers, header.expired_until)
            self.position = head.revision
        else:
            self.state = self._kind()
        if (own := self.callers.by_id.get(self.caller_id)) is not None:
            for number, kept in own.outcomes.items():
                outcomes = [
                    stored if isinstance(stored, str) else load_exception(stored) for stored in kept
                ]
                self._resolve(number, outcomes)
        later = (entry for entry in self.stored.values() if entry.revision > self.position)
        for entry in sorted(later, key=lambda entry: entry.revision):
            self._apply(entry)
        self.loads += 1
        self.changes += 1

    def _apply(self, entry: ValueChange) -> None:
        if self.keys.is_batch(entry.key):
            self._apply_batch(entry)
            self.position = entry.revision
        elif entry.key == self.keys.head:
            self.head = self._read_head()
            self.callers.expire(self.head.expire_until)
            # Writing a snapshot then costs at most twice as much as writing the commands.
            size = sum(map(len, self._parts(self.head)))
            self._backlog_max = max(_BACKLOG_BYTES_MIN, size // 2)
            self._state_at_draft = None
            self.position = entry.revision
        elif entry.key == self.keys.draft:
            self._backlog = 0
            self._capture(entry)

    def _apply_batch(self, entry: ValueChange) -> None:
        """Run all calls of a batch, or none if the class can't read them all."""
        value = entry.value or b""
        self._backlog += len(value) + _BATCH_OVERHEAD_BYTES
        lines = iter(value.split(b"\n"))
        calls = []
        call = None
        try:
            caller_id, number = self.keys.caller_and_number(entry.key)
            header = BatchHeader.model_validate_json(next(lines))
            if not self.callers.is_new(caller_id, number, header):
                return
            for call in map(parse_header, lines):
                if (command := self.commands.get(call.name)) is None:
                    raise ValueError("the class has no such command")
                calls.append((command, command.decode(call, lines)))
        except ValueError as error:
            what = f"the command `{call.name}`" if call else f"the key {entry.key}"
            raise self._mismatch(f"{what} at revision {entry.revision}", error) from None
        outcomes = [command.run(self.state, arguments) for command, arguments in calls]
        kept = [
            outcome if isinstance(outcome, str) else store_exception(outcome)
            for outcome in outcomes
        ]
        self.callers.record(caller_id, number, header.floor, entry.revision, kept)
        self.changes += 1
        if caller_id == self.caller_id:
            self._resolve(number, outcomes)

    def _resolve(self, number: int, outcomes: list[Outcome]) -> None:
        if number in self.awaited and self.awaited[number] is None:
            self.awaited[number] = outcomes

    def _capture(self, draft: ValueChange) -> None:
        """Serialize the state at a draft: to write the snapshot, or to compare with it later."""
        if draft.value != self.caller_id.encode():
            try:
                self._state_at_draft = self._codec.dump(self.state)
            except ValueError:
                self._state_at_draft = None  # Keep running, so that a command can repair it.
            return
        try:
            self._state_at_draft, unused_fields = self._codec.encode(self.state)
        except ValueError as error:
            raise ClassMismatch(
                f"the state of {self.keys.name} can't be stored as {self._kind.__name__}:"
                f" {reason(error)}. No command is lost: open the object again, and correct the"
                " class or the state"
            ) from None
        header = SnapshotHeader(
            callers=self.callers.by_id,
            expired_until=self.callers.expired_until,
            unused_fields=tuple(sorted(unused_fields)),
        )
        content = header.model_dump_json().encode() + b"\n" + self._state_at_draft
        self.own_draft = Draft(draft.revision, content, self.callers.next_expiry())

    def _compare_with_snapshot(self) -> None:
        head = self._read_head()
        header, text = self._read_snapshot(head)
        if text == self._state_at_draft:
            return
        theirs = vars(self._parse_state(header, text))
        try:
            ours = vars(self._codec.parse(self._state_at_draft or b""))
        except ValueError:
            ours = {}
        for name in self._kind.model_fields:
            if name not in ours or ours[name] != theirs[name]:
                raise CopyDiverged(
                    f"this copy of {self.keys.name} differs from the snapshot of revision"
                    f" {head.revision} in the field `{name}`. Either a command is not deterministic"
                    " or differs between processes, or a field was changed outside a command."
                    " Opening the object again loads the snapshot"
                )

    def _read_head(self) -> Head:
        text = self.stored[self.keys.head].value or b""
        try:
            fields = from_json(text)
            if isinstance(fields, dict) and fields.get("format", FORMAT) != FORMAT:
                raise ClassMismatch(
                    f"{self.keys.name} is stored in format {fields['format']}, and this release"
                    f" reads format {FORMAT}: upgrade zlayer-native"
                )
            return Head.model_validate(fields)
        except ValueError as error:
            raise self._damaged(reason(error)) from None

    def _parts(self, head: Head) -> Iterable[bytes]:
        for index in range(head.parts):
            if (key := self.keys.part(head.revision, index)) not in self.stored:
                raise self._damaged(f"{key} is missing")
            yield self.stored[key].value or b""

    def _read_snapshot(self, head: Head) -> tuple[SnapshotHeader, bytes]:
        first_line, _, text = b"".join(self._parts(head)).partition(b"\n")
        try:
            return SnapshotHeader.model_validate_json(first_line), text
        except ValueError as error:
            raise self._damaged(reason(error)) from None

    def _parse_state(self, header: SnapshotHeader, text: bytes) -> Replicated:
        try:
            state: Replicated = self._codec.decode(text, header.unused_fields)
        except ValueError as error:
            raise self._mismatch("the stored state", error) from None
        return state

    def _mismatch(self, what: str, error: ValueError) -> ClassMismatch:
        return ClassMismatch(
            f"{self._kind.__name__} can't read {what} of {self.keys.name}: {reason(error)}. Open"
            " the object with the newest version of its class"
        )

    def _damaged(self, why: str) -> ClassMismatch:
        return ClassMismatch(
            f"the snapshot of {self.keys.name} can't be read: {why}. A program has changed the keys"
            f" below {self.keys.prefix}: restore them from a backup, or delete them all"
        )
