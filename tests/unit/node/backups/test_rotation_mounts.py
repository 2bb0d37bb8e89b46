"""Rotating backups deletes nothing on a file system that is mounted inside a backup."""

import pytest

from tests.data_set import data_set
from zlayer_native.errors import ZLayerError
from zlayer_native.node.backups.store import BackupStore


def test_a_backup_with_a_mount_stays_until_the_unmount(tmp_path):
    for day in ("01", "02"):
        folder = tmp_path / f"202601{day}T000000Z-c-server-1"
        folder.mkdir()
        (folder / "cluster.zlb").touch()
    store = BackupStore(tmp_path, "c", 1)
    old, newest = store.backups(float("inf"))
    with data_set(tmp_path) as data:
        artifact = data.path / ("a" * 64)
        artifact.touch()
        data.mount(old.path / "artifacts")
        with pytest.raises(ZLayerError, match=r"unmount .*artifacts"):
            store.rotate(1, newest)
    store.rotate(1, newest)
    assert artifact.exists()
    assert not old.path.exists()
