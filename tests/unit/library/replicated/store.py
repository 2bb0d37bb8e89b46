"""A store of values in memory, whose clients a test can pause, kill and give wrong responses."""

import asyncio
import itertools
import types
from collections import deque

import zlayer_native as zl
from tests.unit.library.replicated.classes import Journal
from zlayer_native.library.replicated.copy import open_copy
from zlayer_native.library.values.fence import Fence
from zlayer_native.library.values.value_types import (
    ChangeBatch,
    ValueChange,
    ValueSnapshot,
)
from zlayer_native.model.limits import VALUE_BYTES_MAX

HEAD = "app/object/.object/log/head"


class Store:
    def __init__(self, history=200):
        self.values = {}
        self.revision = 1
        self.capacity = 64 << 20
        self.history = deque(maxlen=history)
        self.restores = 0
        self.written_bytes = 0
        self.has_changed = asyncio.Event()

    @property
    def size(self):
        return sum(len(key) + len(stored.value) for key, stored in self.values.items())

    def keys(self, word):
        return [key for key in self.values if word in key]

    def commit(self, writes, conditions=()):
        assert len(writes) <= 128
        assert sum(len(value or b"") for value in writes.values()) <= 960 << 10
        self.revision += 1
        for key, expected in dict(conditions).items():
            if (revision := self.values[key].revision if key in self.values else 0) != expected:
                raise zl.RevisionMismatch(key, revision=revision)
        changes = [
            ValueChange(key, value.encode() if isinstance(value, str) else value, self.revision)
            for key, value in writes.items()
            if value is not None or key in self.values
        ]
        growth = sum(len(one.key) + len(one.value) for one in changes if one.value is not None)
        growth -= sum(len(key) + len(self.values[key].value) for key in writes.keys() & self.values)
        if growth > 0 and self.size + growth > self.capacity:
            raise zl.LimitReached("the store is full")
        for change in changes:
            if change.value is None:
                del self.values[change.key]
            else:
                assert len(change.value) <= VALUE_BYTES_MAX
                self.values[change.key] = change
                self.written_bytes += len(change.value)
        if changes:
            self.history.append(changes)
            self._notify()
        return self.revision

    def fill(self):
        """Leaves no byte free, as other users of the store might."""
        self.capacity = self.size

    def restore(self, backup):
        self.values = dict(backup)
        self.revision += 10**12
        self.restores += 1
        self.history.clear()
        self._notify()

    def listing(self, prefix):
        return [self.values[key] for key in sorted(self.values) if key.startswith(prefix)]

    def _notify(self):
        self.has_changed.set()
        self.has_changed = asyncio.Event()

    def open(self, kind, name="app/object", **options):
        return Client(self).open(kind, name, **options)

    async def entries(self):
        async with self.open(Journal) as journal:
            return journal.entries


class Client:
    """The calls of `KV` that replicated objects use. Replace `send` to disturb the writes."""

    def __init__(self, store):
        self.store = store
        self._core = types.SimpleNamespace(timeout=None)
        self.fence = Fence()
        self.is_watching = asyncio.Event()
        self.is_watching.set()

    def open(self, kind, name="app/object", **options):
        return open_copy(self, name, kind, **options)

    def _fence(self, if_held):
        return self.fence

    async def send(self, writes, conditions):
        await asyncio.sleep(0)
        return self.store.commit(writes, conditions)

    async def transact(self, writes, *, if_revisions, if_held):
        return await (if_held or Fence()).protect(lambda _: self.send(writes, if_revisions))

    async def snapshot(self, prefix):
        items = [
            zl.KeyValue(one.key, one.value, one.revision, 0) for one in self.store.listing(prefix)
        ]
        listed = ValueSnapshot(items, self.store.revision)
        await asyncio.sleep(0)
        return listed

    async def watch_batches(self, prefix):
        store, seen, restores = self.store, 0, None
        while True:
            await self.is_watching.wait()
            history = store.history
            is_behind = len(history) == history.maxlen and history[0][0].revision > seen
            if restores != store.restores or is_behind:
                seen, restores = store.revision, store.restores
                yield ChangeBatch(store.listing(prefix), seen, True)
            elif history and history[-1][0].revision > seen:
                news = [one for changes in history if changes[0].revision > seen for one in changes]
                seen = news[-1].revision
                yield ChangeBatch([one for one in news if one.key.startswith(prefix)], seen, False)
            else:
                await store.has_changed.wait()


class Held(Client):
    """Holds the first write that `matches`, before or after it is committed."""

    def __init__(self, store, matches, *, commits=False, error=None):
        super().__init__(store)
        self.matches, self.commits, self.error = matches, commits, error
        self.is_held, self.resume = asyncio.Event(), asyncio.Event()

    async def send(self, writes, conditions):
        if self.is_held.is_set() or not self.matches(writes):
            return await super().send(writes, conditions)
        self.request = (writes, conditions)
        revision = self.commits and self.store.commit(writes, conditions)
        self.is_held.set()
        await self.resume.wait()
        if self.error:
            raise self.error
        return revision or self.store.commit(writes, conditions)


def nth_write(number):
    writes = itertools.count()
    return lambda _: next(writes) == number


def is_commit(writes):
    return b'"callers"' in (writes.get(HEAD) or b"")
