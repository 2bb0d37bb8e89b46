"""Version of the layout of a folder with an identity or a CA.

A file `format` in the folder has its number; without one it is 1. A version that changes the layout
writes that file first, so that an older one leaves the folder alone after a downgrade.
"""

from __future__ import annotations

from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import private_files as files

#: The layout that this version reads and writes.
FORMAT = 1

_NAME = "format"
#: Characters of the file that a message repeats.
_SHOWN_MAX = 20


def check_format(folder: Path) -> None:
    """Refuse a folder of another layout, before anything in it is read or changed.

    Raises:
        IdentityError: it has another format, or the file that says so can't be read.
    """
    path = folder / _NAME
    if not files.exists(path):
        return
    found = files.read_public(path).decode(errors="replace").strip()
    if found != str(FORMAT):
        raise IdentityError(
            f"{folder} has format {found[:_SHOWN_MAX]!r}, and this version of zlayer-native reads"
            f" format {FORMAT}: run the version that wrote it"
        )
