"""Reads an object that 0.6.0 has stored: a snapshot, and the calls that follow it.

    NAME/.object/log/head            the format's version, and the current snapshot
    NAME/.object/part/REVISION.INDEX a snapshot in parts: a line with its callers, then the state
    NAME/.object/log/CALLER.NUMBER   a batch: a header, then for each of its calls a line with the
                                     command's name, and a line for each argument
    NAME/.object/draft               id of the caller that is writing a snapshot

Conversion takes two steps. The first replaces the head by one of format 2 that names the same
snapshot, which stops the processes of 0.6.0. The second is an ordinary commit of any process.
"""

import contextlib
import functools
import inspect
import typing
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from pydantic import BaseModel, PydanticUserError, TypeAdapter

from zlayer_native.library.replicated.layout import Head, Keys, Version, read_part
from zlayer_native.library.replicated.state.codec import JSON_CONFIG, Codec, reason
from zlayer_native.library.replicated.state.pieces import Unstored
from zlayer_native.library.replicated.state.shape import shape_of
from zlayer_native.library.values.value_types import ValueChange


class Snapshot(NamedTuple):
    """Where the state is. As a list, this is no longer than the head that it replaces."""

    #: The snapshot has the calls up to this revision.
    revision: int
    parts: int
    #: At the revision `written`, the callers with no batch after this revision expire.
    expire_until: int
    #: The revision of the head of format 1.
    written: int
    #: The revision at which the conversion began, or 0 if that is the head's. Later batches are
    #: ignored: no process of 0.6.0 has applied them.
    stopped: int = 0


class _OldHead(BaseModel):
    revision: int
    parts: int
    expire_until: int


@dataclass
class _Caller:
    #: Revision of the last batch of this caller that was applied.
    revision: int
    #: Batches with lower numbers are ignored.
    floor: int
    #: Has the number of each applied batch from `floor` on.
    outcomes: dict[int, Any]


class _SnapshotHeader(BaseModel):
    callers: dict[str, _Caller]
    #: Callers with no batch after this revision were forgotten.
    expired_until: int
    unused_fields: tuple[str, ...]


class _BatchHeader(BaseModel):
    #: Revision of the caller's copy when the batch got its number.
    after: int
    floor: int


class _CallHeader(BaseModel):
    name: str
    arguments: tuple[str, ...]
    unused_fields: tuple[str, ...]


def read_head(entry: ValueChange) -> Head:
    """Return the head that begins the conversion, for a head of format 1; raises `ValueError`."""
    old = _OldHead.model_validate_json(entry.value or b"")
    snapshot = Snapshot(old.revision, old.parts, old.expire_until, entry.revision)
    return Head(format=2, converting=list(snapshot))


def locate(
    keys: Keys, stored: Mapping[str, ValueChange], head: Head, *, is_format_1: bool
) -> Version:
    """Return a version with the keys of the snapshot and the later batches, but no state yet.

    Raises:
        ValueError: a part is missing.
    """
    revision = stored[keys.head].revision
    snapshot = Snapshot(*head.converting or ())
    if not is_format_1:
        snapshot = snapshot._replace(stopped=snapshot.stopped or revision)
        head = Head(format=2, converting=list(snapshot))
    version = Version(revision, head, Unstored(None), is_format_1=is_format_1)
    for index in range(snapshot.parts):
        read_part(stored, f"{keys.parts}{snapshot.revision}.{index}", version)
    for entry in sorted(stored.values(), key=lambda entry: entry.revision):
        is_batch = entry.key.startswith(keys.log) and entry.key != keys.head
        is_late = 0 < snapshot.stopped <= entry.revision
        if is_batch and entry.revision > snapshot.revision and not is_late:
            read_part(stored, entry.key, version)
    return version


