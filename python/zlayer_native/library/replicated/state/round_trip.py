"""Checks that a value loads back the same, which takes more than `==`."""

import dataclasses
import datetime
import functools
from collections import defaultdict, deque
from collections.abc import Collection, Mapping
from decimal import Decimal
from typing import Any

from pydantic import BaseModel

#: The names of the fields that lead to a value.
type Path = tuple[str, ...]

#: Types whose equal instances can't be told apart.
_EXACT = frozenset([str, int, bool, bytes, type(None)])


class Unstorable(Exception):
    """A value would not load back the same. The message names its field, and the fix."""

    def __init__(self, path: Path, problem: str) -> None:
        place = f"the field `{'.'.join(path)}`" if path else "the state"
        super().__init__(f"{place} {problem}")


class RoundTrip:
    """Compares the changed values of one state with what their JSON loads as.

    Attributes:
        mutables: where each mutable object of those values is, by its `id`.
    """

    def __init__(self) -> None:
        self.mutables: dict[int, Path] = {}

    def add_mutable(self, value: object, path: Path) -> None:
        """Record a mutable object; raises `Unstorable` for its second place."""
        if id(value) in self.mutables:
            raise shared_object(path)
        self.mutables[id(value)] = path

    def check(self, value: Any, loaded: Any, path: Path) -> None:
        """Raise `Unstorable` unless a program would find no difference between two values."""
        cls = type(value)
        if cls in _EXACT and cls is type(loaded) and value == loaded:
            return
        if cls is int and type(loaded) is float and value == loaded:
            return
        if cls is not type(loaded) and _origin(cls) is not _origin(type(loaded)):
            raise Unstorable(
                path,
                f"has a value of type {cls.__name__}, which would load as"
                f" {type(loaded).__name__}: annotate its exact type, or convert the value",
            )
        if isinstance(value, BaseModel) or dataclasses.is_dataclass(value):
            self._check_attributes(value, loaded, path)
        elif isinstance(value, dict | list | set | deque | tuple | frozenset):
            if not isinstance(value, tuple | frozenset):
                self.add_mutable(value, path)
            self._check_collection(value, loaded, path)
        elif isinstance(value, datetime.datetime | datetime.time):
            _check_time(value, loaded, path)
        elif isinstance(value, float | Decimal):
            if repr(value) != repr(loaded):  # `==` misjudges NaN, -0.0 and trailing zeros.
                raise _differs(value, path)
        elif (value == loaded) is not True:
            raise _differs(value, path)
        elif cls.__hash__ is None:
            self.add_mutable(value, path)

    def check_items(self, value: Any, loaded: Any, path: Path) -> None:
        """Check the items of two collections of the same type."""
        if len(value) != len(loaded):
            raise _differs(value, path)
        if _has_same_atoms(value, loaded) and (
            not isinstance(value, dict) or _has_same_atoms(value.values(), loaded.values())
        ):
            return
        if not isinstance(value, dict | set | frozenset):
            for item, loaded_item in zip(value, loaded, strict=True):
                self.check(item, loaded_item, path)
            return
        # JSON keeps the order of a dictionary, but a set or a `TypedDict` has one of its own.
        loaded_keys = {key: key for key in loaded}
        for key in value:
            if key not in loaded_keys:
                raise Unstorable(
                    path,
                    f"has a key or member of type {type(key).__name__}, which would load as"
                    " another: annotate its exact type, or use text",
                )
            self.check(key, loaded_keys[key], path)
            if isinstance(value, dict):
                self.check(value[key], loaded[key], path)

    def _check_collection(self, value: Any, loaded: Any, path: Path) -> None:
        if isinstance(value, deque) and value.maxlen != loaded.maxlen:
            raise Unstorable(path, "has a deque whose `maxlen` would be lost: use a list")
        if isinstance(value, defaultdict) and value.default_factory is not loaded.default_factory:
            raise Unstorable(path, "has a defaultdict whose factory would be lost: use a dict")
        self.check_items(value, loaded, path)

    def _check_attributes(self, value: Any, loaded: Any, path: Path) -> None:
        if not _is_frozen(type(value)):
            self.add_mutable(value, path)
        attributes = _attributes(value)
        loaded_attributes = _attributes(loaded)
        for name in attributes.keys() ^ loaded_attributes.keys():
            if not isinstance(getattr(type(value), name, None), functools.cached_property):
                raise Unstorable((*path, name), "is not stored as it is: declare it as a field")
        for name, attribute in attributes.items():
            if name in loaded_attributes:
                self.check(attribute, loaded_attributes[name], (*path, name))


def shared_object(path: Path) -> Unstorable:
    """Return the error for a mutable object that is in two places of the state."""
    return Unstorable(
        path,
        "has a mutable object that is also in another place of the state, and would load as two"
        " objects: store a deep copy, or refer to the object by a key",
    )


def _has_same_atoms(first: Collection[Any], second: Collection[Any]) -> bool:
    """Compare the items of the most common collections without a loop in Python."""
    types = list(map(type, first))
    return _EXACT.issuperset(types) and types == list(map(type, second)) and [*first] == [*second]


def _differs(value: object, path: Path) -> Unstorable:
    return Unstorable(
        path,
        f"has a value of type {type(value).__name__} that would load as a different one: check the"
        " field's annotation and validators, and that it is neither secret nor excluded",
    )


def _check_time(value: Any, loaded: Any, path: Path) -> None:
    if value.tzinfo != loaded.tzinfo:
        # Only a zone with one offset for all dates answers without a date.
        offsets = [time.tzinfo and time.tzinfo.utcoffset(None) for time in (value, loaded)]
        if offsets[0] is None or offsets[0] != offsets[1]:
            raise Unstorable(
                path,
                f"has a time in the zone {value.tzinfo}, and JSON keeps only its offset: store the"
                " time in UTC, and the zone in a field of type `ZoneInfo`",
            )
    if value != loaded or value.fold != loaded.fold:
        raise _differs(value, path)


def _origin(cls: type) -> type:
    """Return `Box` for the model `Box[int]`, as pydantic does when it compares models."""
    metadata = vars(cls).get("__pydantic_generic_metadata__")
    return (metadata and metadata["origin"]) or cls


def _is_frozen(cls: Any) -> bool:
    if issubclass(cls, BaseModel):
        return bool(cls.model_config.get("frozen"))
    return bool(cls.__dataclass_params__.frozen)


def _attributes(value: Any) -> Mapping[str, Any]:
    if isinstance(value, BaseModel):
        extra, private = value.__pydantic_extra__, value.__pydantic_private__
        return vars(value) | (extra or {}) | (private or {}) if extra or private else vars(value)
    fields = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return fields | getattr(value, "__dict__", {})
