"""An empty mount point is not taken for the disk of the backups."""

from pathlib import Path

import pytest

from zlayer_native.errors import ZLayerError
from zlayer_native.node.backups.disk import BackupDisk
from zlayer_native.system.machine import fstab

_ROOT = "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n"
_DISK = "2 1 8:17 / {0} rw - ext4 /dev/sdb1 rw\n"
#: What `ReadWritePaths=` makes of an empty mount point.
_BOUND_TO_ITSELF = "3 1 8:1 {0} {0} rw - ext4 /dev/sda1 rw\n"


class Machine:
    def __init__(self, root: Path) -> None:
        self.root, self.point = root, root / "disk"
        self.point.mkdir()
        (root / "link").symlink_to(self.point)

    def mount(self, *lines: str) -> None:
        (self.root / "mountinfo").write_text(_ROOT + "".join(lines).format(self.point))

    def disk(self, folder: str) -> BackupDisk:
        return BackupDisk(self.root / folder, self.root / "record")


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setattr(fstab, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(fstab, "UNITS", tmp_path)
    monkeypatch.setattr(fstab, "OWN_MOUNTS", tmp_path / "mountinfo")
    return Machine(tmp_path)


@pytest.mark.parametrize("folder", ["disk", "disk/zlayer", "link/zlayer"])
@pytest.mark.parametrize("source", ["fstab", "unit", "last backup"])
def test_a_disk_is_expected_wherever_it_was_named(machine: Machine, source: str, folder: str):
    machine.mount(_DISK, _BOUND_TO_ITSELF.replace("8:1 {0}", "8:17 /"))
    if source == "fstab":
        (machine.root / "fstab").write_text(f"LABEL=b {machine.point} ext4 nofail 0 2\n")
    elif source == "unit":
        name = str(machine.point)[1:].replace("-", r"\x2d").replace("/", "-")
        (machine.root / f"{name}.mount").touch()
    else:
        machine.disk(folder).remember()
    machine.disk(folder).check()
    for mounts in ([], [_BOUND_TO_ITSELF]):
        machine.mount(*mounts)
        with pytest.raises(ZLayerError, match=f"{machine.point}, which is not mounted"):
            machine.disk(folder).check()
        machine.disk("elsewhere").check()


def test_a_subvolume_at_its_own_path_is_a_mount(machine: Machine):
    (machine.root / "fstab").write_text(f"LABEL=a {machine.point} btrfs subvol=disk 0 0\n")
    machine.mount("2 1 8:1 {0} {0} rw - btrfs /dev/sda1 rw,subvol=/disk\n")
    machine.disk("disk/zlayer").check()
