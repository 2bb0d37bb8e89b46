"""Gives each task a clean folder, in the lanes that don't make a new folder for every task.

A lane reuses its folder for as long as its tasks leave it unchanged, which the guard checks without
this process. After a task that has changed the folder, the guard waits until it is clean again:

* If the task has only added files, they are moved to a folder of that task.
* Otherwise the whole folder becomes that task's, and the lane gets a new copy of its artifact.

`tasks/FENCE.folder` has what the next process of this worker needs to continue.
"""

import asyncio
import contextlib
import functools
import json
import os
import stat
from collections.abc import Callable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NotRequired, TypedDict

from zlayer_native.replicas import workdir
from zlayer_native.replicas.additions import Origin
from zlayer_native.replicas.assigned import name_of, own_account_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.guarded.kept_links import (
    KeptLinks,
    kept_links_of,
    take_replacements,
    with_failures,
)
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead, activity
from zlayer_native.replicas.isolation.faults import Faults, printable
from zlayer_native.replicas.kept import snapshots
from zlayer_native.replicas.kept.snapshots import Snapshot
from zlayer_native.replicas.written.kept_paths import replace_by_links
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.state_files import read_state, replace_file
from zlayer_native.system.supervision import spawn
lazy from zlayer_native.model.generated.session import NewReplica, TaskOutcome
lazy from zlayer_native.replicas.guard import GuardClient
lazy from zlayer_native.replicas.kept.lanes import KeptFiles
lazy from zlayer_native.replicas.kept.record import Record
lazy from zlayer_native.replicas.preparing.helper import copy_artifact

#: The version of the guard's specification that added the request `clean`.
_CLEAN_FROM = 7
#: Seconds between attempts to clean a folder.
_RETRY_SECS = 1.0
_CLEANING = "cleaning the folder of its tasks"


class _Facts(TypedDict):
    #: `JOB.SLOT.FENCE`.
    lane: str
    path: str
    mode: int
    #: Whether the lane may run several tasks.
    is_reused: bool
    #: As in `Record`.
    ids: dict[str, Any] | None
    version: int
    own_account: str
    #: The fields of the artifact's `Origin`; `origin` is None without an artifact.
    origin: str | None
    is_built: bool
    kept: NotRequired[KeptLinks]
    #: The positions of the tasks whose kept files could not be moved, each with the reason.
    unkept: NotRequired[list[tuple[int, str]]]


@dataclass
class _Lane:
    facts: _Facts
    #: Whether this process has made the folder, and no task has started there.
    is_new: bool = False
    #: None while the folder's original state is unknown.
    snapshot: Snapshot | None = None
    #: The position of the task after which the folder was last cleaned: -1 before the first task,
    #: and None if this process has not cleaned it.
    cleaned_after: int | None = None
    #: The position of the task whose files are being set aside.
    moving: int | None = None
    work: asyncio.Task[None] | None = None


