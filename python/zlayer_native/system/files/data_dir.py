"""Default directory of all state."""

import os
import pathlib
import sys

_SYSTEM = pathlib.Path("/var/lib/zlayerd")


def default_data_dir() -> pathlib.Path:
    """Return `/var/lib/zlayerd` for root, `~/.local/share/zlayerd` for everybody else.

    An absolute `XDG_DATA_HOME` takes the place of `~/.local/share`.
    """
    if sys.platform != "win32" and os.geteuid() == 0:
        return _SYSTEM
    data_home = pathlib.Path(os.environ.get("XDG_DATA_HOME", ""))
    if data_home.is_absolute():
        return data_home / "zlayerd"
    try:
        return pathlib.Path.home() / ".local" / "share" / "zlayerd"
    except RuntimeError:  # A user without a home.
        return _SYSTEM
