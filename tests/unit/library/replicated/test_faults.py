"""Unknown outcomes, competing, slow and dying processes, and restores."""

import asyncio
import contextlib
import itertools
import random
import time

import pytest

import zlayer_native as zl
from tests.patience import PATIENCE
from tests.unit.library.replicated.classes import Journal, SoldOut, append_many, numbered
from tests.unit.library.replicated.store import HEAD, Client, Held, Store, is_commit, nth_write
from zlayer_native.library.locks.hold import Hold
from zlayer_native.library.replicated import committer, turns, writer
from zlayer_native.library.values.fence import Fence


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(writer, "RETRY_SECS", 0)
    monkeypatch.setattr(committer, "RETRY_SECS", 0)
    monkeypatch.setattr(committer, "_TURN_SECS", 0.05)
    monkeypatch.setattr(turns, "_PAUSE_SECS", 0.001)


@pytest.mark.parametrize("commits", [False, True])
async def test_an_unknown_outcome_is_resolved_after_many_later_commits(commits):
    store = Store(history=20)
    slow = Held(store, is_commit, commits=commits, error=zl.OutcomeUnknown("lost"))
    async with store.open(Journal) as other, slow.open(Journal) as journal:
        slow.is_watching.clear()
        call = asyncio.create_task(journal.append("once"))
        await slow.is_held.wait()
        await append_many(other, 50)
        slow.resume.set()
        await append_many(other, 5)
        slow.is_watching.set()
        assert await call == journal.entries.index("once") + 1
        with pytest.raises(zl.RevisionMismatch):
            store.commit(*slow.request)  # The first attempt arrives after all.
    assert (await store.entries()).count("once") == 1


@pytest.mark.parametrize("commits", [False, True])
async def test_a_forgotten_caller_gets_an_unknown_outcome(monkeypatch, commits):
    monkeypatch.setattr(writer, "CALLERS_MAX", 2)
    store = Store()
    slow = Held(store, is_commit, commits=commits, error=zl.OutcomeUnknown("lost"))
    async with slow.open(Journal) as journal:
        call = asyncio.create_task(journal.append("once"))
        await slow.is_held.wait()
        for _ in range(3):
            async with store.open(Journal) as other:
                await other.append("x")
        slow.resume.set()
        with pytest.raises(zl.OutcomeUnknown, match="forgotten"):
            await call
        await journal.append("it goes on")
    assert (await store.entries()).count("once") == commits


async def test_a_late_commit_is_not_mistaken_for_the_next_one():
    store = Store()
    client = Client(store)
    requests = []

    async def send(writes, conditions):
        requests.append((writes, conditions))
        if len(requests) == 2:
            raise zl.NotGranted("for a moment")
        if len(requests) == 3:
            store.commit(*requests[0])
        if len(requests) <= 3:
            raise zl.OutcomeUnknown("lost")
        return store.commit(writes, conditions)

    client.send = send
    async with client.open(Journal) as journal:
        with pytest.raises(zl.OutcomeUnknown, match="retry was refused"):
            await journal.append("late")
        await journal.append("next")
        assert journal.entries == ["late", "next"]


async def test_a_failed_watch_never_reports_a_stored_call_as_refused():
    class Failing(Client):
        async def watch_batches(self, prefix):
            async for batch in super().watch_batches(prefix):
                if batch.changes:
                    raise zl.NotGranted("revoked")
                yield batch

    store = Store()
    async with Failing(store).open(Journal) as journal:
        assert await journal.append("stored") == 1
        with pytest.raises(zl.NotGranted):
            await journal.append("never sent")
    assert await store.entries() == ["stored"]


async def test_short_lived_callers_leave_one_bounded_key(monkeypatch):
    monkeypatch.setattr(writer, "CALLERS_MAX", 10)
    store = Store()
    for _ in range(100):
        async with store.open(Journal) as journal:
            await journal.append("")
    assert list(store.values) == [HEAD]
    assert store.size < 1000


async def test_a_command_that_changes_nothing_still_sees_every_acknowledged_call():
    class Checked(Journal):
        @zl.command
        def first(self) -> str:
            return self.entries[0]

    store = Store()
    slow = Client(store)
    async with store.open(Checked) as other, slow.open(Checked) as journal:
        await other.append("a")
        await journal.sync()
        for change, expected in ((other.take(1), IndexError), (other.append("b"), str)):
            slow.is_watching.clear()
            await other.append("wakes the watch a last time")
            await other.take(len(other.entries) - (expected is IndexError))
            await change
            revision = store.revision
            asyncio.get_running_loop().call_later(0.01, slow.is_watching.set)
            (outcome,) = await asyncio.gather(journal.first(), return_exceptions=True)
            assert isinstance(outcome, expected)
            assert store.revision == revision


