"""Malicious tar archives, and packing folders with unusual or changing contents."""

import glob
import io
import os
import stat
import tarfile
from pathlib import Path

import pytest

from tests.folders import names_in, tree, write_tree
from zlayer_native.errors import InvalidRequest, Refused
from zlayer_native.replicas.containers import copy_program
from zlayer_native.system.archives import listing, packing
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.archives.left_out import SHRANK
from zlayer_native.system.archives.tar_messages import left_out_by_tar
from zlayer_native.system.files.folders import Folder

FILE, FOLDER, LINK, HARD_LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


def archive_of(*members: tuple[str, bytes, str], mode: int = 0o755) -> io.BytesIO:
    """An archive of empty members, each with a name, a type and a link's target."""
    content = b""
    for name, kind, target in members:
        member = tarfile.TarInfo(name)
        member.type, member.linkname, member.mode = kind, target, mode
        content += member.tobuf()
    return io.BytesIO(content + packing.END)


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
        [("a", HARD_LINK, "../other")],
        [("a", HARD_LINK, "{around}/other")],
        [("a", FILE, ""), ("a", FILE, "")],
        [("a", LINK, "b"), ("a/new", FILE, "")],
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


@pytest.mark.parametrize(
    ("members", "made", "left_out"),
    [
        ([("a", LINK, "..")], [], "a"),
        ([("a", LINK, "{around}")], [], "a"),
        ([("a", LINK, ".."), ("a/new", FILE, "")], ["a"], "a"),
        ([("a", LINK, ".."), ("a/new", LINK, "other")], ["a"], "a"),
        ([("a", LINK, "b/.."), ("b", LINK, ".")], ["b"], "a"),
        ([("a", LINK, "../other"), ("b", HARD_LINK, "a")], [], "ab"),
        ([("a", LINK, "b"), ("b", LINK, "a"), ("c", LINK, "absent")], ["a", "b", "c"], ""),
        ([("a", FILE, ""), ("b", LINK, "n" * 5000), ("c", HARD_LINK, "absent")], ["a"], "bc"),
    ],
)
def test_a_link_that_leads_outside_is_left_out_and_nothing_is_written_through_it(
    folder: Path, members: list[tuple[str, bytes, str]], made: list[str], left_out: str
) -> None:
    filled = [(name, kind, to.format(around=folder.parent)) for name, kind, to in members]
    assert sorted(archives.unpack(archive_of(*filled), folder).left_out) == [*left_out]
    assert (names_in(folder), names_in(folder.parent)) == (made, ["folder", "other"])
    assert not any((folder / name).is_symlink() for name in left_out)


def listed(folder: Path, *patterns: str) -> tuple[dict[str, listing.Item], dict[str, str]]:
    left_out: dict[str, str] = {}
    with Folder.own(folder) as root:
        names = {a: b for one in patterns for a, b in listing.matches(root, one, left_out).items()}
        return listing.entries(root, names, left_out), left_out


@pytest.mark.parametrize("length", [tarfile.BLOCKSIZE + 2, 2 * tarfile.BLOCKSIZE])
def test_an_archive_that_ends_within_a_file_or_after_one_is_refused(
    folder: Path, length: int
) -> None:
    with Folder.own(folder.parent) as root:
        whole = b"".join(packing.pack(root, listed(folder.parent, "other")[0], {}))
    with pytest.raises(Refused, match="incomplete"):
        archives.unpack(io.BytesIO(whole[:length]), folder)


def test_files_that_change_while_they_are_packed_spoil_no_others(
    folder: Path, tmp_path: Path
) -> None:
    large = "x" * 2 * packing.CHUNK_BYTES
    write_tree(folder, dict.fromkeys(("a-shrinks", "grows", "pipe", "short", "vanishes"), large))
    found, left_out = listed(folder, ".")
    with Folder.own(folder) as root:
        chunks = packing.pack(root, found, left_out)
        packed = next(chunks) + next(chunks)
        write_tree(folder, {"a-shrinks": "", "grows": f"{large}more", "short": "short"})
        for name in ("pipe", "vanishes"):
            (folder / name).unlink()
        os.mkfifo(folder / "pipe")
        packed += b"".join(chunks) + packing.end(left_out)
    (copy := tmp_path / "copy").mkdir()
    named = archives.unpack(io.BytesIO(packed), copy).left_out
    assert (sorted(named), named["a-shrinks"]) == (["a-shrinks", "pipe", "vanishes"], SHRANK)
    assert tree(copy) == {"grows": f"{large}more", "short": "short"}


