"""The soft resource limits that a daemon was started with. Its replicas get those, not its own."""

import resource
from collections.abc import Mapping

#: The limits that a daemon changes for itself.
_CHANGED = {"core": resource.RLIMIT_CORE, "nofile": resource.RLIMIT_NOFILE}

_at_start: dict[str, int] = {}


def remember() -> None:
    """Record the limits before the daemon changes them. A second call does nothing."""
    for name, kind in _CHANGED.items():
        soft, _ = resource.getrlimit(kind)
        _at_start.setdefault(name, -1 if soft == resource.RLIM_INFINITY else soft)


def at_start() -> Mapping[str, int]:
    """Return the recorded limits by name; -1 means unlimited."""
    return _at_start
