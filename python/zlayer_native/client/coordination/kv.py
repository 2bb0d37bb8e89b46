"""Keys and values: small, replicated, with transactions and watches."""

from __future__ import annotations

import contextlib
import json
from collections.abc import AsyncIterator, Mapping
from itertools import starmap
from typing import Protocol, cast

from zlayer_native._public import public
from zlayer_native.client.coordination.known_values import KnownValues
from zlayer_native.client.coordination.lifetime import Lifetime
from zlayer_native.client.coordination.local_copy import LocalCopy
from zlayer_native.client.coordination.mirror import Mirror
from zlayer_native.client.coordination.value_types import (
    ChangeBatch,
    ValueChange,
    ValueSnapshot,
)
from zlayer_native.client.coordination.value_watch import whole_batches
from zlayer_native.errors import InvalidRequest, NotSupported
from zlayer_native.model.coordination import PagedValues, Values
from zlayer_native.model.generated.coordination import Binding, HeldLock
from zlayer_native.model.values import KeyValue, LockCondition
from zlayer_native.system.process_bound import ProcessBound, each_awaited

#: Maximum writes that `put_many` has in flight; this many fit into one log entry.
_PUTS_IN_FLIGHT = 128


class Bound(Protocol):
    """A lock or a leadership, also of `zlayer_native.blocking`: for `if_held` and `bound`."""

    @property
    def held(self) -> HeldLock: ...  # noqa: D102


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
        return await self._core.read_value(key, stale=stale)

    async def put(
        self,
        key: str,
        value: bytes | str,
        *,
        if_revision: int | None = None,
        bound: bool | Bound = False,
        if_held: Bound | None = None,
    ) -> int:
        """Write a value; it is durable on a majority when this returns.

        Args:
            key: 1..256 bytes of printable ASCII.
            value: at most 64 KiB; text is written as UTF-8.
            if_revision: write only if the key's revision is this; 0: only if there is no such key.
            bound: delete the key when this process is gone (for a worker, when its lease ends), or
                when the given lock or leadership ends.
            if_held: write only if this lock or leadership is still held. The servers check that in
                the same step as the write, and the value outlasts the lock.

        Returns:
            The new revision.

        Raises:
            RevisionMismatch: the key has a different revision, given in `.revision`; nothing was
                changed.
            LockNotHeld: the lock or leadership in `if_held` has ended; nothing was changed.
            BindingEnded: the lease, lock or leadership in `bound` has ended.
            InvalidRequest: the key or the value is not valid, or a lock is another cluster's.
            LimitReached: the store is full.
            NotSupported: `if_held` is given, and the server is older than 0.6.0.
            FeatureLevelTooLow: `if_held` is given, and the cluster's upgrade is not finished.
            NoLeader: there is no leader; nothing was changed.
            OutcomeUnknown: it may have been written: read before you write again.
        """
        content = _encoded(value)
        if bound is False and if_held is None:
            return await self._core.put_value(key, content, if_revision)
        lock = self._lock_condition(if_held)
        binding = None if bound is False else json.dumps(await self._binding(bound))
        condition = [] if if_revision is None else [(key, if_revision)]
        return await self._core.transact([(key, content, binding)], condition, lock)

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
        return {"lock": self._held_lock(bound, "bound")}

    def _lock_condition(self, if_held: Bound | None) -> LockCondition | None:
        if if_held is None:
            return None
        held = self._held_lock(if_held, "if_held")
        return held["name"], held["fence"]

    def _held_lock(self, lock: Bound, parameter: str) -> HeldLock:
        """Return the name and fence of a lock, after checking that it belongs to this cluster."""
        held: HeldLock | None = getattr(lock, "held", None)
        if held is None:
            raise TypeError(
                f"{parameter}: expected a lock or a term, as in `with client.lock(name) as lock`;"
                f" got {lock!r}"
            )
        # Only `connect()` has no `cluster_id`, and it refuses all locks.
        own_cluster = getattr(self._core, "cluster_id", None)
        if own_cluster and (cluster := getattr(lock, "_cluster_id", own_cluster)) != own_cluster:
            raise InvalidRequest(
                f"{parameter}: lock {held['name']} is held in cluster {cluster}, and these values"
                f" are in cluster {own_cluster}: acquire the lock in this cluster",
                code="invalid",
            )
        return held

    async def delete(
        self, key: str, *, if_revision: int | None = None, if_held: Bound | None = None
    ) -> int:
        """Delete a key; the arguments and errors are those of `put`.

        Returns:
            The key's last revision, or 0 if it did not exist.
        """
        return await self._core.delete_value(key, if_revision, self._lock_condition(if_held))

    async def delete_prefix(self, prefix: str, *, if_held: Bound | None = None) -> int:
        """Delete all keys that start with `prefix` atomically; raises as `put` with `if_held`.

        Args:
            prefix: 1..256 bytes of printable ASCII. An empty prefix is refused.
            if_held: as for `put`.

        Returns:
            The number of deleted keys.
        """
        return await self._core.delete_prefix(
            _checked_prefix(prefix), self._lock_condition(if_held)
        )

    async def transact(
        self,
        writes: Mapping[str, bytes | str | None],
        *,
        if_revisions: Mapping[str, int] | None = None,
        if_held: Bound | None = None,
    ) -> int:
        """Write several keys atomically if all conditions hold; raises as `put`.

        Args:
            writes: new values by key; None deletes. At most 128.
            if_revisions: required revisions by key, including keys that are not written; 0 means
                that the key must not exist.
            if_held: as for `put`.

        Returns:
            The revision shared by all writes.
        """
        return await self._core.transact(
            [
                (key, None if value is None else _encoded(value), None)
                for key, value in writes.items()
            ],
            list((if_revisions or {}).items()),
            self._lock_condition(if_held),
        )

    async def snapshot(self, prefix: str = "", *, stale: bool = False) -> ValueSnapshot:
        """Return the keys that start with `prefix`, all read at one revision.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
            NotSupported: the server is older than 0.6.0.
        """
        values, revision = await self._core.snapshot_values(_checked_prefix(prefix), stale=stale)
        return ValueSnapshot(values, revision)

    def items(self, prefix: str = "", *, stale: bool = False) -> AsyncIterator[KeyValue]:
        """Yield the keys that start with `prefix`, sorted and at one revision. Raises as `get`."""
        return each_awaited(lambda: self._listing(prefix, stale=stale))

    async def _listing(self, prefix: str, *, stale: bool) -> list[KeyValue]:
        try:
            values, _ = await self._core.snapshot_values(prefix, stale=stale)
        except NotSupported:
            values = await _read_pages(cast("PagedValues", self._core), prefix, stale=stale)
        return values

    async def watch(self, prefix: str = "", *, after: int = 0) -> AsyncIterator[ValueChange]:
        """Yield the current values, then every change.

        `async for change in values.watch("conf/"): …  # change.key, change.value`

        The watch survives the loss of any server, and ends when the client is closed. A reader that
        was disconnected for a long time may miss intermediate values, but never the latest ones.
        After a restore of the cluster, it receives the differences from what it has seen.

        Args:
            prefix: watch only keys with this prefix.
            after: yield only changes after this revision, taken from a snapshot, a write or a batch
                of `watch_batches`.

        Raises:
            WatchCompacted: changes since `after` were compacted, or the cluster was restored to a
                time before it: watch from the beginning.
        """
        known = KnownValues()
        async with contextlib.aclosing(whole_batches(self._core, prefix, after)) as batches:
            async for batch in batches:
                changes = batch.changes
                if batch.reset:
                    deleted = known.missing_from({key for key, _, _ in changes})
                    changes = [*((key, None, batch.revision) for key in deleted), *changes]
                for change in changes:
                    if known.is_news(*change):
                        yield ValueChange(*change)

    async def watch_batches(
        self, prefix: str = "", *, after: int = 0
    ) -> AsyncIterator[ChangeBatch]:
        """Yield the current values in one batch, then batches of whole transactions.

        Use this instead of `watch` to apply transactions atomically, or to resume later: a watch
        `after` a batch's revision continues exactly where that batch ended.

        Without `after`, a reader that has fallen far behind, or whose cluster was restored, gets
        another listing. The arguments and errors are those of `watch`.
        """
        batches = whole_batches(self._core, _checked_prefix(prefix), _checked_revision(after))
        async with contextlib.aclosing(batches):
            async for batch in batches:
                changes = [*starmap(ValueChange, batch.changes)]
                yield ChangeBatch(changes, batch.revision, batch.reset)

    def mirror(self, prefix: str = "") -> Mirror:
        """Return a local copy of the keys that start with `prefix`, which stays up to date.

        `async with values.mirror("conf/") as conf: …  # conf["conf/limit"]`
        """
        return Mirror(LocalCopy(self._core, _checked_prefix(prefix)))


async def _read_pages(core: PagedValues, prefix: str, *, stale: bool) -> list[KeyValue]:
    """List values on a server without snapshots, which reads each page at another revision."""
    values: list[KeyValue] = []
    while page := await core.read_values(prefix, values[-1].key if values else "", stale=stale):
        values += page
    return values


def _checked_prefix(prefix: object) -> str:
    if not isinstance(prefix, str):
        raise TypeError(f"prefix: expected text, such as 'conf/'; got {prefix!r}")
    return prefix


def _checked_revision(after: object) -> int:
    if type(after) is not int or not 0 <= after < 1 << 64:
        raise TypeError(f"after: expected a revision, which is a whole number; got {after!r}")
    return after


def _encoded(value: bytes | str) -> bytes:
    if type(value) is bytes:
        return value
    content = value.encode() if isinstance(value, str) else value
    if not isinstance(content, bytes | bytearray | memoryview):
        raise TypeError(
            f"a value must be text or bytes, not {value!r}: serialize it first, for example as JSON"
        )
    return bytes(content)  # A copy: the caller may change its buffer before the write is sent.
