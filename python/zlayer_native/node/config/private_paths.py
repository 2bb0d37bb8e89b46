"""The files and folders of a daemon, which its containers must not see."""

from collections.abc import Iterator
from pathlib import Path

#: The configuration files that this process has read; a `Config` does not record its file.
files_read: set[Path] = set()


def private_paths(config: object) -> tuple[str, ...]:
    """Return the configuration files, and every path that the configuration names."""
    return tuple(sorted(str(path.absolute()) for path in {*files_read, *_paths(config)}))


def _paths(block: object) -> Iterator[Path]:
    for value in vars(block).values():
        if isinstance(value, Path):
            yield value
        elif hasattr(value, "model_fields_set"):  # A block of the configuration.
            yield from _paths(value)
