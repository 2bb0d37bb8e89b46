"""The Python interpreter that a helper process is started with."""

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

    Where Python is embedded (uWSGI) or frozen, `sys.executable` is the host program, and starting
    it would run that program again. A value set with `multiprocessing.set_executable` is trusted.

    Raises:
        ZLayerError: no interpreter is found; the message says how to set one.
    """
    spawn: Any = sys.modules.get("multiprocessing.spawn")  # Loaded if an executable was set.
    named = os.fsdecode((spawn and spawn.get_executable()) or "")
    executable = sys.executable or ""
    if named and named != executable:
        return named
    for path in (executable, *_likely_interpreters()):
        if path and _PYTHON.fullmatch(Path(path).name) and os.access(path, os.X_OK):
            return path
    raise ZLayerError(
        f"no Python interpreter was found for a helper process: sys.executable is {executable!r};"
        " set one with multiprocessing.set_executable()"
    )


def _likely_interpreters() -> Iterator[str]:
    """Yield the likely paths of this version's interpreter, the environment's first."""
    version = f"python{sys.version_info.major}.{sys.version_info.minor}"
    for prefix in dict.fromkeys((sys.exec_prefix, sys.base_exec_prefix)):
        for name in (version, "python3", "python"):
            yield str(Path(prefix) / "bin" / name)
