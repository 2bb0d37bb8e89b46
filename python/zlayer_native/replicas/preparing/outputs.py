"""Packs the outputs or the checkpoint of a task. Runs in the helper process."""

import contextlib
import functools
import hashlib
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any, BinaryIO

from zlayer_native.errors import Refused
from zlayer_native.replicas.preparing.checkpoint_links import entries_with_targets
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.trees import as_user
from zlayer_native.system.archives import listing, packing
from zlayer_native.system.archives.left_out import SHRANK, LeftOut, describe, printable
from zlayer_native.system.files.folders import Folder, LinkRefused

_Entries = Callable[[Folder, Mapping[str, str], LeftOut], dict[str, listing.Item]]


def collect(
    folder: str,
    patterns: list[str],
    file: str,
    ids: Mapping[str, Any] | None,
    *,
    fence: int,
    max_bytes: int,
    has_succeeded: bool,
    below: str = "",
    artifact: str | None = None,
    anchor: str | None = None,
    is_contained: bool = False,
    is_checkpoint: bool = False,
    replaces: bool = False,
) -> dict[str, Any] | None:
    """Write the archive of the outputs with the task's rights; return its hash and size.

    Returns None if there is nothing to store. The task started in `folder/below`, which was a copy
    of the folder `artifact` if there is one. In the result, `left_out` has a line for each entry
    that couldn't be packed, and `problem` names an output that is missing or incomplete.

    With an `anchor`, the path from there to `folder` is also opened with the task's rights.

    A checkpoint includes its links' targets within the folder. Empty folders don't count as a
    checkpoint, and one that `replaces` another must be complete.

    Raises:
        Failure: with the blame `version` if it is the task's fault.
    """
    with contextlib.ExitStack() as opened:
        archive = opened.enter_context(Path(file).open("wb"))
        shipped = None
        if artifact is not None:
            with contextlib.suppress(OSError), Folder.own(Path(artifact).parent) as parent:
                shipped = opened.enter_context(parent.folder(Path(artifact).name))
        try:
            top = opened.enter_context(
                _open(folder, anchor or folder, ids, is_contained=is_contained)
            )
            opened.enter_context(as_user(ids))
            root = _start(top, below)
        except (LinkRefused, PermissionError, FileNotFoundError, NotADirectoryError) as error:
            raise Failure(f"they can't be read: {error}", "version") from None
        if root is None:
            names = [
                pattern
                for pattern in patterns
                if has_succeeded and not listing.has_wildcard(pattern)
            ]
            _raise_first([f"the task did not write {name}" for name in names])
            return None
        try:
            seen_as = f"/{below.partition('/')[2]}" if below else None
            with_targets = functools.partial(entries_with_targets, seen_as=seen_as)
            entries: _Entries = with_targets if is_checkpoint else listing.entries
            packer = _Packer(opened.enter_context(root), patterns, max_bytes, entries)
            if is_checkpoint and not packer.has_files():
                _raise_first([*describe(packer.left_out)])
            problems = packer.problems() if has_succeeded else []
            if not packer.found and (problems or not has_succeeded):
                _raise_first(problems)
                return None
            sha256 = packer.write(archive, shipped, fence)
            if replaces:
                _raise_first(packer.unread())
            if is_checkpoint and not packer.has_files():
                return None
        except Refused as error:
            raise Failure(str(error), "version") from None
        problems = packer.problems() if has_succeeded else []
        if packer.found.keys() <= packer.left_out.keys():
            _raise_first(problems)
        return {
            "sha256": sha256,
            "size": archive.tell(),
            "problem": printable(problems[0]) if problems else "",
            "left_out": [*describe(packer.left_out)],
        }


def _raise_first(problems: list[str]) -> None:
    if problems:
        raise Failure(printable(problems[0]), "version")


def _open(folder: str, anchor: str, ids: Mapping[str, Any] | None, *, is_contained: bool) -> Folder:
    """Open a task's folder. A plain process follows links in its path, with its own rights."""
    try:
        if anchor == folder:
            return Folder(folder)
        with Folder(anchor if Path(folder).is_relative_to(anchor) else "/") as top, as_user(ids):
            return top.folder(Path(folder).relative_to(top.path))
    except LinkRefused:
        if is_contained:
            raise
    with as_user(ids):
        return Folder.own(folder)


