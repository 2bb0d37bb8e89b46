"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import zlayer_native.library.values.kv as original
from zlayer_native._public import public_blocking
from zlayer_native.library.blocking.iterators import ClosableIterator
from zlayer_native.library.blocking.loop import EventLoopThread
from zlayer_native.library.blocking.mirror import Mirror
from zlayer_native.library.blocking.value_calls import direct_reads, value_calls
from zlayer_native.library.values.kv import Bound, IfHeld
from zlayer_native.library.values.value_types import (
    ChangeBatch,
    CounterValue,
    ValueChange,
    ValueSnapshot,
)
from zlayer_native.model.scalars.arguments import (
    Duration,
)
from zlayer_native.model.values import KeyValue
from zlayer_native.system.process_bound import ProcessBound, each_returned


@public_blocking
class KV(ProcessBound):
    """The same as `zlayer_native.KV`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.KV = cluster.values
        self._loop = loop
        self._calls, self._run = value_calls(self._inner, loop)
        self._direct_reads = direct_reads(self._calls, loop)

    def _describe(self) -> str:
        return self._inner._describe()

    def get(
        self, key: str, *, stale: bool = False, timeout: Duration | None = None
    ) -> KeyValue | None:
        """Return a key with its value, or None if the key does not exist."""
        if timeout is None and self._direct_reads is not None:
            found = self._direct_reads.get(key, stale)
            if found is not NotImplemented:
                return found
        return self._run(self._calls.get(key, stale=stale, timeout=timeout))

    def get_many(
        self, keys: Iterable[str], *, stale: bool = False, timeout: Duration | None = None
    ) -> dict[str, KeyValue]:
        """Return those of up to 10,000 keys that exist, sorted and all read at one revision."""
        if timeout is None and self._direct_reads is not None:
            found = self._direct_reads.get_many(keys, stale)
            if found is not NotImplemented:
                return found
        return self._run(self._calls.get_many(keys, stale=stale, timeout=timeout))

    def count(
        self, prefix: str = "", *, stale: bool = False, timeout: Duration | None = None
    ) -> int:
        """Return the number of keys that start with `prefix`. Raises as `get_many`."""
        return self._run(self._calls.count(prefix, stale=stale, timeout=timeout))

    def now(self, *, timeout: Duration | None = None) -> float:
        """Return the cluster's time in Unix seconds, which `expires_at` is in."""
        return self._run(self._calls.now(timeout=timeout))

    def put(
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
        """Write a value; it is durable on a majority when this returns."""
        return self._run(
            self._calls.put(
                key,
                value,
                ttl=ttl,
                if_revision=if_revision,
                bound=bound,
                if_held=if_held,
                timeout=timeout,
            )
        )

    def put_many(
        self,
        values: Mapping[str, bytes | str],
        *,
        ttl: Duration | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> dict[str, int]:
        """Write any number of values, and return the new revision of each key; raises as `put`."""
        return self._run(self._calls.put_many(values, ttl=ttl, if_held=if_held, timeout=timeout))

    def increment(
        self,
        key: str,
        by: int = 1,
        *,
        ttl: Duration | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> CounterValue:
        """Add to a counter atomically, and return its new value; also raises as `put`."""
        return self._run(self._calls.increment(key, by, ttl=ttl, if_held=if_held, timeout=timeout))

    def expire(
        self,
        key: str,
        ttl: Duration | None,
        *,
        if_revision: int | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> bool:
        """Let a key expire after `ttl` from now, or never if that is None; raises as `put`."""
        return self._run(
            self._calls.expire(key, ttl, if_revision=if_revision, if_held=if_held, timeout=timeout)
        )

    def delete(
        self,
        key: str,
        *,
        if_revision: int | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> int:
        """Delete a key; the arguments and errors are those of `put`."""
        return self._run(
            self._calls.delete(key, if_revision=if_revision, if_held=if_held, timeout=timeout)
        )

    def delete_prefix(
        self, prefix: str, *, if_held: IfHeld = None, timeout: Duration | None = None
    ) -> int:
        """Delete all keys that start with `prefix` atomically; raises as `put`."""
        return self._run(self._calls.delete_prefix(prefix, if_held=if_held, timeout=timeout))

    def transact(
        self,
        writes: Mapping[str, bytes | str | None],
        *,
        ttl: Duration | Mapping[str, Duration] | None = None,
        if_revisions: Mapping[str, int] | None = None,
        if_held: IfHeld = None,
        timeout: Duration | None = None,
    ) -> int:
        """Write several keys atomically if all conditions hold; raises as `put`."""
        return self._run(
            self._calls.transact(
                writes, ttl=ttl, if_revisions=if_revisions, if_held=if_held, timeout=timeout
            )
        )

    def snapshot(
        self, prefix: str = "", *, stale: bool = False, timeout: Duration | None = None
    ) -> ValueSnapshot:
        """Return the keys that start with `prefix`, all read at one revision."""
        return self._run(self._calls.snapshot(prefix, stale=stale, timeout=timeout))

    def items(
        self,
        prefix: str = "",
        *,
        limit: int | None = None,
        after: str = "",
        stale: bool = False,
        timeout: Duration | None = None,
    ) -> Iterator[KeyValue]:
        """Yield the keys that start with `prefix`, sorted and at one revision."""
        return each_returned(
            lambda: self._run(
                self._calls._listing(prefix, limit=limit, after=after, stale=stale, timeout=timeout)
            )
        )

    def watch(self, prefix: str = "", *, after: int = 0) -> ClosableIterator[ValueChange]:
        """Yield the current values, then every change."""
        return self._loop.each(self._inner.watch(prefix, after=after))

    def watch_batches(self, prefix: str = "", *, after: int = 0) -> ClosableIterator[ChangeBatch]:
        """Yield the current values in one batch, then batches of whole transactions."""
        return self._loop.each(self._inner.watch_batches(prefix, after=after))

    def mirror(self, prefix: str = "", *, timeout: Duration | None = None) -> Mirror:
        """Return a local copy of the keys that start with `prefix`, which stays up to date."""
        return Mirror(self._inner.mirror(prefix, timeout=timeout), self._loop)
