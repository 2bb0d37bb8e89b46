"""`tasks/FENCE.json`: what a restarted worker needs to resume its work for a job's replica."""

from pathlib import Path
from typing import NotRequired, TypedDict

from zlayer_native.replicas.guarded.kept_links import KeptLinks
from zlayer_native.system.files.state_files import read_state


class _Ids(TypedDict):
    uid: int
    gid: int
    groups: list[int]


class _Task(TypedDict):
    seq: int
    first: int


class LaneFacts(TypedDict):
    """The content of the file. Keys that 0.2.0 lacked are optional, and new keys must be too."""

    #: Patterns of the output files.
    outputs: list[str]
    #: The folder in which the tasks start, and whether the worker created it.
    folder: str
    is_own: bool
    #: The account that the tasks run as, if that is not the worker's.
    ids: _Ids | None
    #: The lane's copy of the artifact.
    artifact: str | None
    #: Unix time of the lane's start.
    since: float
    #: The sequence number of the task that the folder was made for.
    clean_for: int | None
    interactive: bool
    #: `JOB.SLOT.FENCE`.
    lane: NotRequired[str]
    version: NotRequired[int]
    is_fresh: NotRequired[bool]
    is_contained: NotRequired[bool]
    #: The folder from which the path to `folder` is opened with the account's rights.
    anchor: NotRequired[str]
    #: Where below `folder` the tasks in an image start.
    below: NotRequired[str]
    kept: NotRequired[KeptLinks]
    #: Patterns of the checkpoint's files. The keys below only apply to a lane that has some.
    checkpoint: NotRequired[list[str]]
    is_gang: NotRequired[bool]
    layers: NotRequired[list[str]]
    #: The kernel's boot id when the lane started, to detect a reboot.
    boot: NotRequired[str]
    has_resumed: NotRequired[bool]
    #: A task that was interrupted by the death of its guard.
    cut_short: NotRequired[_Task]


def has_fresh_folders(facts: LaneFacts) -> bool:
    """Return whether each task gets a folder of its own."""
    return facts.get("is_fresh", bool(facts["outputs"]) and facts["is_own"])


def read_facts(file: Path) -> LaneFacts | None:
    """Return the facts in a file; None if it is damaged or can't be read."""
    try:
        facts: LaneFacts | None = read_state(file, LaneFacts)
    except OSError:
        return None
    # The tasks' folder is deleted before each task, so check that it is named after this lane.
    if facts and has_fresh_folders(facts) and Path(facts["folder"]).name != file.stem:
        return None
    return facts
