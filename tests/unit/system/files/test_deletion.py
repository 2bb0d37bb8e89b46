"""Deleting a tree, and changing its owner, never cross a mount point."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.data_set import DataSet, data_set
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.workdir import make_workdir
from zlayer_native.system.files import folders
from zlayer_native.system.files.deletion import delete_tree, temporary_folder
from zlayer_native.system.files.folders import Folder, MountInside
from zlayer_native.system.files.modes import chown_command

#: Mount points in a tree, each with the part of the data set that is mounted there.
MOUNTS = [("", ""), ("a/in", ""), ("a/odd \\040\n*name", ""), ("a/file", "text")]
NOBODY = 65534


@pytest.fixture
def data(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[DataSet]:
    monkeypatch.setattr(folders, "_system_call", lambda: None)  # Linux 5.3 has no openat2.
    with data_set(tmp_path) as mountable:
        yield mountable


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    (tmp_path / "services/a").mkdir(parents=True)
    (tmp_path / "services/a/aside").touch()
    return tmp_path / "services"


@pytest.mark.parametrize(("point", "part"), MOUNTS)
def test_a_tree_with_a_mount_stays_whole_until_the_unmount(
    data: DataSet, tree: Path, point: str, part: str
) -> None:
    data.mount(tree / point, part)
    with pytest.raises(MountInside) as raised:
        delete_tree(tree)
    assert raised.value.filename == str(tree / point)
    data.unmount()
    assert (tree / "a/aside").exists()
    delete_tree(tree)
    assert not tree.exists()
    assert data.is_untouched()


@pytest.mark.parametrize(("point", "part"), MOUNTS)
def test_a_mount_that_is_made_after_the_table_was_read_is_not_crossed(
    data: DataSet, tree: Path, point: str, part: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(folders, "mounts_within", lambda _: [])
    data.mount(tree / point, part)
    with pytest.raises(MountInside):
        delete_tree(tree)
    assert data.is_untouched()


def test_a_name_that_leads_through_a_mount_is_not_deleted(data: DataSet, tree: Path) -> None:
    data.mount(tree / "in")
    with Folder(tree) as folder, pytest.raises(MountInside):
        folder.delete("in/text")
    assert data.is_untouched()


def test_a_mount_beside_a_tree_does_not_keep_it(data: DataSet, tree: Path) -> None:
    data.mount(tree / "ab")
    delete_tree(tree / "a")
    assert [*tree.iterdir()] == [tree / "ab"]


def test_a_temporary_folder_is_deleted_in_the_same_way(data: DataSet, tree: Path) -> None:
    with pytest.raises(MountInside), temporary_folder(parent=tree) as folder:
        data.mount(folder / "in")
    assert data.is_untouched()


@pytest.mark.parametrize("is_printed_command", [False, True])
@pytest.mark.parametrize(("point", "part"), MOUNTS[1:])
def test_a_change_of_owner_leaves_mounts_out(
    data: DataSet, tree: Path, point: str, part: str, is_printed_command: bool
) -> None:
    data.mount(tree / point, part)
    if is_printed_command:
        subprocess.run(chown_command(str(NOBODY), [tree]), check=True)
    else:
        with Folder(tree) as folder:
            folder.give(NOBODY, NOBODY)
    assert {(tree / name).stat().st_uid for name in ("", "a", "a/aside")} == {NOBODY}
    assert data.is_untouched()


def test_a_mount_over_a_slots_folder_is_not_given_to_the_next_replica(
    data: DataSet, tmp_path: Path
) -> None:
    data.mount(make_workdir(tmp_path / "guard", "web.0", None))
    make_workdir(tmp_path / "guard", "web.0", Ids(NOBODY, NOBODY, []))
    assert data.is_untouched()
