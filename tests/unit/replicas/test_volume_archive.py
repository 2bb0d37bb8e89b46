"""Archives of volumes: what they keep, what `tar` makes of them, and what is refused."""

import errno
import gzip
import io
import mmap
import os
import socket
import stat
import struct
import subprocess
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from zlayer_native.errors import Refused, VolumeInUse
from zlayer_native.replicas.storage.volume_archive import END, pack, unpack

MIB = 1 << 20


def packed(folder: Path) -> bytes:
    return b"".join(pack(folder)) + END


def unpacked(archive: bytes, folder: Path, owner: tuple[int, int] | None = None) -> Path:
    folder.mkdir(0o700)
    source = io.BytesIO(archive)
    unpack(lambda: source.read(70_001), folder, owner)
    return folder


def described(folder: Path) -> dict[str, Any]:
    found = {}
    for path in (folder, *folder.rglob("*")):
        one = path.lstat()
        content = path.readlink() if path.is_symlink() else path.is_file() and path.read_bytes()
        facts = (one.st_mode, one.st_uid, one.st_gid, one.st_nlink, int(one.st_mtime), content)
        found[str(path.relative_to(folder))] = facts
    return found


@pytest.fixture
def source(tmp_path: Path) -> Path:
    (folder := tmp_path / "source").mkdir(0o750)
    (deep := folder / ("long" * 40) / "deep").mkdir(parents=True)
    (deep / os.fsdecode(b"not \xff UTF-8\n")).write_bytes(os.urandom(MIB + 3))
    (folder / "empty").touch(0o400)
    (folder / "rows").write_text("rows")
    (folder / "same").hardlink_to(folder / "rows")
    (folder / "outside").symlink_to(tmp_path)
    (folder / "nowhere").symlink_to("nowhere")
    os.mkfifo(folder / "pipe")
    with (folder / "holes").open("wb") as file:
        file.seek(4 * MIB)
        file.write(b"x")
        file.truncate(8 * MIB)
    if os.geteuid() == 0:
        os.chown(folder / "rows", 70, 3_000_000)
    os.utime(folder / "rows", (1, 1_000))
    deep.chmod(0o2550)
    return folder


def test_a_copy_is_the_same_as_its_source(source: Path, tmp_path: Path) -> None:
    copy = unpacked(packed(source), tmp_path / "copy")
    assert described(copy) == described(source)
    assert (copy / "holes").stat().st_blocks * 512 < 2 * MIB


def test_tar_reads_an_export_and_writes_what_can_be_imported(source: Path, tmp_path: Path) -> None:
    (by_tar := tmp_path / "by tar").mkdir()
    subprocess.run(
        ["tar", "-C", by_tar, "-xp", "--numeric-owner"], input=packed(source), check=True
    )
    assert described(by_tar) == described(source)
    for form in ("gnu", "pax"):
        archive = subprocess.check_output(["tar", "-C", source, "-cS", f"--format={form}", "."])
        assert described(unpacked(archive, tmp_path / form)) == described(source)


def attributes(folder: Path) -> dict[tuple[str, str], bytes]:
    paths = (one for one in (folder, *folder.rglob("*")) if not one.is_symlink())
    return {
        (str(path.relative_to(folder)), name): os.getxattr(path, name)
        for path in paths
        for name in os.listxattr(path)
        if not name.startswith("security.")
    }


def test_extended_attributes_and_acls_are_kept(source: Path, tmp_path: Path) -> None:
    # Version 2; then the owner, user 70, the group, the mask and all others.
    entries = [(1, 6, -1), (2, 4, 70), (4, 0, -1), (16, 4, -1), (32, 0, -1)]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *one) for one in entries)
    os.setxattr(source, "system.posix_acl_default", acl)
    os.setxattr(source, "user.a=b%3D", b"")
    os.setxattr(source / "holes", "system.posix_acl_access", acl)
    os.setxattr(source / "holes", "user.sum", bytes(range(256)))
    os.setxattr(source / ("long" * 40), "user.type", "für\n".encode())
    copy = unpacked(packed(source), tmp_path / "copy")
    assert len(attributes(source)) == 5
    assert (attributes(copy), described(copy)) == (attributes(source), described(source))
    assert (copy / "holes").stat().st_blocks * 512 < 2 * MIB

    options = ["--xattrs", "--xattrs-include=*", "--warning=no-unknown-keyword"]
    (by_tar := tmp_path / "by tar").mkdir()
    subprocess.run(["tar", "-C", by_tar, "-xp", *options], input=packed(source), check=True)
    assert attributes(source).items() <= attributes(by_tar).items()
    archive = subprocess.check_output(["tar", "-C", source, "-c", *options, "."])
    assert attributes(unpacked(archive, tmp_path / "from tar")) == attributes(source)


