"""Archives that no honest `tar` of a replica writes, and links among what is packed."""

from __future__ import annotations

import io
import stat
import tarfile
from pathlib import Path

import pytest

from tests.folders import names_in
from zlayer_native.errors import Refused
from zlayer_native.inside import archives

FILE, FOLDER, LINK, HARD_LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


def archive_of(*members: tuple[str, bytes, str], mode: int = 0o755) -> io.BytesIO:
    """An archive of empty members, each with a name, a type and a link's target."""
    content = b""
    for name, kind, target in members:
        member = tarfile.TarInfo(name)
        member.type, member.linkname, member.mode = kind, target, mode
        content += member.tobuf()
    return io.BytesIO(content + archives.END)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "other").write_text("other")
    (tmp_path / "folder").mkdir()
    return tmp_path / "folder"


@pytest.mark.parametrize(
    "members",
    [
        [("../new", FILE, "")],
        [("a/../../new", FILE, "")],
        [("{around}/new", FILE, "")],
        [("a", LINK, "..")],
        [("a", LINK, "{around}")],
        [("a", LINK, ".."), ("a/new", FILE, "")],
        [("a", LINK, ".."), ("a/new", LINK, "other")],
        [("a", LINK, "b/.."), ("b", LINK, ".")],
        [("a", HARD_LINK, "../other")],
        [("a", HARD_LINK, "{around}/other")],
        [("a", LINK, "../other"), ("b", HARD_LINK, "a")],
        [("a", FILE, ""), ("a", FILE, "")],
    ],
)
def test_nothing_leads_outside(folder: Path, members: list[tuple[str, bytes, str]]) -> None:
    around = folder.parent
    filled = [(a.format(around=around), kind, b.format(around=around)) for a, kind, b in members]

    def unpack() -> None:
        with archives.staging(folder) as staged:
            (inner := staged / "inner").mkdir()
            try:
                archives.unpack(archive_of(*filled), inner)
            finally:
                assert names_in(staged) == ["inner"]

    with pytest.raises(Refused):
        unpack()
    assert (names_in(around), names_in(folder)) == (["folder", "other"], [])
    assert (around / "other").stat().st_nlink == 1


def test_devices_and_special_modes_are_left_out(folder: Path) -> None:
    members = [("file", FILE, ""), ("pipe", tarfile.FIFOTYPE, ""), ("null", tarfile.CHRTYPE, "")]
    archives.unpack(archive_of(*members, ("folder", FOLDER, ""), mode=0o6550), folder)
    modes = {one.name: stat.S_IMODE(one.stat().st_mode) for one in folder.iterdir()}
    assert modes == {"file": 0o550, "folder": 0o750}


def test_an_archive_that_ends_within_a_file_is_refused(folder: Path) -> None:
    whole = b"".join(archives.pack(folder.parent, archives.entries(folder.parent, ["other"])))
    with pytest.raises(Refused, match="incomplete"):
        archives.unpack(io.BytesIO(whole[: tarfile.BLOCKSIZE + 2]), folder)


def test_a_file_that_shrinks_is_not_packed(folder: Path) -> None:
    found = archives.entries(folder.parent, ["other"])
    (folder.parent / "other").write_text("")
    with pytest.raises(Refused, match="became shorter"):
        list(archives.pack(folder.parent, found))


@pytest.mark.parametrize(
    ("names", "listed"),
    [
        (["run", "run/file", "latest", "latest/file"], {"run", "run/file", "latest"}),
        ([".", "latest/file"], {".", "run", "run/file", "latest"}),
        (["latest/file"], {"latest/file"}),
    ],
)
def test_a_name_is_not_listed_as_a_link_and_as_a_folder(
    folder: Path, names: list[str], listed: set[str]
) -> None:
    (folder / "run").mkdir()
    (folder / "run/file").touch()
    (folder / "latest").symlink_to("run")
    assert archives.entries(folder, names).keys() == listed


def test_nothing_is_moved_if_one_name_is_in_the_way(folder: Path, tmp_path: Path) -> None:
    (new := tmp_path / "new").mkdir()
    for name in "abc":
        (new / name).touch()
    (folder / "b").mkdir()
    with pytest.raises(Refused, match="b is a folder, and is in the way"):
        archives.publish(new, folder)
    assert names_in(folder) == ["b"]
