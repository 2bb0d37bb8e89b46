"""What tests read of folders."""

import contextlib
import os
import stat
from collections.abc import Iterator
from pathlib import Path


def names_in(folder: Path) -> list[str]:
    return sorted(one.name for one in folder.iterdir())


def paths_below(folder: Path) -> Iterator[Path]:
    """Everything below a folder that a daemon is using. `rglob` fails if a folder disappears."""
    for parent, folders, files in os.walk(folder):
        yield from (Path(parent, name) for name in (*folders, *files))


def matching(folder: Path, pattern: str) -> list[Path]:
    """The paths that match, in a folder that a daemon is using. `glob` fails as `rglob` does."""
    while True:
        with contextlib.suppress(FileNotFoundError):
            return sorted(folder.glob(pattern))


def files_below(folder: Path) -> Iterator[tuple[Path, bytes]]:
    """The regular files among `paths_below` with their contents, unless they disappear first."""
    for path in paths_below(folder):
        with contextlib.suppress(FileNotFoundError):
            if stat.S_ISREG(path.lstat().st_mode):
                yield path, path.read_bytes()


def tree(folder: Path) -> dict[str, str]:
    """The text of each file below a folder, and `-> TARGET` for each link."""
    return {
        str(path.relative_to(folder)): (
            f"-> {path.readlink()}" if path.is_symlink() else path.read_text()
        )
        for path in folder.rglob("*")
        if path.is_symlink() or path.is_file()
    }


def write_tree(folder: Path, files: dict[str, str]) -> Path:
    """The reverse of `tree`."""
    for name, text in files.items():
        (path := folder / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("-> "):
            path.symlink_to(text[3:])
        else:
            path.write_text(text)
    return folder
