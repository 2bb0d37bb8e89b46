"""Selects the files of a folder for an archive, by patterns, exclusions and subtrees."""

import contextlib
import fnmatch
import os
import re
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from zlayer_native.errors import InvalidRequest, Refused
from zlayer_native.system.archives.left_out import LeftOut, outward_links, skip_reason
from zlayer_native.system.files.folders import Entry, Folder, LinkRefused
from zlayer_native.system.windows.attributes import linux_mode, linux_target

#: Maximum number of files, folders and links in an archive.
ENTRIES_MAX = 1_000_000
#: Maximum number of exclusion patterns, and maximum characters of each.
EXCLUDES_MAX = 100
_EXCLUDE_CHARACTERS_MAX = 1024


class Item(NamedTuple):
    """A file, folder or link that is to be packed."""

    #: The item's path in the folder, with links resolved in all but the last component.
    real: str
    mode: int
    size: int
    mtime: int
    #: The target, if it is a link.
    target: str


class Excludes:
    """Patterns for what a copy leaves out. Each matches the end of a name, as in `tar`.

    Raises:
        InvalidRequest: there are too many patterns, or one can't match anything.
    """

    def __init__(self, patterns: Sequence[str] = ()) -> None:
        self.patterns = [
            pattern.removeprefix("./").rstrip("/").replace("[^", "[!") for pattern in patterns
        ]
        if len(patterns) > EXCLUDES_MAX:
            raise InvalidRequest(f"exclude: at most {EXCLUDES_MAX} patterns", code="invalid")
        for given, pattern in zip(patterns, self.patterns, strict=True):
            is_plain = pattern.isprintable() and len(pattern) <= _EXCLUDE_CHARACTERS_MAX
            if not is_plain or {"", ".", ".."}.intersection(pattern.split("/")):
                expected = "a name or pattern within the copied folder, such as .venv or '*.log'"
                reason = f"exclude: expected {expected}, got {given[:80]!r}"
                raise InvalidRequest(reason, code="invalid")
        expressions = (
            fnmatch.translate(f"*/{pattern}{end}")
            for pattern in self.patterns
            for end in ("", "/*")
        )
        self._matches = re.compile("|".join(expressions)).match

    def __contains__(self, name: str) -> bool:
        """Whether a name below the copied folder is excluded, or a folder that it is in."""
        return bool(self.patterns and name and self._matches(f"/{name}"))


NO_EXCLUDES = Excludes()


def has_wildcard(pattern: str) -> bool:
    """Whether a pattern can match names other than itself."""
    return any(char in pattern for char in "*?[")


def matches(root: Folder, pattern: str, left_out: LeftOut) -> dict[str, str]:
    """Return the names that a name or pattern matches, each with its `Item.real`.

    A wildcard never follows a link. A link that is named explicitly is followed if it stays in the
    folder. A name without wildcards that leads outside is added to `left_out`.
    """
    parts = [part for part in pattern.split("/") if part not in ("", ".")]
    name = "/".join(parts)
    try:
        real = _join(root.resolve("/".join(parts[:-1])), *parts[-1:])
        with contextlib.suppress(LinkRefused):  # `entries` leaves the link out.
            root.status(root.resolve(real))
        return {name: real}
    except LinkRefused:
        if not has_wildcard(pattern):
            left_out[name] = "it is below a link that leads outside"
    except OSError:
        pass
    if not has_wildcard(pattern):
        return {}
    expanded = dict(_expand(root, parts))
    return {
        match: real_name
        for match, real_name in expanded.items()
        if not pattern.endswith("/") or _is_folder(root, real_name)
    }


def _expand(root: Folder, parts: Sequence[str]) -> Iterator[tuple[str, str]]:
    waiting = [("", "", 0)]
    seen: set[tuple[str, int]] = set()
    while waiting:
        name, real, index = waiting.pop()
        if (name, index) in seen:
            continue
        seen.add((name, index))
        part = parts[index]
        is_last = index + 1 == len(parts)
        with contextlib.suppress(OSError):  # Not a folder, or unreadable.
            if not has_wildcard(part):
                root.status(inner := _join(real, part))
                if is_last:
                    yield _join(name, part), inner
                else:
                    waiting.append((_join(name, part), root.resolve(inner), index + 1))
                continue
            children = root.children(real)
            if part == "**" and is_last and name == real:
                yield name, real
                continue
            if part == "**" and not is_last:
                waiting.append((name, real, index + 1))
            for base in fnmatch.filter(children, part):
                if is_last:
                    yield _join(name, base), _join(real, base)
                elif children[base]:
                    waiting.append((_join(name, base), _join(real, base), index + (part != "**")))


def _is_folder(root: Folder, real: str) -> bool:
    with contextlib.suppress(OSError):
        return stat.S_ISDIR(root.status(real).st_mode)
    return False


def _join(*names: str) -> str:
    return "/".join(filter(None, names))


def entries(
    root: Folder, names: Mapping[str, str], left_out: LeftOut, excludes: Excludes = NO_EXCLUDES
) -> dict[str, Item]:
    """List these names, as returned by `matches`, and everything below them.

    Sockets, pipes, devices and excluded names are skipped. Unreadable files, and links that lead
    outside, are added to `left_out`.

    Raises:
        Refused: there are too many entries.
    """
    items: dict[str, Item] = {}
    for name, real in sorted(names.items()):
        if name not in items:
            try:
                _add_tree(root, name, real, items, left_out, excludes)
            except OSError as error:
                left_out[name] = skip_reason(error)
    links = {name: item.target for name, item in items.items() if stat.S_ISLNK(item.mode)}
    left_out |= (outward := outward_links(links))

    def is_below_link(name: str) -> bool:
        return any(name[:index] in links for index, char in enumerate(name) if char == "/")

    # A listed link already covers the paths below it.
    return {
        name: item
        for name, item in items.items()
        if name not in outward and (name == item.real or not is_below_link(name))
    }


def _add_tree(
    root: Folder, top: str, real: str, items: dict[str, Item], left_out: LeftOut, skipped: Excludes
) -> None:
    def name_of(inner: str) -> str:
        return _join(top, inner[len(real) :].lstrip("/"))

    def add(entry: Entry) -> None:
        mode, name = entry.status.st_mode, name_of(entry.name)
        if name in skipped or not (stat.S_ISREG(mode) or stat.S_ISDIR(mode) or stat.S_ISLNK(mode)):
            return
        target = os.readlink(entry.base, dir_fd=entry.parent) if stat.S_ISLNK(mode) else ""
        if sys.platform == "win32":
            mode, target = linux_mode(entry.base, mode), linux_target(target)
        size = entry.status.st_size if stat.S_ISREG(mode) else 0
        items[name] = Item(entry.name, mode, size, int(entry.status.st_mtime), target)
        if len(items) > ENTRIES_MAX:
            raise Refused(
                f"there are more than {ENTRIES_MAX} files: pack them with tar first", code="invalid"
            )

    def record_error(inner: str, error: OSError) -> None:
        left_out[name_of(inner)] = skip_reason(error)

    with root.at(real) as (parent, base):
        add(first := Entry(real, os.lstat(base, dir_fd=parent), parent, base))
    if stat.S_ISDIR(first.status.st_mode):
        walk = root.walk(
            real, enters=lambda child: name_of(child.name) not in skipped, on_error=record_error
        )
        for entry in walk:
            try:
                add(entry)
            except OSError as error:
                record_error(entry.name, error)
