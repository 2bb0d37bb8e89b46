"""What a class may declare, what crosses JSON, and classes that differ between processes."""

from __future__ import annotations

import asyncio
import copy
import datetime
import functools
import math
import random
from typing import Any

import pytest
from pydantic import BaseModel, Field, SecretStr, ValidationError

import zlayer_native as zl
from tests.unit.client.replicated.classes import Journal, SoldOut, append_many
from tests.unit.client.replicated.store import Client, Store


class Job(BaseModel):
    title: str


class UrgentJob(BaseModel):
    title: str
    priority: int = 0


class Kinds(zl.Replicated):
    anything: Any = None
    blob: bytes = b""
    best: float = math.inf
    tags: set[str] = set()  # noqa: RUF012
    by_day: dict[datetime.date, tuple[int, Job]] = Field(default={}, alias="byDay")
    stock: int = Field(default=0, ge=0)

    @zl.command
    def store(self, blob: bytes, day: datetime.date, *, job: Job, tag: str = "new") -> list[Job]:
        self.blob = blob
        self.by_day[day] = (1, job)
        self.tags.add(tag)
        return [job]

    @zl.command
    def keep(self, anything, password: SecretStr | None = None):
        self.anything = anything

    @zl.command
    def take(self, count: int) -> None:
        self.stock -= count

    @zl.command
    def opaque(self) -> Any:
        self.stock += 1
        return object()

    @zl.command
    def spoil(self) -> None:
        self.anything = {1: "JSON has no such keys"}


class Noted(Journal):
    notes: list[str] = []  # noqa: RUF012

    @zl.command
    def note(self, text: str) -> None:
        self.notes.append(text)


class Jobs(zl.Replicated):
    jobs: list[Job] = []  # noqa: RUF012

    @zl.command
    def add(self, job: Job) -> None:
        self.jobs.append(job)


class UrgentJobs(zl.Replicated):
    jobs: list[UrgentJob] = []  # noqa: RUF012

    @zl.command
    def add(self, job: UrgentJob) -> None:
        self.jobs.append(job)


async def test_typed_data_survives_commands_and_snapshots():
    store, day = Store(), datetime.date(2027, 1, 4)
    async with store.open(Kinds) as first, store.open(Kinds) as second:
        for number in range(150):
            jobs = await first.store(b"\xff\n", day, job=Job(title="a\nb"), tag=f"t{number}")
        assert jobs == [Job(title="a\nb")]
        jobs[0].title = "the result is the caller's own"
        await second.sync()
    assert len(store.keys("/log/")) < 50
    async with store.open(Kinds) as third:
        assert first == second == third
        assert (third.blob, third.best, len(third.tags)) == (b"\xff\n", math.inf, 150)
        assert third.by_day == {day: (1, Job(title="a\nb"))}


@pytest.mark.parametrize(
    "arguments",
    [[object()], [math.nan], [{1: 2}], [{1, 2}], ["\ud800"], [0, "secret"], ["x" * 70_000]],
    ids=["object", "nan", "int-keys", "set", "surrogate", "secret", "large"],
)
async def test_an_argument_that_cannot_be_stored_changes_nothing(arguments):
    store = Store()
    async with store.open(Kinds) as kinds:
        await kinds.keep("before")
        revision = store.revision
        with pytest.raises(zl.InvalidRequest, match=r"Kinds\.keep"):
            await kinds.keep(*arguments)
        assert (store.revision, kinds.anything) == (revision, "before")


@pytest.mark.parametrize("text", ["text", "no base64: é"])
async def test_text_for_bytes_is_encoded_and_never_read_as_base64(text):
    async with Store().open(Kinds) as kinds:
        await kinds.store(text, datetime.date(2027, 1, 4), job=Job(title="a"))
        assert kinds.blob == text.encode()


async def test_a_models_copy_shares_nothing_with_the_open_object():
    async with Store().open(Journal) as journal:
        await journal.append("a")
        for own in (journal.model_copy(), copy.copy(journal), copy.deepcopy(journal)):
            assert own.append("b") == 2
        assert journal.entries == ["a"]


async def test_a_timeout_is_a_duration_and_its_error_names_the_object():
    async with Store().open(Journal) as journal:
        for timeout in (0.001, "0s", datetime.timedelta(milliseconds=1)):
            with pytest.raises(TimeoutError, match="app/object"):
                await journal.changed(timeout)
        with pytest.raises(ValueError, match="timeout: expected seconds"):
            await journal.wait_for(lambda: True, "soon")


async def test_wrong_calls_are_named():
    async with Store().open(Kinds) as kinds:
        with pytest.raises(zl.InvalidRequest, match=r"`count` of Kinds\.take .* integer"):
            await kinds.take("many")
        with pytest.raises(TypeError, match=r"Kinds\.take.*'count'"):
            await kinds.take()
        with pytest.raises(AttributeError, match="@command"):
            kinds.stock = 3
        with pytest.raises(ValidationError, match="greater than or equal"):
            await kinds.take(1)
        with pytest.raises(zl.ResultLost, match="was applied"):
            await kinds.opaque()
        assert kinds.stock == 1


async def test_an_exception_reaches_the_caller_and_earlier_changes_stay():
    store = Store()
    async with store.open(Journal) as first, store.open(Journal) as second:
        with pytest.raises(SoldOut, match="3 wanted"):
            await first.append_and_fail("a")
        await second.sync()
        assert first.entries == second.entries == ["a"]


def test_an_instance_of_ones_own_is_an_ordinary_object():
    journal = Journal()
    assert journal.append("a") == 1
    assert journal.between_commands(lambda: len(journal.entries)) == 1
    with pytest.raises(zl.ZLayerError, match="not replicated"):
        journal.sync()


