"""Version of the layout of a folder with an identity or a CA.

The file `format` holds the version, which is 1 if the file is missing. A release that changes the
layout writes that file first, so that an older release leaves the folder alone after a downgrade.
"""

from pathlib import Path

from zlayer_native.errors import IdentityError
from zlayer_native.system.files import private_files as files

#: The layout that this version reads and writes.
FORMAT = 1

_NAME = "format"
#: Maximum characters of the file to quote in an error.
_SHOWN_MAX = 20


def check_format(folder: Path) -> None:
    """Reject a folder with a different layout version, before anything in it is read or changed.

    Raises:
        IdentityError: the version differs, or the file `format` can't be read.
    """
    path = folder / _NAME
    if not files.exists(path):
        return
    version = files.read_public(path).decode(errors="replace").strip()
    if version != str(FORMAT):
        raise IdentityError(
            f"{folder} has format {version[:_SHOWN_MAX]!r}, and this version of zlayer-native reads"
            f" format {FORMAT}: run the version that wrote it"
        )
