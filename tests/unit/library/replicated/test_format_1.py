"""Objects that 0.6.0 has stored, and their conversion. `tests/compat/` has recorded ones."""

import asyncio
import datetime
import itertools
import json
from typing import Any
from zoneinfo import ZoneInfo

import pytest

import zlayer_native as zl
from tests.unit.library.replicated.classes import Journal, numbered
from tests.unit.library.replicated.store import HEAD, Held, Store, nth_write

PREFIX = "app/object/.object/"


def write_snapshot(store, state, callers=None, expire_until=0):
    header = {"callers": callers or {}, "expired_until": 0, "unused_fields": []}
    content = f"{json.dumps(header)}\n{json.dumps(state)}"
    revision = store.commit({f"{PREFIX}draft": "writer"})
    offsets = range(0, len(content), 65536)
    for index, offset in enumerate(offsets):
        store.commit({f"{PREFIX}part/{revision}.{index}": content[offset : offset + 65536]})
    head = {"format": 1, "revision": revision, "parts": len(offsets), "expire_until": expire_until}
    store.commit({HEAD: json.dumps(head, separators=(",", ":")), f"{PREFIX}draft": None})


def write_call(store, key, name, /, *, after=None, floor=0, **arguments):
    batch = {"after": store.revision if after is None else after, "floor": floor}
    call = {"name": name, "arguments": list(arguments), "unused_fields": []}
    lines = map(json.dumps, [batch, call, *arguments.values()])
    store.commit({f"{PREFIX}log/{key}": "\n".join(lines)})


async def test_stored_calls_are_replayed_by_the_rules_of_format_1():
    store = Store()
    store.revision = 10
    write_call(store, "c1.0", "append", entry="in the snapshot")
    callers = {"c1": {"revision": 11, "floor": 1, "outcomes": {"1": ["1"]}}}
    write_snapshot(store, {"entries": ["a"]}, callers, expire_until=5)
    write_call(store, "c2.0", "append", entry="b")
    write_call(store, "c1.1", "append", entry="repeated")
    write_call(store, "c3.0", "append", after=4, entry="of an expired caller")
    write_call(store, "c2.2", "append_and_fail", floor=2, entry="c")
    write_call(store, "c2.1", "append", entry="no longer wanted")
    stored = dict(store.values)
    async with store.open(Journal) as journal:
        assert journal.entries == ["a", "b", "c"]
        await journal.take(0)
        assert store.values == stored
        write_call(store, "c2.3", "append", entry="d")
        await journal.sync()
        assert journal.entries == ["a", "b", "c", "d"]
        await journal.append("e")
    assert list(store.values) == [HEAD]
    assert await store.entries() == ["a", "b", "c", "d", "e"]


async def test_a_call_that_the_class_lacks_is_named():
    store = Store()
    write_snapshot(store, {"entries": []})
    write_call(store, "c1.0", "prepend", entry="a")
    with pytest.raises(zl.ClassMismatch, match="`prepend`"):
        await store.entries()


@pytest.mark.parametrize("size", [1, 1000], ids=["small", "large"])
async def test_any_process_finishes_a_conversion_that_was_interrupted_at_any_step(size):
    before = [*numbered(size), "pending"]
    for step in itertools.count():
        store = Store()
        write_snapshot(store, {"entries": before[:-1]})
        write_call(store, "c1.0", "append", entry="pending")
        store.commit({f"{PREFIX}draft": "c1", f"{PREFIX}part/{store.revision + 1}.0": "unfinished"})
        dying = Held(store, nth_write(step), commits=True)
        async with dying.open(Journal) as journal:
            call = asyncio.create_task(journal.append("first"))
            is_held = asyncio.create_task(dying.is_held.wait())
            await asyncio.wait([call, is_held], return_when=asyncio.FIRST_COMPLETED)
        await asyncio.gather(call, return_exceptions=True)
        if is_held.cancel():
            break
        # A process of 0.6.0 stops at this head, and writes its own only while its draft exists.
        assert json.loads(store.values[HEAD].value)["format"] == 2
        assert not store.keys("/draft")
        write_call(store, "c1.1", "append", entry="too late")
        async with store.open(Journal) as journal:
            seen = list(journal.entries)
            assert seen in (before, [*before, "first"])
            await journal.append("second")
        assert await store.entries() == [*seen, "second"]
        assert store.keys("/log/") == [HEAD]
        assert not [key for key in store.keys("/part/") if "." in key.removeprefix(PREFIX)]
    assert step >= 2


async def test_a_call_of_0_6_0_just_before_the_conversion_is_kept():
    store = Store()
    write_snapshot(store, {"entries": []})
    slow = Held(store, nth_write(0))
    async with slow.open(Journal) as journal:
        call = asyncio.create_task(journal.append("new"))
        await slow.is_held.wait()
        write_call(store, "c1.0", "append", entry="old")
        slow.resume.set()
        assert await call == 2
    assert await store.entries() == ["old", "new"]


async def test_a_small_object_is_converted_in_a_full_store():
    store = Store()
    write_snapshot(store, {"entries": []})
    for number in range(100):
        write_call(store, f"c1.{number}", "append", entry="a")
    store.fill()
    async with store.open(Journal) as journal:
        assert await journal.append("b") == 101
    assert list(store.values) == [HEAD]


class Loose(zl.Replicated):
    data: dict[Any, Any] = {}  # noqa: RUF012
    times: list[datetime.datetime] = []  # noqa: RUF012

    @zl.command
    def schedule(self) -> None:
        self.times.append(datetime.datetime(2027, 1, 4, tzinfo=ZoneInfo("Europe/Berlin")))
        self.data["a"] = self.data["b"] = []

    @zl.command
    def put(self, key, value) -> None:
        self.data[key] = value

    @zl.command
    def remove(self, key) -> None:
        del self.data[key]


async def test_a_state_that_a_snapshot_of_0_6_0_would_take_is_converted():
    store = Store()
    write_snapshot(store, {})
    write_call(store, "c1.0", "schedule")
    async with store.open(Loose) as loose:
        await loose.put("c", 1)
        assert loose.data == {"a": [], "b": [], "c": 1}
        assert [time.isoformat() for time in loose.times] == ["2027-01-04T00:00:00+01:00"]
        with pytest.raises(zl.InvalidRequest, match="was refused"):
            await loose.schedule()


async def test_a_state_that_json_would_change_opens_whole_and_can_be_repaired():
    store = Store()
    write_snapshot(store, {})
    write_call(store, "c1.0", "put", key=1, value="a")
    stored = dict(store.values)
    async with store.open(Loose) as loose:
        assert loose.data == {1: "a"}
        with pytest.raises(zl.InvalidRequest, match="`data`"):
            await loose.put("b", 2)
        assert store.values == stored
        await loose.remove(1)
        await loose.put("b", 2)
        assert loose.data == {"b": 2}


async def test_only_the_field_that_0_6_0_could_not_store_needs_a_repair():
    class Timed(Loose):
        @zl.command
        def plan(self) -> None:
            self.times.append(datetime.datetime(2027, 1, 4, tzinfo=ZoneInfo("Europe/Berlin")))

    store = Store()
    write_snapshot(store, {})
    write_call(store, "c1.0", "plan")
    write_call(store, "c1.1", "put", key=1, value="a")
    async with store.open(Timed) as timed:
        await timed.remove(1)
        assert [time.isoformat() for time in timed.times] == ["2027-01-04T00:00:00+01:00"]
    assert list(store.values) == [HEAD]
