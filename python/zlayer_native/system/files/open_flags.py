"""Flags of `os.open` that some systems lack; there they are zero."""

import os
import sys

if sys.platform == "win32":
    #: Without it, reads and writes convert line ends.
    BINARY = os.O_BINARY
    CLOEXEC = DIRECTORY = NOCTTY = NOFOLLOW = NONBLOCK = 0
else:
    BINARY = 0
    CLOEXEC, DIRECTORY, NOCTTY = os.O_CLOEXEC, os.O_DIRECTORY, os.O_NOCTTY
    NOFOLLOW, NONBLOCK = os.O_NOFOLLOW, os.O_NONBLOCK
