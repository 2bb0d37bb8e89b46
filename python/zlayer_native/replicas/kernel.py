"""Whether the kernel has what the guard of replicas needs."""

from __future__ import annotations

import errno
import os

from zlayer_native._bridge import syscalls

#: What an old kernel answers, and what seccomp profiles answer for a call that they don't know.
_REFUSALS = frozenset({errno.ENOSYS, errno.EPERM, errno.EACCES})


def why_no_pidfd() -> str:
    """Return why this process can't call `pidfd_open`, and the way out; empty if it can."""
    try:
        os.close(syscalls.pidfd_open(os.getpid()))
    except OSError as error:
        if error.errno in _REFUSALS:
            return (
                f"pidfd_open fails on Linux {os.uname().release} ({error.strerror}): use Linux 5.3"
                " or newer, and in a container or sandbox a seccomp profile that allows the call"
            )
    return ""
