"""The folders for the private files of replicas."""

import asyncio
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from zlayer_native.replicas import private_folders
from zlayer_native.replicas.account import Ids
from zlayer_native.replicas.private_folders import PrivateFolders
from zlayer_native.replicas.workdir import let_users_through, make_workdir


def keep_only(folders: PrivateFolders, fences: set[int]) -> None:
    async def remove() -> None:
        folders.keep_only(fences)
        await folders.wait_for_removals()

    asyncio.run(remove())


@pytest.fixture
def folders(tmp_path: Path) -> Iterator[PrivateFolders]:
    yield PrivateFolders(tmp_path, "files")
    keep_only(PrivateFolders(tmp_path, "files"), set())


def test_the_next_process_keeps_what_runs_and_removes_the_rest(
    folders: PrivateFolders, tmp_path: Path
) -> None:
    ended, runs = (folders.write(fence, {"a": b"1"}, None) for fence in (1, 2))
    (ended / "link").symlink_to(runs)
    keep_only(PrivateFolders(tmp_path, "files"), {2})
    assert list(runs.parent.iterdir()) == [runs]
    assert (runs / "a").read_bytes() == b"1"
    keep_only(PrivateFolders(tmp_path, "files"), set())
    assert not runs.parent.exists()


def test_after_a_reboot_the_files_are_in_memory_again(
    folders: PrivateFolders, tmp_path: Path
) -> None:
    before = folders.write(1, {"a": b"1"}, None)
    shutil.rmtree(before.parent)
    after = PrivateFolders(tmp_path, "files").write(1, {"a": b"1"}, None)
    assert after.parent != before.parent
    assert not folders.is_on_disk(after)


def test_without_a_tmpfs_they_are_in_the_workers_folder(
    folders: PrivateFolders, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(private_folders, "_MEMORY_TYPES", ())
    path = folders.write(1, {"a": b"1"}, None)
    assert path.is_relative_to(tmp_path)
    assert folders.is_on_disk(path)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_private_files_belong_to_the_replicas_user(folders: PrivateFolders) -> None:
    path = folders.write(1, {"a": b"1"}, Ids(65534, 65533, []))
    found = [one.stat() for one in (path.parent, path, path / "a")]
    assert [(one.st_uid, one.st_mode & 0o777) for one in found] == [
        (0, 0o711),
        (65534, 0o700),
        (65534, 0o400),
    ]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
@pytest.mark.parametrize("types", [(), ("tmpfs",)])
def test_another_user_can_reach_its_files_and_its_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, types: tuple[str, ...]
) -> None:
    monkeypatch.setattr(private_folders, "_MEMORY_TYPES", types)
    folder, ids = tmp_path / "services", Ids(65534, 65534, [])
    folders = PrivateFolders(folder, "files", tmp_path)
    path = folders.write(1, {"a": b"1"}, ids)
    if types:
        path = make_workdir(folder, "web.0", ids)
        let_users_through(folder, tmp_path)
    modes = [one.stat().st_mode & 0o777 for one in path.parents if one.is_relative_to(tmp_path)]
    keep_only(folders, set())
    assert set(modes) == {0o711}
