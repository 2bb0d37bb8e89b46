"""Limits that a cgroup sets for this process, as a container runtime or systemd does.

A limit holds for a group and all below it, so the least of those from this process's group up to
the root of the mounted tree counts. Versions 1 and 2 are read, also side by side; a group that is
not mounted here, as in some containers, sets no limit that can be seen.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from zlayer_native.system.machine.mounts import read_mounts

_SELF = Path("/proc/self")


@dataclass(frozen=True)
class MemoryLimit:
    """The least limit of memory: its group's folder, and the names of its files of that version."""

    limit_bytes: int
    folder: Path
    usage_file: str
    inactive_key: str

    def used_bytes(self) -> int:
        """Return the bytes in use, without file contents that the kernel would drop at once."""
        used = _number(self.folder / self.usage_file) or 0
        return max(0, used - _stat(self.folder / "memory.stat", self.inactive_key))


@dataclass(frozen=True)
class CpuLimit:
    """The least limit of CPU time, in cores, and how the use of the group is read."""

    cores: float
    _usage: Callable[[], float]

    def seconds(self) -> tuple[float, float]:
        """Return the core seconds that were used and that could have been, since some start."""
        return self._usage(), time.monotonic() * self.cores


def memory_limit(process: Path = _SELF) -> MemoryLimit | None:
    """Return the least limit of memory of this process's groups; None without one."""
    found = [
        MemoryLimit(limit, folder, "memory.current", "inactive_file")
        for folder in _groups(process, "")
        if (limit := _number(folder / "memory.max")) is not None
    ]
    found += [
        MemoryLimit(limit, folder, "memory.usage_in_bytes", "total_inactive_file")
        for folder in _groups(process, "memory")
        if (limit := _number(folder / "memory.limit_in_bytes")) is not None
    ]
    return min(found, key=lambda one: one.limit_bytes, default=None)


def cpu_limit(process: Path = _SELF) -> CpuLimit | None:
    """Return the least limit of CPU time of this process's groups; None without one."""
    found: list[CpuLimit] = []
    for folder in _groups(process, ""):
        quota, _, period = _text(folder / "cpu.max").partition(" ")
        if quota.isdigit() and period.isdigit():
            usage = _usage_reader(folder / "cpu.stat", "usage_usec", 1e6)
            found.append(CpuLimit(int(quota) / int(period), usage))
    accounts = next(_groups(process, "cpuacct"), None)
    for folder in _groups(process, "cpu"):
        quota_us = _number(folder / "cpu.cfs_quota_us")
        period_us = _number(folder / "cpu.cfs_period_us")
        if quota_us is not None and period_us:
            usage = _usage_reader((accounts or folder) / "cpuacct.usage", None, 1e9)
            found.append(CpuLimit(quota_us / period_us, usage))
    return min(found, key=lambda one: one.cores, default=None)


def _usage_reader(file: Path, key: str | None, unit: float) -> Callable[[], float]:
    return lambda: (_stat(file, key) if key else _number(file) or 0) / unit


def _groups(process: Path, controller: str) -> Iterator[Path]:
    """Yield the folders of this process's group and those above it; an empty name is version 2."""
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
    """Return the number beside a key; 0 without it."""
    for line in _text(file).splitlines():
        name, _, value = line.partition(" ")
        if name == key and value.isdigit():
            return int(value)
    return 0
