"""The folders of named volumes."""

import errno
import os
from pathlib import Path
from typing import Any

import pytest

from zlayer_native.replicas.account import Account, Ids, Root
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.storage import volume_store, volumes
from zlayer_native.replicas.storage.volume_store import Identity, StoredVolume
from zlayer_native.replicas.streams.volumes import _check_target

REPLICA: Any = {"service": "db", "slot": 0, "spec": {"volumes": {"data": {}}}}


def test_a_bare_mount_point_is_not_taken_for_the_volume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as mounted:
        mounted.setattr(volume_store, "has_mount", lambda _: True)
        path = Path(volumes.prepare_volumes(REPLICA, tmp_path, None)["VOLUME_DATA"])
    with pytest.raises(CannotStart, match="has lost its disk"):
        volumes.prepare_volumes(REPLICA, tmp_path, None)
    (path / "copied from the disk").touch()
    volumes.prepare_volumes(REPLICA, tmp_path, None)
    (path / "copied from the disk").unlink()
    volumes.prepare_volumes(REPLICA, tmp_path, None)


def start(folder: Path, number: int, *, made: bool = True, failed_moves: int = 0) -> str:
    """Returns why a replica does not start on the copy with this id; empty if it does."""
    assigned = {"data": {"id": number, "made": made, "failed_moves": failed_moves}}
    try:
        volumes.prepare_volumes({**REPLICA, "volumes": assigned}, folder, None)
    except CannotStart as error:
        assert error.is_early  # noqa: PT017 - it is tried again, and blames no version
        return str(error)
    return ""


@pytest.fixture
def volume(tmp_path: Path) -> StoredVolume:
    """A volume with the id 7 and one file."""
    assert "to record its new volume" in start(tmp_path, 7, made=False)
    (volume := StoredVolume(tmp_path, "db.0.data")).path.joinpath("rows").write_text("old")
    return volume


def test_a_replica_starts_only_on_the_copy_that_the_log_names(
    tmp_path: Path, volume: StoredVolume
) -> None:
    assert volume_store.scan(tmp_path) == [{"service": "db", "slot": 0, "name": "data", "id": 7}]
    assert not start(tmp_path, 7)
    assert "is not the data" in start(tmp_path, 8)
    assert "is not the data" in start(tmp_path, 8, made=False)
    for number in (7, 0):
        assert "has lost its folder" in start(tmp_path / "new disk", number)
    assert not (tmp_path / "new disk").exists()


def test_an_empty_folder_in_the_place_of_the_volume_is_not_the_volume(
    tmp_path: Path, volume: StoredVolume
) -> None:
    (volume.path / "rows").unlink()
    assert not start(tmp_path, 7)
    is_tagged = bool(os.listxattr(volume.path))
    volume.path.rmdir()
    assert "has lost its folder" in start(tmp_path, 7)
    volume.path.mkdir()
    assert ("has lost its folder" in start(tmp_path, 7)) == is_tagged


def test_the_source_of_a_move_is_used_only_once_that_move_was_given_up(
    tmp_path: Path, volume: StoredVolume
) -> None:
    volume.mark(Identity(7, superseded_at=2))
    assert "was moved" in start(tmp_path, 7, failed_moves=2)
    with pytest.raises(CannotStart, match="was moved"):  # A backup of 0.2.0 has no identities.
        volumes.prepare_volumes(REPLICA, tmp_path, None)
    assert not start(tmp_path, 7, failed_moves=3)
    assert volume.identity() == Identity(7)


def test_a_staged_copy_replaces_the_data_only_when_the_log_names_it(
    tmp_path: Path, volume: StoredVolume
) -> None:
    for kind in ("staged", "partial"):
        volume.copy(kind, 9).mkdir()
        (volume.copy(kind, 9) / "rows").write_text(kind)
    assert [(one["id"], one.get("is_staged")) for one in volume_store.scan(tmp_path)] == [
        (9, True),
        (7, None),
    ]
    assert (start(tmp_path, 7), (volume.path / "rows").read_text()) == ("", "old")
    assert (start(tmp_path, 9), (volume.path / "rows").read_text()) == ("", "staged")
    volume_store.sweep(volume_store.rubbish(tmp_path, ()))
    assert [one.name for one in volume.path.parent.iterdir() if one.is_dir()] == ["data"]


