"""The files and folders of a daemon, which its containers must not see."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from pydantic import BaseModel

#: The configuration files that this process has read; a `Config` does not record its file.
files_read: set[Path] = set()


def private_paths(config: BaseModel) -> tuple[str, ...]:
    """Return the configuration files, and every path that the configuration names."""
    return tuple(sorted(str(path.absolute()) for path in {*files_read, *_paths(config)}))


def _paths(block: BaseModel) -> Iterator[Path]:
    for value in vars(block).values():
        if isinstance(value, Path):
            yield value
        elif isinstance(value, BaseModel):
            yield from _paths(value)
