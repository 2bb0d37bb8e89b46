"""The warning that no volume covers an image's `VOLUME`. Workers write it; `apply` repeats it."""

from __future__ import annotations

import re
from collections.abc import Iterable
from pathlib import PurePosixPath

_BEFORE = "warning: no volume covers the image's VOLUME "
_AFTER = (
    ", so what is written there is lost at each restart: add a volume with that path as its `at`"
)


def uncovered_warning(paths: Iterable[str], mount_points: Iterable[str | None]) -> str:
    """Return the warning for the paths that none of the mount points covers; empty for none."""
    places = [PurePosixPath(at) for at in mount_points if at]
    uncovered = [
        str(path)
        for path in map(PurePosixPath, sorted(paths))
        if not any(path.is_relative_to(at) or at.is_relative_to(path) for at in places)
    ]
    named = "".join(filter(str.isprintable, ", ".join(uncovered)))[:100]
    return named and f"{_BEFORE}{named}{_AFTER}"


def warned_paths(detail: str) -> list[str]:
    """Return the paths that an `uncovered_warning` in a replica's status names."""
    match = re.search(f"{_BEFORE}(.+?), so what is written", detail)
    return match[1].split(", ") if match else []
