"""Remembers which parts of the release check have passed, each under a hash of its inputs."""

import ast
import fnmatch
import hashlib
import json
import os
import subprocess
from collections.abc import Iterable
from pathlib import Path, PurePath

#: Hashes kept for each part, so that undoing a change brings its pass back.
_HASHES_KEPT = 8


class Sources:
    """The files of a checkout at one moment, committed or not, without those that git ignores.

    Raises:
        ValueError: git can't list them.
    """

    def __init__(self, root: Path, without: Path | None = None) -> None:
        command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        listed = subprocess.run(command, cwd=root, capture_output=True, check=False)
        if listed.returncode != 0:
            why = os.fsdecode(listed.stderr).strip()
            raise ValueError(f"the release check needs a git checkout in {root}: {why}")
        self._contents = {
            name: path.read_bytes()
            for name in os.fsdecode(listed.stdout).split("\0")
            if (path := root / name).is_file() and path != without
        }
        self._marks = {
            name: (name, os.access(root / name, os.X_OK), hashlib.sha256(content).hexdigest())
            for name, content in self._contents.items()
        }
        self._mentions: dict[str, set[str]] = {}

    def matching(self, *patterns: str) -> set[str]:
        """Return the names that match any pattern, in which `*` also matches `/`."""
        return {name for pattern in patterns for name in fnmatch.filter(self._contents, pattern)}

    def content(self, name: str) -> bytes:
        """Return the bytes of a file."""
        return self._contents[name]

    def used_by(self, tests: Iterable[str]) -> set[str]:
        """Return these test files, the test code that they import, and the pages that it names."""
        found: set[str] = set()
        waiting = set(tests)
        while waiting:
            found.add(name := waiting.pop())
            if name.endswith(".py"):
                if name not in self._mentions:
                    self._mentions[name] = self._mentioned_in(name)
                waiting |= self._mentions[name] - found
        return found

    def _mentioned_in(self, module: str) -> set[str]:
        names = {str(folder / "conftest.py") for folder in PurePath(module).parents}
        imported = []
        for node in ast.walk(ast.parse(self.content(module), module)):
            match node:
                case ast.Import():
                    imported += [alias.name for alias in node.names]
                case ast.ImportFrom(module=str(package)):
                    imported += [package, *(f"{package}.{alias.name}" for alias in node.names)]
                case ast.Constant(value=str(text)) if text.endswith(".md"):
                    names |= self.matching(f"*{PurePath(text).name}")
                case ast.Constant(value=str(text)) if text.startswith("tests."):  # For `python -m`.
                    imported.append(text)
        names |= {f"{name.replace('.', '/')}.py" for name in imported}
        return names & self._contents.keys()

    def digest(self, names: Iterable[str], settings: Iterable[str]) -> str:
        """Return a hash of these files and of whatever else decides a result."""
        facts = [*settings, *(self._marks[name] for name in sorted(names))]
        return hashlib.sha256(json.dumps(facts).encode()).hexdigest()[:32]


class Passes:
    """A JSON file with the hashes under which each part has passed.

    Raises:
        ValueError: the file has something else.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._read()

    def _read(self) -> dict[str, list[str]]:
        try:
            passes = json.loads(self._path.read_bytes())
        except FileNotFoundError:
            return {}
        except OSError, ValueError:
            passes = None
        if isinstance(passes, dict) and all(
            isinstance(kept, list) and all(isinstance(digest, str) for digest in kept)
            for kept in passes.values()
        ):
            return passes
        raise ValueError(f"{self._path} is not a record of passes; remove it, or name another file")

    def has(self, part: str, digests: Iterable[str]) -> bool:
        """Return whether the part has passed under any of these hashes."""
        return not set(digests).isdisjoint(self._read().get(part, ()))

    def add(self, part: str, digest: str) -> None:
        """Record a pass."""
        passes = self._read()
        self._write(passes | {part: [digest, *passes.get(part, ())][:_HASHES_KEPT]})

    def remove(self, part: str, digests: Iterable[str]) -> None:
        """Forget the passes under these hashes."""
        passes, gone = self._read(), set(digests)
        self._write(passes | {part: [kept for kept in passes.get(part, ()) if kept not in gone]})

    def _write(self, passes: dict[str, list[str]]) -> None:
        self._path.parent.mkdir(parents=True, exist_ok=True)
        fresh = self._path.with_name(f"{self._path.name}.new")
        fresh.write_text(json.dumps(passes, indent=1, sort_keys=True) + "\n")
        fresh.replace(self._path)
