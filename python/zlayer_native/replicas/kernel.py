"""Checks whether the kernel supports what the guard needs."""

import errno
import os

from zlayer_native._bridge import syscalls

#: The errors from an old kernel, and from seccomp profiles that don't know a system call.
_REFUSALS = frozenset({errno.ENOSYS, errno.EPERM, errno.EACCES})


def why_no_pidfd() -> str:
    """Return why this process can't call `pidfd_open`, with a remedy; empty if it can."""
    try:
        os.close(syscalls.pidfd_open(os.getpid()))
    except OSError as error:
        if error.errno in _REFUSALS:
            return (
                f"pidfd_open fails on Linux {os.uname().release} ({error.strerror}): use Linux 5.3"
                " or newer, and in a container or sandbox a seccomp profile that allows the call"
            )
    return ""
