"""Permissions changed by volumes or service managers are repaired; exposed secrets are refused."""

import itertools
import logging
import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.vanishing_files import vanishing
from zlayer_native.errors import IdentityError
from zlayer_native.system.files import modes
from zlayer_native.system.files import private_files as files


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    path = tmp_path / "data"
    for name in ("cluster", "control", "run"):
        (path / name).mkdir(parents=True, mode=0o700)
    path.chmod(0o700)
    for name in ("admin.token", "cluster/ca.key", "cluster/ca.pem", "control/LOCK"):
        files.write_private(path / name, b"x")
    return path


def mode(path: Path) -> int:
    return path.stat().st_mode & 0o7777


def test_nothing_is_done_where_all_is_well(folder: Path, caplog: pytest.LogCaptureFixture) -> None:
    modes.tighten(folder)
    assert not caplog.records
    modes.tighten(folder / "none")


def test_group_bits_on_everything_are_taken_back(
    folder: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for path in (folder, *folder.rglob("*")):
        path.chmod(mode(path) | (0o2070 if path.is_dir() else 0o060))
    with caplog.at_level(logging.WARNING):
        modes.tighten(folder)
    for path in (folder, *folder.rglob("*")):
        assert mode(path) == (0o700 if path.is_dir() else 0o600), path
    assert str(folder / "cluster/ca.key") in caplog.text


def test_an_open_folder_alone_exposed_nothing(folder: Path) -> None:
    folder.chmod(0o755)
    (folder / "cluster").chmod(0o777)
    (folder / "cluster/ca.pem").chmod(0o644)
    files.make_private_dir(folder)
    assert [mode(folder), mode(folder / "cluster")] == [0o700, 0o700]
    assert mode(folder / "cluster/ca.pem") == 0o644


def test_exposed_files_are_reported_together_with_one_command(folder: Path) -> None:
    (folder / "cluster/ca.key").chmod(0o644)
    (folder / "admin.token").chmod(0o606)
    (folder / "control/LOCK").chmod(0o666)
    folder.chmod(0o755)
    with pytest.raises(IdentityError) as refused:
        files.make_private_dir(folder)
    assert mode(folder) == 0o755
    command = re.search(r"chmod 600 .*", str(refused.value))
    assert command is not None
    names = shlex.split(command[0])[2:]
    assert sorted(names) == sorted(
        str(folder / name) for name in ("admin.token", "cluster/ca.key", "control/LOCK")
    )
    for name in names:
        Path(name).chmod(0o600)
    files.make_private_dir(folder)


@pytest.mark.parametrize("name", ["admin.token", "control", "cluster/ca.pem"])
def test_links_in_place_of_state_are_refused(folder: Path, tmp_path: Path, name: str) -> None:
    (folder / name).rename(tmp_path / "elsewhere")
    (folder / name).symlink_to(tmp_path / "elsewhere")
    with pytest.raises(IdentityError, match=f"{name} is a symbolic link"):
        files.make_private_dir(folder)


def test_files_of_another_user_are_reported_together_with_one_command(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    user = os.geteuid()
    given = [folder / name for name in ("admin.token", "cluster", "control/LOCK")]
    own_lstat = Path.lstat

    def lstat(path: Path) -> os.stat_result:
        found = own_lstat(path)
        return os.stat_result([*found[:4], user + 1, *found[5:10]]) if path in given else found

    monkeypatch.setattr(Path, "lstat", lstat)
    with pytest.raises(IdentityError) as refused:
        files.make_private_dir(folder)
    text = str(refused.value)
    assert text.count(f"belongs to user {user + 1}") == len(given)
    assert text.endswith(f"chown -R {user} {' '.join(map(str, given))}")


def test_the_root_of_a_volume_is_rejected_with_a_hint(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(IdentityError, match=f"use a folder in it, such as {tmp_path}/zlayer"):
        files.make_private_dir(tmp_path)


def test_folders_of_the_file_system_are_passed_over(folder: Path) -> None:
    """Snapshots of a volume, and files that NFS keeps open."""
    for name in (".snapshot", "lost+found"):
        (folder / name).mkdir(mode=0o755)
    (folder / "control/.nfs0000000000a1b2c3").touch(mode=0o666)
    folder.chmod(0o755)
    files.make_private_dir(folder)
    assert mode(folder) == 0o700
    assert mode(folder / ".snapshot") == 0o755


def test_a_folder_with_other_things_is_left_alone(tmp_path: Path) -> None:
    home = tmp_path / "home"
    (home / "cluster").mkdir(parents=True)
    (home / "letters.txt").touch()
    home.chmod(0o755)
    modes.tighten(home)
    assert mode(home) == 0o755
    with pytest.raises(IdentityError, match="gives other users access"):
        files.make_private_dir(home)


def test_a_data_folder_may_be_a_link(folder: Path, tmp_path: Path) -> None:
    link = tmp_path / "link"
    link.symlink_to(folder)
    folder.chmod(0o755)
    files.check_usable_dir(link)
    files.make_private_dir(link)
    assert mode(folder) == 0o700


@pytest.mark.parametrize("use", [files.check_usable_dir, files.make_private_dir, files.read_public])
def test_a_path_in_a_folder_that_cannot_be_entered_is_named(folder: Path, use: Callable) -> None:
    user = os.geteuid()
    folder.chmod(0)
    os.seteuid(user or 65534)
    try:
        with pytest.raises(IdentityError, match=r"identity: .*Permission denied"):
            use(folder / "identity")
    finally:
        os.seteuid(user)
        folder.chmod(0o700)


def test_a_link_to_nowhere_is_named(tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to("nowhere")
    with pytest.raises(IdentityError, match="is a symbolic link to nowhere, which does not exist"):
        files.make_private_dir(tmp_path / "link")


@pytest.mark.parametrize("make", [Path.touch, Path.mkdir])
def test_an_entry_may_vanish_at_any_moment(folder: Path, make: Callable[[Path], None]) -> None:
    """Another process that shares the identity writes its files while this one starts."""
    fleeting = folder / ".labels.json.69b3c35f69b3c35f"
    for looks in itertools.count():
        make(fleeting)
        for path in (fleeting, folder / "run"):
            path.chmod(0o750)
        with vanishing(fleeting, after_looks=looks):
            modes.tighten(folder)
        assert mode(folder / "run") == 0o700
        if fleeting.exists():
            break
    assert looks > 1
    assert mode(fleeting) == 0o700
