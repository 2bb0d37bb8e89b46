"""Writes the source distribution, from a git checkout or from any other copy of the sources.

maturin's own either needs git, or leaves out the crates that the extension does not link, such as
the guard.
"""

from __future__ import annotations

import gzip
import io
import os
import shutil
import subprocess
import tarfile
from collections.abc import Iterator
from fnmatch import fnmatch
from pathlib import Path

from source_commit import IN_SDIST, source_commit

#: What goes in of the top folder: all that building, testing and documenting need.
_FOLDERS = (
    *("benches", "docs", "examples", "proto", "python", "requirements", "rust", "tests", "tools"),
)
_FILES = (
    *(".gitignore", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "Cargo.lock"),
    *("Cargo.toml", "LICENSE", "Makefile", "README.md", "SECURITY.md", "buf.yaml", "deny.toml"),
    *(".python-version", "clippy.toml", "pyproject.toml", "rustfmt.toml"),
)
#: Names that builds, tests and editors leave in those folders.
_JUNK = (
    *(".*", "*~", "*.egg-info", "*.orig", "*.pyc", "*.rej", "*.so", "__pycache__", "_bin"),
    *("proptest-regressions", "target"),
)
#: Time of all files unless SOURCE_DATE_EPOCH gives one, so that equal sources give equal bytes.
_EPOCH = 1_700_000_000


def write_sdist(root: Path, folder: Path, stem: str, metadata: bytes) -> Path:
    """Write `folder/stem.tar.gz` with the sources in `root`, and `metadata` as its PKG-INFO."""
    time = int(os.environ.get("SOURCE_DATE_EPOCH", _EPOCH))
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{stem}.tar.gz"
    with gzip.GzipFile(path, "wb", mtime=time) as file, tarfile.open(None, "w", file) as archive:

        def add(name: str, content: bytes, mode: int) -> None:
            member = tarfile.TarInfo(f"{stem}/{name}")
            member.size, member.mode, member.mtime = len(content), mode, time
            archive.addfile(member, io.BytesIO(content))

        add("PKG-INFO", metadata, 0o644)
        add(IN_SDIST, source_commit(root).encode(), 0o644)
        for name in sources(root):
            source = root / name
            add(name, source.read_bytes(), 0o755 if source.stat().st_mode & 0o100 else 0o644)
    return path


def sources(root: Path) -> list[str]:
    """Return the files of the sdist, relative to `root`; of a checkout, only tracked ones."""
    is_checkout = (root / ".git").exists() and shutil.which("git") is not None
    names = _tracked(root) if is_checkout else _found(root)
    return sorted(name for name in (*_FILES, *names) if (root / name).is_file())


def _tracked(root: Path) -> list[str]:
    command = ["git", "ls-files", "-z", "--", *_FOLDERS]
    listed = subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE)
    return os.fsdecode(listed.stdout).split("\0")


def _found(root: Path) -> Iterator[str]:
    for top in _FOLDERS:
        for folder, below, files in os.walk(root / top):
            below[:] = filter(_is_source, below)
            for name in filter(_is_source, files):
                yield Path(folder, name).relative_to(root).as_posix()


def _is_source(name: str) -> bool:
    return name == ".gitignore" or not any(fnmatch(name, pattern) for pattern in _JUNK)
