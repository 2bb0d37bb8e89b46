"""A replicated object equals a plain one that rolls back on errors, or the call was refused."""

import copy
import dataclasses
import datetime

import pytest
from pydantic import BaseModel, ValidationError

import zlayer_native as zl
from tests.unit.library.replicated.generated_classes import Dice, Failure, random_class
from tests.unit.library.replicated.store import Store

CALLS = 30


def described(value):
    """Everything that a program can tell about a value: types, order, zones and signs."""
    if isinstance(value, BaseModel):
        return type(value), described(vars(value))
    if dataclasses.is_dataclass(value):
        return type(value), [described(getattr(value, name)) for name in value.__dataclass_fields__]
    if isinstance(value, dict):
        return dict, [(described(key), described(item)) for key, item in value.items()]
    if isinstance(value, list | tuple | set):
        return type(value), [*map(described, sorted(value) if type(value) is set else value)]
    if isinstance(value, datetime.datetime):
        return value.isoformat(), value.fold, (value + datetime.timedelta(days=99)).isoformat()
    return value if type(value) is str else (type(value), repr(value))


async def compare(seed):
    kind = random_class(seed)
    plain = kind()
    store = Store()
    async with store.open(kind) as first, store.open(kind) as second:
        for number in range(CALLS):
            caller = second if number % 3 == 0 else first
            changed = copy.deepcopy(plain)
            dice = Dice(f"{seed} {number}")
            try:
                expected = changed.change(dice)
            except (Failure, ValidationError) as error:
                with pytest.raises(type(error)):
                    await caller.change(Dice(f"{seed} {number}"))
            else:
                try:
                    result = await caller.change(Dice(f"{seed} {number}"))
                except zl.InvalidRequest:
                    if not dice.is_risky:
                        raise
                else:
                    assert described(result) == described(expected)
                    plain = changed
            for replicated in (first, second):
                await replicated.sync()
                assert described(replicated) == described(plain)
    async with store.open(kind) as reopened:
        assert described(reopened) == described(plain)


@pytest.mark.parametrize("seed", range(25))
async def test_generated_classes_and_calls(seed):
    await compare(seed)


@pytest.mark.slow
@pytest.mark.parametrize("first_seed", range(100, 2100, 100))
async def test_many_more_classes(first_seed):
    for seed in range(first_seed, first_seed + 100):
        await compare(seed)
