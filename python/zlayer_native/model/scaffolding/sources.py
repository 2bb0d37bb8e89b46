"""The Python files of a project. They are parsed, and never imported or run."""

from __future__ import annotations

import ast
import functools
import os
import warnings
from collections import deque
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from zlayer_native.system.files.limited_input import read_limited

#: Limits of the search, so that it ends quickly even in a home folder.
_FILES_MAX, _FOLDERS_MAX, _DEPTH_MAX, _FILE_BYTES_MAX = 1000, 2000, 4, 256 << 10
#: Folders whose programs are not the project's own.
_SKIPPED = frozenset(
    {"__pycache__", "build", "dist", "doc", "docs", "example", "examples", "migrations"}
    | {"node_modules", "site-packages", "test", "tests"}
)
#: Files that are run as programs, but never start the project.
_TOOLING = frozenset({"conftest.py", "noxfile.py", "setup.py", "tests.py"})


@dataclass(frozen=True)
class Source:
    """A Python file, with its path relative to the project's folder."""

    path: PurePosixPath
    text: str

    @functools.cached_property
    def tree(self) -> ast.Module:
        """The file's syntax tree; empty if the file can't be parsed."""
        try:
            with warnings.catch_warnings(action="ignore"):
                return ast.parse(self.text)
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return ast.Module([], [])

    def imports(self) -> set[str]:
        """Return the top-level names that it imports; `.` stands for relative imports."""
        names = set()
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Import):
                names |= {alias.name.partition(".")[0] for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                names.add("." if node.level else str(node.module).partition(".")[0])
        return names


def read_text(file: Path) -> str:
    """Return the text of a regular file; nothing if it is missing, unreadable or too large."""
    try:
        content = read_limited(file.absolute(), _FILE_BYTES_MAX) if file.is_file() else b""
    except OSError:
        return ""
    is_utf16 = content.startswith((b"\xff\xfe", b"\xfe\xff"))  # As PowerShell's `>` writes.
    return content.decode("utf-16" if is_utf16 else "utf-8-sig", "replace")


def find_sources(folder: Path) -> list[Source]:
    """Return the project's own Python files, those nearest to its folder first."""
    sources: list[Source] = []
    pending = deque([PurePosixPath()])
    for _ in range(_FOLDERS_MAX):
        if not pending:
            break
        current = pending.popleft()
        for entry in _entries(folder / current):
            path = current / entry.name
            if entry.is_dir(follow_symlinks=False):
                if len(path.parts) < _DEPTH_MAX and entry.name not in _SKIPPED:
                    pending.append(path)
            elif _is_own_source(entry.name):
                sources.append(Source(path, read_text(folder / path)))
                if len(sources) == _FILES_MAX:
                    return sources
    return sources


def _entries(folder: Path) -> list[os.DirEntry[str]]:
    """List a folder without its hidden files; nothing for a virtual or conda environment."""
    try:
        with os.scandir(folder) as listing:
            entries = sorted(listing, key=lambda entry: entry.name)
    except OSError:
        return []
    if any(entry.name in ("pyvenv.cfg", "conda-meta") for entry in entries):
        return []
    return [entry for entry in entries if entry.name.isprintable() and entry.name[0] not in ".-"]


def _is_own_source(name: str) -> bool:
    is_test = name.startswith("test_") or name.endswith("_test.py")
    return name.endswith(".py") and not is_test and name not in _TOOLING
