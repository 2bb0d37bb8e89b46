"""The Python interpreter that a helper process is started with."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from zlayer_native.errors import ZLayerError

#: Names of programs that take `-c CODE` as Python does.
_PYTHON = re.compile(r"(python|pypy)[0-9.]*t?d?(\.exe)?", re.IGNORECASE)


def find_interpreter() -> str:
    """Return the path of the Python interpreter that this process runs.

    `sys.executable` is that of another program where Python is embedded (uWSGI) or frozen: to start
    that program would run it again. What was set by `multiprocessing.set_executable` is believed.

    Raises:
        ZLayerError: none is found; with the way to name one.
    """
    spawn: Any = sys.modules.get("multiprocessing.spawn")  # Loaded by those who name one.
    named = os.fsdecode((spawn and spawn.get_executable()) or "")
    own = sys.executable or ""
    if named and named != own:
        return named
    for path in (own, *_installed()):
        if path and _PYTHON.fullmatch(Path(path).name) and os.access(path, os.X_OK):
            return path
    raise ZLayerError(
        f"no Python interpreter was found for a helper process: sys.executable is {own!r}; set one"
        " with multiprocessing.set_executable()"
    )


def _installed() -> Iterator[str]:
    """Yield where an interpreter of this version is installed, that of the environment first."""
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for prefix in dict.fromkeys((sys.exec_prefix, sys.base_exec_prefix)):
        for name in (version, "python3", "python"):
            yield str(Path(prefix) / "bin" / name)
