"""The files of a folder on Windows, as a checkout on Linux would have them.

Windows has no executable bit, and git there writes links as plain files, and line feeds as CRLF.
git's index has the original modes and line ends. Paths here have `/` as their separator.
"""

import functools
import os
import subprocess
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from zlayer_native.model.packing.repository import git_lines, is_true


class Tracked(NamedTuple):
    """A file's attributes in git's index."""

    is_executable: bool
    is_link: bool
    #: The file has line feeds in git, and the checkout converted them to CRLF.
    was_converted: bool


class Checkout:
    """Looks up files below `root` in their repositories' indexes, reading each index once."""

    def __init__(self, root: str, warn: Callable[[str], None]) -> None:
        self._root, self._warn = root.rstrip("/"), warn
        self._index_of = functools.cache(self._find_index)

    def tracked(self, path: str) -> Tracked | None:
        """Return a file's attributes in git, or None if it is not tracked."""
        index = self._index_of(path.rpartition("/")[0])
        return index.get(path) or index.get(path.lower())

    def _find_index(self, folder: str) -> dict[str, Tracked]:
        if os.path.lexists(f"{folder}/.git"):
            try:
                return self._read_index(f"{folder}/")
            except OSError, subprocess.SubprocessError:
                self._warn(
                    f"git did not list {folder}, so executable bits, links and line ends may"
                    " differ from those of a checkout on Linux"
                )
                return {}
        return self._index_of(folder.rpartition("/")[0]) if "/" in folder else {}

    def _read_index(self, top: str) -> dict[str, Tracked]:
        settings = dict(
            setting.partition("\n")[::2] for setting in git_lines(top, "config", "-z", "-l")
        )
        autocrlf = settings.get("core.autocrlf", "false")
        index: dict[str, Tracked] = {}
        part = self._root[len(top) :] or "."
        for line in git_lines(top, "ls-files", "-z", "--stage", "--eol", "--", part):
            stage, line_ends, name = line.split("\t", 2)
            in_index, in_work_tree, *attributes = line_ends.replace("attr/", "").split()
            is_text = bool(attributes) or is_true(autocrlf) or autocrlf == "input"
            converts = is_text and not {"-text", "eol=crlf"}.intersection(attributes)
            index[top + name] = Tracked(
                is_executable=stage.startswith("100755"),
                is_link=stage.startswith("120000"),
                was_converted=converts
                and in_index == "i/lf"
                and in_work_tree in ("w/crlf", "w/mixed"),
            )
        if is_true(settings.get("core.ignorecase", "false")):
            return {path.lower(): tracked for path, tracked in index.items()} | index
        return index


def with_line_feeds(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Replace each CRLF by a line feed, also one that is split between two chunks."""
    held = b""
    for chunk in chunks:
        text = (held + chunk).replace(b"\r\n", b"\n")
        held = b"\r" if text.endswith(b"\r") else b""
        yield text.removesuffix(held)
    yield held
