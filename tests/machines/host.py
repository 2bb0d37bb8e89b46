"""What machines under systemd-nspawn take from the host's kernel: namespaces and cgroups."""

import contextlib
import ctypes
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil

from tests.harness import eventually
from tests.patience import PATIENCE

_CLONE_NEWNET = 0x40000000


def _call(function: str, *arguments: int) -> None:
    if ctypes.CDLL(None, use_errno=True)[function](*arguments, _CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), f"{function}: {os.strerror(ctypes.get_errno())}")


@contextlib.contextmanager
def network_namespace(descriptor: int | None = None) -> Iterator[None]:
    """Puts this thread, and all that it starts in the block, into this namespace or a new one."""
    with Path("/proc/thread-self/ns/net").open("rb") as before:
        if descriptor is None:
            _call("unshare")
        else:
            _call("setns", descriptor)
        try:
            yield
        finally:
            _call("setns", before.fileno())


def make_cgroup() -> Path:
    """Returns a new cgroup v2 below that of this process."""
    mounts = [mount for mount in psutil.disk_partitions(all=True) if mount.fstype == "cgroup2"]
    assert mounts, "systemd needs cgroup v2, which this host has not mounted"
    own = Path("/proc/self/cgroup").read_text().rpartition("0::/")[2].strip()
    cgroup = Path(tempfile.mkdtemp(prefix="zlayer-machine-", dir=Path(mounts[0].mountpoint, own)))
    cgroup.chmod(0o755)
    return cgroup


def remove_cgroup(cgroup: Path) -> None:
    """Removes a cgroup with all below it, once its processes have ended."""
    events = (cgroup / "cgroup.events").read_text
    eventually(lambda: "populated 0" in events(), within=PATIENCE, what=f"{cgroup} is empty")
    for folder, _, _ in os.walk(cgroup, topdown=False):
        Path(folder).rmdir()
