"""Adds the targets of a checkpoint's links, such as `last.ckpt`, to the checkpoint.

Only targets within the task's folder count. A link is stored as a link, because the program will
replace it as one.
"""

from __future__ import annotations

import contextlib
import posixpath
import stat
from collections.abc import Mapping
from pathlib import PurePosixPath

from zlayer_native.system.archives import listing
from zlayer_native.system.archives.left_out import LeftOut
from zlayer_native.system.files.folders import Folder, LinkRefused


def entries_with_targets(
    root: Folder, names: Mapping[str, str], left_out: LeftOut, seen_as: str | None
) -> dict[str, listing.Item]:
    """List names as `listing.entries` does, plus everything that their links lead to.

    `seen_as` is the path of `root` for a task in an image.
    """
    found: dict[str, listing.Item] = {}
    goals: dict[str, str] = {}
    while names:
        skipped: LeftOut = {}
        new = {a: b for a, b in listing.entries(root, names, skipped).items() if a not in found}
        found |= new
        left_out |= {name: why for name, why in skipped.items() if name not in goals}
        links = [name for name, one in new.items() if stat.S_ISLNK(one.mode)]
        wanted: dict[str, str] = {}
        for name in [*links, *(name for name in skipped if name not in goals)]:
            try:
                link = _read_link(root, name)
                goal = _goal(root, link, seen_as)
                is_file = stat.S_ISREG(root.status(goal).st_mode)
            except LinkRefused:
                if name in new:
                    target = found.pop(name).target
                    left_out[name] = f"it is a link to {target}, which leads outside or in a circle"
                continue
            except OSError:  # It is not a link, or is dangling.
                continue
            if not goal:
                continue
            goals[name] = goal
            left_out.pop(name, None)
            if is_file and link.real != name:
                # It is below another link, which the next folder may lack: store a copy instead.
                found.pop(name, None)
                wanted[name] = goal
            else:
                found[name], wanted[goal] = link, goal
        names = {name: real for name, real in wanted.items() if name not in found}
    for name, goal in goals.items():
        if name in found and (link := found[name]).target:
            above = posixpath.dirname(name)
            # The next attempt has another folder without the unstored links, so point straight at
            # the target.
            if posixpath.normpath(posixpath.join(above, link.target)) not in found:
                found[name] = link._replace(target=posixpath.relpath(f"/{goal}", f"/{above}"))
    return found


def _read_link(root: Folder, name: str) -> listing.Item:
    above, base = posixpath.split(name)
    real = posixpath.join(root.resolve(above), base)
    status = root.status(real)
    return listing.Item(real, status.st_mode, 0, int(status.st_mtime), root.target(real))


def _goal(root: Folder, link: listing.Item, seen_as: str | None) -> str:
    """Return the name that a link finally leads to. Raises like `Folder.resolve`."""
    target = PurePosixPath(link.target)
    if seen_as is not None and target.is_relative_to(seen_as):
        return root.resolve(str(target.relative_to(seen_as)))
    return root.resolve(link.real)


def targets(root: Folder) -> set[str]:
    """Return the names that the links of an unpacked checkpoint lead to."""
    found = set()
    for entry in root.walk():
        if stat.S_ISLNK(entry.status.st_mode):
            with contextlib.suppress(OSError):
                goal = root.resolve(entry.name)
                root.status(goal)
                found.add(goal)
    return found - {""}
