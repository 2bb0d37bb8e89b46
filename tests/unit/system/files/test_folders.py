"""A `Folder` follows no link, with `openat2` and without it."""

import os
import stat
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from zlayer_native.system.files import folders
from zlayer_native.system.files.folders import Folder, LinkRefused


@pytest.fixture(params=["openat2", "part by part"])
def top(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Folder]:
    """`top/sub/file`, and links from `top` to `outside/file`, which must stay as it is."""
    if request.param != "openat2":
        monkeypatch.setattr(folders, "_system_call", lambda: None)
    for name, text in (("top/sub", "own"), ("outside", "other")):
        (tmp_path / name).mkdir(parents=True)
        (tmp_path / name / "file").write_text(text)
    (tmp_path / "top/out").symlink_to("../outside")
    (tmp_path / "top/sub/last").symlink_to(tmp_path / "outside/file")
    before, descriptors = (tmp_path / "outside/file").stat(), len([*Path("/dev/fd").iterdir()])
    with Folder(tmp_path / "top") as opened:
        yield opened
    assert len([*Path("/dev/fd").iterdir()]) <= descriptors
    assert [one.name for one in (tmp_path / "outside").iterdir()] == ["file"]
    assert (tmp_path / "outside/file").stat()[:7] == before[:7]


@pytest.mark.parametrize(
    ("use", "link"),
    [
        (lambda top: Folder(top.path / "out"), "out"),
        (lambda top: top.folder("out"), "out"),
        (lambda top: top.read("out/file"), "out"),
        (lambda top: top.read("sub/last"), "sub/last"),
        (lambda top: top.open("sub/last", os.O_WRONLY | os.O_TRUNC), "sub/last"),
        (lambda top: top.create("out/new"), "out"),
        (lambda top: top.status("out/file"), "out"),
        (lambda top: top.names("out"), "out"),
        (lambda top: [*top.walk("out")], "out"),
        (lambda top: top.delete("out/file"), "out"),
    ],
)
def test_a_link_is_refused_by_name(top: Folder, use: Callable[[Folder], object], link: str) -> None:
    with pytest.raises(LinkRefused) as raised:
        use(top)
    assert str(raised.value) == f"{top.path / link} is a link"


def test_only_regular_files_within_the_folder_are_read(top: Folder) -> None:
    os.mkfifo(top.path / "pipe")
    for name in ("pipe", "sub", "../outside/file", str(top.path / "sub/file"), "sub/file\0"):
        with pytest.raises(OSError, match="Not a"):
            top.read(name)


def test_a_folder_handle_survives_replacement_of_its_path(top: Folder) -> None:
    with top.folder("sub") as sub:
        (top.path / "sub").rename(top.path / "old")
        (top.path / "sub").symlink_to("../outside")
        with sub.read("file") as old, sub.create("new", 0o640) as new:
            new.write(old.read())
    assert (top.path / "old/new").read_text() == "own"


def test_links_are_resolved_only_while_they_stay_inside(top: Folder) -> None:
    links = {"near": "sub", "sub/up": "../near", "whole": top.path / "sub", "circle": "circle"}
    for name, target in links.items():
        (top.path / name).symlink_to(target)
    for name in ("near/file", "sub/up/up/file", "whole/file", "./sub/../sub/file"):
        assert top.resolve(name) == "sub/file"
    assert top.resolve("near/missing") == "sub/missing"
    for name in ("out/file", "near/last", "..", "circle"):
        with pytest.raises(LinkRefused):
            top.resolve(name)


def test_a_walk_does_not_enter_a_folder_that_has_just_become_a_link(top: Folder) -> None:
    assert [one.name for one in top.walk()] == ["out", "sub", "sub/file", "sub/last"]
    assert [one.name for one in top.walk(folders_last=True)][-1] == "sub"
    found, failed = [], []
    for entry in top.walk(on_error=lambda name, _: failed.append(name)):
        found.append(entry.name)
        if entry.name == "sub":
            (top.path / "sub").rename(top.path / "old")
            (top.path / "sub").symlink_to("../outside")
    assert (found, failed) == (["out", "sub"], ["sub"])


def test_a_walk_does_not_go_on_where_its_folder_was_moved_to(top: Folder) -> None:
    walk = top.walk()
    while next(walk).name != "sub/last":
        pass
    (top.path / "sub").rename(top.path.with_name("moved"))
    with pytest.raises(OSError, match="Moved while it was read"):
        next(walk)


def test_deep_and_closed_folders_are_deleted(top: Folder) -> None:
    here = top.folder("sub")
    for _ in range(1100):  # Beyond the limits of paths, open files and recursion.
        with here as outer:
            os.mkdir("deeper", dir_fd=outer.fd)
            here = outer.folder("deeper")
    here.close()
    (top.path / "sub/deeper").chmod(0)
    for name in ("sub", "out", "missing/too"):
        top.delete(name)
    assert top.names() == []


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_file_of_another_owner_is_not_given_away_by_a_hard_link(top: Folder) -> None:
    (shared := top.path.with_name("shared")).touch()
    top.give(1234, 1234)
    (top.path / "theirs").hardlink_to(shared)
    (top.path / "twice").hardlink_to(top.path / "sub/file")
    top.give(4321, 4321)
    owners = {one.name: one.status.st_uid for one in top.walk()}
    assert owners.pop("theirs") == 0
    assert {*owners.values(), top.status().st_uid} == {4321}
    assert stat.S_ISLNK(top.status("out").st_mode)
