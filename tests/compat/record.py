"""Records a release: `python -m tests.compat.record COMMIT`. A recorded file is never replaced."""

import argparse
import os
import shutil
import tempfile
from pathlib import Path

from tests.builds import RECORDED, release
from tests.compat.stored.write import write
from tests.conftest import reset_process

STORED = "stored.tar.xz"


def record(commit: str) -> None:
    """Writes what the release stores into its folder, unless that exists."""
    if (recorded := RECORDED / commit / STORED).exists():
        return
    with tempfile.TemporaryDirectory() as name:
        scratch = Path(name)
        write(release(commit), scratch, scratch / STORED)
        recorded.parent.mkdir(exist_ok=True)
        shutil.copyfile(scratch / STORED, recorded)
    print(f"wrote {os.path.relpath(recorded)}")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the commit of the release, as its short hash")
    reset_process()
    record(parser.parse_args().commit)
