"""The Python for requirements that name none. It does not change with the daemon's."""

import contextlib
import functools
import json
import os
import re
import stat
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from zlayer_native.replicas.inherited import daemon_python, linked_python
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.workdir import cache_folder
from zlayer_native.system.files import presence
from zlayer_native.system.files.state_files import read_state
from zlayer_native.system.log import get_logger

#: Records the choice in the guard's folder, so that it outlives the daemon's installation.
_RECORD = "default-python.json"
_START_SECS = 30

_log = get_logger(__name__)


class Python(NamedTuple):
    """An interpreter's resolved path, and its `sys.version`."""

    path: str
    version: str


def default_python(folder: Path) -> Python:
    """Return the default interpreter for `requirements`, and record it at its first use. Blocks.

    Args:
        folder: the guard's folder.

    Raises:
        OSError: the record can't be read or written.
        Failure: the interpreter does not start.
    """
    record = folder / _RECORD
    recorded: str | None = read_state(record, str)
    if linked := linked_python():
        path = os.path.realpath(linked)
    elif recorded and presence.is_file(Path(recorded)):
        path = recorded
    else:
        path = _first_choice(folder)
    if path != recorded:
        record.touch(0o600)
        record.write_text(json.dumps(path))
        if recorded:
            _log.warning("the default Python of requirements has changed", old=recorded, new=path)
    return Python(path, sys.version if path == daemon_python() else _version_of(path))


def _first_choice(folder: Path) -> str:
    """Return the daemon's Python, unless 0.6.0, which keeps no record, has used another."""
    environments = presence.matching(cache_folder(folder) / "entries", "*")
    used = Counter(os.path.realpath(entry / "venv/bin/python") for entry in sorted(environments))
    trusted = [path for path, _ in used.most_common() if _is_trusted(Path(path))]
    return trusted[0] if trusted and daemon_python() not in trusted else daemon_python()


def _is_trusted(python: Path) -> bool:
    """Whether this is a Python that no other account can change.

    A package's build can point its environment anywhere.
    """

    def is_protected(path: Path) -> bool:
        status = path.stat()
        is_shared = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
        is_sticky = stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_ISVTX
        return status.st_uid in (0, os.geteuid()) and bool(is_sticky or not is_shared)

    with contextlib.suppress(OSError):
        is_python = re.fullmatch(r"python3[.0-9]*", python.name) and os.access(python, os.X_OK)
        return bool(is_python) and all(map(is_protected, (python, *python.parents)))
    return False


@functools.cache
def _version_of(python: str) -> str:
    command = [python, "-ISc", "import sys; sys.stdout.write(sys.version)"]
    try:
        return subprocess.check_output(command, text=True, timeout=_START_SECS)  # noqa: S603
    except OSError, subprocess.SubprocessError:
        raise Failure(f"the node's default Python, {python}, does not start", "node") from None
