"""Unknown outcomes, slow and dying processes, restores and a full store."""

from __future__ import annotations

import asyncio
import contextlib
import json
import random

import pytest

import zlayer_native as zl
from tests.unit.client.replicated.classes import Journal, SoldOut, append_many
from tests.unit.client.replicated.store import Client, Store
from zlayer_native.client.replicated import callers, sender, snapshots

#: Two of these make a snapshot due.
LARGE = "x" * 65_000


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(snapshots, "_STALLED_SECS", 0.02)
    monkeypatch.setattr(sender, "_RETRY_SECS", 0)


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


def is_command(writes):
    return any("/log/" in key and "head" not in key and writes[key] for key in writes)


def nth_other_write(number):
    """Matches one of the writes of snapshots."""
    counter = iter(range(10**6))
    return lambda writes: not is_command(writes) and next(counter) == number


async def entries_of(store):
    async with store.open(Journal) as journal:
        return journal.entries


@pytest.mark.parametrize("commits", [False, True])
async def test_an_unknown_outcome_is_resolved_after_its_key_was_cleaned_up(commits):
    store = Store(history=20)
    slow = Held(store, is_command, commits=commits, error=zl.OutcomeUnknown("lost"))
    async with store.open(Journal) as other, slow.open(Journal) as journal:
        await other.append("first")
        await journal.sync()
        slow.is_watching.clear()
        call = asyncio.create_task(journal.append("once"))
        await slow.is_held.wait()
        await append_many(other, 300)
        slow.resume.set()
        await append_many(other, 5)
        slow.is_watching.set()
        assert await call == journal.entries.index("once") + 1
        await journal.append("later")
        await append_many(other, 150)
        store.commit(*slow.request)  # The first attempt arrives after all.
    assert (await entries_of(store)).count("once") == 1


async def test_an_exception_reaches_its_caller_through_a_snapshot():
    store = Store(history=20)
    slow = Held(store, is_command, commits=True)
    async with store.open(Journal) as other, slow.open(Journal) as journal:
        await other.append("first")
        await journal.sync()
        slow.is_watching.clear()
        call = asyncio.create_task(journal.append_and_fail("a"))
        await append_many(other, 300)
        slow.resume.set()
        slow.is_watching.set()
        with pytest.raises(SoldOut, match="3 wanted") as raised:
            await call
        assert raised.value.free == 2


@pytest.mark.parametrize("falls_behind", [False, True])
async def test_an_expired_callers_command_is_never_applied_twice(monkeypatch, falls_behind):
    monkeypatch.setattr(callers, "CALLERS_MAX", 2)
    store = Store(history=20)
    slow = Held(store, is_command, commits=falls_behind, error=zl.OutcomeUnknown("lost"))
    async with slow.open(Journal) as journal:
        async with store.open(Journal) as other:
            await other.append("first")
        await journal.sync()
        if falls_behind:
            slow.is_watching.clear()
        call = asyncio.create_task(journal.append("once"))
        await slow.is_held.wait()
        for _ in range(6):
            async with store.open(Journal) as other:
                await append_many(other, 50)
        store.commit(*slow.request)
        slow.is_watching.set()
        slow.resume.set()
        with pytest.raises(zl.OutcomeUnknown) if falls_behind else contextlib.nullcontext():
            await call
        await journal.append("it goes on")
    assert (await entries_of(store)).count("once") == 1


async def test_short_lived_callers_leave_a_bounded_store(monkeypatch):
    monkeypatch.setattr(callers, "CALLERS_MAX", 10)
    store = Store()
    for _ in range(270):
        async with store.open(Journal) as journal:
            await journal.append("")
    (part,) = store.keys("/part/")
    assert len(json.loads(store.values[part].value.splitlines()[0])["callers"]) < 140
    assert len(store.values) < 130


@pytest.mark.parametrize("step", range(7))
@pytest.mark.parametrize("end", ["dies", "resumes", "resumes after a restore"])
async def test_a_snapshots_writer_may_stall_at_any_step(step, end):
    """The steps are the draft, parts and head of the first snapshot, and those of the second."""
    store = Store()
    slow = Held(store, nth_other_write(step))
    backup = {}
    async with store.open(Journal) as other, slow.open(Journal) as journal:

        async def write():
            while True:
                backup.update({} if backup or not journal.entries else store.values)
                await journal.append(LARGE)

        writing = asyncio.create_task(write())
        await slow.is_held.wait()
        writing.cancel()
        if end == "resumes after a restore":
            store.restore(backup)
        else:
            for _ in range(6):
                await other.append(LARGE)
                await asyncio.sleep(0.01)
        await other.sync()
        expected = list(other.entries)
        if end == "dies":
            slow.error = zl.NoLeader("it never returns")
        slow.resume.set()
        await journal.sync()
    assert journal.entries == await entries_of(store) == expected
    async with store.open(Journal) as journal:
        await append_many(journal, 300)
    assert len({key.rpartition(".")[0] for key in store.keys("/part/")}) == 1
    assert store.size < (len(expected) + 1) * len(LARGE) * 1.5


async def test_a_restore_resets_every_copy_and_a_call_in_flight_is_applied_once():
    store = Store()
    slow = Client(store)
    async with store.open(Journal) as first, slow.open(Journal) as second:
        await first.append("kept")
        backup = dict(store.values)
        await append_many(first, 150)
        await second.sync()
        slow.is_watching.clear()
        call = asyncio.create_task(second.append("in flight"))
        await first.wait_for(lambda: "in flight" in first.entries)
        store.restore(backup)
        await first.sync()
        assert first.entries == ["kept"]
        asyncio.get_running_loop().call_later(0.01, slow.is_watching.set)
        await second.sync()
        assert "x" not in second.entries
        assert await call == 2


