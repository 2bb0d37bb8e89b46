"""Keys and values: small, replicated, with transactions and watches."""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from typing import Protocol

from zlayer_native._public import public
from zlayer_native.client.coordination.known_values import KnownValues
from zlayer_native.client.coordination.lifetime import Lifetime
from zlayer_native.errors import WatchCompacted
from zlayer_native.model.coordination import Values, watch_numbers
from zlayer_native.model.generated.coordination import Binding, HeldLock, ValueDocument
from zlayer_native.system.process_bound import ProcessBound

#: Maximum writes that `put_many` has in flight; this many fit into one log entry.
_PUTS_IN_FLIGHT = 128


class Bound(Protocol):
    """What a value can be bound to: a lock or a leadership, also of `zlayer_native.blocking`."""

    @property
    def held(self) -> HeldLock: ...  # noqa: D102


@public
@dataclass(frozen=True)
class KeyValue:
    """A key with its value.

    Attributes:
        key: 1..256 bytes of printable ASCII.
        value: at most 64 KiB.
        revision: cluster-wide revision of the key's last write; what `if_revision` compares with.
        created_revision: revision of the write that created the key.
    """

    key: str
    value: bytes
    revision: int
    created_revision: int

    @classmethod
    def of(cls, record: ValueDocument) -> KeyValue:
        """Create an instance from a value in the HTTP API's format."""
        value = base64.b64decode(record["value"])
        return cls(record["key"], value, record["revision"], record["created_revision"])


@public
@dataclass(frozen=True)
class ValueChange:
    """A change of a key.

    Attributes:
        key: the key.
        value: its new value; None if the key was deleted.
        revision: revision of the change; a watch that starts after this revision does not repeat
            it. The changes of a transaction share one, and the values that a watch begins with come
            in the order of their keys, not of their revisions.
    """

    key: str
    value: bytes | None
    revision: int


@public
class KV(ProcessBound):
    """A small replicated store, for configuration, cursors, registrations. Not a database.

    Reads are linearizable unless `stale=True`, which reads the local state of this process or of
    its server. Every call raises `NotGranted` on a worker or client that lacks the grant.
    """

    def __init__(self, core: Values, lifetime: Lifetime) -> None:
        self._core = core
        self._lifetime = lifetime

    def _describe(self) -> str:
        return self._core.state

    async def get(self, key: str, *, stale: bool = False) -> KeyValue | None:
        """Return a key with its value, or None if the key does not exist.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
        """
        stored = await self._core.read_value(key, stale=stale)
        return None if stored is None else KeyValue(*stored)

    async def put(
        self,
        key: str,
        value: bytes | str,
        *,
        if_revision: int | None = None,
        bound: bool | Bound = False,
    ) -> int:
        """Write a value; it is durable on a majority when this returns.

        Args:
            key: 1..256 bytes of printable ASCII.
            value: at most 64 KiB; text is written as UTF-8.
            if_revision: write only if the key's revision is this; 0: only if there is no such key.
            bound: delete the key when this process is gone (for a worker, when its lease ends), or
                when the given lock or leadership ends.

        Returns:
            The new revision.

        Raises:
            RevisionMismatch: the key has a different revision, given in `.revision`; nothing was
                changed.
            BindingEnded: the lease, lock or leadership in `bound` has ended.
            InvalidRequest: the key or the value is not valid.
            LimitReached: the store is full.
            NoLeader: there is no leader; nothing was changed.
            OutcomeUnknown: it may have been written: read before you write again.
        """
        content = _encoded(value)
        if bound is False:
            return await self._core.put_value(key, content, if_revision)
        binding = json.dumps(await self._binding(bound))
        condition = [] if if_revision is None else [(key, if_revision)]
        return await self._core.transact([(key, content, binding)], condition)

    async def put_many(self, values: Mapping[str, bytes | str]) -> dict[str, int]:
        """Write any number of values, and return the new revision of each key; raises as `put`.

        This costs less than a task for each `put`. It is not atomic, as `transact` is: after an
        error, some of the values may have been written. `connect()` sends a request for each.
        """
        contents = {key: _encoded(value) for key, value in values.items()}
        pairs = list(contents.items())
        revisions: list[int] = []
        for start in range(0, len(pairs), _PUTS_IN_FLIGHT):
            revisions += await self._core.put_values(pairs[start : start + _PUTS_IN_FLIGHT])
        return dict(zip(contents, revisions, strict=True))

    async def _binding(self, bound: bool | Bound) -> Binding:
        if isinstance(bound, bool):
            return await self._lifetime.binding()
        return {"lock": bound.held}

    async def delete(self, key: str, *, if_revision: int | None = None) -> int:
        """Delete a key; raises as `put`.

        Returns:
            The key's last revision, or 0 if it did not exist.
        """
        return await self._core.delete_value(key, if_revision)

    async def transact(
        self,
        writes: Mapping[str, bytes | str | None],
        *,
        if_revisions: Mapping[str, int] | None = None,
    ) -> int:
        """Write several keys atomically if all conditions hold; raises as `put`.

        Args:
            writes: new values by key; None deletes. At most 128.
            if_revisions: required revisions by key, including keys that are not written; 0 means
                that the key must not exist.

        Returns:
            The revision shared by all writes.
        """
        return await self._core.transact(
            [
                (key, None if value is None else _encoded(value), None)
                for key, value in writes.items()
            ],
            list((if_revisions or {}).items()),
        )

    async def items(self, prefix: str = "", *, stale: bool = False) -> AsyncIterator[KeyValue]:
        """Yield the keys that start with `prefix`, in sorted order. Raises as `get`."""
        after = ""
        while page := await self._core.read_values(prefix, after, stale=stale):
            for record in page:
                yield KeyValue(*record)
            after = page[-1][0]

    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncIterator[ValueChange]:
        """Yield the current values, then every change.

        `async for change in values.watch("conf/"): …  # change.key, change.value`

        The watch survives the loss of any server, and ends when the client is closed. A reader that
        was disconnected for a long time may miss intermediate values, but never the latest ones.
        After a restore of the cluster, it receives the differences from what it has seen.

        Args:
            prefix: watch only keys with this prefix.
            after: yield only changes after this revision, taken from an earlier change or write.

        Raises:
            WatchCompacted: changes since `after` were compacted, or the cluster was restored to a
                time before it: watch from the beginning.
        """
        watch = next(watch_numbers)
        known = KnownValues()
        seen = after
        try:
            while True:
                news = await self._core.next_changes(watch, prefix, seen)
                changes, parts = news.changes, news
                while parts.more:
                    parts = await self._core.next_changes(watch, prefix, seen)
                    if parts.reset or parts.reopened:
                        news, changes = parts, []  # The watch has reconnected, and starts over.
                    changes += parts.changes
                if news.reset and after:
                    raise WatchCompacted(f"changes since revision {after} are no longer kept")
                seen = news.revision
                if news.reset:
                    deleted = known.missing_from({key for key, _, _ in changes})
                    changes = [*((key, None, seen) for key in deleted), *changes]
                for change in changes:
                    if known.is_news(*change):
                        yield ValueChange(*change)
        finally:
            self._core.close_watch(watch)


def _encoded(value: bytes | str) -> bytes:
    if type(value) is bytes:
        return value
    content = value.encode() if isinstance(value, str) else value
    if not isinstance(content, bytes | bytearray | memoryview):
        raise TypeError(
            f"a value must be text or bytes, not {value!r}: serialize it first, for example as JSON"
        )
    return bytes(content)  # A copy: the caller may change its buffer before the write is sent.
