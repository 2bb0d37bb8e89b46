"""Identifies a file of declarations, so that a later `apply` can tell what was removed from it."""

import hashlib
import os
import platform
from pathlib import Path

from zlayer_native.model.text import text

#: Characters of a file's name that are kept; a source has at most 200.
_NAME_MAX = 150


def folder_id(folder: Path) -> str:
    """Return a short hash of a folder's location in its git work tree, or else on this machine.

    Clones of a repository get the same hash if their top folders have the same name.
    """
    folder = folder.resolve()
    top = next(
        (parent for parent in (folder, *folder.parents) if os.path.lexists(parent / ".git")), None
    )
    place = (top.name, *folder.relative_to(top).parts) if top else (platform.node(), *folder.parts)
    return hashlib.sha256(os.fsencode("\0".join(place))).hexdigest()[:16]


def source_of(file: Path) -> str:
    """Return `FOLDER/FILE`, which the cluster stores with the file's declarations."""
    return f"{folder_id(file.parent)}/{text.plain(file.name)[:_NAME_MAX]}"
