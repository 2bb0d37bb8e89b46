"""Packing the outputs of a task. Runs in the helper."""

from __future__ import annotations

import glob
import hashlib
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from zlayer_native.errors import Refused
from zlayer_native.inside import archives
from zlayer_native.machine.folders import Folder, LinkRefused
from zlayer_native.replicas.preparing.failure import Failure
from zlayer_native.replicas.preparing.trees import as_user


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
    is_contained: bool = False,
) -> dict[str, Any] | None:
    """Write the archive of the outputs with the task's rights; return its hash and size.

    Returns None if a task that has failed left none. The task started in `folder/below`, which
    was a copy of the folder `artifact` if there is one.
    If only some are missing or refused, the others are packed, and `problem` says what is wrong.

    Raises:
        Failure: with the blame `version` if it is the task's fault.
    """
    digest, root = hashlib.sha256(), Path(folder, below)
    problems: list[str] = []
    with Path(file).open("wb") as archive, as_user(ids):
        try:
            if is_contained:  # A plain process follows links with its own rights.
                Folder(folder).close()
            if not root.resolve().is_relative_to(Path(folder).resolve()):
                raise Refused("the task has replaced its working directory with a link")
            missing = problems if has_succeeded else []
            names = [name for one in patterns for name in _matches(root, one, missing)]
            found = archives.entries(root, names, problems)
            if problems and not found:
                raise Refused(problems[0])
            size = sum(one.st_size for one in found.values() if stat.S_ISREG(one.st_mode))
            if size > max_bytes:
                limit = f"this node's services.max_unpacked_size is {max_bytes}"
                raise Refused(f"they have {size} bytes, and {limit}")
            if not (found or has_succeeded):
                return None
            unchanged = {
                name
                for name in found
                if artifact and archives.is_same_file(root / name, Path(artifact, name))
            }
            for chunk in archives.pack(root, found, unchanged=unchanged):
                digest.update(chunk)
                archive.write(chunk)
        except (Refused, LinkRefused) as error:
            raise Failure(str(error), "version") from None
        except (PermissionError, FileNotFoundError, NotADirectoryError, RuntimeError) as error:
            raise Failure(f"they can't be read: {error}", "version") from None
        # No tar reads past the end. Servers tell by it when the archive can go (`outputs.rs`).
        end = archives.END + f"zlayer outputs of lane {fence}".encode().ljust(512, b"\0")
        digest.update(end)
        archive.write(end)
        packed = {"sha256": digest.hexdigest(), "size": archive.tell()}
        return {**packed, "problem": problems[0]} if problems else packed


def _matches(root: Path, pattern: str, missing: list[str]) -> list[str]:
    found = archives.matches(root, pattern)
    if not found and glob.escape(pattern) == pattern:
        missing.append(f"the task did not write {pattern}")
    return found
