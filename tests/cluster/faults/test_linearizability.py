"""The linearizability checker accepts valid register histories and finds planted faults."""

import random

import pytest

from tests.cluster.support.linearizability import OPEN, Call, is_linearizable, smallest_failure


def put(
    value: str, made: int | None, began: float, ended: float, before: int | None = None
) -> Call:
    return Call("k", "put", began, ended, value, before, made)


def read(value: str | None, revision: int, began: float, ended: float) -> Call:
    return Call("k", "read", began, ended, value, revision)


GOOD = {
    "nothing": [],
    "a read without a key": [read(None, 0, 0, 1)],
    "reads during a write see either": [
        put("a", 1, 0, 9),
        read("a", 1, 3, 4),
        read(None, 0, 1, 2),
        read("a", 1, 5, 6),
    ],
    "an open write that took effect late": [
        put("a", 1, 0, 1),
        put("b", None, 2, OPEN),
        read("a", 1, 3, 4),
        read("b", 7, 5, 6),
    ],
    "an open write that never took effect": [
        put("a", 1, 0, 1),
        put("b", None, 2, OPEN),
        read("a", 1, 3, 4),
    ],
    "an open write that only a refusal shows": [
        put("a", 1, 0, 1),
        put("b", None, 2, OPEN),
        Call("k", "refused", 3, 4, before=5),
        put("c", 6, 5, 6, before=5),
    ],
    "an open delete": [
        put("a", 1, 0, 1),
        Call("k", "delete", 2),
        read("a", 1, 3, 4),
        read(None, 0, 5, 6),
        put("b", 9, 7, 8, before=0),
    ],
    "conditions that held": [
        put("a", 1, 0, 1, before=0),
        put("b", 2, 2, 3, before=1),
        Call("k", "delete", 4, 5, before=2),
        Call("k", "refused", 6, 7, before=0),
    ],
}

BAD = {
    "a stale read": [put("a", 1, 0, 1), put("b", 2, 2, 3), read("a", 1, 4, 5)],
    "reads that go back": [
        put("a", 1, 0, 1),
        put("b", 2, 2, 9),
        read("b", 2, 3, 4),
        read("a", 1, 5, 6),
    ],
    "a lost write": [put("a", 1, 0, 1), read(None, 0, 2, 3)],
    "a write that took effect twice": [
        put("a", None, 0, OPEN),
        read("a", 1, 1, 2),
        put("b", 2, 3, 4),
        read("a", 3, 5, 6),
    ],
    "a delete that took effect twice": [
        put("a", 1, 0, 1),
        Call("k", "delete", 2),
        read(None, 0, 3, 4),
        put("b", 3, 5, 6),
        read(None, 0, 7, 8),
    ],
    "a condition that did not hold": [
        put("a", 1, 0, 1),
        put("b", 2, 2, 3),
        put("c", 3, 4, 5, before=1),
    ],
    "two writes on one revision": [
        put("a", 1, 0, 1),
        put("b", 2, 2, 5, before=1),
        put("c", 3, 2, 5, before=1),
    ],
    "an open write that was refused by its condition": [
        put("a", 1, 0, 1),
        put("b", 2, 2, 3),
        put("c", None, 4, OPEN, before=1),
        read("c", 3, 5, 6),
    ],
    "a refusal though the condition held": [
        put("a", 1, 0, 1),
        Call("k", "refused", 2, 3, before=1, wanted=1),
    ],
    "a value that nobody wrote": [read("x", 1, 0, 1)],
    "a value that was read before it was written": [read("a", 1, 0, 1), put("a", 1, 2, 3)],
    "revisions that fall": [put("a", 2, 0, 1), put("b", 1, 2, 3)],
}


@pytest.mark.parametrize("name", GOOD)
def test_linearizable_histories_are_accepted(name: str):
    assert is_linearizable(GOOD[name])


@pytest.mark.parametrize("name", BAD)
def test_non_linearizable_histories_are_rejected(name: str):
    assert not is_linearizable(BAD[name])
    assert not is_linearizable(smallest_failure(BAD[name]))


def made_up(seed: int, count: int) -> list[Call]:
    """What clients could see of a register: each call takes effect between its times."""
    chance = random.Random(seed)
    calls: list[Call] = []
    value, revision = None, 0
    for at in range(1, count + 1):
        began, ended = at - chance.uniform(0, 5), at + chance.uniform(0, 5)
        kind = chance.choice(("read", "put", "put if", "refused", "delete"))
        is_open = chance.random() < 0.1
        if kind == "read" or (kind == "delete" and value is None):
            calls.append(read(value, revision, began, ended))
        elif kind == "refused":
            calls.append(Call("k", "refused", began, ended, before=revision))
        elif kind == "delete":
            before = None if is_open else revision
            calls.append(Call("k", "delete", began, OPEN if is_open else ended, before=before))
            value, revision = None, 0
        else:
            before = revision if kind == "put if" else None
            value, revision = str(at), at
            calls.append(
                put(value, None, began, OPEN, before)
                if is_open
                else put(value, at, began, ended, before)
            )
    return calls


@pytest.mark.parametrize("seed", range(6))
def test_one_stale_read_is_found_among_many_calls(seed: int):
    calls = made_up(seed, 150)
    assert is_linearizable(calls)
    first, second = [call for call in calls if call.kind == "put" and call.made][10:12]
    stale = read(first.value, first.made or 0, second.ended + 1, second.ended + 2)
    assert not is_linearizable([*calls, stale])
    smallest = smallest_failure([*calls, stale])
    assert stale in smallest
    assert len(smallest) <= 12
