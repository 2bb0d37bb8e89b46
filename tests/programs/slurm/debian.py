"""Debian's Slurm, in namespaces that have only loopback."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

_UNPACKED = Path(__file__).parents[3] / "target/programs/slurm"


@contextlib.contextmanager
def debians_slurm(folder: Path, *additions: Path) -> Iterator[tuple[list[str], dict[str, str]]]:
    """Runs `start.sh`; yields the words that enter its namespaces, and the variables for them."""
    if os.geteuid() != 0:
        pytest.skip("Slurm's namespaces need root")
    if not (_UNPACKED / ".unpacked").exists():
        pytest.fail("Slurm is not unpacked; `make test-slurm-setup` does it", pytrace=False)
    spaces = ["--net", "--mount", "--uts", "--pid"]
    start = [Path(__file__).with_name("start.sh"), _UNPACKED.resolve(), folder, *additions]
    with subprocess.Popen(
        ["unshare", *spaces, "--fork", "--kill-child", "--mount-proc", *start],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            assert process.stdout.readline() == "ready\n"
            (first,) = psutil.Process(process.pid).children()
            env = {"PATH": "/usr/bin:/bin", "SLURM_CONF": str(folder / "slurm.conf")}
            yield ["nsenter", f"--target={first.pid}", *spaces], env
        finally:
            process.kill()
