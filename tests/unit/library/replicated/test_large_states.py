"""What a change of a large state writes, and a full store."""

import asyncio
import collections
import heapq
from typing import Any, Self

import pytest
from pydantic import BaseModel, Field, model_validator

import zlayer_native as zl
from tests.unit.library.replicated.classes import Journal, numbered
from tests.unit.library.replicated.store import HEAD, Store


class Row(BaseModel):
    text: str
    tags: list[str] = []


class Shelf(BaseModel):
    rows: dict[int, Row]


class Large(zl.Replicated):
    count: int = 0
    texts: list[str] = []  # noqa: RUF012
    flags: list[int] = []  # noqa: RUF012
    rows: dict[str, Row] = {}  # noqa: RUF012
    lanes: dict[str, list[str]] = {}  # noqa: RUF012
    shelf: Shelf | None = None
    loose: dict[str, Any] = {}  # noqa: RUF012
    queue: collections.deque[str] = collections.deque()  # noqa: RUF012

    @zl.command
    def run(self, function, *args):
        function(self, *args)


def fill(state, field):
    texts = numbered(1000)
    contents = {
        "texts": lambda: sorted(texts),
        "flags": lambda: [0] * 300_000,
        "rows": lambda: {str(key): Row(text=text) for key, text in enumerate(texts)},
        "lanes": lambda: {"a": texts[:500], "b": texts[500:], "c": []},
        "shelf": lambda: Shelf(rows={key: Row(text=text) for key, text in enumerate(texts)}),
        "loose": lambda: {
            "inner": {"texts": texts, "flags": dict.fromkeys(map(str, range(9000)), 1)}
        },
        "queue": lambda: collections.deque(texts),
    }
    setattr(state, field, contents[field]())


CHANGES = {
    "another field": ("texts", lambda state: setattr(state, "count", 1)),
    "append": ("texts", lambda state: state.texts.append("a")),
    "insert": ("texts", lambda state: state.texts.insert(500, "a")),
    "rotate": ("texts", lambda state: state.texts.append(state.texts.pop(0))),
    "slice": ("texts", lambda state: setattr(state, "texts", state.texts[1:])),
    "heap": ("texts", lambda state: heapq.heappush(state.texts, "998")),
    "equal items": ("flags", lambda state: state.flags.insert(150_000, 1)),
    "last of equal items": ("flags", lambda state: state.flags.pop()),
    "repeated end": ("texts", lambda state: state.texts.extend(state.texts[-60:])),
    "equal value": ("loose", lambda state: state.loose["inner"]["flags"].update({"500": True})),
    "new key": ("rows", lambda state: state.rows.update(new=Row(text="a"))),
    "deleted key": ("rows", lambda state: state.rows.pop("500")),
    "moved key": ("rows", lambda state: state.rows.update({"500": state.rows.pop("500")})),
    "in a model": ("rows", lambda state: state.rows["500"].tags.append("a")),
    "between lists": ("lanes", lambda state: state.lanes["c"].append(state.lanes["a"].pop(0))),
    "nested": ("shelf", lambda state: setattr(state.shelf.rows[500], "text", "a")),
    "unannotated": ("loose", lambda state: state.loose["inner"]["texts"].pop(500)),
    "deque": ("queue", lambda state: state.queue.popleft()),
}


@pytest.mark.parametrize("kind", CHANGES)
async def test_a_small_change_writes_a_small_share_of_the_state(kind):
    field, change = CHANGES[kind]
    plain = Large()
    fill(plain, field)
    store = Store()
    async with store.open(Large) as large, store.open(Large) as follower:
        await large.run(fill, field)
        store.written_bytes = 0
        await large.run(change)
        change(plain)
        assert store.written_bytes < 200_000
        await follower.sync()
        async with store.open(Large) as reopened:
            for copy in (large, follower, reopened):
                assert copy.model_dump_json() == plain.model_dump_json()


async def test_a_state_that_has_become_small_is_one_key_again():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.extend(numbered(2000))
        await journal.take(1999)
        assert list(store.values) == [HEAD]
    assert await store.entries() == numbered(2000)[-1:]


async def test_a_state_with_more_parts_than_the_head_can_list_is_stored():
    class Wide(BaseModel):
        rows: dict[str, str]

    class Deep(zl.Replicated):
        shelves: dict[str, Wide] = {}  # noqa: RUF012

        @zl.command
        def put(self, names):
            self.shelves |= {name: Wide(rows={"a": "x" * 40_000}) for name in names}

    store = Store()
    async with store.open(Deep) as deep:
        await deep.put(numbered(80))
        await deep.put(["last"])
    async with store.open(Deep) as deep:
        assert list(deep.shelves) == [*numbered(80), "last"]


async def test_validators_see_the_whole_of_a_large_value():
    class Limited(Journal):
        entries: list[str] = Field(default=[], max_length=101)

    class Counted(Journal):
        @model_validator(mode="after")
        def check(self) -> Self:
            if len(self.entries) > 101:
                raise ValueError("at most 101")
            return self

    for kind in (Limited, Counted):
        store = Store()
        async with store.open(Journal) as unchecked, store.open(kind) as journal:
            await unchecked.extend(numbered(100))
            await journal.append("a")
            with pytest.raises(zl.InvalidRequest, match="at most 101"):
                await journal.append("b")
            await unchecked.take(1)
        assert await store.entries() == [*numbered(100)[1:], "a"]


@pytest.mark.parametrize("capacity", [20_000, 3 << 20], ids=["small", "large"])
async def test_growth_is_refused_while_every_shrinking_command_still_has_room(capacity):
    store = Store()
    store.capacity = capacity
    async with store.open(Journal) as journal:
        for count, size in ((500, 1000), (20, 1000), (1, 1000)):
            with pytest.raises(zl.LimitReached):  # noqa: PT012
                while True:
                    await journal.extend(numbered(count, size))
        expected = list(journal.entries)
        assert len(expected) * 1000 > capacity * 0.4
    while len(expected) > 1:
        store.fill()
        async with store.open(Journal) as journal:
            await journal.take(1)
            store.fill()
            await journal.keep_every(2)
        expected = expected[1::2]
        assert await store.entries() == expected


async def test_a_new_caller_can_take_the_last_short_entries_in_a_full_store():
    store = Store()
    async with store.open(Journal) as journal:
        await journal.extend([""] * 20)
    for _ in range(20):
        store.fill()
        async with store.open(Journal) as journal:
            await journal.take(1)
    assert await store.entries() == []


async def test_refused_growth_leaves_nothing_behind_and_fails_no_other_call():
    store = Store()
    store.capacity = 3 << 20
    async with store.open(Journal) as journal:
        await journal.extend(numbered(500))
        size = store.size
        calls = (journal.extend(numbered(2000)), journal.take(1))
        refusal, result = await asyncio.gather(*calls, return_exceptions=True)
        assert (type(refusal), result) == (zl.LimitReached, None)
        assert size * 0.9 < store.size <= size
    assert await store.entries() == numbered(500)[1:]