def test_acls_pass_to_and_from_tar_as_text(source: Path, tmp_path: Path) -> None:
    # tar writes the names of user 0 and group 0, and a comment where the mask takes a right away.
    entries = [
        (1, 6, -1),
        (2, 7, 0),
        (2, 6, 54_321),
        (4, 0, -1),
        (8, 4, 0),
        (16, 6, -1),
        (32, 0, -1),
    ]
    acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.mkfifo(source / "queue")
    for name in ("rows", "queue"):
        os.setxattr(source / name, "system.posix_acl_access", acl)
    (source / "inbox").mkdir()
    os.setxattr(source / "inbox", "system.posix_acl_default", acl)
    for options in (["--acls"], ["--xattrs"], ["--acls", "--xattrs"]):
        archive = subprocess.check_output(["tar", "-C", source, "-cS", *options, "."])
        copy = unpacked(archive, tmp_path / "".join(options))
        assert (attributes(copy), described(copy)) == (attributes(source), described(source))
    (by_tar := tmp_path / "by tar").mkdir()
    extract = ["tar", "-xp", "--acls", "--xattrs", "--warning=no-unknown-keyword"]
    subprocess.run(extract, cwd=by_tar, input=packed(source), check=True)
    assert attributes(by_tar) == attributes(source)


@pytest.mark.parametrize(
    ("key", "text", "why"),
    [
        ("access", "user::rw-,user:no\\040such:rw-,mask::rw-", "has no user 'no such'"),
        ("access", "group:4294967296:rw-", "has no group '4294967296'"),
        ("default", "mask:7:rw-", "is no entry of a POSIX ACL"),
        ("access", "user:ada:rw-:70", "can't store the extended attribute"),
        ("ace", "owner@:rw::allow", "NFSv4"),
    ],
)
def test_an_acl_that_cannot_be_kept_is_refused(
    key: str, text: str, why: str, tmp_path: Path
) -> None:
    member = tarfile.TarInfo("rows")
    member.pax_headers = {f"SCHILY.acl.{key}": text}
    with pytest.raises(Refused, match=why):
        unpacked(member.tobuf(tarfile.PAX_FORMAT) + END, tmp_path / "copy")


@pytest.mark.parametrize("form", ["gnu", "oldgnu", "posix"])
def test_a_labelled_incremental_archive_is_taken_only_with_all_files(
    form: str, source: Path, tmp_path: Path
) -> None:
    def archive(*options: str) -> bytes:
        return subprocess.check_output(["tar", "-cS", "-H", form, *options, "."], cwd=source)

    (source / "Notes").touch()
    full = archive("-V", "/nightly", "-g", str(tmp_path / "levels"))
    assert described(unpacked(full, tmp_path / "full")) == described(source)
    with pytest.raises(Refused, match="is incremental, and lacks files"):
        unpacked(archive("-g", str(tmp_path / "levels")), tmp_path / "changes")


def test_no_capability_is_imported_and_no_attribute_is_lost_in_silence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def archive_with(name: str) -> bytes:
        member = tarfile.TarInfo("program")
        member.pax_headers = {f"SCHILY.xattr.{name}": "\0\0\0\2" + "\1" * 16}
        return member.tobuf(tarfile.PAX_FORMAT) + END

    for name in ("security.capability", "trusted.overlay.opaque"):
        assert name not in os.listxattr(unpacked(archive_with(name), tmp_path / name) / "program")

    def unsupported(*_: object) -> None:
        raise OSError(errno.ENOTSUP, "Operation not supported")

    monkeypatch.setattr(os, "setxattr", unsupported)
    with pytest.raises(Refused, match=r"attribute 'user\.sum' of 'program' \(Operation not supp"):
        unpacked(archive_with("user.sum"), tmp_path / "copy")


def write_through_a_mapping(folder: Path) -> Iterator[None]:
    with (folder / "a").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[0] = 1  # Only the first write to a page changes the file's times.
        yield
        mapping[0] = 2
        yield


def after_the_start(change: Callable[[Path], object]) -> Callable[[Path], Iterator[None]]:
    def steps(folder: Path) -> Iterator[None]:
        yield
        change(folder)
        yield

    return steps


