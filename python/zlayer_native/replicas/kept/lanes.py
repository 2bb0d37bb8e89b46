"""Tracks the folders of job replicas (lanes), and reports the files that tasks leave in them.

A lane's files are counted when the lane has nothing to do, not after each task. Its last outcome
waits for that, so that a run's end and its files are recorded together.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import os
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from zlayer_native.replicas import workdir
from zlayer_native.replicas.assigned import name_of, own_account_of, slot_of
from zlayer_native.replicas.cause import Unsupported
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, activity
from zlayer_native.replicas.kept import scans
from zlayer_native.replicas.kept.record import NO_TASK, Outcome, Record
from zlayer_native.replicas.kept.store import KeptLane, Store
from zlayer_native.system.supervision import spawn
lazy from zlayer_native.model.generated.session import LeftFiles, NewReplica, TaskOutcome

#: Time limit in seconds for counting a task's files while its outcome waits. The files are counted
#: again later.
_COUNT_SECS = 5.0
#: Seconds after which an outcome stops waiting for a hung count.
_GIVE_UP_SECS = 60.0
#: A busy lane spends at most 1/`_COUNT_SHARE` of its time on counting files.
_COUNT_SHARE = 50
#: Seconds for which changed file counts are still reported after their lane has gone, and the
#: maximum number of such lanes in a report.
_CHANGE_REPORT_SECS, _CHANGE_REPORTS_MAX = 60.0, 200


@dataclass
class _Lane:
    """A lane that the guard is running, or is about to run."""

    name: str
    #: The records of the folders that the lane is using.
    records: list[Record] = field(default_factory=list)
    #: Number of its newest record.
    number: int = 0
    is_array: bool = True
    #: `seen` is the task sequence number up to which outcomes have arrived, and `counted` the one
    #: up to which files have been counted.
    seen: int = 0
    counted: int = 0
    counting: asyncio.Task[None] | None = None
    #: No count begins before this time.
    next_count: float = 0

    @property
    def shared(self) -> list[Record]:
        return [record for record in self.records if record.kind != "fresh"]


class KeptFiles:
    """The files of this worker's tasks.

    Args:
        folder: the guard's folder.
        bytes_max: size limit of the files that ended tasks have left.
        is_jobs_own: says whether a slot's folder has only files of tasks, and no replica uses it.
        wake: makes the runner take a step.
    """

    def __init__(
        self,
        folder: Path,
        bytes_max: int,
        is_jobs_own: Callable[[str], bool],
        wake: Callable[[], None],
    ) -> None:
        self._folder, self._is_jobs_own, self._wake = folder, is_jobs_own, wake
        self.store = Store(folder, bytes_max, self._may_delete, self._record_change)
        self._lanes: dict[int, _Lane] = {}
        #: The lanes whose file counts have changed, with the time of the change; the latest comes
        #: last.
        self._changes: dict[str, tuple[KeptLane, float]] = {}
        #: Whether the records of the previous daemon process are loaded.
        self.is_adopted = False

    async def adopt(self, live: Callable[[], Mapping[int, str]]) -> None:
        """Load the records that the previous daemon process left on disk.

        `live` returns the lanes that still run, by fence. All other lanes are marked as lost.
        """
        if self.is_adopted:
            return
        for record in await self.store.load():
            self._lane(record.lane).records.append(record)
        self.is_adopted = True
        running = live()
        for fence, lane in self._lanes.items():
            self._record_change(self.store.lanes[lane.name])
            if fence not in running:
                self.lose(fence)
        self.store.make_room()

    def _lane(self, name: str) -> _Lane:
        if (fence := _fence_of(name)) not in self._lanes:
            known = self.store.lanes.get(name)
            self._lanes[fence] = _Lane(name, number=max(known.records) if known else 0)
        return self._lanes[fence]

    def close(self) -> None:
        """Cancel the background work."""
        self.store.close()
        for lane in self._lanes.values():
            if lane.counting is not None:
                lane.counting.cancel()

    async def begin(self, replica: NewReplica, spec: Mapping[str, Any], start: str | None) -> None:
        """Register a lane that is about to start, and whose folders exist.

        Args:
            replica: the assignment.
            spec: the guard's specification.
            start: where its only task starts, if the worker has made that folder.
        """
        name, job, tasks = name_of(replica), replica["spec"].get("job"), replica.get("lane")
        if job is None or tasks is None:
            return
        lane = self._lane(name)
        lane.is_array = job["count"] > 1
        if lane.shared:  # Its start is being retried.
            return
        first = tasks["tasks"][0]["first"] if tasks["tasks"] else 0
        known = {"ids": spec["user"], "version": replica["version"], "task": first}
        known["own_account"] = own_account_of(replica)
        slot = str(workdir.work_folder(self._folder.absolute()) / slot_of(replica))
        if replica["spec"].get("image") or not replica["spec"]["workdir"]:
            await self._add(lane, kind="slot", path=slot, since_ns=scans.file_clock_ns(), **known)
        if start is not None:
            has_copy = bool(replica["spec"].get("artifact"))
            await self._add(lane, kind="copy", path=start, start="", has_copy=has_copy, **known)

    async def leave_earlier_runs(self, replica: NewReplica) -> None:
        """Move a slot's folder aside if it belongs to an earlier `run` or to another account.

        Raises:
            Unsupported: the folder has the files of another owner's account, and can't be moved.
        """
        path = str(workdir.work_folder(self._folder.absolute()) / slot_of(replica))
        last, job = self.store.newest_of_slot(path), replica["spec"].get("job") or {}
        if last is None:
            return
        is_foreign = last.own_account != own_account_of(replica)
        if is_foreign or (job.get("temporary") and last.version != replica["version"]):
            await self.store.move_slot(path)
        if is_foreign and last.own_account and self.store.newest_of_slot(path):
            reason = f"its folder has files of the account {last.own_account}: give it another name"
            raise Unsupported(reason)

    async def begin_task(self, name: str, **fields: Any) -> None:
        """Register a folder that was made for one task of the lane `name`."""
        await self._add(self._lane(name), kind="fresh", **fields)

    async def begin_reused(self, name: str, **fields: Any) -> Record:
        """Register a clean folder in which the tasks of the lane `name` start one after another."""
        fields |= {"kind": "copy", "start": "", "task": NO_TASK, "is_counted": True}
        return await self._add(self._lane(name), **fields)

    def assign_reused(self, fence: int, task: int, end: object) -> Record | None:
        """Note which task has changed the folder that a lane reuses; return the folder's record.

        `end` is that of the task's outcome; None if it is unknown.
        """
        self.end_task(fence)
        if record := self._reused(fence):
            record.kind, record.task, record.is_counted = "fresh", task, False
            record.outcome = _outcome_of(end)
        return record

    def unassign(self, record: Record) -> None:
        """Note that the folder which a lane reuses has no files of a task any more.

        Raises:
            OSError: the record can't be written, and may still name the task.
        """
        record.kind, record.task, record.is_counted = "copy", NO_TASK, True
        record.outcome = "unknown"
        record.save(self.store.records)

    def _reused(self, fence: int) -> Record | None:
        records = self._lanes[fence].records if fence in self._lanes else ()
        used = (record for record in records if record.state == "used")
        return next((record for record in used if record.task == NO_TASK), None)

    def last_start_folder(self, name: str) -> Record | None:
        """Return the record of the folder in which the last task of the lane `name` started."""
        lane = self.store.lanes.get(name)
        records = lane.records.values() if lane else ()
        folders = (item for item in records if item.kind != "slot" and item.state != "deleted")
        return max(folders, key=lambda item: (item.state == "used", item.number), default=None)

    async def keep_reused(self, fence: int) -> None:
        """Keep the whole folder that a lane has reused, and wait until its files are counted."""
        for record in [*self._lanes[fence].records] if fence in self._lanes else ():
            if record.kind != "slot":
                self.store.keep(record)
                await self.store.settled(record)

    async def keep_part(self, whole: Record, move: Callable[[Path], Awaitable[None]]) -> None:
        """Keep the files of a task that `move` takes from the folder `whole` to an empty one."""
        lane = self._lane(whole.lane)
        lane.number += 1
        record = dataclasses.replace(whole, number=lane.number)
        record.path = str(target := self.store.place_of(record))
        self.store.add(record)
        lane.records.append(record)
        target.mkdir(0o700)
        await move(target)
        self.store.keep(record)
        await self.store.settled(record)

    async def _add(self, lane: _Lane, *, has_copy: bool = False, **fields: Any) -> Record:
        lane.number += 1
        record = Record(lane.name, lane.number, **{"seen_as": fields["path"], **fields})

        def write_manifest(root: Any) -> None:
            self.store.records.mkdir(0o700, exist_ok=True)
            record.manifest(self.store.records).write_bytes(scans.manifest_of(root))

        if has_copy:
            await record.read_with("listing its artifact", write_manifest, BULK_SECS)
        self.store.add(record)
        lane.records.append(record)
        return record

    async def count_task(self, fence: int, stored: Sequence[str]) -> None:
        """Count the files that a task left in its own folder.

        Files that match a pattern in `stored` are on the servers, and are not counted.
        """
        for record in self._lanes[fence].records if fence in self._lanes else ():
            if record.kind == "fresh":
                await self._count_files(record, stored)
                record.is_counted = True
                with contextlib.suppress(OSError):
                    record.save(self.store.records)

    async def _count_files(self, record: Record, stored: Sequence[str] = ()) -> None:
        def count(root: Any) -> scans.FileStats:
            return record.count(root, self.store.records, stored, _COUNT_SECS)

        with contextlib.suppress(OSError):  # Includes the timeouts.
            async with asyncio.timeout(_GIVE_UP_SECS):
                await self.store.settled(record)
            if record.state == "used":
                figures = await record.read_with("counting its files", count, _GIVE_UP_SECS)
                if record.state == "used":
                    self.store.set_figures(record, figures)

    def end_task(self, fence: int) -> None:
        """Keep the folder of a lane's last task, whose outcome the cluster has recorded."""
        if lane := self._lanes.get(fence):
            for record in {*lane.records} - {*lane.shared}:
                lane.records.remove(record)
                self.store.keep(record)

    def end(self, fence: int) -> None:
        """Keep the folders that an ended lane's tasks shared.

        Call this before the cache reclaims the lane's copy of the artifact.
        """
        for record in self._lanes[fence].shared if fence in self._lanes else ():
            self.store.keep(record)

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Forget all other lanes, which are neither assigned nor running in the guard."""
        for fence in self._lanes.keys() - fences:
            self.end(fence)
            self.end_task(fence)
            if (name := self._lanes.pop(fence).name) not in self.store.lanes:
                self._tasks_file(name).unlink(missing_ok=True)

    def lose(self, fence: int) -> None:
        """Record that a lane was lost with its guard. It may start again, in new folders."""
        self.end(fence)
        if lane := self._lanes.get(fence):
            lane.records = [record for record in lane.records if record.kind == "fresh"]

    def drop(self, name: str) -> None:
        """Delete what a lane has left, because no run lists it any more."""
        lane = self.store.lanes.get(name)
        for record in [*lane.records.values()] if lane else ():
            self.store.forget(record)
        self._changes.pop(name, None)
        self._tasks_file(name).unlink(missing_ok=True)

    def _may_delete(self, slot: str) -> bool:
        used = (
            record
            for lane in self._lanes.values()
            for record in lane.records
            if record.state == "used"
        )
        is_used = any(record.lane.rpartition(".")[0] == slot for record in used)
        return not is_used and self._is_jobs_own(slot)

    def released(
        self, outcomes: Sequence[TaskOutcome], states: Mapping[int, Mapping[str, Any]]
    ) -> list[TaskOutcome]:
        """Return the outcomes to report now; the others wait until their files are counted."""
        for outcome in outcomes:
            if lane := self._lanes.get(outcome["fence"]):
                self._record_outcome(lane, outcome)
        fences = {outcome["fence"] for outcome in outcomes} & self._lanes.keys() & states.keys()
        for fence in fences:
            if states[fence]["phase"] in ("idle", "ended"):
                self._start_counting_files(self._lanes[fence])
        held = {*filter(self.is_counting, fences)}
        return [outcome for outcome in outcomes if outcome["fence"] not in held]

    def is_counting(self, fence: int) -> bool:
        """Whether outcomes of a lane wait for the count of its files."""
        counting = self._lanes[fence].counting if fence in self._lanes else None
        return counting is not None and not counting.done()

    def _record_outcome(self, lane: _Lane, outcome: TaskOutcome) -> None:
        end = outcome["seq"] + outcome["count"]
        if end > lane.seen and outcome["end"] != "returned" and lane.is_array and lane.shared:
            with contextlib.suppress(OSError), self._tasks_file(lane.name).open("ab", 0) as file:
                file.write(b"%d %d\n" % (outcome["first"], outcome["count"]))
        if end > lane.seen and (result := _outcome_of(outcome["end"])) != "unknown":
            for record in lane.records:
                if record.task != NO_TASK:
                    self.store.note_outcome(record, result)
        lane.seen = max(lane.seen, end)

    def _start_counting_files(self, lane: _Lane) -> None:
        began = time.monotonic()
        is_busy = lane.counting and not lane.counting.done()
        if is_busy or lane.counted == lane.seen:
            return
        lane.counted = lane.seen
        uncounted = (record for record in lane.shared if not record.is_counted)
        records = [record for record in uncounted if record.figures.files or not _is_empty(record)]

        async def count() -> None:
            for record in records:
                with activity(_fence_of(lane.name), "counting its files"):
                    await self._count_files(record)
            lane.next_count = began + (time.monotonic() - began) * _COUNT_SHARE

        if records and began >= lane.next_count:
            lane.counting = spawn(count(), "zlayer-kept-files")
            lane.counting.add_done_callback(lambda work: work.cancelled() or self._wake())

    def _record_change(self, lane: KeptLane) -> None:
        self._changes.pop(lane.name, None)
        self._changes[lane.name] = (lane, time.monotonic())
        self._wake()

    def reports(self) -> list[LeftFiles]:
        """Return the reports for the cluster: on current lanes, and on recently changed ones."""
        now = time.monotonic()
        reports = []
        for index, (name, (lane, changed)) in enumerate([*reversed(self._changes.items())]):
            if _fence_of(name) in self._lanes or (
                index < _CHANGE_REPORTS_MAX and now - changed < _CHANGE_REPORT_SECS
            ):
                reports.append(_report(lane))
            else:
                del self._changes[name]
        return reports

    def _tasks_file(self, lane: str) -> Path:
        return self.store.records / f"{lane}.tasks"

    def of_task(self, lane: str, task: int) -> Iterator[Record]:
        """Yield the records of the folders that a task may have written to, the newest first."""
        known = self.store.lanes.get(lane)
        records = sorted(known.records.values() if known else (), key=lambda record: -record.number)
        fresh = [record for record in records if record.kind == "fresh" and record.task == task]
        shared = [record for record in records if record.kind != "fresh" and record.task != NO_TASK]
        has_run = (
            fresh or any(record.task == task for record in shared) or self._has_run_task(lane, task)
        )
        return itertools.chain(fresh, shared if has_run else ())

    def _has_run_task(self, lane: str, task: int) -> bool:
        with contextlib.suppress(OSError, ValueError), self._tasks_file(lane).open("rb") as file:
            ranges = (map(int, line.split()) for line in file)
            return any(first <= task < first + count for first, count in ranges)
        return False


def _fence_of(lane: str) -> int:
    return int(lane.rpartition(".")[2])


def _outcome_of(end: object) -> Outcome:
    """Return what the end of a task means for the eviction of its files."""
    if end in (None, "returned", "interrupted"):
        return "unknown"
    # If the outputs could not be stored, the folder has their only copy, so the task does not count
    # as failed here.
    has_only_copy = isinstance(end, dict) and "no_output" in end
    return "succeeded" if end == "succeeded" or has_only_copy else "failed"


def _is_empty(record: Record) -> bool:
    """Quickly test whether a slot's folder is empty. Its path is safe: the worker created it."""
    if record.kind != "slot":
        return False
    with contextlib.suppress(OSError), os.scandir(record.path) as entries:
        return next(entries, None) is None
    return True


def _report(lane: KeptLane) -> LeftFiles:
    job, _, fence = lane.name.rsplit(".", 2)
    return {
        "job": job,
        "fence": int(fence),
        "files": min(lane.files, 2**32 - 1),
        "bytes": min(lane.size, 2**63),
        "task": lane.sample.task if lane.sample else 0,
        "names": [*lane.sample.figures.names] if lane.sample else [],
        "deleted": lane.has_lost,
    }
