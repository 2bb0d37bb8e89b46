"""Finds out whether Python objects have been changed, without copying or serializing them.

Commands get real lists, dictionaries and models. A proxy or subclass could report changes sooner,
but code in C, such as `heapq`, changes a list without calling its methods.
"""

import dataclasses
import enum
import functools
import gc
from collections import deque
from collections.abc import Collection, Iterable
from itertools import chain
from operator import is_
from types import BuiltinFunctionType, FunctionType, NoneType
from typing import Any

from pydantic import BaseModel

#: The most common types whose instances never change.
ATOMS = frozenset([str, int, float, bool, bytes, NoneType])


class _Category(enum.Enum):
    """How to find the objects that an instance refers to."""

    IMMUTABLE = enum.auto()
    #: A tuple or frozen set: only its items can change.
    FROZEN = enum.auto()
    #: A model or dataclass that has everything in its `__dict__`.
    RECORD = enum.auto()
    #: Any other model or dataclass.
    SLOTTED = enum.auto()
    COLLECTION = enum.auto()
    #: An instance may change without a trace.
    OPAQUE = enum.auto()


class Fingerprint:
    """Remembers which objects each mutable object in and below `values` refers to.

    It compares identities, because equal values may differ: `1` and `True`, or one moment in two
    time zones. It keeps the objects alive, so none of them is mistaken for a new one.
    """

    def __init__(self, values: list[Any]) -> None:
        self._records: list[Any] = []
        self._slotted: list[Any] = []
        self._collections: list[Any] = []
        self._is_opaque = False
        visited: set[int] = set()
        while not ATOMS.issuperset(map(type, values)):
            level, values = values, []
            for value in level:
                if type(value) not in ATOMS and id(value) not in visited:
                    visited.add(id(value))
                    values += self._add(value)
        self._dicts = [value for value in self._collections if isinstance(value, dict)]
        #: The `id` of each object in and below the values, except those of `ATOMS`.
        self.ids = visited
        self._lengths = list(map(len, self._collections))
        self._references = self._current_references()

    def _add(self, value: Any) -> Iterable[Any]:
        """Watch an object, and return those that it refers to."""
        cls: Any = type(value)
        match _category_of(cls):
            case _Category.RECORD:
                self._records.append(value)
                return list(vars(value).values())
            case _Category.COLLECTION:
                self._collections.append(value)
                return gc.get_referents(value)
            case _Category.SLOTTED:
                self._slotted.append(value)
                return gc.get_referents(value)
            case _Category.FROZEN:
                return tuple(value)
            case _Category.OPAQUE:
                self._is_opaque = True
        return ()

    def _current_references(self) -> list[Any]:
        # One call in C lists the contents of all objects. It leaves out keys that are text.
        references = gc.get_referents(*map(vars, self._records), *self._slotted, *self._collections)
        references += chain.from_iterable(self._dicts)
        return references

    def is_intact(self) -> bool:
        """Whether the objects are certainly unchanged."""
        return not self.ids or (
            not self._is_opaque
            and list(map(len, self._collections)) == self._lengths
            and are_identical(self._current_references(), self._references)
        )


def are_identical(first: Collection[Any], second: Collection[Any]) -> bool:
    """Whether two collections have the very same objects, in the same order."""
    return len(first) == len(second) and all(map(is_, first, second, strict=True))


@functools.lru_cache(maxsize=1024)
def _category_of(cls: Any) -> _Category:
    if issubclass(cls, enum.Enum | type | FunctionType | BuiltinFunctionType):
        return _Category.IMMUTABLE
    if issubclass(cls, dict | list | set | deque):
        return _Category.COLLECTION
    if issubclass(cls, tuple | frozenset):
        return _Category.FROZEN
    if issubclass(cls, BaseModel):
        has_more = cls.__private_attributes__ or cls.model_config.get("extra") == "allow"
        return _Category.SLOTTED if has_more else _Category.RECORD
    if dataclasses.is_dataclass(cls):
        return _Category.SLOTTED if hasattr(cls, "__slots__") else _Category.RECORD
    # By Python's convention, what is hashed by its value is immutable.
    is_hashed_by_value = cls.__hash__ not in (None, object.__hash__)
    return _Category.IMMUTABLE if is_hashed_by_value else _Category.OPAQUE
