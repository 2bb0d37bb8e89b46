"""Origins of values: a layer is plain data with the origin of each of its paths."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Literal

from zlayer_native.model.reporting.redaction import looks_secret

#: Keys and list positions from the document's top.
Path = tuple[str | int, ...]

_BARE = re.compile(r"[A-Za-z0-9_-]+")
_KEY_CHARACTERS_SHOWN = 64


class UntypedText(str):
    """Text without a type: a plain YAML scalar, an environment variable or a flag.

    The schema decides its type: `no` is invalid as an integer, and is the text `no` as a label.
    """

    __slots__ = ()


@dataclass(frozen=True, slots=True)
class Origin:
    """The source of a value."""

    kind: Literal["default", "implied", "file", "env", "flag"]
    #: The file's path, the variable's or flag's name, or for a default what it is derived from.
    name: str = ""
    #: Line in the file, from 1; 0 when there is none.
    line: int = 0

    def __str__(self) -> str:
        if self.kind == "file":
            return f"{self.name}:{self.line}" if self.line else self.name
        if self.kind in ("default", "implied"):
            return f"{self.kind} ({self.name})" if self.name else self.kind
        return self.name

    def sort_key(self) -> tuple[int, int, str]:
        """Return a sort key: files by line, then the environment, flags, and the rest."""
        rank = ("file", "env", "flag", "implied", "default").index(self.kind)
        return rank, self.line, self.name


DEFAULT = Origin("default")


@dataclass(slots=True)
class Layer:
    """Values of one source, or of several merged, with their origins."""

    data: dict[str, Any] = field(default_factory=dict)
    origins: dict[Path, Origin] = field(default_factory=dict)

    def put(self, path: Path, value: Any, origin: Origin) -> None:
        """Set the value at `path`, making the blocks above it."""
        block = self.data
        for key in path[:-1]:
            block = block.setdefault(str(key), {})
        block[str(path[-1])] = value
        for child in walk(value, path):
            self.origins[child] = origin

    def over(self, under: Layer) -> Layer:
        """Merge this layer over `under`: maps merge key by key, all else is replaced."""
        merged = Layer(origins=dict(under.origins))
        merged.data = _merged(under.data, self.data, (), merged.origins)
        merged.origins.update(self.origins)
        return merged

    def origin_of(self, path: Path) -> Origin:
        """Return the origin of `path`, or of the nearest enclosing block, or else `DEFAULT`."""
        for length in range(len(path), -1, -1):
            origin = self.origins.get(path[:length])
            if origin is not None:
                return origin
        return DEFAULT


def _merged(
    under: Mapping[str, Any], over: Mapping[str, Any], path: Path, origins: dict[Path, Origin]
) -> dict[str, Any]:
    merged = dict(under)
    for key, value in over.items():
        key_path = (*path, key)
        existing = merged.get(key)
        if isinstance(value, dict) and isinstance(existing, dict):
            merged[key] = _merged(existing, value, key_path, origins)
        else:
            for replaced in walk(existing, key_path):
                origins.pop(replaced, None)
            merged[key] = value
    return merged


def walk(value: object, path: Path) -> Iterator[Path]:
    """Yield the path of the value and of everything in it."""
    yield path
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from walk(item, (*path, key))
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from walk(item, (*path, index))


def leaves(value: object, path: Path = ()) -> Iterator[tuple[Path, object]]:
    """Yield every scalar (and every empty map or list) with its path."""
    if isinstance(value, Mapping) and value:
        for key, item in value.items():
            yield from leaves(item, (*path, key))
    elif isinstance(value, list | tuple) and value:
        for index, item in enumerate(value):
            yield from leaves(item, (*path, index))
    else:
        yield path, value


def look_up(data: object, path: Path) -> object:
    """Return the value at `path`, or None."""
    for key in path:
        if isinstance(data, Mapping):
            data = data.get(key)
        elif isinstance(data, list | tuple) and isinstance(key, int) and key < len(data):
            data = data[key]
        else:
            return None
    return data


def dotted(path: Path) -> str:
    """Format a path for users: `cluster.peers[0].id`, `cluster.labels."a.b"`."""
    text = ""
    for key in path:
        if isinstance(key, int):
            text += f"[{key}]"
            continue
        name = key if len(key) <= _KEY_CHARACTERS_SHOWN else key[:_KEY_CHARACTERS_SHOWN] + "…"
        if looks_secret(key):
            name = '"…"'
        elif not _BARE.fullmatch(key):
            name = '"' + ascii(name)[1:-1] + '"'
        text += f".{name}" if text else name
    return text
