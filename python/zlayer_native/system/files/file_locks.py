"""Linux's open file description (OFD) locks on ranges of a file.

Unlike a POSIX record lock, such a lock survives when the program reads or copies the file, and it
also excludes another descriptor of the same process. The two kinds conflict with each other.
"""

import fcntl
import os
import struct

#: `struct flock` of fcntl(2) on Linux: type, whence, start, length, pid, with native alignment.
_FLOCK = "hhqqi"

#: Not every build of Python has these constants of Linux.
_F_OFD_GETLK, _F_OFD_SETLK = 36, 37


def set_lock(descriptor: int, kind: int, start: int = 0, length: int = 0) -> None:
    """Lock or unlock a range, by default the whole file, with one of `fcntl`'s `F_…LCK`.

    Raises:
        OSError: the range is locked (`EAGAIN` or `EACCES`), or the file system has no locks.
    """
    fcntl.fcntl(descriptor, _F_OFD_SETLK, struct.pack(_FLOCK, kind, os.SEEK_SET, start, length, 0))


def holder_of(descriptor: int, start: int = 0, length: int = 0) -> int | None:
    """Return who else has locked a range: a process id, or -1 if unknown; None if nobody has."""
    query = struct.pack(_FLOCK, fcntl.F_WRLCK, os.SEEK_SET, start, length, 0)
    kind, _, _, _, pid = struct.unpack(_FLOCK, fcntl.fcntl(descriptor, _F_OFD_GETLK, query))
    return None if kind == fcntl.F_UNLCK else int(pid)
