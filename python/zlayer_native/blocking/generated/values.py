"""Written by tools/gen_blocking.py from the asynchronous classes. Do not edit."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

import zlayer_native.client.coordination.kv as original
from zlayer_native._public import public_blocking
from zlayer_native.blocking.iterators import ClosableIterator
from zlayer_native.blocking.loop import EventLoopThread
from zlayer_native.blocking.mirror import Mirror
from zlayer_native.blocking.value_calls import value_calls
from zlayer_native.client.coordination.kv import Bound
from zlayer_native.client.coordination.value_types import ChangeBatch, ValueChange, ValueSnapshot
from zlayer_native.model.values import KeyValue
from zlayer_native.system.process_bound import ProcessBound, each_returned


@public_blocking
class KV(ProcessBound):
    """The same as `zlayer_native.KV`, without asyncio; usable from any thread."""

    def __init__(self, cluster: Any, loop: EventLoopThread) -> None:
        self._inner: original.KV = cluster.values
        self._loop = loop
        self._calls, self._run = value_calls(self._inner, loop)

    def _describe(self) -> str:
        return self._inner._describe()

    def get(self, key: str, *, stale: bool = False) -> KeyValue | None:
        """Return a key with its value, or None if the key does not exist."""
        return self._run(self._calls.get(key, stale=stale))

    def put(
        self,
        key: str,
        value: bytes | str,
        *,
        if_revision: int | None = None,
        bound: bool | Bound = False,
        if_held: Bound | None = None,
    ) -> int:
        """Write a value; it is durable on a majority when this returns."""
        return self._run(
            self._calls.put(key, value, if_revision=if_revision, bound=bound, if_held=if_held)
        )

    def put_many(self, values: Mapping[str, bytes | str]) -> dict[str, int]:
        """Write any number of values, and return the new revision of each key; raises as `put`."""
        return self._run(self._calls.put_many(values))

    def delete(
        self, key: str, *, if_revision: int | None = None, if_held: Bound | None = None
    ) -> int:
        """Delete a key; the arguments and errors are those of `put`."""
        return self._run(self._calls.delete(key, if_revision=if_revision, if_held=if_held))

    def delete_prefix(self, prefix: str, *, if_held: Bound | None = None) -> int:
        """Delete all keys that start with `prefix` atomically; raises as `put` with `if_held`."""
        return self._run(self._calls.delete_prefix(prefix, if_held=if_held))

    def transact(
        self,
        writes: Mapping[str, bytes | str | None],
        *,
        if_revisions: Mapping[str, int] | None = None,
        if_held: Bound | None = None,
    ) -> int:
        """Write several keys atomically if all conditions hold; raises as `put`."""
        return self._run(self._calls.transact(writes, if_revisions=if_revisions, if_held=if_held))

    def snapshot(self, prefix: str = "", *, stale: bool = False) -> ValueSnapshot:
        """Return the keys that start with `prefix`, all read at one revision."""
        return self._run(self._calls.snapshot(prefix, stale=stale))

    def items(self, prefix: str = "", *, stale: bool = False) -> Iterator[KeyValue]:
        """Yield the keys that start with `prefix`, sorted and at one revision. Raises as `get`."""
        return each_returned(lambda: self._run(self._calls._listing(prefix, stale=stale)))

    def watch(self, prefix: str = "", *, after: int = 0) -> ClosableIterator[ValueChange]:
        """Yield the current values, then every change."""
        return self._loop.each(self._inner.watch(prefix, after=after))

    def watch_batches(self, prefix: str = "", *, after: int = 0) -> ClosableIterator[ChangeBatch]:
        """Yield the current values in one batch, then batches of whole transactions."""
        return self._loop.each(self._inner.watch_batches(prefix, after=after))

    def mirror(self, prefix: str = "") -> Mirror:
        """Return a local copy of the keys that start with `prefix`, which stays up to date."""
        return Mirror(self._inner.mirror(prefix), self._loop)
