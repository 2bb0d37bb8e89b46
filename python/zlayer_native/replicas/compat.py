"""Finds the logs and folders of job replicas from release a44bb0f0, which kept no list of them."""

from __future__ import annotations

import os
import re
import struct
from pathlib import Path

from zlayer_native.replicas.workdir import work_folder

#: Matches the slot name (`JOB.SLOT`) of a job whose name `zlayerd run` has generated.
_GENERATED_SLOT = re.compile(r"run-[0-9a-f]{10}\.[0-9]+")
#: The head of a log's record: length, stream and task, and Unix milliseconds.
_HEAD = struct.Struct("<IIQ")
_MAGIC_BYTES, _GUARD_STREAM = 8, 3
#: Seconds by which the time of a file may lag behind the clock.
_SLACK_SECS = 1.0


def find_leftovers(folder: Path) -> tuple[list[str], list[str]]:
    """Return the lanes that have a log, and the slots whose folder holds only a job's files.

    A slot qualifies if none of its logs can be a service's, and either nothing in its folder is
    older than its first lane, or its name was generated.
    """
    lanes: list[str] = []
    began: dict[str, float] = {}
    in_doubt: set[str] = set()
    for log in (folder / "logs").glob("*.*.*"):
        slot = log.name.rpartition(".")[0]
        if (started := _start_of_lane(log)) is not None:
            lanes.append(log.name)
            began[slot] = min(started, began.get(slot, started))
        else:
            in_doubt.add(slot)
    slots = [
        path.name
        for path in work_folder(folder).glob("*.*")
        if path.name not in in_doubt
        if _GENERATED_SLOT.fullmatch(path.name)
        or (path.name in began and _is_all_newer(path, began[path.name] - _SLACK_SECS))
    ]
    return lanes, slots


def _start_of_lane(log: Path) -> float | None:
    """Return the Unix time of a log's first record; None unless a job's replica surely wrote it."""
    try:
        with min(log.glob("*/*.log")).open("rb") as file:
            file.seek(_MAGIC_BYTES)
            while True:
                length, origin, unix_ms = _HEAD.unpack(file.read(_HEAD.size))
                text = file.read(length) if origin == _GUARD_STREAM else b""
                if origin > 0xFF or text == b"ready for tasks\n":
                    return float(unix_ms / 1000)
                if text.startswith(b"started as process"):
                    return None
                file.seek(length - len(text), os.SEEK_CUR)
    except (OSError, ValueError, struct.error):
        return None


def _is_all_newer(folder: Path, time: float) -> bool:
    try:
        return all(path.lstat().st_ctime >= time for path in folder.rglob("*"))
    except (OSError, RecursionError):
        return False