@pytest.mark.parametrize(
    "change",
    [
        write_through_a_mapping,
        after_the_start(lambda folder: os.truncate(folder / "a", 3 * MIB)),
        after_the_start(lambda folder: (folder / "z").unlink()),
        after_the_start(lambda folder: (folder / "z").rename(folder / "0")),
        after_the_start(lambda folder: (folder / "new").touch()),
    ],
)
def test_a_checked_archive_of_changing_files_fails_and_is_refused_by_tar(
    tmp_path: Path, change: Callable[[Path], Iterator[None]]
) -> None:
    (folder := tmp_path / "live").mkdir()
    for name in ("a", "z"):
        (folder / name).write_bytes(b"x" * 2 * MIB)
    os.utime(folder, (0, 0))
    steps = change(folder)
    next(steps)
    assert b"".join(pack(folder, check=True)) == b"".join(pack(folder))
    chunks = pack(folder, check=True)
    written = [next(chunks), next(chunks)]
    next(steps)
    with pytest.raises(VolumeInUse, match="--live"):
        written.extend(chunks)
    listing = subprocess.run(
        ["tar", "-t"], input=b"".join(written), capture_output=True, check=False
    )
    assert listing.returncode != 0


def test_sockets_are_left_out_and_files_may_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (folder := tmp_path / "live").mkdir()
    for name in ("a", "b"):
        (folder / name).write_bytes(b"x" * 2 * MIB)
    monkeypatch.chdir(folder)
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
    chunks = pack(folder)
    first = next(chunks)
    os.truncate(folder / "a", 1)
    (folder / "b").unlink()
    copy = unpacked(first + b"".join(chunks) + END, tmp_path / "copy")
    assert [(one.name, one.stat().st_size) for one in copy.iterdir()] == [("a", 2 * MIB)]


def test_an_archive_that_is_cut_anywhere_is_refused(tmp_path: Path) -> None:
    (folder := tmp_path / "small").mkdir()
    for name in ("a", "b" * 120):
        (folder / name).write_bytes(b"x" * 700)
    whole = packed(folder)
    for size in (1, 600, *range(0, len(whole) - len(END) + 1, 256)):
        with pytest.raises(Refused, match="is cut"):
            unpacked(whole[:size], tmp_path / f"cut-{size}")


def entry(name: str, kind: bytes = tarfile.REGTYPE, **more: Any) -> bytes:
    member = tarfile.TarInfo(name)
    for key, value in {"type": kind, **more}.items():
        setattr(member, key, value)
    return member.tobuf(tarfile.PAX_FORMAT)


@pytest.mark.parametrize(
    ("archive", "why"),
    [
        (gzip.compress(bytes(range(256)) * 9, 0, mtime=0), "no tar archive"),
        (bytes(10_240), "has no entries"),
        (entry("a") + b"?" * 512, "damaged"),
        (entry("a") + bytes(512) + entry("b"), "damaged"),
        (entry("../beside"), "outside the volume"),
        (entry("/absolute"), "outside the volume"),
        (entry("a", tarfile.LNKTYPE, linkname="../beside"), "outside the volume"),
        (entry("a", tarfile.SYMTYPE, linkname="..") + entry("a/beside"), "can't be made"),
        (
            entry("a", tarfile.SYMTYPE, linkname="..")
            + entry("b", tarfile.LNKTYPE, linkname="a/beside"),
            "can't be made",
        ),
        (entry("a", tarfile.DIRTYPE) + entry("a"), "as a folder and as a file"),
        (entry("null", tarfile.CHRTYPE, devmajor=1, devminor=3), "is a device"),
        (entry("a", pax_headers={"comment": "x" * 2 * MIB}), "a header of more than"),
    ],
    ids=lambda one: one if isinstance(one, str) else "",
)
def test_a_foreign_archive_is_refused_and_writes_nothing_outside(
    tmp_path: Path, archive: bytes, why: str
) -> None:
    (beside := tmp_path / "beside").write_text("kept")
    with pytest.raises(Refused, match=why):
        unpacked(archive + END, tmp_path / "copy")
    assert (beside.read_text(), beside.stat().st_nlink) == ("kept", 1)
    assert sorted(one.name for one in tmp_path.iterdir()) == ["beside", "copy"]


def test_no_file_becomes_setuid_and_an_account_owns_all(tmp_path: Path) -> None:
    owner = (70, 71) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    copy = unpacked(entry("bin/su", mode=0o6755) + END, tmp_path / "copy", owner)
    assert stat.S_IMODE((copy / "bin/su").stat().st_mode) == 0o755
    assert {facts[1:3] for facts in described(copy).values()} == {owner}
    assert stat.S_IMODE(copy.stat().st_mode) == 0o700
