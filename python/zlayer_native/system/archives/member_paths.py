"""Path checks for unpacking an untrusted archive: the names of members, and where links lead."""

from collections.abc import Mapping
from typing import Literal

from zlayer_native.system.files.folders import LINKS_MAX

#: A path below the destination directory, as its components.
type Parts = tuple[str, ...]


def safe_parts(name: str) -> Parts | None:
    """Split a member's name; return None if it is absolute, or contains `..` or a NUL."""
    parts = tuple(part for part in name.split("/") if part not in ("", "."))
    return None if name.startswith("/") or ".." in parts or "\0" in name else parts


def follow_link(
    link: Parts, targets: Mapping[Parts, str], depth: int = 0
) -> Literal["inside", "outside", "loop"]:
    """Resolve a symbolic link through the archive's other links, as the kernel would.

    Args:
        link: the link's own path.
        targets: the target of each link in the archive.
        depth: number of leading components that name the directory that the link must stay in.
    """
    resolved = [*link[:-1]]
    pending = [link[-1]]
    if len(resolved) < depth:
        return "outside"
    hops = 0
    while pending:
        part = pending.pop()
        if part == "..":
            if len(resolved) <= depth:
                return "outside"
            resolved.pop()
        elif (target := targets.get((*resolved, part))) is not None:
            if target.startswith("/"):
                return "outside"
            hops += 1
            if hops > LINKS_MAX:
                return "loop"
            pending += reversed(target.split("/"))
        elif part not in ("", "."):
            resolved.append(part)
    return "inside"
