"""A mirror shows whole transactions, and costs nothing for its size or while it is idle."""

import asyncio
import contextlib
import sys
import tracemalloc
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor

import pytest

import zlayer_native as zl
from tests.patience import PATIENCE
from zlayer_native.library.values import leader_contact
from zlayer_native.library.values.lifetime import NodeLifetime
from zlayer_native.library.values.mirrored_dict import MirroredDict
from zlayer_native.model.values import WatchPart


class Core:
    """Sends each watch a listing, and then the parts that the test queues for its prefix."""

    state = "open"

    def __init__(self, listing=()) -> None:
        self.listing = [(key, b"0", 1) for key in listing]
        self.parts = defaultdict(asyncio.Queue)
        self.reads = asyncio.Queue()
        self.revoked = ()

    async def next_changes(self, watch, prefix, seen):
        return await self.parts[prefix].get() if seen else WatchPart(self.listing, 1, reset=True)

    def close_watch(self, watch):
        pass

    async def read_value(self, key, *, stale):
        self.reads.put_nowait(key)
        if key.startswith(self.revoked):
            raise zl.NotGranted("revoked", code="not_granted")

    def mirror(self, prefix=""):
        return zl.KV(self, NodeLifetime(1)).mirror(prefix)

    async def change(self, mirror, revision, *changes):
        self.parts[""].put_nowait(WatchPart([(*pair, revision) for pair in changes], revision))
        assert await mirror.changed(PATIENCE)


async def test_views_and_iterators_keep_the_values_that_they_began_with():
    core = Core("ab")
    async with core.mirror() as mirror:
        keys, items, values, copy = mirror.keys(), mirror.items(), mirror.values(), mirror.copy()
        iterator = iter(mirror)
        assert next(iterator) == "a"
        await core.change(mirror, 2, ("b", None), ("c", b"2"))
        later = mirror.items()
        await core.change(mirror, 3, ("a", b"3"))
        assert ([*keys], [*values], [*iterator]) == (["a", "b"], [b"0", b"0"], ["b"])
        assert dict(items) == copy == {"a": b"0", "b": b"0"}
        assert (dict(later), mirror) == ({"a": b"0", "c": b"2"}, {"a": b"3", "c": b"2"})


async def test_a_change_does_not_copy_the_other_keys():
    core = Core(map(str, range(100_000)))
    async with core.mirror() as mirror:
        tracemalloc.start()
        try:
            for revision in (2, 3):
                await core.change(mirror, revision, ("7", b"new"))
                assert (mirror["7"], len(mirror), "8" in mirror) == (b"new", 100_000, True)
            _, peak_bytes = tracemalloc.get_traced_memory()
        finally:
            tracemalloc.stop()
    assert peak_bytes < 1_000_000  # A copy takes 3.8 MB, and other threads are counted too.


def test_another_thread_never_sees_half_a_transaction():
    keys = [str(number) for number in range(50)]
    values = MirroredDict(dict.fromkeys(keys, b"0000"))
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        with ThreadPoolExecutor(1) as thread:
            transactions = ([(key, b"%04d" % n, n) for key in keys] for n in range(2_000))
            writing = thread.submit(lambda: [*map(values.apply, transactions)])
            while not writing.done():
                assert values[keys[0]] <= values[keys[-1]]
                assert len(set(values.snapshot().values())) == 1
    finally:
        sys.setswitchinterval(interval)


async def test_mirrors_share_one_read_and_only_the_revoked_one_ends(monkeypatch):
    monkeypatch.setattr(leader_contact, "_CONFIRM_SECS", 0.01)
    core, tasks = Core(), asyncio.all_tasks()
    core.revoked = ("1/",)
    async with contextlib.AsyncExitStack() as exits:
        mirrors = [await exits.enter_async_context(core.mirror(f"{n}/")) for n in range(100)]
        with pytest.raises(zl.NotGranted):
            await mirrors.pop(1).changed(PATIENCE)
        assert core.reads.qsize() < 50
        assert all(mirror.is_connected for mirror in mirrors)
    await asyncio.sleep(0)
    assert asyncio.all_tasks() == tasks
