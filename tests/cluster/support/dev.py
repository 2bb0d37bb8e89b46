"""`zlayerd dev`, and commands that have to find it by themselves."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path

from tests.harness import ZLAYERD, Process, eventually

#: `dev` deletes its workers' environments before it exits. On a file system that is mounted with
#: `discard`, those of a few frameworks take minutes.
_END_SECS = 300


@contextlib.contextmanager
def running_dev(log: Path, *options: str, workers: int = 1) -> Iterator[Process]:
    """Run a `dev`, and wait until all its workers are Ready."""
    process = Process(["dev", "--workers", str(workers), *options], log)
    try:
        eventually(
            lambda: process.text().count(": Ready") >= workers or process.popen.poll() is not None,
            within=60,
            what="the workers are Ready",
        )
        assert process.popen.poll() is None, process.text()
        yield process
        process.terminate(_END_SECS)
    finally:
        process.close()


def zlayerd(
    *words: str, folder: Path | None = None, code: int = 0
) -> subprocess.CompletedProcess[str]:
    """Run a command without connection options, and check its exit code."""
    done = subprocess.run(
        [*ZLAYERD, *words],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code, done
    return done
