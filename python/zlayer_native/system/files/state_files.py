"""JSON that this or another release has stored, and that may have been damaged since."""

import dataclasses
import functools
import json
import types
import typing
from pathlib import Path
from typing import Any, Literal, NotRequired


def read_state(file: Path, shape: Any) -> Any:
    """Return the JSON in a file; None if it is missing, or does not have the type `shape`.

    A `TypedDict` or a dataclass matches an object, which may have further keys from a later
    release. A tuple or a `NamedTuple` matches an array.

    Raises:
        OSError: it can't be read now, which says nothing about its content.
    """
    try:
        value = json.loads(file.read_bytes())
    except FileNotFoundError, IsADirectoryError, ValueError, RecursionError:
        return None
    return value if _fits(value, shape) else None


def replace_file(file: Path, text: str, mode: int | None = None) -> None:
    """Replace a file atomically, by way of `STEM.new`. Nothing is synced to the disk."""
    new = file.with_suffix(".new")
    if mode is not None:
        new.touch(mode)
        new.chmod(mode)  # Despite the umask.
    new.write_bytes(text.encode())
    new.replace(file)


def _fits(value: Any, shape: Any) -> bool:
    if shape in (Any, type(value)) or (shape, type(value)) == (float, int):
        return True
    origin, parts = typing.get_origin(shape), typing.get_args(shape)
    if origin is Literal:
        return value in parts
    if origin in (types.UnionType, typing.Union, NotRequired):
        return any(_fits(value, part) for part in parts)
    if isinstance(value, dict):
        return _object_fits(value, shape)
    if not isinstance(value, list):
        return False
    if origin is tuple or hasattr(shape, "_fields"):
        parts = parts or tuple(_fields(shape).values())
        return len(value) == len(parts) and all(map(_fits, value, parts, strict=True))
    return len(parts) == 1 and all(_fits(item, parts[0]) for item in value)


def _object_fits(value: dict[str, Any], shape: Any) -> bool:
    if typing.get_origin(shape) is dict:
        return all(_fits(item, typing.get_args(shape)[1]) for item in value.values())
    return (typing.is_typeddict(shape) or dataclasses.is_dataclass(shape)) and all(
        _fits(value[name], part) if name in value else _is_optional(shape, name)
        for name, part in _fields(shape).items()
    )


def _is_optional(shape: Any, name: str) -> bool:
    if typing.is_typeddict(shape):
        return typing.get_origin(_fields(shape)[name]) is NotRequired
    return shape.__dataclass_fields__[name].default is not dataclasses.MISSING


@functools.cache
def _fields(shape: Any) -> dict[str, Any]:
    return typing.get_type_hints(shape, include_extras=True)