async def test_a_class_that_cannot_be_replicated_is_refused():
    class Required(zl.Replicated):
        count: int

    class Private(zl.Replicated):
        _cache: int = 0

    class Initialised(zl.Replicated):
        def __init__(self):
            super().__init__()

    class Cached(zl.Replicated):
        @functools.cached_property
        def total(self): ...

    class Opaque(zl.Replicated):
        @zl.command
        def lock(self, lock: asyncio.Lock) -> None: ...

    for kind, words in (
        (Required, "default"),
        (Private, "private"),
        (Initialised, "__init__"),
        (Cached, "total is cached"),
        (Opaque, "lock"),
        (Job, "sub"),
    ):
        with pytest.raises(TypeError, match=words):
            await Store().open(kind).__aenter__()
    with pytest.raises(zl.InvalidRequest, match="name"):
        await Store().open(Journal, "a b").__aenter__()

    async def waits(self): ...

    for method in (waits, lambda self, *values: None):
        with pytest.raises(TypeError, match="command"):
            zl.command(method)


async def test_a_random_number_stops_the_copy_that_differs_from_the_snapshot():
    class Dice(Journal):
        @zl.command
        def roll(self) -> None:
            self.entries.append(str(random.random()))

    store = Store()
    async with store.open(Dice) as writer, store.open(Dice) as reader:
        await writer.roll()
        await append_many(writer, 150)
        for use in (reader.sync, reader.changed, reader.roll):
            with pytest.raises(zl.CopyDiverged, match="`entries`"):
                await use()
        for read in (
            lambda: reader.entries,
            reader.model_dump,
            reader.model_dump_json,
            reader.model_copy,
        ):
            with pytest.raises(zl.CopyDiverged):
                read()
        async with store.open(Dice) as reopened:
            assert reopened.entries == writer.entries


async def test_a_state_that_json_would_change_is_not_written_and_can_be_repaired():
    store = Store()
    async with store.open(Kinds) as kinds:
        await kinds.spoil()
        with pytest.raises(zl.ClassMismatch, match="can't be stored"):  # noqa: PT012
            for _ in range(150):
                await kinds.take(-1)
    async with store.open(Kinds) as kinds:
        assert kinds.anything == {1: "JSON has no such keys"}
        assert kinds.stock > 100
        await kinds.keep(None)


async def test_old_and_new_classes_work_together_until_something_new_is_used():
    store = Store()
    async with store.open(Journal) as old, store.open(Noted) as new:
        for writer in (new, old, new):
            await append_many(writer, 150)
        await old.sync()
        assert len(old.entries) == len(new.entries) == 450
        await new.note("new")
        with pytest.raises(zl.ClassMismatch, match="command `note`"):
            await old.sync()
        await append_many(new, 150)
    with pytest.raises(zl.ClassMismatch, match="field `notes`"):
        await store.open(Journal).__aenter__()


async def test_a_call_that_was_stored_before_its_copy_stopped_says_so():
    store = Store()
    client = Client(store)
    async with client.open(Journal) as old, store.open(Noted) as new:
        await old.append("first")
        client.is_watching.clear()
        await new.append("second")  # The paused watch delivers at most this command.
        await new.note("new")
        call = asyncio.create_task(old.append("in flight"))
        await new.wait_for(lambda: "in flight" in new.entries)
        client.is_watching.set()
        with pytest.raises(zl.ClassMismatch, match=r"`append` .* applied once or not at all"):
            await call
        with pytest.raises(zl.ClassMismatch) as raised:
            await old.append("never sent")
        assert "applied once" not in str(raised.value)


@pytest.mark.parametrize("error", [zl.NotGranted("revoked"), zl.NoLeader()], ids=repr)
async def test_a_failed_watch_never_reports_a_stored_call_as_refused(error):
    class Failing(Client):
        async def watch_batches(self, prefix):
            async for batch in super().watch_batches(prefix):
                if any(b"stored" in (change.value or b"") for change in batch.changes):
                    raise error
                yield batch

    store = Store()
    async with Failing(store).open(Journal) as journal:
        with pytest.raises(zl.OutcomeUnknown):
            await journal.append("stored")
    async with store.open(Journal) as journal:
        assert journal.entries == ["stored"]


async def test_an_old_class_never_drops_a_new_field_of_an_argument():
    store = Store()
    async with store.open(Jobs) as old, store.open(UrgentJobs) as new:
        for _ in range(150):
            await new.add(UrgentJob(title="a"))
        await old.sync()
        assert len(old.jobs) == 150
        await new.add(UrgentJob(title="b", priority=1))
        with pytest.raises(zl.ClassMismatch, match="field `priority`"):
            await old.sync()


async def test_the_first_caller_fixes_the_initial_state():
    class Seeded(Journal):
        seed: float = Field(default_factory=random.random)

    store = Store()
    async with store.open(Seeded) as first, store.open(Seeded) as second:
        assert not store.values
        await asyncio.gather(first.append("a"), second.append("b"))
        async with store.open(Seeded) as third:
            assert first.seed == second.seed == third.seed


async def test_state_that_a_snapshot_would_lose_is_named():
    class Loose(zl.Replicated):
        data: dict = {}  # noqa: RUF012

        @zl.command
        def hide(self) -> None:
            self._count = 1

        @zl.command
        def put(self, key, value) -> None:
            self.data[key] = value

    async def fill(loose):
        for key in range(200):
            await loose.put(key, "x")

    async with Store().open(Loose) as loose:
        with pytest.raises(AttributeError, match="_count is private"):
            await loose.hide()
        with pytest.raises(zl.ClassMismatch, match="the field `data`"):
            await fill(loose)