class TaskFolders:
    """Makes, cleans and deletes the folders in which the tasks of those lanes start.

    Args:
        folder: the guard's folder.
        kept: keeps the files of tasks.
        wake: makes the runner take a step.
        faults: gets the errors of single lanes.
    """

    def __init__(
        self, folder: Path, kept: KeptFiles, wake: Callable[[], None], faults: Faults
    ) -> None:
        self._folder, self._files = folder, folder / "tasks"
        self._kept, self._wake, self._faults = kept, wake, faults
        self._lanes: dict[int, _Lane] = {}
        #: The lanes whose file can't be read.
        self._damaged: set[int] = set()
        for file in presence.matching(self._files, "*.folder"):
            if file.stem.isdecimal():
                self._damaged.add(fence := int(file.stem))
                with contextlib.suppress(OSError):
                    if facts := read_state(file, _Facts):
                        self._lanes[fence] = _Lane(facts)
                        self._damaged.remove(fence)

    async def begin(
        self,
        replica: NewReplica,
        spec: dict[str, Any],
        start: str | None,
        origin: Origin | None,
        guard_version: int,
    ) -> None:
        """Register a replica that is about to start. May change the working directory in `spec`.

        `start` is where the tasks would start, if the worker has made that folder for all of them.

        Raises:
            Unsupported: the guard is too old.
        """
        job, fence = replica["spec"].get("job"), replica["fence"]
        if job is None or replica.get("lane") is None or start is None:
            await self._kept.begin(replica, spec, start)
            return
        if (earlier := self._lanes.pop(fence, None)) and earlier.work:
            earlier.work.cancel()
            await asyncio.wait([earlier.work])
        self._kept.end_task(fence)
        is_reused = job["count"] > 1 and not job.get("gang")  # A retry gets another lane.
        if is_reused and guard_version < _CLEAN_FROM:
            raise Unsupported("its guard can't give tasks clean folders: stop and start the worker")
        if origin is None:
            start = spec["workdir"] = workdir.make_task_folder(self._folder, fence)
            if ids := spec["user"]:
                os.chown(start, ids["uid"], ids["gid"])
        facts: _Facts = {
            "lane": name_of(replica),
            "path": start,
            "mode": stat.S_IMODE(os.lstat(start).st_mode),
            "is_reused": is_reused,
            "ids": spec["user"],
            "version": replica["version"],
            "own_account": own_account_of(replica),
            "origin": str(origin.folder) if origin else None,
            "is_built": bool(origin and origin.is_built),
        }
        if origin and (links := kept_links_of(replica, self._folder)):
            facts["kept"] = links
        self._save(fence, facts)
        self._lanes[fence] = _Lane(facts, is_new=True)
        self._damaged.discard(fence)
        await self._kept.begin(replica, spec, None if is_reused else start)

    def _save(self, fence: int, facts: _Facts) -> None:
        self._files.mkdir(0o700, exist_ok=True)
        replace_file(self._files / f"{fence}.folder", json.dumps(facts))

    def follow(self, guard: GuardClient, state: Mapping[str, Any]) -> None:
        """Begin to clean the folder of a lane, if its state asks for that."""
        fence, folder = state["fence"], state.get("folder")
        lane, has_ended = self._lanes.get(fence), state["phase"] == "ended"
        if lane is None or self.is_busy(fence):
            return
        if not lane.facts["is_reused"]:
            if "kept" in lane.facts and state["outcomes"]:
                self._finish_only_task(lane, state)
            return
        if folder and folder["state"] == "changed":
            if lane.cleaned_after is not None and folder["seq"] <= lane.cleaned_after:
                return
            # Do this at once: an ended lane's folder would otherwise be kept as that of no task.
            ends = (
                outcome["end"]
                for outcome in state["outcomes"]
                if 0 <= folder["seq"] - outcome["seq"] < outcome["count"]
            )
            record = self._kept.assign_reused(fence, folder["index"], next(ends, None))
            lane.moving = folder["seq"]
        elif folder or has_ended or lane.cleaned_after is not None:
            return
        else:
            record = None
        clean = functools.partial(self._clean, guard, lane, state, record)

        async def work() -> None:
            with activity(fence, _CLEANING):
                await self._faults.wait(fence, _CLEANING, clean)
            lane.moving = None
            if fence in self._faults.by_fence():
                self._wake()
                await asyncio.sleep(_RETRY_SECS)

        lane.work = spawn(work(), "zlayer-task-folders")
        lane.work.add_done_callback(lambda task: task.cancelled() or self._wake())

    def _finish_only_task(self, lane: _Lane, state: Mapping[str, Any]) -> None:
        """Hold back the outcome of a lane's only task until the volume has its kept files."""
        position = state["outcomes"][-1]["seq"]
        if lane.cleaned_after == position:
            return
        lane.moving = lane.cleaned_after = position

        def end(task: asyncio.Task[None]) -> None:
            lane.moving = None
            if not task.cancelled():
                self._wake()

        lane.work = spawn(self._take_kept_files(lane, state, position), "zlayer-task-folders")
        lane.work.add_done_callback(end)

    async def _take_kept_files(self, lane: _Lane, state: Mapping[str, Any], position: int) -> None:
        """Move the kept files of the task at `position` into the volume, or else fail that task."""
        facts = lane.facts
        if "kept" not in facts:
            return
        record = self._kept.last_start_folder(facts["lane"])
        if reason := await take_replacements(record, facts["kept"]):
            oldest = min((outcome["seq"] for outcome in state["outcomes"]), default=position)
            unrecorded = (task for task in facts.get("unkept", ()) if oldest <= task[0] != position)
            facts["unkept"] = [*unrecorded, (position, reason)]
            with contextlib.suppress(OSError):  # A full disk may be the reason.
                self._save(state["fence"], facts)

    def is_busy(self, fence: int) -> bool:
        """Whether the folder of a lane is being cleaned."""
        work = self._lanes[fence].work if fence in self._lanes else None
        return work is not None and not work.done()

    def is_watched(self, state: Mapping[str, Any]) -> bool:
        """Whether a lane may get tasks: the guard watches its folder, or doesn't need to."""
        lane = self._lanes.get(state["fence"])
        needs_watch = lane.facts["is_reused"] if lane else state["fence"] in self._damaged
        return not needs_watch or "folder" in state or state["phase"] == "ended"

    def stuck(self, states: Mapping[int, Mapping[str, Any]]) -> set[int]:
        """Return the idle lanes whose folder can't be cleaned, and which are to be stopped."""
        return {
            fence for fence in self._damaged & states.keys() if states[fence]["phase"] == "idle"
        }

    def is_moving(self, fence: int) -> bool:
        """Whether the files of a lane's last task are being set aside."""
        return fence in self._lanes and self._lanes[fence].moving is not None

    def released(self, outcomes: Sequence[TaskOutcome]) -> list[TaskOutcome]:
        """Return the outcomes to report now; that of a task waits until `cp` can find its files."""
        released = []
        for outcome in outcomes:
            lane = self._lanes.get(fence := outcome["fence"])
            positions = range(outcome["seq"], outcome["seq"] + outcome["count"])
            if lane and lane.moving is not None and lane.moving in positions:
                continue
            if lane and (unkept := dict(lane.facts.get("unkept", ()))):
                parts = self._faults.call(fence, "ending a task", with_failures, outcome, unkept)
                released += parts or []
            else:
                released.append(outcome)
        return released

    async def wait_until_kept(self) -> None:
        """Wait until the files of the tasks that have ended are set aside."""
        lanes = (lane for lane in self._lanes.values() if lane.moving is not None)
        if works := [lane.work for lane in lanes if lane.work]:
            await asyncio.wait(works)

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Forget all other lanes, which are neither assigned nor running in the guard."""
        for fence in (self._lanes.keys() | self._damaged) - fences:
            self._damaged.discard(fence)
            spawn(self._drop(fence, self._lanes.pop(fence, None)), "zlayer-task-folders")

    def close(self) -> None:
        """Cancel the work in progress. The next process repeats it."""
        for lane in self._lanes.values():
            if lane.work is not None:
                lane.work.cancel()

    async def _drop(self, fence: int, lane: _Lane | None) -> None:
        if lane and lane.work and lane.work.cancel():
            await asyncio.wait([lane.work])
        # A folder with a task's files has been moved away, unless a mount has prevented that.
        for name in (f"tasks/{fence}", f"tasks/{fence}.next"):
            await workdir.remove_in(_bulkhead(lane) if lane else Bulkhead(""), self._folder, name)
        (self._files / f"{fence}.folder").unlink(missing_ok=True)

    async def _clean(
        self, guard: GuardClient, lane: _Lane, state: Mapping[str, Any], record: Record | None
    ) -> None:
        """Set aside the files of the task that `record` now names, and let the next task start."""
        fence, change = state["fence"], state.get("folder", {})
        has_ended = state["phase"] == "ended"
        snapshot, lane.snapshot = lane.snapshot, None
        is_new, lane.is_new = lane.is_new, False
        subfolders = snapshot.subfolders(change.get("subfolders")) if snapshot else []
        if has_ended or not (
            record and snapshot and await self._move_additions(record, snapshot, subfolders)
        ):
            snapshot = None
            if change.get("state") == "changed":
                await self._take_kept_files(lane, state, change["seq"])
            await self._kept.keep_reused(fence)
        lane.moving = None
        self._wake()
        if not has_ended:
            reset = snapshot is None or subfolders != change["subfolders"]
            if snapshot is None:
                if not is_new:
                    await self._copy_again(fence, lane)
                snapshot = await self._register(lane.facts)
                subfolders = snapshot.subfolders()
            # The guard can't watch a name that is not UTF-8, and reports it after every task.
            names = [*map(printable, subfolders)]
            await guard.mark_clean(state["replica"], fence, lane.facts["path"], names, reset=reset)
        lane.snapshot, lane.cleaned_after = snapshot, change.get("seq", -1)

    async def _move_additions(
        self, record: Record, snapshot: Snapshot, subfolders: Sequence[str]
    ) -> bool:
        """Set aside what a task has added, and return True; False if it has changed more."""
        find = functools.partial(snapshot.additions, subfolders=subfolders)
        try:
            names = await record.read_with("comparing its folder", find, BULK_SECS)
        except OSError:  # For example, the task has deleted a subfolder.
            return False
        if names is None:
            return False

        async def move(target: Path) -> None:
            work = functools.partial(snapshots.move, names=names, target=target, ids=record.ids)
            await record.read_with("moving its files", work, BULK_SECS)

        if names:
            await self._kept.keep_part(record, move)
        self._kept.unassign(record)
        return True

    async def _copy_again(self, fence: int, lane: _Lane) -> None:
        """Make a clean folder where no replica can reach it, and move it into the lane's place."""
        facts, ids = lane.facts, lane.facts["ids"]
        new = (workdir.work_folder(self._folder) / f"tasks/{fence}.next").resolve()
        # An interrupted attempt may have left either folder. No task has used them.
        for path in (new, Path(facts["path"])):
            await _bulkhead(lane).call("deleting a folder", delete_tree, path, secs=BULK_SECS)
        workdir.make_task_folder(self._folder, new.name)
        with Folder(new) as opened:
            if facts["origin"]:
                await copy_artifact(facts["origin"], new, ids, is_built=facts["is_built"])
            elif ids:
                os.chown(new, ids["uid"], ids["gid"])
            if kept := facts.get("kept"):
                link = functools.partial(replace_by_links, opened, kept[0], Path(kept[1]))
                await _bulkhead(lane).call("linking its kept paths", link, secs=BULK_SECS)
            parent_path, name = os.path.split(facts["path"])
            with Folder.own(parent_path) as parent:
                os.rename(new, name, dst_dir_fd=parent.fd)
            os.chmod(f"/proc/self/fd/{opened.fd}", facts["mode"])  # noqa: PTH101 - a descriptor

    async def _register(self, facts: _Facts) -> Snapshot:
        record = await self._kept.begin_reused(
            facts["lane"],
            path=facts["path"],
            ids=facts["ids"],
            version=facts["version"],
            own_account=facts["own_account"],
            has_copy=facts["origin"] is not None,
        )
        return await record.read_with("listing its artifact", Snapshot, BULK_SECS)


def _bulkhead(lane: _Lane) -> Bulkhead:
    job, _, fence = lane.facts["lane"].rsplit(".", 2)
    return Bulkhead(job, int(fence), [f"task folder {fence}"])