def replay(
    keys: Keys, stored: Mapping[str, ValueChange], located: Version, kind: type[BaseModel]
) -> Version:
    """Give the result of `locate` its state, by running the stored calls as 0.6.0 would.

    Raises:
        ValueError: the class lacks a stored field, command or parameter.
    """
    snapshot = Snapshot(*located.head.converting or ())
    entries = [stored[key] for key in located.parts]
    content = b"".join(entry.value or b"" for entry in entries[: snapshot.parts])
    first_line, _, dumped = content.partition(b"\n")
    header = _SnapshotHeader.model_validate_json(first_line)
    codec = shape_of(kind).codec
    state = codec.decode(dumped, header.unused_fields)
    for batch in entries[snapshot.parts :]:
        if batch.revision > snapshot.written and header.expired_until != snapshot.expire_until:
            _expire(header, snapshot.expire_until)
        lines = iter((batch.value or b"").split(b"\n"))
        caller, _, number = batch.key.removeprefix(keys.log).partition(".")
        batch_header = _BatchHeader.model_validate_json(next(lines))
        if _admit(header, caller, int(number), batch_header, batch.revision):
            for call in map(_CallHeader.model_validate_json, lines):
                _run(state, call, lines)

    # A snapshot of 0.6.0 took any state that loads as an equal one, whatever its types and zones.
    with contextlib.suppress(ValueError):
        loaded = codec.parse(dumped := codec.dump(state))
        if loaded == state:
            return replace(located, piece=codec.encode(loaded, dumped))
        for name, value in vars(loaded).items():  # Only the other fields need a repair.
            if value == getattr(state, name, None):
                vars(state)[name] = value
    return replace(located, piece=Unstored(state))


def _expire(record: _SnapshotHeader, until: int) -> None:
    record.expired_until = until
    record.callers = {key: each for key, each in record.callers.items() if each.revision > until}


def _admit(
    record: _SnapshotHeader, caller_id: str, number: int, batch: _BatchHeader, revision: int
) -> bool:
    """Record a batch; return False if it may have been applied before, or is no longer wanted."""
    if batch.after < record.expired_until:
        return False
    caller = record.callers.setdefault(caller_id, _Caller(revision, 0, {}))
    if number < caller.floor or number in caller.outcomes:
        return False
    caller.revision = revision
    caller.floor = max(caller.floor, batch.floor)
    caller.outcomes[number] = None
    return True


def _run(state: BaseModel, call: _CallHeader, lines: Iterator[bytes]) -> None:
    try:
        method, codecs = _command(type(state), call.name)
        if unknown := set(call.arguments) - codecs.keys():
            raise ValueError(f"the argument `{min(unknown)}` is unknown")
        arguments = {
            name: codecs[name].decode(next(lines, b""), call.unused_fields)
            for name in call.arguments
        }
        inspect.signature(method).bind(state, **arguments)
    except (ValueError, TypeError, NameError) as error:
        raise ValueError(f"a call of the command `{call.name}`: {reason(error)}") from None
    with contextlib.suppress(Exception):  # In format 1, the changes before an exception stay.
        method(state, **arguments)


@functools.lru_cache(maxsize=256)
def _command(kind: type[BaseModel], name: str) -> tuple[Callable[..., Any], dict[str, Codec]]:
    """Return a command's function, and the codecs of its parameters."""
    method = inspect.getattr_static(kind, name, None)
    if not hasattr(method, "is_command") or not callable(method):
        raise ValueError("the class has no such command")
    hints = typing.get_type_hints(method, None, {kind.__name__: kind}, include_extras=True)
    parameters = list(inspect.signature(method).parameters)[1:]
    codecs = {parameter: _codec(hints.get(parameter, Any)) for parameter in parameters}
    return vars(method)["__wrapped__"], codecs


def _codec(annotation: Any) -> Codec:
    try:
        adapter = TypeAdapter(annotation, config=JSON_CONFIG)
    except PydanticUserError:  # Models and dataclasses have a configuration of their own.
        adapter = TypeAdapter(annotation)
    adapter.rebuild()
    return Codec(adapter.validator, adapter.serializer)
