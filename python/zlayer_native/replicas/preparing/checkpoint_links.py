"""Adds the targets of a checkpoint's links, such as `last.ckpt`, to the checkpoint.

Only targets within the task's folder count. A link is stored as a link, because the program will
replace it as one.
"""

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
    items: dict[str, listing.Item] = {}
    destinations: dict[str, str] = {}
    while names:
        skipped: LeftOut = {}
        new = {
            name: item
            for name, item in listing.entries(root, names, skipped).items()
            if name not in items
        }
        items |= new
        left_out |= {name: reason for name, reason in skipped.items() if name not in destinations}
        links = [name for name, item in new.items() if stat.S_ISLNK(item.mode)]
        wanted: dict[str, str] = {}
        for name in [*links, *(name for name in skipped if name not in destinations)]:
            try:
                link = _read_link(root, name)
                destination = _final_target(root, link, seen_as)
                is_file = stat.S_ISREG(root.status(destination).st_mode)
            except LinkRefused:
                if name in new:
                    target = items.pop(name).target
                    left_out[name] = f"it is a link to {target}, which leads outside or in a circle"
                continue
            except OSError:  # It is not a link, or is dangling.
                continue
            if not destination:
                continue
            destinations[name] = destination
            left_out.pop(name, None)
            if is_file and link.real != name:
                # The link is below another link, which the next attempt's folder may lack, so store
                # a copy of its target instead.
                items.pop(name, None)
                wanted[name] = destination
            else:
                items[name], wanted[destination] = link, destination
        names = {name: real for name, real in wanted.items() if name not in items}
    for name, destination in destinations.items():
        if name in items and (link := items[name]).target:
            parent = posixpath.dirname(name)
            # The link leads through links that are not stored, and that the next attempt's folder
            # will lack. So point it straight at its final target.
            if posixpath.normpath(posixpath.join(parent, link.target)) not in items:
                items[name] = link._replace(
                    target=posixpath.relpath(f"/{destination}", f"/{parent}")
                )
    return items


def _read_link(root: Folder, name: str) -> listing.Item:
    parent, base = posixpath.split(name)
    real = posixpath.join(root.resolve(parent), base)
    status = root.status(real)
    return listing.Item(real, status.st_mode, 0, int(status.st_mtime), root.target(real))


def _final_target(root: Folder, link: listing.Item, seen_as: str | None) -> str:
    """Return the name that a link finally leads to. Raises like `Folder.resolve`."""
    target = PurePosixPath(link.target)
    if seen_as is not None and target.is_relative_to(seen_as):
        return root.resolve(str(target.relative_to(seen_as)))
    return root.resolve(link.real)


def targets(root: Folder) -> set[str]:
    """Return the names that the links of an unpacked checkpoint lead to."""
    names = set()
    for entry in root.walk():
        if stat.S_ISLNK(entry.status.st_mode):
            with contextlib.suppress(OSError):
                destination = root.resolve(entry.name)
                root.status(destination)
                names.add(destination)
    return names - {""}
