"""What a class may declare and store, and classes that differ between processes."""

import asyncio
import collections
import contextvars
import copy
import dataclasses
import datetime
import enum
import functools
import itertools
import math
import random
import threading
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, Field, SecretStr, ValidationError

import zlayer_native as zl
from tests.unit.library.replicated.classes import Journal, SoldOut, numbered
from tests.unit.library.replicated.store import Held, Store, is_commit

#: Entries that make a state small, and large enough to be split.
SIZES = pytest.mark.parametrize("size", [1, 100], ids=["small", "large"])


class Job(BaseModel):
    title: str

    @functools.cached_property
    def words(self):
        return self.title.split()


class UrgentJob(Job):
    priority: int = 0


class Phase(enum.StrEnum):
    WAITING = "waiting"


@dataclasses.dataclass
class Timer:
    payload: Any = dataclasses.field(compare=False)


class Kinds(zl.Replicated):
    anything: Any = None
    blob: bytes = b""
    best: float = math.inf
    tags: set[str] = set()  # noqa: RUF012
    by_day: dict[datetime.date, tuple[int, Job]] = Field(default={}, alias="byDay")
    stock: int = Field(default=0, ge=0)
    times: list[datetime.datetime] = []  # noqa: RUF012
    jobs: list[Job] = []  # noqa: RUF012
    counts: dict[str, int] = {}  # noqa: RUF012
    ratios: dict[str, float] = {}  # noqa: RUF012
    timer: Timer | None = None
    password: SecretStr | None = None
    recent: collections.deque[int] = collections.deque()  # noqa: RUF012
    journal: Journal = Journal()

    @zl.command
    def run(self, function, *args, **kwargs):
        return function(self, *args, **kwargs)

    @zl.command
    def assign(self, **fields):
        for name, value in fields.items():
            setattr(self, name, value)


class Noted(Journal):
    notes: list[str] = []  # noqa: RUF012

    @zl.command
    def note(self, *notes: str) -> None:
        self.notes = list(notes)


class Jobs(zl.Replicated):
    jobs: list[Job] = []  # noqa: RUF012

    @zl.command
    def add(self, *jobs) -> None:
        self.jobs += jobs


class UrgentJobs(Jobs):
    jobs: list[UrgentJob] = []  # noqa: RUF012


def jobs(count):
    return [Job(title=title) for title in numbered(count)]


@SIZES
async def test_typed_data_is_the_same_in_every_copy(size):
    store = Store()
    fields = {
        "blob": b"\xff\n",
        "tags": {"a\nb"},
        "by_day": {datetime.date(2027, 1, 4): (1, Job(title="a"))},
        "times": [datetime.datetime(2027, 1, 4, tzinfo=datetime.UTC)],
        "jobs": jobs(size),
    }
    async with store.open(Kinds) as first, store.open(Kinds) as second:
        await first.assign(**fields)
        await second.sync()
        async with store.open(Kinds) as third:
            assert first == second == third
            assert {name: getattr(third, name) for name in fields} == fields
            assert third.best == math.inf


BERLIN = datetime.datetime(2027, 3, 27, 9, tzinfo=ZoneInfo("Europe/Berlin"))
LOSSY = {
    "object": ("anything", lambda state: setattr(state, "anything", object())),
    "int-keys": ("anything", lambda state: setattr(state, "anything", {1: 2})),
    "tuple": ("anything", lambda state: setattr(state, "anything", (1, 2))),
    "enum": ("anything", lambda state: setattr(state, "anything", {"phase": Phase.WAITING})),
    "surrogate": ("anything", lambda state: setattr(state, "anything", "\ud800")),
    "cycle": ("jobs", lambda state: state.jobs.append(state.jobs)),
    "zone": ("times", lambda state: state.times.append(BERLIN)),
    "subclass": ("jobs", lambda state: state.jobs.append(UrgentJob(title="a"))),
    "shared": ("jobs", lambda state: state.jobs.append(state.jobs[0])),
    "attribute": ("jobs.title", lambda state: setattr(state.jobs[0], "title", Phase.WAITING)),
    "fraction": ("counts", lambda state: state.counts.update(a=2.5)),
    "bool": ("counts", lambda state: state.counts.update(a=True)),
    "not-compared": ("timer.payload", lambda state: setattr(state, "timer", Timer(b"a"))),
    "secret": ("password", lambda state: setattr(state, "password", SecretStr("a"))),
    "maxlen": ("recent", lambda state: vars(state).update(recent=collections.deque(maxlen=3))),
}


