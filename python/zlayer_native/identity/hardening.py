"""Hardening of a process that holds keys: no core dumps, no debugger of the same user."""

import ctypes
import resource

#: From linux/prctl.h.
_PR_SET_DUMPABLE = 4


def forbid_core_dumps(*, keep_hard_limit: bool = False) -> bool:
    """Make this process leave no core dump and refuse a debugger of the same user.

    Args:
        keep_hard_limit: let child processes enable core dumps again.

    Returns:
        False if debuggers could not be blocked (not Linux). Core dumps are disabled either way.
    """
    hard = resource.getrlimit(resource.RLIMIT_CORE)[1] if keep_hard_limit else 0
    resource.setrlimit(resource.RLIMIT_CORE, (0, hard))
    try:
        return bool(ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0) == 0)
    except OSError, AttributeError:
        return False
