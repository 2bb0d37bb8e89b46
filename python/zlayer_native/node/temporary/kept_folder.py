"""The folder of `zlayerd dev --data-dir`, which keeps a cluster between runs."""

import fcntl
import json
import os
from pathlib import Path
from typing import TextIO

from zlayer_native.errors import ConfigError
from zlayer_native.system.files import presence
from zlayer_native.system.files.private_files import read_private, write_private

#: This file marks a folder as belonging to `zlayerd dev`. It is locked while a cluster runs in the
#: folder.
_LOCK = "dev.lock"
#: The ports of the last run, by purpose.
_PORTS = "ports.json"


def claim(path: Path) -> TextIO:
    """Create the folder, or reopen that of an earlier run; return its locked file.

    Raises:
        ConfigError: the folder holds other files, is another user's, or is in use.
    """
    try:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
        if path.stat().st_uid != os.geteuid():
            raise ConfigError(f"--data-dir {path} belongs to another user: name a new folder")
        if not presence.exists(path / _LOCK) and any(path.iterdir()):
            raise ConfigError(
                f"--data-dir {path} has files that are not from `zlayerd dev`: name a new or empty"
                " folder"
            )
        path.chmod(0o700)
        lock = (path / _LOCK).open("a")
        # The folder may be inside a project, and its keys must reach neither git nor an artifact.
        (path / ".gitignore").write_text("*\n")
    except FileExistsError:
        raise ConfigError(f"--data-dir {path} is not a folder") from None
    except OSError as error:
        raise ConfigError(f"--data-dir {path} can't be used: {error.strerror}") from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        lock.close()
        raise ConfigError(
            f"--data-dir {path} is in use by another `zlayerd dev`: stop that one, or name another"
            " folder"
        ) from None
    return lock


def read_ports(path: Path) -> dict[str, int]:
    """Return the ports of the last run; none if the file is missing or damaged."""
    if not presence.exists(path / _PORTS):
        return {}
    try:
        return {name: int(port) for name, port in json.loads(read_private(path / _PORTS)).items()}
    except ValueError, TypeError, AttributeError:
        return {}


def write_ports(path: Path, ports: dict[str, int]) -> None:
    """Record the ports for the next run."""
    write_private(path / _PORTS, json.dumps(ports).encode())
