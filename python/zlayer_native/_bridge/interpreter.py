"""Rejects subinterpreters, before the core is loaded."""

from __future__ import annotations

import importlib
from typing import Any


def _is_main() -> bool:
    interpreters: Any
    try:
        interpreters = importlib.import_module("_interpreters")
    except ImportError:  # Before CPython 3.13.
        try:
            interpreters = importlib.import_module("_xxsubinterpreters")
        except ImportError:  # Not CPython.
            return True
    return bool(_id(interpreters.get_current()) == _id(interpreters.get_main()))


def _id(interpreter: Any) -> Any:
    """Return the interpreter's id. CPython 3.13 returns it as the first item of a tuple."""
    return interpreter[0] if isinstance(interpreter, tuple) else interpreter


if not _is_main():
    raise ImportError(
        "zlayer_native works only in a process's main interpreter. With mod_wsgi, set"
        " `WSGIApplicationGroup %{GLOBAL}` for this application; elsewhere, import it in the main"
        " interpreter or use a separate process instead of a subinterpreter"
    )