@SIZES
@pytest.mark.parametrize("kind", LOSSY)
async def test_a_state_that_would_load_differently_is_refused_and_its_field_named(kind, size):
    field, change = LOSSY[kind]
    store = Store()
    async with store.open(Kinds) as kinds:
        await kinds.assign(jobs=jobs(size), counts={"a": 1})
        before = kinds.model_copy()
        revision = store.revision
        with pytest.raises(zl.InvalidRequest, match=rf"Kinds\.run .*`{field}`"):
            await kinds.run(change)
        assert store.revision == revision
        assert await kinds.run(lambda state: state) == kinds == before


async def test_an_integer_in_a_float_field_is_shown_as_it_loads():
    async with Store().open(Kinds) as kinds:
        await kinds.run(lambda state: state.ratios.update(a=0, b=math.nan))
        assert repr(kinds.ratios) == "{'a': 0.0, 'b': nan}"
        assert await kinds.run(lambda state: repr(state.ratios)) == repr(kinds.ratios)


async def test_arguments_and_results_are_ordinary_objects():
    request = contextvars.ContextVar("request")
    async with Store().open(Kinds) as kinds:
        for value in (BERLIN, (1, 2), {1: Phase.WAITING}, UrgentJob(title="x" * 100_000)):
            assert repr(await kinds.run(lambda _, value: value, value)) == repr(value)
        assert await kinds.run(lambda _, timeout: timeout, timeout=5) == 5
        assert list(await kinds.run(lambda _, keys: iter(keys), {"a": 1}.keys())) == ["a"]
        request.set("of the caller")
        assert await kinds.run(lambda _: request.get()) == "of the caller"
        for uncopyable in (threading.Lock(), itertools.count()):
            with pytest.raises(zl.InvalidRequest, match=r"an argument of Kinds\.run"):
                await kinds.run(print, uncopyable)
        with pytest.raises(zl.InvalidRequest, match=r"the result of Kinds\.run"):
            await kinds.run(lambda state: state.tags.add("a") or threading.Lock())
        assert not kinds.tags


async def test_each_run_gets_its_own_arguments():
    def consume(state, titles, more):
        state.jobs += [Job(title=title) for title in (titles.pop(), *more)]

    store = Store()
    slow = Held(store, is_commit)
    async with slow.open(Kinds) as kinds, store.open(Kinds) as other:
        titles = ["a"]
        call = asyncio.create_task(kinds.run(consume, titles, (title for title in "bc")))
        await slow.is_held.wait()
        await other.assign(stock=1)
        slow.resume.set()
        await call
        assert (titles, [job.title for job in kinds.jobs]) == (["a"], ["a", "b", "c"])


@SIZES
async def test_neither_a_result_nor_an_exception_gives_access_to_the_state(size):
    def refuse(state):
        raise LookupError(state.jobs[0])

    async with Store().open(Kinds) as kinds:
        await kinds.assign(jobs=jobs(size))
        (await kinds.run(lambda state: state.jobs[0])).title = "changed"
        with pytest.raises(LookupError) as raised:
            await kinds.run(refuse)
        raised.value.args[0].title = "changed"
        await kinds.assign(stock=1)
        assert kinds.jobs == jobs(size)


@SIZES
async def test_a_command_that_raises_changes_nothing(size):
    store = Store()
    async with store.open(Journal) as journal:
        await journal.extend(numbered(size))
        with pytest.raises(SoldOut, match="3 wanted"):
            await journal.append_and_fail("a")
        with pytest.raises(TypeError, match="'entry'"):
            await journal.append()
        await journal.append("b")
    assert await store.entries() == [*numbered(size), "b"]


STRAY = {
    "list": ("jobs", lambda kinds: kinds.jobs.pop()),
    "item": ("jobs", lambda kinds: setattr(kinds.jobs[-1], "title", "b")),
    "key": ("counts", lambda kinds: kinds.counts.update(b=kinds.counts.pop("a"))),
    "nested-command": ("journal", lambda kinds: kinds.journal.append("a")),
}


@SIZES
@pytest.mark.parametrize("kind", STRAY)
@pytest.mark.parametrize("is_overwritten", [False, True])
async def test_a_change_outside_a_command_raises_there_and_is_undone(kind, size, is_overwritten):
    field, change = STRAY[kind]
    fields = {"jobs": jobs(size), "counts": {"a": 1}, "journal": Journal()}
    store = Store()
    async with store.open(Kinds) as other:
        await other.assign(**fields)
        with pytest.raises(zl.CopyDiverged, match=f"`{field}`"):
            async with store.open(Kinds) as kinds:
                change(kinds)
        async with store.open(Kinds) as kinds:
            change(kinds)
            if is_overwritten:
                await other.assign(jobs=[], counts={}, journal=Journal(entries=["b"]))
                await other.assign(**fields)
            with pytest.raises(zl.CopyDiverged, match=f"`{field}`"):
                await kinds.assign(stock=1)
            await kinds.assign(blob=b"it goes on")
            await other.sync()
            assert kinds == other == Kinds(**fields, blob=b"it goes on")


