"""Reads an image's files from its layers, as overlayfs would show them. All functions block.

Layers are immutable, and their links are never followed on the host.
"""

import contextlib
import os
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from zlayer_native.system.files.folders import LINKS_MAX

#: The overlayfs attributes that make a folder hide folders of the same name in lower layers. The
#: first is used as root, the second without root.
_OPAQUE = ("trusted.overlay.opaque", "user.overlay.opaque")


class Entry(NamedTuple):
    """A file, folder or link in an image."""

    status: os.stat_result
    #: The entry's path in each layer that contributes to it, topmost first. Only a folder can have
    #: several.
    paths: Sequence[Path]

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder, rather than a link to one."""
        return stat.S_ISDIR(self.status.st_mode)

    def child(self, name: str) -> Entry | None:
        """Return the entry with this name in a folder."""
        matches: list[tuple[os.stat_result, Path]] = []
        for path in (folder / name for folder in self.paths if self.is_folder):
            try:
                status = path.lstat()
            except FileNotFoundError:
                continue
            is_folder = stat.S_ISDIR(status.st_mode)
            is_deleted = stat.S_ISCHR(status.st_mode) and status.st_rdev == 0
            if is_deleted or (matches and not is_folder):
                break
            matches.append((status, path))
            if not is_folder or _is_opaque(path):
                break
        return Entry(matches[0][0], [path for _, path in matches]) if matches else None

    def children(self) -> Iterator[tuple[str, Entry]]:
        """Yield the entries of a folder, with their names."""
        for name in sorted({path.name for folder in self.paths for path in folder.iterdir()}):
            if (entry := self.child(name)) is not None:
                yield name, entry


def find(layers: Sequence[str], path: str) -> Entry | None:
    """Return what an absolute path leads to in an image; its links stay within the image."""
    stack = [Entry(Path(layers[0]).stat(), [*map(Path, layers)])]
    remaining = path.split("/")[::-1]
    links = 0
    while remaining:
        if (name := remaining.pop()) in ("", ".", ".."):
            if name == ".." and len(stack) > 1:
                stack = stack[:-1]
        elif (entry := stack[-1].child(name)) is None or links > LINKS_MAX:
            return None
        elif stat.S_ISLNK(entry.status.st_mode):
            target = str(entry.paths[0].readlink())
            links += 1
            stack = stack[:1] if target.startswith("/") else stack
            remaining += target.split("/")[::-1]
        else:
            stack.append(entry)
    return stack[-1]


def _is_opaque(folder: Path) -> bool:
    for name in _OPAQUE:
        with contextlib.suppress(OSError):
            if os.getxattr(folder, name) == b"y":
                return True
    return False