@pytest.mark.parametrize("end", ["dies", "resumes", "resumes after a restore"])
async def test_a_large_commit_may_stall_at_any_step_and_is_seen_whole(end):
    before = numbered(900)
    for step in itertools.count():
        store = Store()
        slow = Held(store, nth_write(step))
        async with store.open(Journal) as other:
            await other.extend(before)
            backup = dict(store.values)
            async with slow.open(Journal) as journal:
                call = asyncio.create_task(journal.keep_every(2))
                is_held = asyncio.create_task(slow.is_held.wait())
                await asyncio.wait([call, is_held], return_when=asyncio.FIRST_COMPLETED)
                if is_held.cancel():
                    break
                seen = await store.entries()
                assert seen in (before, before[::2])
                if end == "resumes after a restore":
                    store.restore(backup)
                await other.append("other")
                if end == "dies":
                    expected = [*seen, "other"]
                else:
                    slow.resume.set()
                    await call
                    expected = [*before, "other"][::2]
                    if seen != before:
                        expected = [*(seen if end == "resumes" else before), "other"]
            await asyncio.gather(call, return_exceptions=True)
        assert await store.entries() == expected
        assert store.size < 2.4 * 1000 * len(expected)
    assert step > 3


async def test_a_restore_resets_every_copy():
    store = Store()
    async with store.open(Journal) as first, store.open(Journal) as second:
        await first.append("kept")
        backup = dict(store.values)
        await append_many(first, 5)
        store.restore(backup)
        assert await first.append("new") == 2
        await second.sync()
        assert second.entries == ["kept", "new"]


async def test_deleting_the_keys_resets_the_object():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.append("a")
        store.commit(dict.fromkeys(store.values))
        await journal.sync()
        assert journal.entries == []
        assert await journal.append("b") == 1


async def test_concurrent_calls_share_a_commit_and_each_gets_its_own_outcome():
    store = Store()
    async with store.open(Journal) as journal:
        calls = [journal.append(entry) for entry in ("a", 5, "c")]
        calls.insert(1, journal.append_and_fail("b"))
        first, failure, refusal, last = await asyncio.gather(*calls, return_exceptions=True)
        assert (first, type(failure), type(refusal), last) == (1, SoldOut, zl.InvalidRequest, 2)
        assert journal.entries == ["a", "c"]
        assert len(store.history) == 1


@pytest.mark.parametrize("cancelled", ["a", "ab"])
async def test_a_cancelled_call_is_not_retried_and_cancels_no_other(cancelled):
    store = Store()
    slow = Held(store, is_commit, error=zl.NoLeader("not sent"))
    async with slow.open(Journal) as journal:
        calls = {entry: asyncio.create_task(journal.append(entry)) for entry in "ab"}
        await slow.is_held.wait()
        for entry in cancelled:
            calls[entry].cancel()
        slow.resume.set()
        await asyncio.wait(calls.values())
        await journal.append("c")
        assert journal.entries == [entry for entry in "abc" if entry not in cancelled]


async def test_a_timeout_says_whether_the_call_may_be_stored(monkeypatch):
    store = Store()
    slow = Held(store, is_commit)
    async with slow.open(Journal, timeout="1h") as journal:
        sent = asyncio.create_task(journal.append("sent"))
        await slow.is_held.wait()
        queued = asyncio.create_task(journal.append("queued"))
        await asyncio.sleep(0)
        monkeypatch.setattr(asyncio.get_running_loop(), "time", lambda: time.monotonic() + 3600)
        with pytest.raises(zl.OutcomeUnknown, match=r"Journal\.append of app/object"):
            await sent
        with pytest.raises(zl.NoLeader, match="nothing was changed"):
            await queued
        slow.resume.set()
        await journal.wait_for(lambda: journal.entries)
        await journal.append("later")
        assert journal.entries == ["sent", "later"]


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("stage", ["retry", "staging"])
async def test_a_cancelled_call_is_not_sent_after_its_lock_is_released(stage, is_cancelled):
    store = Store()
    if stage == "retry":
        entries, slow = ["a"], Held(store, is_commit, error=zl.OutcomeUnknown("lost"))
    else:
        entries, slow = numbered(900), Held(store, nth_write(1))
    hold = Hold(None, "lock", None)
    slow.fence = Fence((hold,))
    async with slow.open(Journal) as journal:
        call = asyncio.create_task(journal.extend(entries))
        await slow.is_held.wait()
        if is_cancelled:
            call.cancel()
        hold.let_go()
        slow.resume.set()
        await asyncio.wait([call])
        await journal.append("later")
    assert await store.entries() == (["later"] if is_cancelled else [*entries, "later"])