async def test_reading_a_cached_property_is_no_change():
    async with Store().open(Kinds) as kinds:
        await kinds.assign(jobs=[Job(title="a b")])
        assert kinds.jobs[0].words == await kinds.run(lambda state: state.jobs[0].words)
        await kinds.sync()


async def test_assignments_are_checked():
    async with Store().open(Kinds) as kinds:
        with pytest.raises(AttributeError, match="@command"):
            kinds.stock = 3
        with pytest.raises(AttributeError, match="@command"):
            del kinds.stock
        with pytest.raises(ValidationError, match="greater than or equal"):
            await kinds.assign(stock=-1)
        with pytest.raises(AttributeError, match="_count is private"):
            await kinds.assign(_count=1)


async def test_a_closed_copy_serves_no_reads():
    async with Store().open(Journal) as journal:
        await journal.append("a")
    for read in (lambda: journal.entries, journal.model_dump, journal.model_copy):
        with pytest.raises(zl.Closed):
            read()


async def test_a_models_copy_shares_nothing_with_the_open_object():
    async with Store().open(Journal) as journal:
        await journal.append("a")
        for own in (journal.model_copy(), copy.copy(journal), copy.deepcopy(journal)):
            assert own.append("b") == 2
        assert journal.entries == ["a"]


async def test_a_timeout_is_a_duration_and_its_error_names_the_object():
    async with Store().open(Journal) as journal:
        for timeout in (0.001, "0s", datetime.timedelta(milliseconds=1)):
            assert await journal.changed(timeout) is False
            with pytest.raises(TimeoutError, match="app/object"):
                await journal.wait_for(lambda: False, timeout)
        with pytest.raises(ValueError, match="timeout"):
            await journal.wait_for(lambda: True, "soon")
        assert await asyncio.gather(journal.changed(), journal.append("a")) == [True, 1]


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

    for kind, words in (
        (Required, "default"),
        (Private, "private"),
        (Initialised, "__init__"),
        (Cached, "total is cached"),
        (Job, "sub"),
    ):
        with pytest.raises(TypeError, match=words):
            await Store().open(kind).__aenter__()
    with pytest.raises(zl.InvalidRequest, match="name"):
        await Store().open(Journal, "a\nb").__aenter__()

    async def waits(self): ...

    with pytest.raises(TypeError, match="command"):
        zl.command(waits)


async def test_other_processes_run_no_command():
    class Dice(Journal):
        @zl.command
        def roll(self) -> str:
            self.entries.append(str(random.random()))
            return self.entries[-1]

    store = Store()
    async with store.open(Dice) as dice:
        assert [await dice.roll()] == dice.entries == await store.entries()


@SIZES
async def test_an_old_class_works_until_a_new_field_is_used_and_never_drops_it(size):
    store = Store()
    async with store.open(Journal) as old, store.open(Noted) as new:
        for writer in (new, old, new):
            await writer.extend(numbered(size))
        await new.note("new")
        with pytest.raises(zl.ClassMismatch, match="field `notes`"):
            await old.append("a")
        with pytest.raises(zl.ClassMismatch, match="field `notes`"):
            len(old.entries)
        with pytest.raises(zl.ClassMismatch, match="field `notes`"):
            await store.entries()
        await new.note()
    assert await store.entries() == numbered(size) * 3


@SIZES
async def test_an_old_class_never_drops_a_new_field_of_a_nested_model(size):
    store = Store()
    async with store.open(Jobs) as old, store.open(UrgentJobs) as new:
        await new.add(*(UrgentJob(title=title) for title in numbered(size)))
        await old.add(Job(title="a"))
        await new.add(UrgentJob(title="b", priority=1))
        with pytest.raises(zl.ClassMismatch, match="field `priority`"):
            await old.add(Job(title="c"))
        assert [job.priority for job in new.jobs] == [0] * size + [0, 1]


async def test_the_first_caller_fixes_the_initial_state():
    class Seeded(Journal):
        seed: float = Field(default_factory=random.random)

    store = Store()
    async with store.open(Seeded) as first, store.open(Seeded) as second:
        assert not store.values
        await asyncio.gather(first.append("a"), second.append("b"))
        async with store.open(Seeded) as third:
            assert first.seed == second.seed == third.seed
