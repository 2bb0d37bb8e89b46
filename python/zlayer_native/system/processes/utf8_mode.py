"""Makes a daemon encode text as the core and the guard do, whatever the locale.

With `PYTHONUTF8=0` and a locale such as Latin-1, Python would otherwise check one path, and the
guard would enter another.
"""

import os
import sys

#: `OPTION` is an `-X` option of the interpreter. It shows that we have set `VARIABLE`, and the user
#: has not.
OPTION, VARIABLE = "zlayer_utf8", "PYTHONUTF8"


def enter() -> None:
    """Start this process again in UTF-8 mode if it has another encoding. Its helpers inherit it."""
    if sys.getfilesystemencoding() != "utf-8" and not was_entered():
        command = [sys.executable, "-Xutf8", f"-X{OPTION}", *sys.orig_argv[1:]]
        os.execve(sys.executable, command, {**os.environ, VARIABLE: "1"})  # noqa: S606 - itself


def was_entered() -> bool:
    """Return whether `enter` has started this process."""
    return OPTION in sys._xoptions
