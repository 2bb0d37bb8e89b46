"""Whether the kernel has what the guard of replicas needs."""

from __future__ import annotations

import errno
import os

#: Number of the system call, the same on all processors.
_SYS_PIDFD_OPEN = 434
#: What an old kernel answers, and what seccomp profiles answer for a call that they don't know.
_REFUSALS = frozenset({errno.ENOSYS, errno.EPERM, errno.EACCES})


def why_no_pidfd() -> str:
    """Return why this process can't call `pidfd_open`, and the way out; empty if it can."""
    try:
        os.close(_open_pidfd(os.getpid()))
    except OSError as error:
        if error.errno in _REFUSALS:
            return (
                f"pidfd_open fails on Linux {os.uname().release} ({error.strerror}): use Linux 5.3"
                " or newer, and in a container or sandbox a seccomp profile that allows the call"
            )
    return ""


def _open_pidfd(pid: int) -> int:
    """As `os.pidfd_open`, which a Python built for an old libc lacks, such as conda-forge's."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    import ctypes

    descriptor = int(ctypes.CDLL(None, use_errno=True).syscall(_SYS_PIDFD_OPEN, pid, 0))
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor
