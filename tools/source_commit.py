"""The commit that the sources are of. As a program, it writes that into the package."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

_ROOT = Path(__file__).resolve().parent.parent
#: The file in which an sdist names its commit.
IN_SDIST = "COMMIT"


def source_commit(root: Path) -> str:
    """Return the short hash, with `-dirty` for uncommitted changes; empty if it is not known."""
    if (root / ".git").exists() and shutil.which("git"):
        command = ["git", "describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"]
        done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
        return done.stdout.strip()
    return (root / IN_SDIST).read_text().strip() if (root / IN_SDIST).exists() else ""


def write_commit() -> None:
    """Write the commit where `zlayerd version` finds it."""
    path = _ROOT / "python" / "zlayer_native" / "_bin" / "commit"
    path.parent.mkdir(exist_ok=True)
    # Replaced whole: a daemon of this checkout may be starting, or another build running.
    fresh = path.with_suffix(f".{os.getpid()}.new")
    fresh.write_text(source_commit(_ROOT))
    fresh.replace(path)


if __name__ == "__main__":
    write_commit()
