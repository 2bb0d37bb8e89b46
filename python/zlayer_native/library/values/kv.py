"""Keys and values: replicated, with expiry, counters, transactions and watches."""

import contextlib
import json
import sys
from collections.abc import AsyncIterator, Awaitable, Iterable, Iterator, Mapping, Sequence
from itertools import starmap
from typing import Any, Literal, Protocol

from zlayer_native._public import public
from zlayer_native.errors import CounterOverflow, InvalidRequest
from zlayer_native.library.locks.hold import entered_holds
from zlayer_native.library.values.bound_values import BoundValue
from zlayer_native.library.values.fence import NO_FENCE, Fence
from zlayer_native.library.values.known_values import KnownValues
from zlayer_native.library.values.lifetime import Lifetime
from zlayer_native.library.values.local_copy import LocalCopy
from zlayer_native.library.values.mirror import Mirror
from zlayer_native.library.values.value_sizes import (
    checked_keys,
    encoded,
    encoded_transaction,
    encoded_values,
)
from zlayer_native.library.values.value_types import (
    ChangeBatch,
    CounterValue,
    ValueChange,
    ValueSnapshot,
)
from zlayer_native.library.values.value_watch import whole_batches
from zlayer_native.model.coordination import Values
from zlayer_native.model.generated.coordination import Binding, HeldLock, ValueRead, ValueUpdate
from zlayer_native.model.limits import TRANSACTION_BYTES_MAX
from zlayer_native.model.scalars.arguments import (
    Duration,
    checked_key,
    checked_revision,
    invalid,
    optional_seconds,
    request_timeout,
    ttl_milliseconds,
    wrong_type,
)
from zlayer_native.model.scalars.quoting import quoted
from zlayer_native.model.values import KeyCondition, KeyValue, KeyWrite, StoredSnapshot, Updated
from zlayer_native.system.process_bound import ProcessBound, each_awaited

#: Maximum writes that `put_many` has in flight; this many fit into one log entry.
_PUTS_IN_FLIGHT = 128
#: Maximum bytes of values in one part of `put_many`, which leaves room for keys and locks.
_PART_BYTES = TRANSACTION_BYTES_MAX // 2


class Bound(Protocol):
    """A lock or a leadership, also of `zlayer_native.blocking`: for `if_held` and `bound`."""

    @property
    def held(self) -> HeldLock: ...  # noqa: D102


#: A lock or term that a write also needs; False for none at all; or a fence that was captured.
type IfHeld = Bound | Fence | Literal[False] | None


