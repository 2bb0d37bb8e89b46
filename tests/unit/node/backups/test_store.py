"""A good backup is never lost to a bad one, and rotation deletes only what the server wrote."""

import hashlib
import shutil
from pathlib import Path

import pytest

from zlayer_native.errors import CoreError, ZLayerError
from zlayer_native.node.backups import store as store_module
from zlayer_native.node.backups.store import BackupStore

SHA256 = hashlib.sha256(b"code").hexdigest()


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BackupStore:
    check = store_module.inspect_backup  # type: ignore[attr-defined]
    monkeypatch.setattr(
        store_module, "inspect_backup", lambda path: path.read_text() == "good" or check(path)
    )
    (tmp_path / "state").write_text("good")
    (tmp_path / SHA256).write_text("code")
    return BackupStore(tmp_path / "backups", "shop", 1)


def back_up(store: BackupStore, now: float, keep: int = 2) -> Path:
    sources = store.folder.parent
    store.prepare()
    backup = store.add(sources / "state", {SHA256: sources / SHA256}, now)
    store.rotate(keep, backup)
    return backup.path


def test_backups_are_private_and_share_an_artifact_unless_it_is_damaged(store: BackupStore):
    first, second = (back_up(store, now) / "artifacts" / SHA256 for now in (1, 2))
    assert first.samefile(second)
    assert not any(path.stat().st_mode & 0o077 for path in store.folder.rglob("*"))
    second.write_text("rot")
    assert (back_up(store, 3) / "artifacts" / SHA256).read_text() == "code"


def test_rotation_leaves_the_files_of_people_and_of_other_servers(store: BackupStore):
    owners = [("shop", 11), ("old-shop", 1)]
    foreign = [back_up(BackupStore(store.folder, *owner), 1) for owner in owners]
    oldest = back_up(store, 2)
    foreign.append(shutil.copytree(oldest, oldest.with_suffix(".kept")))
    (oldest / "keys").touch()
    newest = [back_up(store, now) for now in (3, 4, 5)][1:]
    assert {*store.folder.iterdir()} == {*foreign, oldest, *newest}
    assert [path.name for path in oldest.iterdir()] == ["keys"]
    assert all((path / "artifacts" / SHA256).exists() for path in (*foreign, *newest))


def test_after_the_clock_has_stepped_back_the_latest_backups_are_kept(store: BackupStore):
    paths = [back_up(store, now) for now in (900, 901, 5, 6)]
    assert sorted(store.folder.iterdir()) == paths[2:]


def test_a_damaged_backup_replaces_nothing(store: BackupStore, tmp_path: Path):
    good = back_up(store, 1, keep=1)
    (tmp_path / "state").write_text("torn")
    with pytest.raises(CoreError, match="not a backup"):
        back_up(store, 2, keep=1)
    assert [*store.folder.iterdir()] == [good]


def test_a_damaged_artifact_is_left_out_and_named(store: BackupStore, tmp_path: Path):
    (tmp_path / SHA256).write_text("rot")
    assert back_up(store, 1).suffix == ".incomplete"
    (backup,) = store.backups(1)
    assert backup.lost_artifacts({SHA256: tmp_path / SHA256}) == [SHA256]


def test_a_lost_artifact_is_taken_from_any_earlier_backup(store: BackupStore, tmp_path: Path):
    back_up(store, 1)
    store.add(tmp_path / "state", {}, 2)
    backup = store.add(tmp_path / "state", {SHA256: None}, 3)
    assert backup.is_complete
    assert (backup.path / "artifacts" / SHA256).read_text() == "code"


def test_the_last_complete_backup_outlives_incomplete_ones(store: BackupStore, tmp_path: Path):
    complete = back_up(store, 1)
    for now in (2, 3):
        newest = store.add(tmp_path / "state", {"0" * 64: None}, now)
        store.rotate(1, newest)
        assert {*store.folder.iterdir()} == {complete, newest.path}
    assert [back_up(store, 4, keep=1)] == [*store.folder.iterdir()]


def test_rotation_continues_past_a_backup_that_it_cannot_delete(store: BackupStore):
    stuck, old = back_up(store, 1), back_up(store, 2)
    (stuck / "artifacts" / ("0" * 64)).mkdir()
    with pytest.raises(ZLayerError, match=f"{stuck} can't be deleted"):
        back_up(store, 3, keep=1)
    assert not old.exists()


def test_a_backup_that_would_fit_but_fill_the_disk_is_not_made(
    store: BackupStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    disk = shutil.disk_usage(tmp_path)._replace(total=1000, free=102)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: disk)
    with pytest.raises(OSError, match="too full"):
        back_up(store, 1)
    assert [*store.folder.iterdir()] == []


def test_what_a_crash_has_left_is_removed(store: BackupStore):
    (store.folder / ".shop-server-1.partial/artifacts").mkdir(parents=True)
    assert [back_up(store, 1)] == [*store.folder.iterdir()]
