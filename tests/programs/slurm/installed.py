"""A shell that has the commands of `zlayerd slurm install`, and a cluster for it."""

import contextlib
import shlex
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.harness import ZLAYERD
from tests.patience import LONG_PATIENCE
from zlayer_native.enrollment.profile import usable_cores
from zlayer_native.pytest_plugin import TemporaryCluster

#: Of each worker.
CORES = int(usable_cores())
#: Seconds between two tries of a command. Each starts a Python.
_POLL_SECS = 1


@contextlib.contextmanager
def two_workers() -> Iterator[TemporaryCluster]:
    """Runs `node1` and `node2` in the partition `main`. The second is also in `long`."""
    settings = {"cluster.heartbeat_grace": 600}
    with TemporaryCluster(settings=settings, timeout=LONG_PATIENCE) as cluster:
        for name, partitions in (("node1", "main"), ("node2", "long.main")):
            labels = {"partition": partitions, "default-partition": "main"}
            cluster.add_worker(name, labels=labels)
        yield cluster


class Shell:
    """Runs lines of bash in the current folder."""

    def __init__(self, cluster: TemporaryCluster, home: Path, *programs: Path) -> None:
        folder = cluster.folder / "installed"
        path = ":".join(map(str, [folder, *programs, "/usr/bin", "/bin"]))
        self.env = {**cluster.env, "PATH": path, "HOME": str(home), "LANG": "C.UTF-8"}
        if not folder.exists():
            zlayerd = shlex.join([ZLAYERD[0], "-P", *ZLAYERD[1:]])
            self(f"{zlayerd} slurm install {folder}")
            (folder / "zlayerd").write_text(f'#!/bin/bash\nexec {zlayerd} "$@"\n')
            (folder / "zlayerd").chmod(0o755)

    def __call__(self, line: str) -> list[str]:
        """Returns the output of a line that must succeed."""
        return self._run(line, 0).stdout.splitlines()

    def error(self, line: str) -> str:
        """Returns the standard error of a line that must exit with 1."""
        return self._run(line, 1).stderr

    def submit(self, words: str) -> str:
        """Returns the number of a new job."""
        (number,) = self(f"sbatch --parsable {words}")
        return number

    def wait_for(self, line: str, expected: list[str]) -> None:
        """Repeats a line until it has this output."""
        deadline = time.monotonic() + LONG_PATIENCE
        while (printed := self(line)) != expected and time.monotonic() < deadline:
            time.sleep(_POLL_SECS)
        assert printed == expected, f"{line} printed {printed}"

    def _run(self, line: str, code: int) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            ["bash", "-eo", "pipefail", "-c", line],
            env=self.env,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=3 * LONG_PATIENCE,
            check=False,
        )
        assert done.returncode == code, f"{line}\n{done.stdout}{done.stderr}"
        return done
