"""A public surface as a set of facts, its file, and what a later surface has lost.

A fact is `THING`, `THING :: offer` or `THING !! demand`. Things and offers must stay. A demand (a
required argument, a field that may be null) may go, but a recorded thing may not get a new one.
"""

from __future__ import annotations

import json
import lzma
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, TypeAlias

Facts: TypeAlias = Iterator[str]

_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array"}


def read(path: Path) -> set[str]:
    return set(lzma.decompress(path.read_bytes()).decode().splitlines())


def write(path: Path, facts: Iterable[str]) -> None:
    path.write_bytes(lzma.compress("".join(f"{fact}\n" for fact in sorted(facts)).encode()))


def literal(value: Any) -> str:
    """Returns a value as text, the same for 30 and 30.0."""
    return json.dumps(int(value) if isinstance(value, float) and value.is_integer() else value)


def shape(thing: str, value: Any) -> Facts:
    """Yields the fields of a JSON document, and the type of each that is not null."""
    yield thing
    if value is not None:
        yield f"{thing} :: is {_TYPES.get(type(value), 'object')}"
    if isinstance(value, dict):
        for key, field in value.items():
            yield from shape(f"{thing}.{key}", field)
    elif isinstance(value, list):
        for item in value:
            yield from shape(f"{thing}[]", item)


def lost(recorded: set[str], today: set[str]) -> list[str]:
    """Returns the facts that are gone and the new demands; of a lost thing, only the thing."""
    gone = {fact for fact in recorded - today if " !! " not in fact}
    demands = [
        fact for fact in today - recorded if " !! " in fact and fact.split(" !! ")[0] in recorded
    ]
    outermost = [
        fact
        for fact in gone
        if not any(fact[: cut.start()] in gone for cut in re.finditer(r"[ .\[]", fact))
    ]
    return sorted([*outermost, *demands])