async def test_a_cancelled_call_whose_lock_is_released_fails_no_other_call():
    store = Store()
    slow = Held(store, nth_write(1))
    hold = Hold(None, "lock", None)
    slow.fence = Fence((hold,))
    async with slow.open(Journal) as journal:
        cancelled = asyncio.create_task(journal.extend(numbered(900)))
        other = asyncio.create_task(journal.append("other"))
        await slow.is_held.wait()
        cancelled.cancel()
        hold.let_go()
        slow.resume.set()
        assert await other == 1
    assert list(store.values) == [HEAD]


async def test_a_call_that_has_left_shows_in_no_result_of_a_batch_that_changes_nothing():
    class Queue(Journal):
        @zl.command
        def pop(self) -> str:
            return self.entries.pop()

    class Cancelling(Client):
        put = None

        async def snapshot(self, prefix):
            if self.put:
                self.put.cancel()
            return await super().snapshot(prefix)

    client = Cancelling(Store())
    async with client.open(Queue) as queue:
        await queue.append("first")
        client.put = asyncio.create_task(queue.append("never stored"))
        assert await asyncio.create_task(queue.pop()) == "first"


async def test_a_caller_goes_on_if_another_has_ended_its_turn_unseen():
    class Unaware(Client):
        async def send(self, writes, conditions):
            if list(writes.values()) == [None] and (turn := store.keys("/turn/")):
                store.commit(dict.fromkeys(turn))
            return await super().send(writes, conditions)

    class Single(Journal):
        @zl.command
        def claim(self) -> None:
            self.entries = self.entries or ["mine"]

    store = Store()
    store.commit({"app/object/.object/turn/busy": str(10**9)})
    async with Unaware(store).open(Single) as single:
        call = asyncio.create_task(single.claim())
        await single.wait_for(lambda: len(store.keys("/turn/")) == 2, PATIENCE)
        head = b'{"format":2,"state":[\n[],\n{"entries":["theirs"]}\n]}'
        store.commit({HEAD: head, "app/object/.object/turn/busy": None})
        await call
        assert await asyncio.wait_for(single.append("later"), PATIENCE) == 2


async def test_a_commit_that_is_confirmed_late_leaves_the_cleanup_to_the_next_claimant():
    def is_no_claim(writes):
        return is_commit(writes) and writes[HEAD].endswith(b" ")

    store = Store()
    slow = Held(store, is_no_claim, commits=True, error=zl.OutcomeUnknown("lost"))
    claimant = Held(store, is_no_claim)
    async with store.open(Journal) as first:
        await first.extend(numbered(2000))
    async with slow.open(Journal) as journal:
        call = asyncio.create_task(journal.take(1999))
        await slow.is_held.wait()
        async with claimant.open(Journal) as other:
            later = asyncio.create_task(other.extend(numbered(900)))
            await claimant.is_held.wait()
            stored = dict(store.values)
            slow.resume.set()
            await asyncio.wait_for(call, PATIENCE)
            assert store.values == stored
            claimant.resume.set()
            await later
    assert await store.entries() == [numbered(2000)[-1], *numbered(900)]


async def test_a_slow_caller_gets_its_turn_beside_a_busy_one():
    class Slow(Client):
        async def send(self, writes, conditions):
            await asyncio.sleep(0.005)
            return await super().send(writes, conditions)

    store = Store()
    async with store.open(Journal) as busy, Slow(store).open(Journal) as slow:
        working = asyncio.create_task(append_many(busy, 10**9, ""))
        await asyncio.wait_for(append_many(slow, 3, "slow"), PATIENCE)
        await busy.changed()
        working.cancel()
    assert (await store.entries()).count("slow") == 3


async def test_the_turn_of_a_dead_caller_ends():
    store = Store()
    store.commit({"app/object/.object/turn/dead": "20"})
    async with store.open(Journal) as journal:
        assert await journal.append("a") == 1
    assert list(store.values) == [HEAD]


async def test_a_later_format_and_a_missing_part_are_named():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.extend(numbered(100))
    store.commit(dict.fromkeys(store.keys("/part/")))
    with pytest.raises(zl.ClassMismatch, match="is missing"):
        await store.entries()
    store.commit({HEAD: '{"format": 3}'})
    with pytest.raises(zl.ClassMismatch, match=r"format 3.*upgrade"):
        await store.entries()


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
    store = Store(history=30)
    rng = random.Random(seed)
    positions = {}

    async def call_often(journal, lane):
        for number in range(15):
            entry = f"{lane}.{number}".ljust(rng.choices([0, 3000, 500_000], [60, 30, 1])[0])
            positions[entry] = await journal.append(entry)

    async with contextlib.AsyncExitStack() as exits:
        openings = [Unreliable(store, rng).open(Journal) for _ in range(5)]
        journals = [await exits.enter_async_context(opening) for opening in openings]
        await asyncio.gather(*(call_often(journals[lane % 5], lane) for lane in range(20)))
        for journal in journals:
            await journal.sync()
            assert {entry: at for at, entry in enumerate(journal.entries, 1)} == positions
            assert len(journal.entries) == 300