def _start(top: Folder, below: str) -> Folder | None:
    """Open the folder that the task started in. An image's changes may not include it."""
    with contextlib.suppress(FileNotFoundError):
        return top.folder(top.resolve(below))
    return None


class _Packer:
    """Finds and packs the outputs in a folder."""

    def __init__(
        self, root: Folder, patterns: list[str], max_bytes: int, entries: _Entries
    ) -> None:
        self._root, self._patterns, self._max_bytes = root, patterns, max_bytes
        self.left_out: LeftOut = {}
        #: The patterns without wildcards that matched nothing.
        self._missing: list[str] = []
        names: dict[str, str] = {}
        for pattern in patterns:
            outside: LeftOut = {}
            matched = listing.matches(root, pattern, outside)
            names |= matched
            self.left_out |= outside
            if not (listing.has_wildcard(pattern) or matched or outside):
                self._missing.append(pattern)
        self.found = entries(root, names, self.left_out)
        self._check_size(sum(item.size for item in self.found.values()))

    def _is_link(self, real: str) -> bool:
        with contextlib.suppress(OSError):
            return stat.S_ISLNK(self._root.status(real).st_mode)
        return False

    def _check_size(self, size: int) -> None:
        if size > self._max_bytes:
            limit = f"this node's services.max_unpacked_size is {self._max_bytes}"
            raise Refused(f"they have {size} bytes, and {limit}")

    def has_files(self) -> bool:
        """Whether a regular file has been packed. A link alone has no data."""
        packed = (item for name, item in self.found.items() if name not in self.left_out)
        return any(stat.S_ISREG(item.mode) for item in packed)

    def unread(self) -> list[str]:
        """Describe the files and folders that were left out, ignoring links that lead outside."""
        left_out = (entry for entry in self.left_out.items() if not self._is_link(entry[0]))
        return [f"{name} can't be read: {reason}" for name, reason in left_out]

    def problems(self) -> list[str]:
        """Describe the outputs that the task has not delivered, or that can't be stored whole."""
        advice = "remove it, or name outputs without it"
        return [
            *(f"the task did not write {name}" for name in self._missing),
            *(
                f"{name or '.'} can't be stored ({advice}): {reason}"
                for name, reason in self.left_out.items()
                if not self._is_link_to_log(name)
            ),
            *(
                f"{name} is a link to {target}, which is not among the outputs: add it to them"
                for name, target in self._links_without_target()
            ),
        ]

    def _is_link_to_log(self, name: str) -> bool:
        """Whether an entry is a link to a log, which tools such as wandb make on their own."""
        return name.endswith(".log") and name not in self._patterns and self._is_link(name)

    def _links_without_target(self) -> Iterator[tuple[str, str]]:
        """Yield each link whose target exists and would not be stored, with that target."""
        links = {name: item.real for name, item in self.found.items() if item.target}
        paths = (PurePosixPath(item.real) for item in self.found.values()) if links else ()
        stored = {str(path) for real in paths for path in (real, *real.parents)}
        for name, real in links.items():
            with contextlib.suppress(OSError):  # A dangling link has no data.
                self._root.status(target := self._root.resolve(real))
                if (target or ".") not in stored:
                    yield name, target

    def write(self, archive: BinaryIO, shipped: Folder | None, fence: int) -> str:
        """Write the archive, and return its hash."""
        unchanged = {
            name
            for name, item in self.found.items()
            if shipped and packing.is_same_file(self._root, shipped, item.real)
        }
        while True:
            digest = hashlib.sha256()
            for chunk in packing.pack(self._root, self.found, self.left_out, unchanged=unchanged):
                digest.update(chunk)
                archive.write(chunk)
            # Repack: a file that shrank and was padded must not pass for a complete one.
            if not (torn := [name for name in self.found if self.left_out.get(name) == SHRANK]):
                break
            self.found = {name: item for name, item in self.found.items() if name not in torn}
            archive.truncate(archive.seek(0))
        # Append the lane's fence after the end of the archive, where tar ignores it. The servers
        # read it to tell when they can delete the archive (`outputs.rs`).
        mark = f"zlayer outputs of lane {fence}".encode().ljust(512, b"\0")
        end = packing.end(self.left_out) + mark
        digest.update(end)
        archive.write(end)
        return digest.hexdigest()
