"""The Python files of a project. They are parsed, and never imported or run."""

import ast
import functools
import os
import sys
import warnings
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from zlayer_native.system.files.decoding import decode_text
from zlayer_native.system.files.limited_input import read_limited

#: Limits of the search, so that it ends quickly even in a home folder.
_FILES_MAX, _FOLDERS_MAX, _DEPTH_MAX, _FILE_BYTES_MAX = 1000, 2000, 5, 256 << 10
#: Folders whose programs are not the project's own.
_SKIPPED = frozenset(
    {"__pycache__", "build", "dist", "doc", "docs", "example", "examples", "migrations"}
    | {"node_modules", "site-packages", "alembic", "test", "tests"}
)
#: Files that are run as programs, but never start the project.
_TOOLING = frozenset({"conftest.py", "noxfile.py", "setup.py", "tests.py"})


@dataclass(frozen=True, eq=False)
class Source:
    """A Python file, with its path relative to the project's folder."""

    path: PurePosixPath
    text: str

    @property
    def depth(self) -> int:
        """The number of folders between the project's and the file."""
        return len(self.path.parts) - 1

    @functools.cached_property
    def _parsed(self) -> ast.Module | str:
        try:
            with warnings.catch_warnings(action="ignore"):
                return ast.parse(self.text)
        except SyntaxError as error:
            python = f"Python {sys.version_info.major}.{sys.version_info.minor}"
            return (
                f"{self.path}:{error.lineno or 1}: {error.msg} in {python}, so `new` skips the file"
            )
        except ValueError, RecursionError, MemoryError:
            return f"{self.path}: this is not Python, or is nested too deeply"

    @property
    def tree(self) -> ast.Module:
        """The file's syntax tree; empty if the file can't be parsed."""
        return ast.Module([], []) if isinstance(self._parsed, str) else self._parsed

    @property
    def problem(self) -> str | None:
        """Why the file can't be parsed, with the line."""
        return self._parsed if isinstance(self._parsed, str) else None

    @functools.cached_property
    def nodes(self) -> list[ast.AST]:
        """All nodes of the tree."""
        return [*ast.walk(self.tree)]

    @functools.cached_property
    def _parents(self) -> dict[ast.AST, ast.AST]:
        return {child: node for node in self.nodes for child in ast.iter_child_nodes(node)}

    def around(self, node: ast.AST) -> Iterator[ast.AST]:
        """Yield the nodes that contain a node, the innermost first."""
        while node in self._parents:
            yield (node := self._parents[node])

    def place(self, node: ast.AST) -> str:
        """Return the file and the line of a node."""
        return f"{self.path}:{getattr(node, 'lineno', 1)}"

    @functools.cached_property
    def imports(self) -> set[str]:
        """The top-level names that it imports; `.` stands for relative imports."""
        names = set()
        for node in self.nodes:
            if isinstance(node, ast.Import):
                names |= {alias.name.partition(".")[0] for alias in node.names}
            elif isinstance(node, ast.ImportFrom):
                names.add("." if node.level else str(node.module).partition(".")[0])
        return names

    @property
    def main_block(self) -> list[ast.stmt]:
        """The statements under `if __name__ == "__main__"`."""
        blocks = (node for node in self.tree.body if isinstance(node, ast.If))
        return next((block.body for block in blocks if "__main__" in texts_in(block.test)), [])


def dotted_name(node: ast.AST | None) -> str:
    """Return the name that a node is or calls, such as `os.getenv`; "" for any other node."""
    parts = []
    node = node.func if isinstance(node, ast.Call) else node
    while isinstance(node, ast.Attribute):
        parts.append(node.attr)
        node = node.value
    if isinstance(node, ast.Name):
        parts.append(node.id)
    return ".".join(reversed(parts))


def last_name(node: ast.AST | None) -> str:
    """Return the last part of `dotted_name`."""
    return dotted_name(node).rpartition(".")[2]


def texts_in(node: ast.AST | None) -> list[str]:
    """Return the string literals in a node."""
    constants = (item for item in ast.walk(node or ast.Pass()) if isinstance(item, ast.Constant))
    return [item.value for item in constants if isinstance(item.value, str)]


def argument(call: ast.Call, keyword: str, position: int | None = None) -> ast.expr | None:
    """Return an argument of a call, given by keyword or at a position."""
    if position is not None and position < len(call.args):
        return call.args[position]
    return next((item.value for item in call.keywords if item.arg == keyword), None)


def read_leniently(file: Path) -> str:
    """Return the text of a regular file; nothing if it is unreadable or too large."""
    try:
        content = read_limited(file.absolute(), _FILE_BYTES_MAX) if file.is_file() else b""
    except OSError:
        return ""
    return decode_text(content, "replace")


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
                sources.append(Source(path, read_leniently(folder / path)))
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