@public
class KV(ProcessBound):
    """A replicated store in memory, for sessions, counters, configuration and cursors.

    Reads are linearizable unless `stale=True`, which reads the local state of this process or of
    its server. Every call raises `NotGranted` on a worker or client that lacks the grant.

    A write inside the block of a lock or term of the same `Cluster`, `Client` or `Worker` is
    refused once that lock is lost. A call's `timeout` limits each of its requests, in place of that
    object's `timeout`.
    """

    def __init__(self, core: Values, lifetime: Lifetime) -> None:
        self._core = core
        self._lifetime = lifetime
        self._bound_values = lifetime.bound_values

    def _describe(self) -> str:
        return self._core.state

    def _within(self, timeout: Duration | None) -> Values:
        return self._core if timeout is None else self._core.with_timeout(request_timeout(timeout))

    def _fence(self, if_held: IfHeld = None) -> Fence:
        """Return the locks that a write of the running code depends on."""
        if if_held is None:
            return Fence.of_context(self._core.caller)
        if if_held is False:
            return NO_FENCE
        if isinstance(if_held, Fence):
            return if_held
        held = self._held_lock(if_held, "if_held")
        return Fence.of_context(self._core.caller, (held["name"], held["fence"]))

    def _intact_fence(self, if_held: IfHeld) -> Fence:
        """As `_fence`, but report a lost lock now, and so before a lost bound value."""
        if if_held is False or (if_held is None and not entered_holds()):
            return NO_FENCE
        fence = self._fence(if_held)
        fence.check()
        return fence

    def _read(self, read: ValueRead, stale: bool, timeout: Duration | None) -> Awaitable[Any]:
        return self._within(timeout).read(read, stale=bool(stale))

    def _update(
        self, key: str, update: ValueUpdate, if_held: IfHeld, timeout: Duration | None
    ) -> Awaitable[Updated]:
        """Carry out a write of one key, under the fence of the running code."""
        checked_key(key, "key")
        core, fence = self._within(timeout), self._intact_fence(if_held)
        return self._bound_values.overwrite(
            core, (key,), lambda: fence.protect(lambda locks: core.update(update, locks))
        )

    async def get(
        self, key: str, *, stale: bool = False, timeout: Duration | None = None
    ) -> KeyValue | None:
        """Return a key with its value, or None if the key does not exist.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
        """
        key, stale = checked_key(key, "key"), bool(stale)
        core = self._core if timeout is None else self._within(timeout)
        return await core.read_value(key, stale=stale)

    async def get_many(
        self, keys: Iterable[str], *, stale: bool = False, timeout: Duration | None = None
    ) -> dict[str, KeyValue]:
        """Return those of up to 10,000 keys that exist, sorted and all read at one revision.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
            NotSupported: the server is older than 0.7.0.
        """
        entries, _ = await self._read({"get": {"keys": checked_keys(keys)}}, stale, timeout)
        return {entry.key: entry for entry in entries}

    async def count(
        self, prefix: str = "", *, stale: bool = False, timeout: Duration | None = None
    ) -> int:
        """Return the number of keys that start with `prefix`. Raises as `get_many`."""
        read: ValueRead = {"count": {"prefix": checked_key(prefix, "prefix")}}
        return int(await self._read(read, stale, timeout))

    async def now(self, *, timeout: Duration | None = None) -> float:
        """Return the cluster's time in Unix seconds, which `expires_at` is in.

        This needs no grant, and raises as `get_many`.
        """
        return int(await self._read({"time": {}}, False, timeout)) / 1000

    async def put(
        self,
        key: str,
        value: bytes | str,
        *,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        bound: bool | Bound = False,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> int:
        """Write a value; it is durable on a majority when this returns.

        Args:
            key: text without control characters; 1 to 256 bytes in UTF-8.
            value: at most 512 KiB; text is written as UTF-8.
            ttl: delete the key after this time. None clears the expiry that the key had.
            if_revision: write only if the key's revision is this; 0: only if there is no such key.
            bound: delete the key when this process is gone (for a worker, when its lease ends), or
                when the given lock or leadership ends. If an outage deletes a value of this
                process, it is written again, unless this write has `ttl`, `if_revision` or a
                fence.
            if_held: by default, the write needs the locks and terms whose blocks it is inside of.
                A lock or term given here is needed too, as in a thread that the block has started.
                False writes whatever has happened to them. The value outlasts the locks.
            timeout: limit of the request, in place of the object's `timeout`.

        Returns:
            The new revision.

        Raises:
            RevisionMismatch: the key has a different revision, given in `.revision`; nothing was
                changed.
            LockNotHeld: a lock or term that the write needs has ended; nothing was changed.
            BindingEnded: the lease, lock or leadership in `bound` has ended; or the key had a value
                with `bound=True`, which an outage has deleted for good. Nothing was changed.
            InvalidRequest: the key or the value is not valid, or a lock is another cluster's.
            InvalidTtl: `ttl` is not a duration from 1 ms to 100 years.
            StoreFull: the store has no room.
            NotSupported: the write has a `ttl`, and the server is older than 0.7.0.
            FeatureLevelTooLow: the write needs feature level 10 for its `ttl`, key or size.
            NoLeader: there is no leader; nothing was changed.
            OutcomeUnknown: it may have been written: read before you write again.
        """
        key, content = checked_key(key, "key"), encoded(value)
        if if_revision is not None:
            checked_revision(if_revision, "if_revision")
        core = self._core if timeout is None else self._within(timeout)
        fence = self._intact_fence(if_held)
        if bound is False and ttl is None and (fence is NO_FENCE or not fence):
            return await self._bound_values.overwrite(
                core, (key,), lambda: core.put_value(key, content, if_revision)
            )
        conditions = [] if if_revision is None else [(key, if_revision)]
        ttls_ms = _ttls_ms(ttl, (key,))

        def write(binding: Binding | None) -> Awaitable[int]:
            writes = [(key, content, None if binding is None else json.dumps(binding))]
            return _transact(core, writes, conditions, ttls_ms, fence)

        if bound is True:
            lease = await self._lifetime.lease(core.timeout)
            kept = BoundValue(content, lease, may_rewrite=not (conditions or ttls_ms or fence))
            return await self._bound_values.put(core, key, kept, lambda: write(lease.binding))
        to_lock: Binding | None = (
            None if bound is False else {"lock": self._held_lock(bound, "bound")}
        )
        return await self._bound_values.overwrite(core, (key,), lambda: write(to_lock))

    async def put_many(
        self,
        values: Mapping[str, bytes | str],
        *,
        ttl: Duration | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> dict[str, int]:
        """Write any number of values, and return the new revision of each key; raises as `put`.

        This costs less than a task for each `put`. It is not atomic, as `transact` is: after an
        error, some of the values may have been written. All keys get the same `ttl`.
        """
        contents = encoded_values(_checked_mapping(values, "values"))
        ttl_ms = None if ttl is None else ttl_milliseconds(ttl)
        core, fence = self._within(timeout), self._intact_fence(if_held)
        revisions = await self._bound_values.overwrite(
            core, contents, lambda: _put_all(core, [*contents.items()], ttl_ms, fence)
        )
        return dict(zip(contents, revisions, strict=True))

    async def increment(
        self,
        key: str,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> CounterValue:
        """Add to a counter atomically, and return its new value; also raises as `put`.

        A counter is a signed 64-bit integer in decimal digits, which `get` can read.

        Args:
            key: the counter. A missing key counts as 0.
            by: the amount; may be negative.
            ttl: applies only if this call creates the key. An existing key keeps its expiry.
            if_held: as for `put`.
            timeout: as for `put`.

        Raises:
            NotACounter: the key has another kind of value; nothing was changed.
            CounterOverflow: the sum does not fit into 64 bits; nothing was changed.
        """
        if not isinstance(by, int) or isinstance(by, bool):
            raise wrong_type("by", "a whole number", by)
        if not -(1 << 63) <= by < 1 << 63:
            raise CounterOverflow("by: must fit into 64 bits with a sign", code="counter_overflow")
        ttl_ms = None if ttl is None else ttl_milliseconds(ttl)
        update: ValueUpdate = {"increment": {"key": key, "by": by, "ttl_ms": ttl_ms}}
        revision, number, expires_at = await self._update(key, update, if_held, timeout)
        counter = CounterValue(number)
        counter.revision, counter.expires_at = revision, expires_at
        return counter

    async def expire(
        self,
        key: str,
        ttl: Duration | None,
        *,
        if_revision: int | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Let a key expire after `ttl` from now, or never if that is None; raises as `put`.

        The key keeps its value, and gets a new revision.

        Returns:
            Whether the key exists.
        """
        if if_revision is not None:
            checked_revision(if_revision, "if_revision")
        ttl_ms = None if ttl is None else ttl_milliseconds(ttl)
        update: ValueUpdate = {"expire": {"key": key, "ttl_ms": ttl_ms, "if_revision": if_revision}}
        revision, _, _ = await self._update(key, update, if_held, timeout)
        return revision != 0

    def _held_lock(self, lock: Bound, parameter: str) -> HeldLock:
        """Return the name and fence of a lock, after checking that it belongs to this cluster."""
        held: HeldLock | None = getattr(lock, "held", None)
        if held is None:
            expected = "a lock or a term, as in `with client.lock(name) as lock`"
            raise wrong_type(parameter, expected, lock)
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
        self,
        key: str,
        *,
        if_revision: int | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> int:
        """Delete a key; the arguments and errors are those of `put`.

        Returns:
            The key's last revision, or 0 if it did not exist.
        """
        checked_key(key, "key")
        if if_revision is not None:
            checked_revision(if_revision, "if_revision")
        core, fence = self._within(timeout), self._intact_fence(if_held)
        return await self._bound_values.overwrite(
            core,
            (key,),
            lambda: fence.protect(lambda locks: core.delete_value(key, if_revision, locks)),
        )

    async def delete_prefix(
        self, prefix: str, *, if_held: IfHeld = None, timeout: Duration | None = None
    ) -> int:
        """Delete all keys that start with `prefix` atomically; raises as `put`.

        Args:
            prefix: in the format of a key. An empty prefix is refused.
            if_held: as for `put`.
            timeout: as for `put`.

        Returns:
            The number of deleted keys.
        """
        checked_key(prefix, "prefix")
        core, fence = self._within(timeout), self._intact_fence(if_held)
        keys = self._bound_values.keys_with_prefix(prefix)
        return await self._bound_values.overwrite(
            core, keys, lambda: fence.protect(lambda locks: core.delete_prefix(prefix, locks))
        )

    async def transact(
        self,
        writes: Mapping[str, bytes | str | None],
        *,
        ttl: Duration | Mapping[str, Duration] | None = None,
        if_revisions: Mapping[str, int] | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> int:
        """Write several keys atomically if all conditions hold; raises as `put`.

        Args:
            writes: new values by key; None deletes. At most 128.
            ttl: one TTL for all keys that get a value, or a TTL for some of them by key.
            if_revisions: required revisions by key, including keys that are not written; 0 means
                that the key must not exist.
            if_held: as for `put`.
            timeout: as for `put`.

        Returns:
            The revision shared by all writes.
        """
        required = _checked_mapping(if_revisions or {}, "if_revisions")
        contents = encoded_transaction(_checked_mapping(writes, "writes"), required)
        key_writes = [(key, content, None) for key, content in contents.items()]
        conditions = [
            (key, checked_revision(revision, "if_revisions")) for key, revision in required.items()
        ]
        ttls_ms = _ttls_ms(ttl, [key for key, content in contents.items() if content is not None])
        core, fence = self._within(timeout), self._intact_fence(if_held)
        return await self._bound_values.overwrite(
            core, contents, lambda: _transact(core, key_writes, conditions, ttls_ms, fence)
        )

    async def snapshot(
        self, prefix: str = "", *, stale: bool = False, timeout: Duration | None = None
    ) -> ValueSnapshot:
        """Return the keys that start with `prefix`, all read at one revision.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
        """
        checked_key(prefix, "prefix")
        values, revision = await self._within(timeout).snapshot_values(prefix, stale=bool(stale))
        return ValueSnapshot(values, revision)

    def items(
        self,
        prefix: str = "",
        *,
        limit: int | None = None,
        after: str = "",
        stale: bool = False,
        timeout: Duration | None = None,
    ) -> AsyncIterator[KeyValue]:
        """Yield the keys that start with `prefix`, sorted and at one revision.

        Args:
            prefix: only keys with this prefix.
            limit: only the first keys up to this number.
            after: only keys after this one, such as the last key of the previous page.
            stale: as for `get`.
            timeout: as for `put`.

        Raises:
            NoLeader: there is no leader, and `stale` is not set.
            NotSupported: `limit` or `after` is set, and the server is older than 0.7.0.
        """
        return each_awaited(
            lambda: self._listing(prefix, limit=limit, after=after, stale=stale, timeout=timeout)
        )

    async def _listing(
        self, prefix: str, *, limit: int | None, after: str, stale: bool, timeout: Duration | None
    ) -> list[KeyValue]:
        checked_key(prefix, "prefix")
        if checked_key(after, "after") or limit is not None:
            read: ValueRead = {"list": {"prefix": prefix, "after": after, "limit": _limit(limit)}}
            page: StoredSnapshot = await self._read(read, stale, timeout)
            return page[0]
        values, _ = await self._within(timeout).snapshot_values(prefix, stale=bool(stale))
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
        checked_key(prefix, "prefix")
        checked_revision(after, "after")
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
        batches = whole_batches(
            self._core, checked_key(prefix, "prefix"), checked_revision(after, "after")
        )
        async with contextlib.aclosing(batches):
            async for batch in batches:
                changes = [*starmap(ValueChange, batch.changes)]
                yield ChangeBatch(changes, batch.revision, batch.reset)

    def mirror(self, prefix: str = "", *, timeout: Duration | None = None) -> Mirror:
        """Return a local copy of the keys that start with `prefix`, which stays up to date.

        `async with values.mirror("conf/") as conf: …  # conf["conf/limit"]`

        Args:
            prefix: prefix of the keys.
            timeout: longest wait until the values are loaded; None waits indefinitely.
        """
        return Mirror(
            LocalCopy(self._core, checked_key(prefix, "prefix")),
            optional_seconds(timeout, "timeout"),
        )


def _checked_mapping[T](mapping: Mapping[str, T], parameter: str) -> Mapping[str, T]:
    if not isinstance(mapping, Mapping):
        raise wrong_type(parameter, "a mapping by key", mapping)
    for key in mapping:
        if not isinstance(key, str):
            raise wrong_type(parameter, "text as each key", key)
    return mapping


def _limit(limit: int | None) -> int | None:
    if limit is None:
        return None
    if not isinstance(limit, int) or isinstance(limit, bool):
        raise wrong_type("limit", "a whole number", limit)
    if limit < 0:
        raise invalid("limit", f"expected 0 or more, got {limit}")
    return min(limit, sys.maxsize)


def _ttls_ms(
    ttl: Duration | Mapping[str, Duration] | None, keys: Sequence[str]
) -> list[tuple[str, int]]:
    """Return the TTL of each of these keys that expires, in milliseconds."""
    if ttl is None:
        return []
    if not isinstance(ttl, Mapping):
        ttl_ms = ttl_milliseconds(ttl)
        return [(key, ttl_ms) for key in keys]
    if unknown := _checked_mapping(ttl, "ttl").keys() - keys:
        raise invalid("ttl", f"the call puts no key {quoted(min(unknown))}")
    return [(key, ttl_milliseconds(duration)) for key, duration in ttl.items()]


async def _transact(
    core: Values,
    writes: Sequence[KeyWrite],
    conditions: Sequence[KeyCondition],
    ttls_ms: Sequence[tuple[str, int]],
    fence: Fence,
) -> int:
    if ttls_ms:
        transaction = (writes, conditions, ttls_ms)
        revision, _, _ = await fence.protect(lambda locks: core.update(transaction, locks))
        return revision
    if not fence:
        return await core.transact(writes, conditions)
    return await fence.protect(lambda locks: core.transact(writes, conditions, locks))


async def _put_all(
    core: Values, pairs: Sequence[tuple[str, bytes]], ttl_ms: int | None, fence: Fence
) -> list[int]:
    revisions: list[int] = []
    for part in _parts_of(pairs):
        if fence or ttl_ms:  # One check of the locks, and one reading of the clock, for a part.
            writes: list[KeyWrite] = [(key, value, None) for key, value in part]
            ttls_ms = [(key, ttl_ms) for key, _ in part] if ttl_ms else []
            revisions += [await _transact(core, writes, [], ttls_ms, fence)] * len(part)
        else:
            revisions += await core.put_values(part)
    return revisions


def _parts_of(pairs: Iterable[tuple[str, bytes]]) -> Iterator[list[tuple[str, bytes]]]:
    """Split puts into parts that each fit into a transaction, and so into the log's queue."""
    part: list[tuple[str, bytes]] = []
    size = 0
    for key, value in pairs:
        if part and (len(part) == _PUTS_IN_FLIGHT or size + len(value) > _PART_BYTES):
            yield part
            part, size = [], 0
        part.append((key, value))
        size += len(value)
    if part:
        yield part
