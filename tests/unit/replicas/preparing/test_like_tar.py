"""Archives of generated folders, made by tar and zip, unpack as they do with tar and unzip."""

import io
import os
import random
import struct
import subprocess
import sys
import zipfile
import zlib
from pathlib import Path

import pytest

from tests.requirements import require
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.formats import KEPT_TARS
from zlayer_native.replicas.preparing.unpack import unpack

NAMES = ["a", "b.py", "café", "日本", "a b", "-x", "back\\slash", "n" * 99, "l" * 160, ".hidden"]
COMMANDS = {
    **{f"a.{suffix}": "tar -acf $A ." for suffix in ("tar", "tgz", "tar.bz2", "tbz", "tar.xz")},
    **{f"a.{suffix}": "tar -acf $A ." for suffix in ("tar.zst", "tzst", "tar.lzma")},
    "pax.tar": "tar --format=pax -S -cf $A .",
    "sparse.tar": "tar --format=oldgnu -S -cf $A .",
    "label.tar.gz": "tar -V 'release 1' -acf $A .",
    "pax-label.tar": "tar --format=pax -V 'release 1' -cf $A .",
    "incremental.tar": "tar -g $A.list -cf $A .",
    "each-twice.tar": "find . -print0 | tar --null -T - -cf $A",
    "appended.tar": "tar -cf $A . && rm link && echo new >link && ln -sf link top && tar -rf $A .",
    "misnamed.tar.gz": "tar --zstd -cf $A .",
    "parallel.tar.zst": "tar -I pzstd -cf $A .",
    "frames.tar.zst": "tar -c . | split -b 9000 --filter 'zstd -c' >$A",
    "padded.tgz": "(tar -cz . && head -c 999 /dev/zero) >$A",
    "a.zip": "zip -qry $A .",
    "zip64.zip": "zip -qry -fz $A .",
    "no-folders.zip": "LC_ALL=C zip -qryD $A .",
    "bzip2.zip": "zip -qry -Z bzip2 $A .",
}


@pytest.fixture(autouse=True)
def _tools():
    require(tar="tar", zip="zip", unzip="unzip", zstd="zstd", xz="xz-utils", bzip2="bzip2")


def made(tmp_path, name, command):
    dice, folders = random.Random(name), [tmp_path / "source"]
    folders[0].mkdir()
    for _ in range(30):
        path = dice.choice(folders) / dice.choice(NAMES)
        if path.exists():
            continue
        if dice.random() < 0.3:
            path.mkdir()
            folders.append(path)
        else:
            path.write_bytes(dice.randbytes(dice.choice([0, 1, 512, 5000])))
            path.chmod(dice.choice([0o644, 0o755]))
    links = "truncate -s 99K top && ln top hard && ln -s top link && ln -P link same-link"
    variables = os.environ | {"A": str(tmp_path / name)}
    subprocess.run(["sh", "-c", f"{links} && {command}"], cwd=folders[0], env=variables, check=True)
    return tmp_path / name


def content(root):
    def of(path):
        if path.is_symlink():
            return path.readlink()
        return path.is_dir() or (path.read_bytes(), path.stat().st_mode & 0o100)

    return {str(path.relative_to(root)): of(path) for path in root.rglob("*")}


def ours(archive, folder="ours"):
    (target := archive.with_name(folder)).mkdir()
    _, notes = unpack(str(archive), archive.name, str(target), 1 << 30, 1000)
    return content(target), notes


def theirs(archive):
    (target := archive.with_name("theirs")).mkdir()
    command = ["unzip", "-q"] if archive.suffix == ".zip" else ["tar", "-xf"]
    code = subprocess.run([*command, archive], cwd=target, check=False).returncode
    assert code in (0, 1)  # unzip warns with 1.
    return content(target)


@pytest.mark.parametrize("name", COMMANDS)
def test_an_archive_gives_the_files_that_its_own_tool_gives(tmp_path, name):
    archive = made(tmp_path, name, COMMANDS[name])
    # These stayed packed in an earlier release, so its programs expect the file.
    itself = {name: (archive.read_bytes(), 0o100)} if name.endswith(KEPT_TARS) else {}
    assert ours(archive) == (theirs(archive) | itself, [])


@pytest.mark.parametrize(
    ("raw", "system", "in_utf8"),
    [
        (b"lib\\util.py", 0, None),
        (b"lib\\empty\\", 0, None),
        (b"lib/back\\slash", 0, None),
        ("café".encode(), 3, None),
        (b"\xe9t\xe9", 3, None),
        (b"\xaf\xe0", 0, "пр"),
    ],
)
def test_names_in_zip_files_are_those_of_unzip(tmp_path, raw, system, in_utf8):
    member, packed = zipfile.ZipInfo("X" * len(raw)), io.BytesIO()
    member.create_system = system
    if in_utf8:
        field = struct.pack("<BI", 1, zlib.crc32(raw)) + in_utf8.encode()
        member.extra = struct.pack("<HH", 0x7075, len(field)) + field
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr(member, "")
    (tmp_path / "a.zip").write_bytes(packed.getvalue().replace(b"X" * len(raw), raw))
    assert ours(tmp_path / "a.zip")[0].keys() == theirs(tmp_path / "a.zip").keys()


@pytest.mark.parametrize("name", ["a.tar", "a.tgz", "a.tbz", "a.tar.xz", "a.tar.zst", "a.zip"])
def test_a_cut_archive_is_never_taken_for_a_whole_one(tmp_path, name):
    archive = made(tmp_path, name, COMMANDS[name])
    data, (whole, _) = archive.read_bytes(), ours(archive)
    lengths = {0, 512, 600, 1024, len(data) - 1, *random.Random(1).sample(range(len(data)), 8)}
    for length in lengths:
        archive.write_bytes(data[:length])
        try:
            outcome = ours(archive, f"cut-{length}")
        except Failure as failure:
            outcome = failure.blame, str(failure).partition(" is refused: it can't be read")[0]
        if name == "a.tar" and isinstance(outcome[0], dict):
            assert outcome[0] == whole or "may be cut" in outcome[1][0]
        else:
            assert outcome == ("version", f"the artifact {name}")


def test_a_damaged_header_is_not_the_end_of_the_archive(tmp_path):
    archive = made(tmp_path, "a.tar", "tar -cf $A link top")
    archive.write_bytes(archive.read_bytes().replace(b"top\0" + bytes(96) + b"0", b"?" * 101))
    with pytest.raises(Failure, match="at or after 'link': it is cut, damaged"):
        ours(archive)


def test_a_python_without_the_compression_is_not_the_fault_of_the_version(tmp_path, monkeypatch):
    archive = made(tmp_path, "a.tar.xz", "tar -acf $A top")
    monkeypatch.setitem(sys.modules, "lzma", None)
    with pytest.raises(Failure, match="lacks the module lzma") as raised:
        ours(archive)
    assert raised.value.blame == "unsupported"


def test_a_disk_that_fails_is_not_the_fault_of_the_version(tmp_path, monkeypatch):
    archive = made(tmp_path, "a.tar.zst", "tar -acf $A top")

    def fail(*_):
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(Path, "chmod", fail)
    with pytest.raises(OSError, match="Input/output"):
        ours(archive)
