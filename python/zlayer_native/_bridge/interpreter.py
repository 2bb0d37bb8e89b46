"""Rejects subinterpreters, before the core is loaded."""

import _interpreters

if _interpreters.get_current()[0] != _interpreters.get_main()[0]:
    raise ImportError(
        "zlayer_native works only in a process's main interpreter. With mod_wsgi, set"
        " `WSGIApplicationGroup %{GLOBAL}` for this application; elsewhere, import it in the main"
        " interpreter or use a separate process instead of a subinterpreter"
    )
