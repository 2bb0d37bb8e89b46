"""Limits that a cgroup sets for this process, as a container runtime or systemd does.

A limit applies to a group and everything below it, so the effective limit is the lowest between
this process's group and the root of the mounted tree. Versions 1 and 2 are both read, also side by
side. The limit of a group that is not mounted here, as in some containers, can't be seen.
"""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.system.files.mount_points import read_mounts

_SELF = Path("/proc/self")


@dataclass(frozen=True)
class MemoryLimit:
    """The lowest memory limit, with its group's folder and that cgroup version's file names."""

    limit_bytes: int
    folder: Path
    usage_file: str
    inactive_key: str

    def used_bytes(self) -> int:
        """Return the bytes in use, excluding page cache that the kernel can drop immediately."""
        used = _number(self.folder / self.usage_file) or 0
        return max(0, used - _stat(self.folder / "memory.stat", self.inactive_key))


@dataclass(frozen=True)
class CpuLimit:
    """The lowest CPU limit, in cores, and a reader of the group's usage."""

    cores: float
    _usage: Callable[[], float]

    def seconds(self) -> tuple[float, float]:
        """Return the cumulative core-seconds that were used, and that were available."""
        return self._usage(), time.monotonic() * self.cores


def memory_limit(process: Path = _SELF) -> MemoryLimit | None:
    """Return the lowest memory limit of this process's groups, or None."""
    limits = [
        MemoryLimit(limit, folder, "memory.current", "inactive_file")
        for folder in _groups(process, "")
        if (limit := _number(folder / "memory.max")) is not None
    ]
    limits += [
        MemoryLimit(limit, folder, "memory.usage_in_bytes", "total_inactive_file")
        for folder in _groups(process, "memory")
        if (limit := _number(folder / "memory.limit_in_bytes")) is not None
    ]
    return min(limits, key=lambda candidate: candidate.limit_bytes, default=None)


def cpu_limit(process: Path = _SELF) -> CpuLimit | None:
    """Return the lowest CPU limit of this process's groups, or None."""
    limits: list[CpuLimit] = []
    for folder in _groups(process, ""):
        quota, _, period = _text(folder / "cpu.max").partition(" ")
        if quota.isdigit() and period.isdigit():
            usage = _usage_reader(folder / "cpu.stat", "usage_usec", 1e6)
            limits.append(CpuLimit(int(quota) / int(period), usage))
    accounts = next(_groups(process, "cpuacct"), None)
    for folder in _groups(process, "cpu"):
        quota_us = _number(folder / "cpu.cfs_quota_us")
        period_us = _number(folder / "cpu.cfs_period_us")
        if quota_us is not None and period_us:
            usage = _usage_reader((accounts or folder) / "cpuacct.usage", None, 1e9)
            limits.append(CpuLimit(quota_us / period_us, usage))
    return min(limits, key=lambda candidate: candidate.cores, default=None)


def _usage_reader(file: Path, key: str | None, unit: float) -> Callable[[], float]:
    return lambda: (_stat(file, key) if key else _number(file) or 0) / unit


def _groups(process: Path, controller: str) -> Iterator[Path]:
    """Yield the folders of this process's cgroup and its ancestors; "" selects cgroup v2."""
    path = _group_path(process, controller)
    mount = _mount(process, controller)
    if path is None or mount is None:
        return
    root, mount_point = mount
    below = path.relative_to(root) if path.is_relative_to(root) else Path()
    yield from (mount_point / group for group in (below, *below.parents))


def _group_path(process: Path, controller: str) -> Path | None:
    """Return the path of this process's group in the tree of a controller."""
    for line in _text(process / "cgroup").splitlines():
        _, _, rest = line.partition(":")
        controllers, _, path = rest.partition(":")
        if controller in controllers.split(",") and (controller or controllers == ""):
            return Path(path)
    return None


def _mount(process: Path, controller: str) -> tuple[Path, Path] | None:
    """Return which part of a controller's tree is mounted, and where."""
    for mount in read_mounts(process / "mountinfo"):
        is_of_controller = mount.kind == "cgroup" and controller in mount.options
        if is_of_controller if controller else mount.kind == "cgroup2":
            return mount.root, mount.point
    return None


def _text(file: Path) -> str:
    try:
        return file.read_text().strip()
    except OSError:
        return ""


def _number(file: Path) -> int | None:
    """Return the number in a file; None if there is none, as for `max` and for -1."""
    text = _text(file)
    return int(text) if text.isascii() and text.isdigit() else None


def _stat(file: Path, key: str) -> int:
    """Return the value of a key in a stat file; 0 if it is missing."""
    for line in _text(file).splitlines():
        name, _, value = line.partition(" ")
        if name == key and value.isdigit():
            return int(value)
    return 0
