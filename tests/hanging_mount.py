"""A real FUSE mount that can stop answering, as a network file system does when its server is gone.

    with HangingMount(tmp_path) as mount:
        (mount.source / "home").mkdir()    # `source` never hangs
        mount.hang()                       # from here on, any use of `mount.path` blocks
        mount.resume()

A child process serves it. That unmounts it and ends when its input closes, and so at the latest
with the test's process. Calls that still wait then fail, so nothing stays blocked.
"""

import ctypes
import errno
import os
import select
import signal
import struct
import subprocess
import sys
from pathlib import Path
from typing import Self

#: From linux/fuse.h, protocol 7.26.
_LOOKUP, _GETATTR, _SETATTR, _READLINK, _MKDIR, _UNLINK, _RMDIR, _OPEN = 1, 3, 4, 5, 9, 10, 11, 14
_READ, _WRITE, _STATFS, _RELEASE, _INIT, _OPENDIR, _READDIR = 15, 16, 17, 18, 26, 27, 28
_RELEASEDIR, _CREATE = 29, 35
_WITHOUT_ANSWER = (2, 36, 42)
_SET_MODE, _SET_SIZE, _PARALLEL_DIROPS = 1, 8, 1 << 18
_REQUEST, _ANSWER = struct.Struct("IIQQIIII"), struct.Struct("IiQ")
_MNT_DETACH = 2


