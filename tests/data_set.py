"""Files that a test mounts into a folder, and that no clean-up of that folder may touch."""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.requirements import require


class DataSet:
    """A folder with a few files. Its bind mounts have the device number of their surroundings."""

    def __init__(self, path: Path) -> None:
        self.path = path
        (path / "2026/empty").mkdir(parents=True)
        for name in ("text", "2026/rows"):
            (path / name).write_text("rows")
        (path / "2026").chmod(0o500)
        self._original = self._listing()

    def _listing(self) -> dict[Path, tuple[int, int, int]]:
        statuses = {path: path.lstat() for path in (self.path, *self.path.rglob("*"))}
        return {
            path: (status.st_uid, status.st_mode, status.st_size)
            for path, status in statuses.items()
        }

    def is_untouched(self) -> bool:
        return self._listing() == self._original

    def mount(self, point: Path, part: str = "") -> None:
        """Binds all of it, or one file or folder of it. A missing mount point is made."""
        point.parent.mkdir(parents=True, exist_ok=True)
        if (self.path / part).is_dir():
            point.mkdir(exist_ok=True)
        else:
            point.touch()
        subprocess.run(["mount", "--bind", self.path / part, point], check=True)

    def unmount(self) -> None:
        """Removes its mounts, wherever they have been moved."""
        for line in reversed(Path("/proc/self/mountinfo").read_bytes().split(b"\n")[:-1]):
            root, point = (field.decode("unicode_escape") for field in line.split(b" ")[3:5])
            if f"/{self.path.name}/" in f"{root}/":
                subprocess.run(["umount", "--lazy", point], check=True)


@contextlib.contextmanager
def data_set(folder: Path) -> Iterator[DataSet]:
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    require(mount="mount")
    data = DataSet(folder / f"data-set-{os.urandom(4).hex()}")
    try:
        yield data
    finally:
        data.unmount()
