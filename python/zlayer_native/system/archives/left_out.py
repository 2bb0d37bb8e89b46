"""The files that a copy or an archive omits, each with its reason, and the rule for links."""

import os
from collections.abc import Iterator, Mapping

from zlayer_native.system.archives.member_paths import follow_link

#: Names, each with the reason why it was left out.
LeftOut = dict[str, str]

SHRANK = "it became shorter while it was read"
#: Maximum names that a message lists; the rest are counted.
_NAMED_MAX = 10


def skip_reason(error: OSError) -> str:
    """Return the reason to report for a file that can't be read or written."""
    if isinstance(error, FileNotFoundError):
        return "it was deleted before it was read"
    return error.strerror or str(error)


def printable(name: str) -> str:
    """Return a name with its control characters, and bytes that are not UTF-8, escaped."""
    text = os.fsencode(name).decode(errors="backslashreplace")
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in text)


def describe(left_out: Mapping[str, str]) -> Iterator[str]:
    """Yield a line for each of the first names, and one that counts the others."""
    for name, reason in [*left_out.items()][:_NAMED_MAX]:
        yield printable(f"left out {name}: {reason}")
    if len(left_out) > _NAMED_MAX:
        yield f"left out {len(left_out) - _NAMED_MAX} more"


def outward_links(links: Mapping[str, str], depth: int = 0) -> LeftOut:
    """Return the links that are absolute or lead outside, including through other links.

    Args:
        links: the target of each link, by its name.
        depth: number of leading components of each name that form the folder which links must stay
            in.
    """
    targets = {tuple(name.split("/")): target for name, target in links.items()}
    return {
        name: f"it is a link to {target}, which is absolute or leads outside"
        for name, target in links.items()
        if follow_link(tuple(name.split("/")), targets, depth) == "outside"
    }
