"""The paths of `keep` in a task's folder, which are links into a volume.

An atomic write replaces such a link by a file. That file is moved into the volume when the task
has ended, before its outcome is reported. If it can't be moved, the task fails, because later
tasks would see the old file.
"""

from collections.abc import Mapping
from itertools import pairwise
from pathlib import Path
from typing import Any

from zlayer_native.replicas.isolation.bulkhead import BULK_SECS
from zlayer_native.replicas.isolation.faults import printable, text_of
from zlayer_native.replicas.storage.volumes import stored_volume
from zlayer_native.replicas.written import kept_paths
from zlayer_native.system.files.folders import Folder
lazy from zlayer_native.model.generated.session import NewReplica, TaskOutcome
lazy from zlayer_native.replicas.kept.record import Record

#: The paths, and the folder of their volume. `read_state` reads this type at run time.
KeptLinks = tuple[list[str], str]

#: Characters of the reason in a task's outcome.
_REASON_MAX = 200


def kept_links_of(replica: NewReplica, folder: Path) -> KeptLinks | None:
    """Return the links of a replica; None if it keeps no path. `folder` is the guard's."""
    if keep := replica["spec"].get("keep"):
        return keep["paths"], str(stored_volume(replica, folder, keep["volume"]).path)
    return None


async def take_replacements(record: Record | None, links: KeptLinks) -> str | None:
    """Move the files that an ended task has put in the place of links into the volume.

    Returns:
        Why a file could not be moved, if one could not. It stays among the files of the task.
    """
    if record is None:
        return None
    paths, volume_path = links

    def take(root: Folder) -> list[str]:
        with Folder.own(volume_path) as volume:
            return kept_paths.take(root, volume, paths, paths)

    try:
        unmoved = await record.read_with("moving its kept files", take, BULK_SECS)
    except OSError as error:
        return f"a kept file can't be moved into its volume: {text_of(error)}"[:_REASON_MAX]
    if not unmoved:
        return None
    return printable(f"the volume has no place for the kept file {unmoved[0]}")[:_REASON_MAX]


def with_failures(outcome: TaskOutcome, reasons: Mapping[int, str]) -> list[TaskOutcome]:
    """Split a range of successful tasks, and fail those whose position is in `reasons`."""
    start, count = outcome["seq"], outcome["count"]
    failed = [position for position in reasons if start <= position < start + count]
    if outcome["end"] != "succeeded" or not failed:
        return [outcome]
    bounds = {start, start + count, *failed, *(position + 1 for position in failed)}
    parts: list[Any] = []
    for position, stop in pairwise(sorted(bounds)):
        length = stop - position
        part = {
            **outcome,
            "seq": position,
            "first": outcome["first"] + position - start,
            "count": length,
            "end": {"no_output": reasons[position]} if position in reasons else "succeeded",
            "busy_ms": outcome.get("busy_ms", 0) * length // count,
        }
        if usage := outcome.get("usage"):
            part["usage"] = {**usage, "cpu_ms": usage["cpu_ms"] * length // count}
        parts.append(part)
    return parts
