"""Limits of cgroups, of both versions, as containers see them."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from zlayer_native.enrollment import profile as machine
from zlayer_native.system.machine import cgroup


class Tree:
    """A `/proc/self` and mounted cgroup trees below a temporary folder."""

    def __init__(self, root: Path) -> None:
        self.process = root / "proc"
        self.process.mkdir()
        self._root = root
        self._groups: list[str] = []
        self._mounts: list[str] = []

    def mount(self, controllers: str, path: str, root: str = "/") -> Path:
        """Mount a tree, and put the process into a group of it; empty controllers: version 2."""
        where = self._root / (controllers or "unified")
        where.mkdir()
        kind = f"cgroup cgroup rw,{controllers}" if controllers else "cgroup2 cgroup2 rw"
        self._groups.append(f"{len(self._groups)}:{controllers}:{path}")
        self._mounts.append(f"30 23 0:26 {root} {where} rw,nosuid - {kind}")
        (self.process / "cgroup").write_text("\n".join(self._groups) + "\n")
        (self.process / "mountinfo").write_text("\n".join(self._mounts) + "\n")
        return where


def write(folder: Path, files: Mapping[str, str]) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (folder / name).write_text(text + "\n")


@pytest.fixture
def tree(tmp_path: Path) -> Tree:
    return Tree(tmp_path)


def test_the_least_limit_up_to_the_root_counts(tree: Tree):
    where = tree.mount("", "/slice/unit/app")
    write(where / "slice", {"memory.max": "500", "cpu.max": "max 100000"})
    write(where / "slice/unit", {"memory.max": "300", "cpu.max": "150000 100000"})
    write(where / "slice/unit/app", {"memory.max": "max", "cpu.max": "400000 100000"})
    memory, cpu = cgroup.memory_limit(tree.process), cgroup.cpu_limit(tree.process)
    assert memory is not None
    assert (memory.limit_bytes, memory.folder) == (300, where / "slice/unit")
    assert cpu is not None
    assert cpu.cores == 1.5


def test_file_contents_that_can_be_dropped_are_not_in_use(tree: Tree):
    where = tree.mount("", "/app")
    files = {"memory.max": "1000", "memory.current": "700"}
    write(where / "app", {**files, "memory.stat": "anon 200\ninactive_file 450\nslab 9"})
    memory = cgroup.memory_limit(tree.process)
    assert memory is not None
    assert memory.used_bytes() == 250


def test_version_1(tree: Tree):
    memory_at = tree.mount("memory", "/docker/c1", root="/docker/c1")
    cpu_at = tree.mount("cpu,cpuacct", "/docker/c1", root="/docker/c1")
    write(memory_at, {"memory.limit_in_bytes": "2000", "memory.usage_in_bytes": "900"})
    write(memory_at, {"memory.stat": "cache 5\ntotal_inactive_file 100"})
    write(cpu_at, {"cpu.cfs_quota_us": "50000", "cpu.cfs_period_us": "100000"})
    write(cpu_at, {"cpuacct.usage": "2500000000"})
    memory, cpu = cgroup.memory_limit(tree.process), cgroup.cpu_limit(tree.process)
    assert memory is not None
    assert (memory.limit_bytes, memory.used_bytes()) == (2000, 800)
    assert cpu is not None
    assert (cpu.cores, cpu.seconds()[0]) == (0.5, 2.5)


def test_an_unlimited_cgroup_reports_no_limit(tree: Tree):
    where = tree.mount("", "/")
    write(where, {"cpu.stat": "usage_usec 1"})
    at = tree.mount("cpu", "/")
    write(at, {"cpu.cfs_quota_us": "-1", "cpu.cfs_period_us": "100000"})
    assert cgroup.memory_limit(tree.process) is None
    assert cgroup.cpu_limit(tree.process) is None


def test_a_group_outside_of_the_mounted_part_is_its_root(tree: Tree):
    # In a container with a namespace of its own and the host's mount.
    where = tree.mount("", "/../other", root="/docker/c1")
    write(where, {"memory.max": "77"})
    memory = cgroup.memory_limit(tree.process)
    assert memory is not None
    assert memory.limit_bytes == 77


def test_a_missing_proc_folder_reports_no_limit(tmp_path: Path):
    assert cgroup.memory_limit(tmp_path / "none") is None
    assert cgroup.cpu_limit(tmp_path / "none") is None


def test_a_machine_has_what_its_group_leaves_it(monkeypatch: pytest.MonkeyPatch, tree: Tree):
    where = tree.mount("", "/")
    write(where, {"memory.max": "4096", "cpu.max": "50000 100000"})
    memory, cpu = cgroup.memory_limit(tree.process), cgroup.cpu_limit(tree.process)
    monkeypatch.setattr(cgroup, "memory_limit", lambda: memory)
    monkeypatch.setattr(cgroup, "cpu_limit", lambda: cpu)
    assert (machine.memory_bytes(), machine.cpu_cores()) == (4096, 1)
