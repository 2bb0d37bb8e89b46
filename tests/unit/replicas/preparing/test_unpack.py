"""Unpacking: what comes out, and what is refused."""

import io
import stat
import zipfile
from tarfile import CHRTYPE, DIRTYPE, LNKTYPE, SYMTYPE

import pytest

from tests.packages import tar, wheel
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.unpack import unpack


@pytest.fixture
def unpacked(tmp_path):
    def run(data, name="a.tar", max_bytes=10_000, max_files=20):
        (tmp_path / "file").write_bytes(data)
        (tmp_path / "in").mkdir()
        try:
            unpack(str(tmp_path / "file"), name, str(tmp_path / "in"), max_bytes, max_files)
        finally:
            assert sorted(one.name for one in tmp_path.iterdir()) == ["file", "in"]
        return tmp_path / "in"

    return run


def zipped(name, data, mode=0o644):
    packed, info = io.BytesIO(), zipfile.ZipInfo(name)
    info.external_attr, info.compress_type = mode << 16, zipfile.ZIP_DEFLATED
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr(info, data)
    return packed.getvalue()


@pytest.mark.parametrize(
    ("name", "mode"), [("a.tar", "w"), ("a.TGZ", "w:gz"), ("a.tar.xz", "w:xz")]
)
def test_links_that_stay_inside_and_folders_without_an_entry_are_made(unpacked, name, mode):
    members = [
        ("./", "", DIRTYPE),
        ("lib/libc.so", "libc.so.1", SYMTYPE),
        ("./lib/libc.so.1", "code"),
        ("bin/lib", "../lib", SYMTYPE),
        ("same", "lib/libc.so.1", LNKTYPE),
    ]
    tree = unpacked(tar(*members, mode=mode), name)
    assert (tree / "bin/lib/libc.so").read_text() == (tree / "same").read_text() == "code"


def test_of_the_permissions_only_executable_is_kept(unpacked):
    tree = unpacked(zipped("run", "x", 0o6777), "a.zip")
    assert stat.S_IMODE((tree / "run").stat().st_mode) == 0o755


def test_a_plain_file_is_executable_under_its_name(unpacked):
    assert (unpacked(b"#!/bin/sh", "run") / "run").stat().st_mode & stat.S_IXOTH


def test_a_wheel_is_there_both_unpacked_and_whole(unpacked, tmp_path_factory):
    made = wheel(tmp_path_factory.mktemp("wheel"), "greeter", "1.0")
    names = {one.name for one in unpacked(made.read_bytes(), made.name).iterdir()}
    assert names == {made.name, "greeter.py", "greeter-1.0.dist-info"}


REFUSED = {
    "up": ("a.tar", tar(("a/../../out", "x")), "leads outside"),
    "absolute": ("a.tar", tar(("/dev/null/out", "x")), "leads outside"),
    "link up": ("a.tar", tar(("a/link", "../..", SYMTYPE)), "leads outside"),
    "absolute link": ("a.tar", tar(("link", "/", SYMTYPE)), "leads outside"),
    "out and back": ("a.tar", tar(("link", "../in", SYMTYPE)), "leads outside"),
    "by two links": ("a.tar", tar(("b", "d/a/..", SYMTYPE), ("d/a", "..", SYMTYPE)), "outside"),
    "through a link": ("a.tar", tar(("link", ".", SYMTYPE), ("link/file", "x")), "File exists"),
    "loop": ("a.tar", tar(("a", "b", SYMTYPE), ("b", "a", SYMTYPE)), "loop"),
    "hard link up": ("a.tar", tar(("link", "../file", LNKTYPE)), "leads outside"),
    "hard link to nothing": ("a.tar", tar(("link", "other", LNKTYPE)), "not a file in the archive"),
    "device": ("a.tar", tar(("null", "", CHRTYPE)), "not a file, a folder or a link"),
    "file as folder": ("a.tar", tar(("a", "x"), ("a/b", "x")), "File exists"),
    "long name": ("a.tar", tar(("n" * 300, "x")), "too long"),
    "deep": ("a.tar", tar(("d/" * 200 + "f", "x")), "more than 100 parts"),
    "many": ("a.tar", tar(*((f"{n}/f", "") for n in range(11))), "max_unpacked_files"),
    "large": ("a.tgz", tar(("a", "x" * 6000), ("b", "x" * 6000), mode="w:gz"), "max_unpacked_size"),
    "large by links": ("a.tar", tar(("a", "x" * 6000), ("b", "a", LNKTYPE)), "max_unpacked_size"),
    "cut": ("a.tar", tar(("a", "x" * 6000))[:3000], "can't be read"),
    "not a tar": ("a.tar.gz", b"<html>", "can't be read"),
    "not a zip": ("a.zip", b"<html>", "can't be read"),
    "zip up": ("a.zip", zipped("../out", "x"), "leads outside"),
    "zip link": ("a.zip", zipped("link", "..", stat.S_IFLNK), "leads outside"),
    "zip large": ("a.zip", zipped("a", "x" * 20_000), "max_unpacked_size"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_a_bad_archive_is_the_fault_of_the_version(unpacked, case):
    name, data, why = REFUSED[case]
    with pytest.raises(Failure, match=why) as raised:
        unpacked(data, name)
    assert raised.value.blame == "version"
