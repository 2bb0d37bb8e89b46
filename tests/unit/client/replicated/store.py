"""A store of values in memory, whose clients a test can pause, kill and give wrong responses."""

from __future__ import annotations

import asyncio
from collections import deque

import zlayer_native as zl
from zlayer_native.client.coordination.value_types import (
    ChangeBatch,
    ValueChange,
    ValueSnapshot,
)
from zlayer_native.client.replicated.copy import open_copy


class Store:
    def __init__(self, history=200):
        self.values = {}
        self.revision = 1
        self.capacity = 64 << 20
        self.history = deque(maxlen=history)
        self.restores = 0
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
                assert len(change.value) <= 64 << 10
                self.values[change.key] = change
        if changes:
            self.history.append(changes)
            self._notify()
        return self.revision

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

    def open(self, kind, name="app/object"):
        return Client(self).open(kind, name)


class Client:
    """The calls of `KV` that replicated objects use. Replace `send` to disturb the writes."""

    def __init__(self, store):
        self.store = store
        self.is_watching = asyncio.Event()
        self.is_watching.set()

    def open(self, kind, name="app/object"):
        return open_copy(self, name, kind)

    async def send(self, writes, conditions):
        await asyncio.sleep(0)
        return self.store.commit(writes, conditions)

    async def transact(self, writes, *, if_revisions):
        return await self.send(writes, if_revisions)

    async def put(self, key, value, *, if_revision):
        return await self.send({key: value}, {key: if_revision})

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