async def test_deleting_the_keys_resets_the_object():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.append("a")
        store.commit(dict.fromkeys(store.values))
        await journal.sync()
        assert journal.entries == []
        assert await journal.append("b") == 1


async def test_a_full_store_refuses_commands_and_loses_nothing():
    store = Store()
    store.capacity = 1 << 20
    async with store.open(Journal) as journal:
        with pytest.raises(zl.LimitReached):
            await append_many(journal, 100, LARGE)
        count = len(journal.entries)
        assert count >= 14
        assert len(await entries_of(store)) == count
        store.capacity *= 8
        await append_many(journal, 20, LARGE)
    assert len(await entries_of(store)) == count + 20
    assert len(store.keys("/log/")) < 20


async def test_a_dead_writers_parts_do_not_keep_the_store_full():
    store = Store()
    dying = Held(store, nth_other_write(5), error=zl.NoLeader("dead"))  # Its second head.
    async with dying.open(Journal) as journal:
        await append_many(journal, 2, LARGE)
        await dying.is_held.wait()
        dying.resume.set()
    store.capacity = store.size
    async with store.open(Journal) as journal:
        assert await journal.append("fits") == 3


async def test_concurrent_calls_share_a_key_and_each_gets_its_own_outcome():
    store = Store()
    async with store.open(Journal) as journal:
        calls = [journal.append("a"), journal.append_and_fail("b"), journal.append("c")]
        first, failure, last = await asyncio.gather(*calls, return_exceptions=True)
        assert (first, type(failure), last) == (1, SoldOut, 3)
        assert len(store.keys("/log/")) == 2  # The head, and the batch.
        assert await asyncio.gather(*(journal.append(LARGE) for _ in range(3))) == [4, 5, 6]


@pytest.mark.parametrize("cancelled", ["a", "ab"])
async def test_a_cancelled_call_is_not_retried_and_cancels_no_other(cancelled):
    store = Store()
    slow = Held(store, is_command, error=zl.NoLeader("not sent"))
    async with slow.open(Journal) as journal:
        calls = {entry: asyncio.create_task(journal.append(entry)) for entry in "ab"}
        await slow.is_held.wait()
        for entry in cancelled:
            calls[entry].cancel()
        slow.resume.set()
        await asyncio.wait(calls.values())
        await journal.append("c")
        assert journal.entries == [entry for entry in "abc" if entry not in cancelled]


async def test_a_later_format_and_a_missing_part_are_named():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.append("a")
    store.commit(dict.fromkeys(store.keys("/part/")))
    with pytest.raises(zl.ClassMismatch, match="is missing"):
        await entries_of(store)
    store.commit({"app/object/.object/log/head": '{"format": 2}'})
    with pytest.raises(zl.ClassMismatch, match=r"format 2.*upgrade"):
        await entries_of(store)


async def test_format_1_stays_readable():
    store = Store()
    caller = '{"revision":1,"floor":0,"outcomes":{"0":["1"]}}'
    header = f'{{"callers":{{"c1":{caller}}},"expired_until":0,"unused_fields":[]}}'
    batch = '{"after":0,"floor":0}'
    call = '\n{"name":"append","arguments":["entry"],"unused_fields":[]}\n'
    for key, value in {
        "part/1.0": f'{header}\n{{"entr',
        "part/1.1": 'ies":["a"]}',
        "log/c2.0": f'{batch}{call}"b"{call}"c"',
        "log/head": '{"format":1,"revision":1,"parts":2,"expire_until":0}',
        "log/c1.1": f'{batch}{call}"d"',
        "log/c1.0": f'{batch}{call}"a"',
    }.items():
        store.commit({f"app/object/.object/{key}": value})
    assert await entries_of(store) == ["a", "b", "c", "d"]


class Unreliable(Client):
    """Delays and reorders writes, loses their responses, and lets its watch fall behind."""

    def __init__(self, store, rng):
        super().__init__(store)
        self.rng = rng
        self.late = []

    async def send(self, writes, conditions):
        for _ in range(self.rng.choice([0, 1, 2, 5, 200])):
            await asyncio.sleep(0)
        if self.late and self.rng.random() < 0.02:
            with contextlib.suppress(zl.RevisionMismatch):
                self.store.commit(*self.late.pop(self.rng.randrange(len(self.late))))
        if self.rng.random() < 0.01:
            self.is_watching.clear()
            asyncio.get_running_loop().call_later(0.03, self.is_watching.set)
        fate = self.rng.random()
        if fate < 0.05:
            raise zl.NoLeader("not sent")
        if fate < 0.1:
            self.late.append((writes, conditions))
            raise zl.OutcomeUnknown("still on its way")
        revision = self.store.commit(writes, conditions)
        if fate < 0.15:
            raise zl.OutcomeUnknown("the response was lost")
        return revision


@pytest.mark.parametrize("seed", range(3))
async def test_every_call_is_applied_once_over_unreliable_connections(seed):
    store, rng, positions = Store(history=30), random.Random(seed), {}

    async def call_often(journal, lane):
        for number in range(25):
            entry = f"{lane}.{number}".ljust(rng.choice([0, 0, 3000]))
            positions[entry] = await journal.append(entry)

    async with contextlib.AsyncExitStack() as exits:
        openings = [Unreliable(store, rng).open(Journal) for _ in range(5)]
        journals = [await exits.enter_async_context(opening) for opening in openings]
        await asyncio.gather(*(call_often(journals[lane % 5], lane) for lane in range(20)))
        for journal in journals:
            await journal.sync()
            assert {entry: at for at, entry in enumerate(journal.entries, 1)} == positions
            assert len(journal.entries) == 500
