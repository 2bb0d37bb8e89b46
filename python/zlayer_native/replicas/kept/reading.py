"""Finds a file that a task left on this node, by the path that the task used."""

import os
from collections.abc import Sequence
from pathlib import Path, PurePosixPath
from typing import Any

from zlayer_native.errors import Refused
from zlayer_native.model.scalars.projects import local_name
from zlayer_native.replicas.kept.lanes import KeptFiles
from zlayer_native.replicas.kept.record import Record
from zlayer_native.system.files.folders import Folder, LinkRefused


async def find(
    kept: KeptFiles, which: tuple[str, int, Sequence[int]], path: str
) -> tuple[Folder, str, dict[str, Any] | None]:
    """Return an open folder, the name in it that a path leads to, and the account of the task.

    Args:
        kept: the store of the folders.
        which: the job, the index of the task, and the fences of the lanes that may have run it.
        path: relative to where the task started, or absolute. It must stay in the task's folders.

    Raises:
        Refused: with the code `no_files` if this node has none of the task; else the path is not
            among them.
    """
    job, task, fences = which
    label = f"{local_name(job)}.{task}"
    has_lost = False
    wanted = {str(fence) for fence in fences}
    names = (name.rsplit(".", 2) for name in [*kept.store.lanes])
    lanes = [".".join(parts) for parts in names if parts[0] == job and parts[2] in wanted]
    for lane in sorted(lanes, key=lambda name: -int(name.rpartition(".")[2])):
        for record in [*kept.of_task(lane, task)]:
            await kept.store.settled(record)
        records = [record for record in kept.of_task(lane, task) if record.state != "deleted"]
        has_lost |= lane in kept.store.lanes and kept.store.lanes[lane].has_lost
        if records := [record for record in records if _name_in(record, path) is not None]:
            return _open(records, path, label)
    if has_lost:
        reason = "its node has deleted its files to make room: see services.kept_files_size"
    elif path.startswith("/"):
        reason = f"{path} is in no folder that its node has kept of it"
    else:
        reason = "its node has kept no files of it"
    raise Refused(reason, code="no_files")


def _name_in(record: Record, path: str) -> str | None:
    """Return a path relative to the top of a record's folder; None if it lies elsewhere."""
    if not path.startswith("/"):
        return None if record.start is None else f"{record.start}/{path}"
    if PurePosixPath(path).is_relative_to(record.seen_as):
        return str(PurePosixPath(path).relative_to(record.seen_as))
    return None


def _open(records: list[Record], path: str, label: str) -> tuple[Folder, str, Any]:
    reason = "no such file or folder among the new and changed files that the task has left"
    for record in records:
        try:
            with record.open() as folder, folder.folder(record.top) as top:
                # Absolute links refer to the path that the task saw.
                top.path = Path(record.seen_as)
                top.status(name := top.resolve(_name_in(record, path) or ""))
                return top.folder(""), name, record.ids
        except LinkRefused:
            reason = "it leads outside the folder of the task, which has ended"
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError as error:
            reason = os.strerror(error.errno or 0)
    raise Refused(f"{label}: {path}: {reason}", code="failed")