class HangingMount:
    """Shows the folder `source` at `path`, both made below `root`. Skips the test without FUSE."""

    def __init__(self, root: Path) -> None:
        self.source, self.path = root / "exported", root / "mounted"

    def __enter__(self) -> Self:
        import pytest  # The server does without it.

        for folder in (self.source, self.path):
            folder.mkdir(parents=True)
        self._server = subprocess.Popen(
            [sys.executable, "-I", "-S", __file__, self.source, self.path],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        if (answer := self._answer()) != "ok":
            self.__exit__()
            assert answer, "the server of the mount has failed"
            pytest.skip(f"needs root and /dev/fuse: {answer}")
        # No kill ends the wait for a flush. The kernel asks for one at each close, until it has
        # learnt that this server has none.
        (self.path / "first").touch()
        (self.path / "first").unlink()  # This also waits for the file's release.
        return self

    def __exit__(self, *_: object) -> None:
        self._server.communicate("end\n")

    def hang(self, *, is_killable: bool = True) -> None:
        """Stops answering. SIGKILL ends a process that waits, as on NFS, only if `is_killable`."""
        self._tell("ignore" if is_killable else "hold")

    def resume(self) -> None:
        """Answers again, also the calls that have waited."""
        self._tell("answer")

    def held(self) -> int:
        """Returns the number of calls that wait, and that no kill ends."""
        print("count", file=self._server.stdin, flush=True)
        return int(self._answer())

    def _tell(self, mode: str) -> None:
        print(mode, file=self._server.stdin, flush=True)
        assert self._answer() == "ok"

    def _answer(self) -> str:
        assert self._server.stdout is not None
        return str(self._server.stdout.readline().strip())


class _Files:
    """Answers the kernel from a folder. No name or attribute is cached, so each use asks again."""

    def __init__(self, source: Path) -> None:
        #: By the kernel's node id; that of the root is 1.
        self._paths = [Path(), source]

    def answer(self, request: bytes) -> bytes | None:
        _, code, unique, node, uid, gid, _, _ = _REQUEST.unpack_from(request)
        if code in _WITHOUT_ANSWER:
            return None
        try:
            body = self._body(code, self._paths[node], request[_REQUEST.size :], (uid, gid))
        except OSError as error:
            return _ANSWER.pack(_ANSWER.size, -(error.errno or errno.EIO), unique)
        return _ANSWER.pack(_ANSWER.size + len(body), 0, unique) + body

    def _body(self, code: int, path: Path, data: bytes, owner: tuple[int, int]) -> bytes:
        def named(offset: int = 0) -> Path:
            return path / os.fsdecode(data[offset:].partition(b"\0")[0])

        def mode(offset: int) -> int:
            return int(struct.unpack_from("I", data, offset)[0] & 0o7777)

        def make(new: Path) -> bytes:
            new.mkdir(mode(0)) if code == _MKDIR else new.touch(mode(4))
            os.chown(new, *owner)
            return self._entry(new)

        def change() -> None:
            which, size = struct.unpack_from("I12xQ", data)
            if which & _SET_MODE:
                path.chmod(mode(68))
            if which & _SET_SIZE:
                os.truncate(path, size)

        def transfer() -> bytes:
            offset, size = struct.unpack_from("8xQI", data)
            if code == _READDIR:
                return _listing(path, offset)
            with path.open("rb" if code == _READ else "r+b") as file:
                file.seek(offset)
                return file.read(size) if code == _READ else struct.pack("Q", file.write(data[40:]))

        if code == _SETATTR:
            change()
        for codes, handler in (
            ([_INIT], lambda: struct.pack("IIIIHHI40x", 7, 26, 0, _PARALLEL_DIROPS, 0, 0, 4096)),
            ([_LOOKUP], lambda: self._entry(named())),
            ([_GETATTR, _SETATTR], lambda: bytes(16) + _attributes(path)),
            ([_READLINK], lambda: bytes(path.readlink())),
            ([_MKDIR], lambda: make(named(8))),
            ([_CREATE], lambda: make(named(16)) + bytes(16)),
            ([_UNLINK], lambda: named().unlink()),
            ([_RMDIR], lambda: named().rmdir()),
            ([_OPEN, _OPENDIR], lambda: bytes(16)),
            ([_READ, _WRITE, _READDIR], transfer),
            ([_STATFS], lambda: bytes(80)),
            ([_RELEASE, _RELEASEDIR], bytes),
        ):
            if code in codes:
                return handler() or b""
        raise OSError(errno.ENOSYS, "not supported")

    def _entry(self, path: Path) -> bytes:
        attributes = _attributes(path)
        if path not in self._paths:
            self._paths.append(path)
        return struct.pack("Q32x", self._paths.index(path)) + attributes


def _attributes(path: Path) -> bytes:
    mode, inode, _, links, uid, gid, size, *times = path.lstat()
    return struct.pack("6Q12x4I12x", inode, size, size // 512, *times, mode, links, uid, gid)


def _listing(folder: Path, offset: int) -> bytes:
    """Returns the entry at this offset, or nothing at the end."""
    for path in sorted(folder.iterdir())[offset:]:
        name = os.fsencode(path.name)
        head = struct.pack("QQII", path.lstat().st_ino, offset + 1, len(name), 0)
        return head + name + bytes(-len(name) % 8)
    return b""


def _serve(device: int, files: _Files) -> None:
    """The kernel lets a process be killed until its request has been read."""
    mode, held = b"answer", list[bytes]()
    while mode not in (b"", b"end"):
        try:
            while held and mode == b"answer":
                if answer := files.answer(held.pop(0)):
                    os.write(device, answer)
            if 0 in select.select([0] if mode == b"ignore" else [0, device], [], [])[0]:
                told = os.read(0, 64).strip()
                mode = mode if told == b"count" else told
                calls = sum(_REQUEST.unpack_from(call)[1] not in _WITHOUT_ANSWER for call in held)
                os.write(1, b"%d\n" % calls if told == b"count" else b"ok\n")
            else:
                held.append(os.read(device, 1 << 17))
        except FileNotFoundError, BlockingIOError:  # The caller was killed meanwhile.
            continue


def _main(source: str, target: str) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    os.umask(0)
    try:
        device = os.open("/dev/fuse", os.O_RDWR | os.O_NONBLOCK)
        options = f"fd={device},rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions"
        if libc.mount(b"hanging", os.fsencode(target), b"fuse", 0, options.encode()):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    except OSError as error:
        os.write(1, f"{error}\n".encode())
        return
    try:
        os.write(1, b"ok\n")
        _serve(device, _Files(Path(source)))
    finally:
        os.close(device)
        libc.umount2(os.fsencode(target), _MNT_DETACH)


if __name__ == "__main__":
    _main(*sys.argv[1:])
