"""Finds the copies of artifacts that 0.6.0 has made, which have no record and no manifest."""

import os
from pathlib import Path
from typing import NamedTuple

from zlayer_native.replicas.workdir import cache_folder
from zlayer_native.system.files import presence
lazy from zlayer_native.replicas.preparing.cache import Cache


class Untracked(NamedTuple):
    """A replica's copy of its artifact."""

    path: str
    uid: int
    #: The folders in the cache from which it may have been made.
    originals: list[str]


def find_untracked(folder: Path, fence: int) -> Untracked | None:
    """Return the copy that a replica has in the cache, if any. `folder` is the guard's."""
    root = Path(os.path.realpath(cache_folder(folder)))
    found = presence.matching(root / "replicas", f"{fence}.{'[0-9a-f]' * 16}")
    if (copy := next(filter(presence.is_dir, found), None)) is None:
        return None
    # A replica claims its unpacked artifact first. A build or installation has a `source`.
    entries = Cache(root, 0).claimed_by(fence)
    if not entries:
        return None
    own = "source/source" if presence.lexists(entries[0] / "source") else "source"
    if presence.lexists(copy / own):
        copy /= "source"
    originals = [entries[0], *(entry / "source" for entry in entries[1:])]
    return Untracked(str(copy), copy.lstat().st_uid, [*map(str, originals)])
