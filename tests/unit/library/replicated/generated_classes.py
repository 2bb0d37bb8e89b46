"""Random replicated classes, with random values and changes for their fields."""

import dataclasses
import datetime
import enum
import heapq
import math
import random
from collections.abc import Callable
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel, create_model

import zlayer_native as zl


class Colour(enum.Enum):
    RED = enum.auto()
    BLUE = enum.auto()


class Phase(enum.StrEnum):
    WAITING = "waiting"
    DONE = "done"


class Box[T](BaseModel):
    content: T


class Failure(Exception):
    pass


class Dice(random.Random):
    """Also records whether it has produced something that a call may be refused for."""

    is_risky = False

    def pick(self, safe, risky=()):
        if risky and self.random() < 0.02:
            self.is_risky = True
            return self.choice(risky)
        return self.choice(safe)


@dataclasses.dataclass
class Type:
    annotation: Any
    make: Callable[[Dice], Any]
    #: The type of each item, or of each field by name.
    parts: Type | dict[str, Type] | None = None
    key: Type | None = None


def scalar(annotation, safe, risky=()):
    return Type(annotation, lambda dice: dice.pick(safe, risky))


NOON = datetime.datetime(2027, 3, 27, 12)
ZONES = [None, datetime.UTC, datetime.timezone(datetime.timedelta(hours=1))]
#: A few of these texts make a state large enough to be split.
TEXT = Type(str, lambda dice: str(dice.randrange(99)).ljust(dice.choice([0, 4000, 9000]), '"'))
INTEGER = scalar(int, [0, 1, -7, 2**70], [True, 1.0, 2.5])
KEYS = [
    Type(str, lambda dice: dice.pick([*"abcdefghijklmnopqrst", "done"], [Phase.WAITING])),
    scalar(int, range(20), ["1"]),
    scalar(Phase, list(Phase)),
]
SCALARS = [
    TEXT,
    TEXT,
    TEXT,
    INTEGER,
    scalar(float, [0.0, -0.0, 0.1, 1e300, 5e-324], [math.nan, math.inf]),
    scalar(bytes, [b"", b"text"], [b"\xff"]),
    scalar(Decimal, [Decimal("1.0"), Decimal("1.00")]),
    scalar(Colour, list(Colour), [1]),
    scalar(Phase, list(Phase), ["done"]),
    scalar(
        datetime.datetime,
        [NOON.replace(tzinfo=zone) for zone in ZONES],
        [NOON.replace(tzinfo=ZoneInfo("Europe/Berlin")), NOON.replace(fold=1)],
    ),
    scalar(bool | int | float | None, [None, True, 1, 1.0]),
    scalar(str | datetime.date | Phase, ["text"], [NOON.date(), Phase.DONE]),
    scalar(Any, [None, 1, True, 1.0, "done"], [Phase.DONE, (1,), NOON, b"a"]),
    Type(set[int], lambda dice: set(dice.sample(range(99), 3))),
    Type(dict[Colour, int], lambda dice: dict(dice.pick([{}], [{Colour.RED: 1}]))),
]


def random_type(rng, depth):
    if depth == 0 or rng.random() < 0.1:
        return rng.choice(SCALARS)
    item = random_type(rng, depth - 1)
    match rng.choice(["list", "list", "dict", "dict", "tuple", "generic", "model", "dataclass"]):
        case "list":
            return Type(list[item.annotation], lambda dice: _several(dice, item.make), item)
        case "dict":
            key = rng.choice(KEYS)
            return Type(
                dict[key.annotation, item.annotation],
                lambda dice: {key.make(dice): value for value in _several(dice, item.make)},
                item,
                key,
            )
        case "tuple":
            return Type(tuple[item.annotation] | None, lambda dice: (item.make(dice),), item)
        case "generic":
            return _record(Box[item.annotation], {"content": item})
        case kind:
            fields = {"first": item, "second": random_type(rng, depth - 1)}
            annotations = {name: field.annotation for name, field in fields.items()}
            if kind == "model":
                return _record(create_model("Model", **annotations), fields)
            slots = rng.random() < 0.5
            return _record(
                dataclasses.make_dataclass("Data", annotations.items(), slots=slots), fields
            )


def _several(dice, make):
    return [make(dice) for _ in range(dice.choice([0, 1, 3, 8]))]


def _record(cls, fields):
    build = getattr(cls, "model_construct", cls)
    return Type(
        cls, lambda dice: build(**{name: fields[name].make(dice) for name in fields}), fields
    )


def random_class(seed):
    """Returns a class with the command `change(dice)`."""
    rng = random.Random(seed)
    fields = {name: random_type(rng, rng.choice([1, 2, 3])) for name in "abc"}

    class Base(zl.Replicated):
        @zl.command
        def change(self, dice):
            for _ in range(dice.choice([1, 1, 3])):
                _change(self, Type(None, None, fields), dice)
            if dice.random() < 0.15:
                raise Failure
            return getattr(self, dice.choice("abc"))

    def default(field):
        dice = Dice(rng.random())
        dice.pick = lambda safe, risky=(): dice.choice(safe)
        return field.make(dice)

    declared = {name: (field.annotation, default(field)) for name, field in fields.items()}
    return create_model("Generated", __base__=Base, **declared)


def _change(value, kind, dice):
    """Changes something in or below `value`."""
    parts = kind.parts
    if isinstance(value, set):
        value ^= {dice.randrange(99)}
    elif isinstance(parts, dict):
        name = dice.choice(list(parts))
        if parts[name].parts is None or dice.random() < 0.1:
            setattr(value, name, parts[name].make(dice))
        _change(getattr(value, name), parts[name], dice)
    elif parts is None:
        return
    elif isinstance(value, tuple) or (value and parts.parts and dice.random() < 0.5):
        _change(dice.choice(list(value.values() if kind.key else value)), parts, dice)
    elif kind.key:
        _change_dict(value, kind, dice)
    else:
        _change_list(value, parts, dice)


def _change_dict(mapping, kind, dice):
    key = dice.choice(list(mapping)) if mapping else None
    match dice.pick(["set", "set", "update", "delete", "move"], ["share"]) if mapping else "set":
        case "set":
            mapping[kind.key.make(dice)] = kind.parts.make(dice)
        case "update":
            mapping.update(kind.make(dice))
        case "delete":
            del mapping[key]
        case "move":
            mapping[key] = mapping.pop(key)
        case "share":
            mapping[kind.key.make(dice)] = mapping[key]


def _change_list(items, item, dice):
    at = dice.randrange(len(items) or 1)
    changes = ["insert", "extend", "extend", "set", "delete", "rotate", "reverse", "heap"]
    match dice.pick(changes, ["share"]) if items else "extend":
        case "insert":
            items.insert(at, item.make(dice))
        case "extend":
            items += _several(dice, item.make)
        case "set":
            items[at] = item.make(dice)
        case "delete":
            del items[at : at + dice.choice([1, 10])]
        case "rotate":
            items.append(items.pop(0))
        case "reverse":
            items.reverse()
        case "heap" if item is TEXT:
            heapq.heapreplace(items, item.make(dice))
        case "share":
            items.append(items[at])
