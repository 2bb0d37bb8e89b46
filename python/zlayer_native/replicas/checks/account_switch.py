"""Finds the stored work that its project's account would break on this machine, for `upgrade`."""

import dataclasses
import itertools
import os
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.replicas.account import Ids, account_of
from zlayer_native.replicas.preparing.trees import as_user
from zlayer_native.replicas.workdir import closed_folder

#: Stands for a uid that servers of 0.6.0 can't tell. Like that uid, it owns nothing yet.
_UNUSED_UID = 2_147_000_000
#: Number of files and folders that are tried in each path.
_ENTRIES_MAX = 1000
_RIGHTS = {os.R_OK: "read", os.W_OK: "write to"}


def find_problems(
    work: Sequence[dict[str, Any]], data_dir: Path, user: str | None, *, is_root: bool
) -> Iterator[str]:
    """Yield a sentence for each problem. Needs root, and changes this process's ids meanwhile.

    Args:
        work: the services and jobs, each a `WorkOnHost` of the verb.
        data_dir: the daemon's data folder.
        user: the daemon's `services.user`.
        is_root: whether the daemon runs as root.
    """
    cannot_switch = not is_root or closed_folder(data_dir) is not None
    for item in work:
        project, name = item["project"], item["name"]
        if not is_root or (cannot_switch and not item["has_user"]):
            if project != DEFAULT:
                yield (
                    f"project {project} will be refused, because the node can't switch accounts:"
                    f" after --finish, run `zlayerd project update {project} --trusted`"
                )
        elif not item["has_user"] and not (project == DEFAULT and user):
            former = account_of(user).ids
            uid = item["uid"] or _UNUSED_UID
            for path, writes in item["paths"].items():
                if lost := _lost_right(path, former, Ids(uid, uid, [uid]), writes=writes):
                    yield f"{name} will run as its project's account, which can't {lost}"


def _lost_right(path: str, former: Ids | None, new: Ids, *, writes: bool) -> str:
    """Describe the first thing in a path that the former account may do, and the new may not."""
    below = (
        str(Path(folder, name))
        for folder, folders, files in os.walk(path)
        for name in (*folders, *files)
    )
    entries = [path, *itertools.islice(below, _ENTRIES_MAX)]
    tried = [(entry, right) for entry in entries for right in _RIGHTS if writes or right == os.R_OK]

    def granted(ids: Ids | None) -> set[tuple[str, int]]:
        with as_user(None if ids is None else dataclasses.asdict(ids)):
            return {pair for pair in tried if os.access(*pair, effective_ids=True)}

    if lost := granted(former) - granted(new):
        entry, right = min(lost)
        return f"{_RIGHTS[right]} {entry}"
    return ""