@pytest.mark.parametrize(
    ("patterns", "names"),
    [
        (["run", "run/file", "latest", "latest/file"], {"run", "run/file", "latest"}),
        ([".", "latest/file"], {"", "run", "run/file", "latest"}),
        (["latest/file"], {"latest/file"}),
        (["latest/*"], {"latest/file"}),
        (["*/file", "**/f*"], {"run/file"}),
    ],
)
def test_a_name_is_not_listed_as_a_link_and_as_a_folder(
    folder: Path, patterns: list[str], names: set[str]
) -> None:
    write_tree(folder, {"run/file": "", "latest": "-> run"})
    assert listed(folder, *patterns)[0].keys() == names


def test_a_pattern_ends_among_circular_links_and_never_leaves_the_folder(folder: Path) -> None:
    links = {"a/b": "-> ../b", "b/a": "-> ../a", "a/top": "-> ..", "out": "-> .."}
    write_tree(folder, {"m.pt": "", "b/n.pt": ""} | links)
    found, left_out = listed(folder, "**/**/*.pt", "out/*", "*/other", "out/other")
    assert (found.keys(), left_out.keys()) == ({"m.pt", "b/n.pt"}, {"out/other"})


@pytest.mark.parametrize(
    "pattern", ["*", "**", "*.pt", "**/*.pt", "a/**", "*/", "**/b", "a/**/c/*", "[ab]/?", "x[1].pt"]
)
def test_without_links_a_pattern_takes_what_glob_takes(folder: Path, pattern: str) -> None:
    names = ["m.pt", "x1.pt", ".h/.n.pt", "a/b/c/d", "a/c/e.pt", "a/f", "b/b", "c"]
    write_tree(folder, dict.fromkeys(names, ""))
    found = glob.glob(pattern, root_dir=folder, recursive=True, include_hidden=True)  # noqa: PTH207
    wanted = {name for name in names if any(Path(name).is_relative_to(one) for one in found)}
    assert listed(folder, pattern)[0].keys() & {*names} == wanted


@pytest.mark.parametrize("pattern", ["", "/etc", "../x", ".", "a\nb", "x" * 2000])
def test_an_exclusion_that_can_match_nothing_is_refused(pattern: str) -> None:
    with pytest.raises(InvalidRequest, match="exclude: expected a name or pattern"):
        listing.Excludes([pattern])


def test_the_messages_of_tar_say_what_is_not_whole() -> None:
    said = (
        b"tar: ./d/log: file changed as we read it\n"
        b"tar: ./d/a\\:\\303\\251\\n: File shrank by 9 bytes; padding with zeros\n"
        b"tar: ./d/closed: Cannot open: Permission denied\n"
        b"tar: Exiting with failure status due to previous errors\n"
    )
    wanted = {"d/a:\u00e9\n": SHRANK, "d/closed": "Cannot open: Permission denied"}
    assert left_out_by_tar(said, 2) == wanted
    assert left_out_by_tar(said.splitlines()[0], 1) == {}
    assert left_out_by_tar(b"tar: memory exhausted", 2) == {"some files": "tar: memory exhausted"}


def test_nothing_is_moved_if_one_name_is_in_the_way(folder: Path, tmp_path: Path) -> None:
    (new := tmp_path / "new").mkdir()
    for name in "abc":
        (new / name).touch()
    (folder / "b").mkdir()
    with pytest.raises(Refused, match="b is a folder, and is in the way"):
        archives.publish(new, folder)
    assert names_in(folder) == ["b"]


def archive_with_huge_header() -> io.BytesIO:
    member = tarfile.TarInfo("a")
    member.pax_headers = {"comment": "x" * (2 << 20)}
    return io.BytesIO(member.tobuf() + packing.END)


def test_a_huge_header_is_refused_before_it_is_read(folder: Path) -> None:
    with pytest.raises(Refused, match="a header of more than"):
        archives.unpack(archive_with_huge_header(), folder)


def test_a_huge_header_is_refused_in_a_container_too(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(archive_with_huge_header()))
    with pytest.raises(tarfile.TarError, match="a header of more than"):
        copy_program._receive(str(folder), "a")
    assert names_in(folder) == []
