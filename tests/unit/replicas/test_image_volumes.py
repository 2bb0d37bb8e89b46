"""What a new named volume gets from its image, and what an existing one keeps."""

import contextlib
import os
import shutil
import stat
from pathlib import Path
from typing import Any

import pytest

from zlayer_native.replicas.account import Account, Ids, Root
from zlayer_native.replicas.additions import Additions
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.storage import layers, volume_store, volumes

AS_ROOT = pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files away")


@pytest.fixture
def layer(tmp_path: Path) -> Path:
    (data := tmp_path / "layer/data").mkdir(parents=True)
    for name in ("a", "b"):
        (data / name).write_text(name)
    (data / "b").chmod(0o4755)
    data.chmod(0o1777)
    return data.parent


def start(layer: Path, ids: Ids | None = None, *, in_image: bool = True, **spec: Any) -> Path:
    """Prepares the volume of a replica, and returns its folder."""
    spec = {"user": None, "volumes": {"data": {"at": "/data", "seed": in_image}}} | spec
    replica: Any = {"service": "db", "slot": 0, "spec": spec}
    root = Root(ids or Ids(0, 0, []), (), [str(layer)], {}) if in_image else None
    volumes.prepare_volumes(replica, layer.parent, ids, Additions(account=Account({}, ids, root)))
    return layer.parent / "work/volumes/db.0/data"


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_an_interrupted_copy_does_not_become_a_volume(
    layer: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def only_one(source: Path, target: Path, **_: Any) -> None:
        if source.name == "b":
            raise OSError("the disk is full")
        target.touch()

    with monkeypatch.context() as full, contextlib.suppress(OSError):
        full.setattr(shutil, "copyfile", only_one)
        start(layer)
    assert volume_store.scan(layer.parent) == []
    (left,) = volume_store.rubbish(layer.parent, ())
    assert [one.name for one in left.iterdir()] == ["a"]
    path = start(layer)
    assert {one.name: one.read_text() for one in path.iterdir()} == {"a": "a", "b": "b"}
    assert (mode(path.parent), mode(path), mode(path / "b")) == (0o700, 0o1777, 0o755)


def test_an_existing_volume_stays_as_it_is(layer: Path) -> None:
    path = start(layer, in_image=False)
    start(layer)
    assert (mode(path.parent), mode(path), [*path.iterdir()]) == (0o711, 0o700, [])


def test_a_version_without_an_image_opens_no_volume_to_other_accounts(layer: Path) -> None:
    start(layer)
    path = start(layer, in_image=False)
    assert (mode(path.parent), mode(path)) == (0o711, 0o700)


def test_an_images_volume_that_arrives_in_an_open_slot_is_closed_off(layer: Path) -> None:
    path = start(layer, in_image=False)
    path.chmod(0o1777)  # As a move or an import leaves it.
    start(layer)
    assert (mode(path.parent), mode(path)) == (0o700, 0o1777)
    start(layer, in_image=False)
    assert (mode(path.parent), mode(path)) == (0o711, 0o700)


def test_seed_is_not_ignored_for_a_prepared_folder(layer: Path) -> None:
    (layer.parent / "work/volumes/db.0/data").mkdir(parents=True)
    with pytest.raises(CannotStart, match="seed, which fills no folder that exists"):
        start(layer)


@AS_ROOT
@pytest.mark.parametrize(
    ("of_image", "spec", "owner"),
    [(0o1777, {}, 0), (0o755, {}, 1234), (0o1777, {"project": "shop", "user": "shop"}, 1234)],
)
def test_it_has_the_images_owner_if_its_user_can_write_and_no_project_has_an_account(
    layer: Path, of_image: int, spec: dict[str, str], owner: int
) -> None:
    (layer / "data").chmod(of_image)
    path = start(layer, Ids(1234, 1234, []), **spec)
    assert (mode(path), path.stat().st_uid, (path / "a").stat().st_uid) == (of_image, owner, owner)


def test_no_link_leads_out_of_the_image(layer: Path) -> None:
    for name, target in {"up": "../../..", "host": "/etc", "loop": "loop"}.items():
        (layer / name).symlink_to(target)
    found = layers.find([str(layer)], "/up/data")
    assert found is not None
    assert found.paths == [layer / "data"]
    assert [layers.find([str(layer)], path) for path in ("/host", "/loop", "/data/a/b")] == [
        None
    ] * 3


@AS_ROOT
def test_no_user_of_a_shared_volume_takes_it_from_another(layer: Path) -> None:
    path = layer.parent / "work/volumes/_media.0/media"

    def owner_after(uid: int | None, *, made: bool = True, **keys: bool) -> int:
        spec = {"user": None, "volumes": {"media": {"shared": True, "at": "/media", **keys}}}
        assigned = {"media": {"id": 7, "made": made, "failed_moves": 0}}
        replica: Any = {"service": f"user-{uid}", "slot": 3, "spec": spec, "volumes": assigned}
        ids = None if uid is None else Ids(uid, uid, [])
        account = Account({}, ids, ids and Root(ids, (), [str(layer)], {}))
        with contextlib.nullcontext() if made else pytest.raises(CannotStart):
            volumes.prepare_volumes(replica, layer.parent, ids, Additions(account=account))
        return path.stat().st_uid

    assert owner_after(101, made=False, read_only=True) == 0
    assert [owner_after(uid) for uid in (1000, 101, None)] == [1000] * 3
    assert (mode(path.parent), mode(path)) == (0o700, 0o755)

    def start_without_image(user: str | None, uid: int = 2000) -> None:
        spec = {"user": user, "volumes": {"media": {"shared": True}}}
        assigned = {"media": {"id": 7, "made": True, "failed_moves": 0}}
        replica: Any = {"service": "plain", "slot": 0, "spec": spec, "volumes": assigned}
        volumes.prepare_volumes(replica, layer.parent, Ids(uid, uid, []))

    with pytest.raises(CannotStart, match="would take it from that image: set `image`, or `user`"):
        start_without_image(None)
    assert (path.stat().st_uid, mode(path)) == (1000, 0o755)
    start_without_image("app")  # The leader has checked that no image uses it any more.
    assert (path.stat().st_uid, mode(path)) == (2000, 0o700)
    assert owner_after(101) == 2000
    with pytest.raises(CannotStart):
        start_without_image(None, 3000)
    start_without_image(None)  # It takes nothing, because the folder is its own.


def start_sharing(layer: Path, at: str) -> Path:
    """Seeds and claims a shared volume as a worker does, and returns its folder."""
    spec = {"user": None, "volumes": {"data": {"at": at, "seed": True, "shared": True}}}
    assigned = {"data": {"id": 7, "failed_moves": 0, "made": (layer.parent / "work").exists()}}
    replica: Any = {"service": "web", "slot": 0, "spec": spec, "volumes": assigned}
    account = Account({}, None, Root(Ids(0, 0, []), (), [str(layer)], {}))
    copies = {}
    for name, volume in volumes.to_seed(replica, layer.parent):
        copies[name] = volume.new_copy()
        volumes.fill_from_image(replica, account, name, volume, copies[name])
    with contextlib.suppress(CannotStart):  # A new volume waits for its record.
        additions = Additions(account=account, first_data=copies)
        volumes.prepare_volumes(replica, layer.parent, None, additions)
    return volumes.mounts_of(replica, layer.parent)[0].source


def test_a_shared_volume_gets_the_files_of_a_later_image_only_while_it_is_empty(
    layer: Path,
) -> None:
    path = start_sharing(layer, "/missing")
    mounted = path.stat().st_ino
    start_sharing(layer, "/data")
    assert ({file.name for file in path.iterdir()}, path.stat().st_ino) == ({"a", "b"}, mounted)
    (path / "a").unlink()
    start_sharing(layer, "/data")
    assert [file.name for file in path.iterdir()] == ["b"]
