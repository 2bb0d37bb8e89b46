"""The paths of the keys `keep` and `disposable`, and the volumes that hold such data."""

import re
import zlib
from collections.abc import Iterable

#: The longest name of a volume.
_NAME_MAX = 63


def covers(declared: Iterable[str], path: str) -> bool:
    """Whether a path is one of `declared`, or lies below one. `.` stands for all relative paths."""
    inner = f"{path.rstrip('/')}/"
    return any(
        not path.startswith("/") if outer == "." else inner.startswith(f"{outer.rstrip('/')}/")
        for outer in declared
    )


def outermost(paths: Iterable[str]) -> list[str]:
    """Return the sorted paths that lie below no other one. A folder wins over a file."""
    found: list[str] = []
    for path in sorted({*paths}, key=lambda path: (len(path.rstrip("/")), not path.endswith("/"))):
        if not covers(found, path):
            found.append(path)
    return sorted(found)


def kept_volume(service: str) -> str:
    """Return the name of the volume with a service's kept paths. No other service has that name."""
    name = f"{service}-kept"
    if "." in name or len(name) > _NAME_MAX:
        return _with_checksum(name.replace(".", "-"), service)
    return name


def image_volume_names(paths: Iterable[str]) -> dict[str, str]:
    """Return the paths of an image's `VOLUME` by the names of their volumes.

    The core's `image_volume_name` derives the same names, apart from the checksums.
    """
    by_name: dict[str, str] = {}
    for path in sorted(paths):
        name = f"image-{re.sub('[^A-Za-z0-9/]', '_', path).replace('/', '-')}"
        is_usable = name not in by_name and len(name) <= _NAME_MAX
        by_name[name if is_usable else _with_checksum(name, path)] = path
    return by_name


def _with_checksum(name: str, original: str) -> str:
    suffix = f"_{zlib.crc32(original.encode(errors='replace')):08x}"
    return name[: _NAME_MAX - len(suffix)] + suffix
