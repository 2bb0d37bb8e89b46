"""Records a release: `python -m tests.compat.record COMMIT`. A recorded file is never replaced."""

from __future__ import annotations

import argparse
import os
import shutil
import tempfile
from pathlib import Path

from tests.builds import RECORDED, export, release
from tests.compat.stored.write import write
from tests.compat.surface import facts
from tests.compat.surface.python_names import PACKAGE, PUBLIC
from tests.compat.surface.survey import survey
from tests.conftest import reset_process

SURFACE, STORED = "surface.txt.xz", "stored.tar.xz"

#: Modules that were public in one release only.
_ALSO_PUBLIC = {"2d6d296": [f"{PACKAGE}.{name}" for name in ("cluster", "config", "worker")]}

#: Only what several surveys agree on is recorded: a field may be set by the timing of one.
_SURVEYS = 2


def record(commit: str) -> None:
    """Writes the files that the release's folder lacks."""
    build, folder = release(commit), RECORDED / commit
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        if not (folder / SURFACE).exists():
            export(commit, scratch, "proto")
            modules = [*PUBLIC, *_ALSO_PUBLIC.get(commit, ())]
            folders = [Path(tempfile.mkdtemp(dir=scratch)) for _ in range(_SURVEYS)]
            found = [survey(build, scratch / "proto", each, modules) for each in folders]
            folder.mkdir(parents=True, exist_ok=True)
            facts.write(folder / SURFACE, set.intersection(*found))
            print(f"wrote {os.path.relpath(folder / SURFACE)}")
        if not (folder / STORED).exists():
            write(build, scratch, scratch / STORED)
            shutil.copyfile(scratch / STORED, folder / STORED)
            print(f"wrote {os.path.relpath(folder / STORED)}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the commit of the release, as its short hash")
    reset_process()
    record(parser.parse_args().commit)