def test_a_volume_of_an_earlier_release_gets_its_identity_where_it_is(tmp_path: Path) -> None:
    (path := tmp_path / "work/volumes/lab..db.3/data").mkdir(parents=True)
    assert volume_store.scan(tmp_path) == []  # A place that somebody has prepared.
    (path / "rows").touch()
    (found,) = volume_store.scan(tmp_path)
    assert (found["service"], found["slot"], found["name"]) == ("lab..db", 3, "data")
    assert volume_store.scan(tmp_path) == [found]
    assert [*path.iterdir()] == [path / "rows"]


@pytest.mark.parametrize(
    ("keys", "is_covered"),
    [
        ({"volumes": {"data": {"at": "/var/db"}}}, True),
        ({"volumes": {"data": {"at": "/var"}}}, True),
        ({"volumes": {"data": {"at": "/var/db/x"}}}, False),
        ({"volumes": {"data": {"at": "/var/d"}}}, False),
        ({"mounts": {"/var/db": {}}}, True),
        ({"disposable": ["/"]}, True),
        ({"disposable": [".", "var/db"]}, False),
    ],
)
def test_a_volume_of_the_image_gets_a_named_volume_unless_it_is_covered(
    keys: dict[str, Any], is_covered: bool
) -> None:
    root = Root(Ids(0, 0, []), (), ["layer"], {"Volumes": {"/var/db/": {}, "/tmp": {}}})
    replica: Any = {"spec": keys}
    spec = volumes.with_image_volumes(replica, Account({}, None, root))["spec"]
    added = {} if is_covered else {"image--var-db": {"at": "/var/db", "seed": True}}
    assert spec.get("volumes", {}) == keys.get("volumes", {}) | added


def test_an_import_leaves_no_earlier_one_staged_for_a_backup_to_bring_back(
    tmp_path: Path, volume: StoredVolume
) -> None:
    volume.copy("staged", 9).mkdir()
    (volume.copy("staged", 9) / "rows").write_text("imported, and never started")
    _check_target(volume, {"replaces": 9, "bytes": 0, "user": None})
    assert volume_store.scan(tmp_path) == [{"service": "db", "slot": 0, "name": "data", "id": 9}]


def test_the_new_slot_of_a_machine_that_enrols_again_does_not_start_empty(
    tmp_path: Path, volume: StoredVolume
) -> None:
    assigned = {"data": {"id": 8, "made": False, "failed_moves": 0}}
    spec = {**REPLICA["spec"], "kind": "per_node"}
    replica: Any = {**REPLICA, "slot": 1001, "spec": spec, "volumes": assigned}
    with pytest.raises(CannotStart, match="when this machine was node 0"):
        volumes.prepare_volumes(replica, tmp_path, None)
    assert [one["slot"] for one in volume_store.scan(tmp_path)] == [0]


@pytest.mark.parametrize("code", [errno.ENOSPC, errno.EDQUOT])
def test_the_mark_of_a_move_is_set_and_lifted_on_a_full_disk(
    code: int, tmp_path: Path, volume: StoredVolume, monkeypatch: pytest.MonkeyPatch
) -> None:
    def sizes() -> dict[Path, int]:
        return {path: path.stat().st_size for path in volume.path.parent.iterdir()}

    def no_room(*_: object) -> None:
        raise OSError(code, "no room")

    volume.mark(Identity(7, 0))
    before = sizes()
    monkeypatch.setattr("json.dump", no_room)
    assert not start(tmp_path, 7, failed_moves=1)
    assert (volume.identity(), sizes()) == (Identity(7), before)
    volume.mark(Identity(7, 1))
    assert (volume.identity(), sizes()) == (Identity(7, 1), before)
    with pytest.raises(OSError, match="no room"):
        StoredVolume(tmp_path, "db.0.other").mark(Identity(8))
