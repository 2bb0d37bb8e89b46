"""Packs files as a tar archive, although they may grow, shrink or vanish while being read."""

import contextlib
import errno
import json
import os
import stat
import sys
import tarfile
from collections.abc import Container, Iterator, Mapping
from typing import BinaryIO

from zlayer_native.errors import Refused
from zlayer_native.system.archives.left_out import SHRANK, LeftOut, skip_reason
from zlayer_native.system.archives.listing import Excludes, Item, entries
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.open_flags import NOCTTY, NONBLOCK

CHUNK_BYTES = 512 << 10
END = bytes(2 * tarfile.BLOCKSIZE)
#: Stored as the owner's name, to mark a file that a task left unchanged from its artifact.
UNCHANGED = "zlayer:unchanged"
#: Prefix of the list of omitted files. The list follows the end of the archive, where tar does not
#: read.
LEFT_OUT_MARK = b"zlayer left out "
#: Exit code of a packing program that has left files out and listed them. tar itself never uses
#: this code.
LISTED_EXIT_CODE = 3
#: Maximum names in that list, and maximum characters of a name or a reason.
_LISTED_MAX, _CHARACTERS_MAX = 200, 4096


def pack(
    root: Folder,
    items: Mapping[str, Item],
    left_out: LeftOut,
    prefix: str = "",
    unchanged: Container[str] = (),
) -> Iterator[bytes]:
    """Yield the archive of these entries, without its end.

    A file has the size that it had when it was opened. One that can't be opened is added to
    `left_out`. So is one that becomes shorter after its header was written, with the reason
    `SHRANK`: it is padded with zeros, and the reader has to delete it.
    """
    for name, item in items.items():
        member = tarfile.TarInfo("/".join(filter(None, (prefix, name))) or ".")
        member.mode, member.mtime = item.mode & 0o777, item.mtime
        if stat.S_ISREG(item.mode):
            member.uname = UNCHANGED if name in unchanged else ""
            yield from _pack_file(root, name, item, member, left_out)
            continue
        if stat.S_ISDIR(item.mode):  # A folder that is read-only could not be moved or deleted.
            member.type, member.mode = tarfile.DIRTYPE, member.mode | 0o700
        else:
            member.type, member.linkname = tarfile.SYMTYPE, item.target
        yield member.tobuf(tarfile.GNU_FORMAT)


def _pack_file(
    root: Folder, name: str, item: Item, member: tarfile.TarInfo, left_out: LeftOut
) -> Iterator[bytes]:
    with contextlib.ExitStack() as opened:
        try:
            file = opened.enter_context(_open(root, item.real))
            size = os.fstat(file.fileno()).st_size
            chunk = file.read(CHUNK_BYTES)
        except OSError as error:
            left_out[name] = skip_reason(error)
            return
        member.size = len(chunk) if len(chunk) < CHUNK_BYTES else max(size, len(chunk))
        yield member.tobuf(tarfile.GNU_FORMAT) + chunk
        remaining = member.size - len(chunk)
        while remaining:
            chunk = b""
            with contextlib.suppress(OSError):
                chunk = b"" if name in left_out else file.read(min(remaining, CHUNK_BYTES))
            if not chunk:
                left_out[name] = SHRANK
                chunk = bytes(min(remaining, CHUNK_BYTES))
            remaining -= len(chunk)
            yield chunk
        yield bytes(-member.size % tarfile.BLOCKSIZE)


def _open(root: Folder, real: str) -> BinaryIO:
    """Open a regular file. `Folder.read` needs this process's /proc, which an image lacks."""
    descriptor = root.open(real, os.O_RDONLY | NONBLOCK | NOCTTY)
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise OSError(errno.EINVAL, "it was replaced before it was read")
    return os.fdopen(descriptor, "rb")


def end(left_out: Mapping[str, str], prefix: str = "") -> bytes:
    """Return the end of an archive, followed by the list of what was left out of it."""
    if not left_out:
        return END
    ordered = sorted(left_out.items(), key=lambda item: item[1] != SHRANK)
    count = max(_LISTED_MAX, sum(reason == SHRANK for reason in left_out.values()))
    listed = {
        "/".join(filter(None, (prefix, name)))[:_CHARACTERS_MAX]: reason[:_CHARACTERS_MAX]
        for name, reason in ordered[:count]
    }
    if len(ordered) > count:
        listed[f"{len(ordered) - count} further files"] = "they are too many to name"
    text = LEFT_OUT_MARK + json.dumps(listed).encode() + b"\0"
    return END + text + bytes(-len(text) % tarfile.BLOCKSIZE)


def is_same_file(folder: Folder, other: Folder, name: str) -> bool:
    """Whether both folders have a regular file of this name, with the same bytes."""
    with contextlib.suppress(OSError), _open(folder, name) as ours, _open(other, name) as theirs:
        if os.fstat(ours.fileno()).st_size == os.fstat(theirs.fileno()).st_size:
            while (chunk := ours.read(CHUNK_BYTES)) == theirs.read(CHUNK_BYTES):
                if not chunk:
                    return True
    return False


def write_copy(root: Folder, real: str, excludes: Excludes) -> int:
    """Write the archive of the file or folder `real` to standard output; return an exit code."""
    left_out: LeftOut = {}
    top = real.rpartition("/")[2] or "data"
    try:
        items = entries(root, {"": real}, left_out, excludes)
        sys.stdout.buffer.writelines(pack(root, items, left_out, top))
        sys.stdout.buffer.write(end(left_out, top))
        sys.stdout.flush()
    except (Refused, BrokenPipeError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return LISTED_EXIT_CODE if left_out else 0
