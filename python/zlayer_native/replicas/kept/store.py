"""Stores the folders that ended tasks have left, within a size limit.

Below the guard's folder:

kept/LANE@N.json       a `Record`
kept/LANE@N.manifest   of an artifact's copy, until only its new and changed files are left
kept/LANE.tasks        the tasks that have run in the folders that the lane's tasks share
work/kept/LANE@N/      the folder; that of a slot stays in `work/JOB.SLOT/`
work/kept/.trash/      what is being deleted
"""

import asyncio
import contextlib
import math
import os
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from zlayer_native.model.scalars.projects import project_of
from zlayer_native.replicas import workdir
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.replicas.kept import scans
from zlayer_native.replicas.kept.record import Outcome, Record
from zlayer_native.replicas.kept.scans import FileStats
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder, LinkRefused
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import spawn

#: Minimum bytes that a folder counts as, so that their number is limited too.
FOLDER_BYTES_MIN = 1 << 20
#: Share of the size limit that is divided equally among the projects that keep files. A project
#: within its part loses no files to the size limit.
_RESERVE_SHARE = 0.25
#: A disk needs space when its free bytes are below both `_FREE_BYTES_MIN` and `_FREE_SHARE` of its
#: size.
_FREE_BYTES_MIN, _FREE_SHARE = 1 << 30, 0.05
#: Timeout in seconds for emptying the caches, and the pause before they are emptied again if the
#: disk stays full.
_CACHES_SECS = 60.0

_log = get_logger(__name__)


class _DiskUsage(NamedTuple):
    """A disk's used bytes, and how many more bytes must be freed."""

    used: int
    lacking: int


class KeptLane:
    """The folder records of one job replica (a lane), with its total file count and size."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.records: dict[int, Record] = {}
        self.files = self.size = 0
        #: The latest record that lists file names.
        self.sample: Record | None = None
        #: Whether files worth reporting have been evicted.
        self.has_lost = False


class Store:
    """Moves folders aside, and deletes the oldest when they take too much space.

    Args:
        folder: the guard's folder.
        bytes_max: the size limit. The newest folder stays even if it is larger.
        may_delete: returns whether a slot's folder holds only the files of ended tasks.
        on_change: called with each lane whose figures have changed.
        name: the name of the store's two folders.
        record_type: the class of its records.

    Attributes:
        empty_caches: deletes what the node can fetch again; runs before files are evicted for a
            full disk.
        is_awaited: returns whether a replica is about to take files from a folder, which is then
            not evicted.
    """

    def __init__(
        self,
        folder: Path,
        bytes_max: int,
        may_delete: Callable[[str], bool],
        on_change: Callable[[KeptLane], None],
        name: str = "kept",
        record_type: type[Record] = Record,
    ) -> None:
        self._folder, self._record_type = folder, record_type
        self.records = folder / name
        self._data = workdir.work_folder(folder.absolute()) / name
        self._bytes_max, self._may_delete, self._on_change = bytes_max, may_delete, on_change
        self.lanes: dict[str, KeptLane] = {}
        #: The records of each slot's folder, by its path; the newest comes last.
        self._records_by_slot_path: dict[str, dict[Record, None]] = {}
        #: Two eviction queues, oldest first. Each maps a folder's path to its size and record. The
        #: first has folders with nothing worth reporting, such as outputs that the servers also
        #: have; the second has all others.
        self._queues: tuple[dict[str, tuple[int, Record]], ...] = ({}, {})
        self._total = self._deleting = 0
        #: The bytes of each project in the second queue.
        self._by_project: Counter[str] = Counter()
        self._settling: dict[Record, asyncio.Task[None]] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self.empty_caches: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0)
        self.is_awaited: Callable[[Record], bool] = lambda _: False
        self._relieving: asyncio.Task[None] | None = None
        self._caches_due = 0.0

    async def load(self) -> list[Record]:
        """Read the records; return those whose folders were still in use."""
        records = await Bulkhead("").call("reading records", self._read)
        for record in sorted(records, key=lambda record: record.ended or math.inf):
            self._register(record)
            if record.state == "kept":
                self._add_to_eviction_queue(record)
        if presence.is_dir(self._data / ".trash"):
            for path in (self._data / ".trash").iterdir():
                self._in_background(self._delete(path.name))
        return [record for record in records if record.state == "used"]

    def _read(self) -> list[Record]:
        files = presence.matching(self.records, "*.json")
        return [*filter(None, map(self._record_type.read, files))]

    def close(self) -> None:
        """Cancel the background work. The next process redoes it."""
        for task in self._tasks:
            task.cancel()

    def add(self, record: Record) -> None:
        """Record a folder that tasks are about to use.

        Raises:
            OSError: it can't be written.
        """
        # Create these now: later, the disk may be too full.
        for folder in (self.records, self._data, self._data / ".trash"):
            folder.mkdir(0o700, exist_ok=True)
        record.save(self.records)
        self._register(record)

    def _register(self, record: Record) -> None:
        lane = self.lanes.setdefault(record.lane, KeptLane(record.lane))
        lane.records[record.number] = record
        lane.has_lost |= record.state == "deleted"
        if record.kind == "slot" and record.state != "deleted":
            self._records_by_slot_path.setdefault(record.path, {})[record] = None
        figures, record.figures = record.figures, FileStats()
        self._update_totals(lane, record, figures)

    def _update_totals(self, lane: KeptLane, record: Record, figures: FileStats) -> None:
        lane.files += figures.files - record.figures.files
        lane.size += figures.size - record.figures.size
        record.figures = figures
        is_first = lane.sample is None or not lane.sample.figures.names
        if figures.names and (record.start is not None or is_first):
            lane.sample = record

    def set_figures(self, record: Record, figures: FileStats) -> None:
        """Record the count, size and names of a folder's files that are worth reporting."""
        lane = self.lanes.get(record.lane)
        if lane and lane.records.get(record.number) is record and figures != record.figures:
            self._update_totals(lane, record, figures)
            self._save(record)
            self._on_change(lane)

    def update(self, record: Record, figures: FileStats) -> None:
        """Record that files were taken out of a kept folder, which has these figures now."""
        if record.state == "kept":
            self.set_figures(record, figures)
            self._save(record)
            self._add_to_eviction_queue(record)

    def _save(self, record: Record) -> None:
        with contextlib.suppress(OSError):  # Then only this process knows the change.
            record.save(self.records)

    def place_of(self, record: Record) -> Path:
        """Return the path that a folder has once it is moved aside."""
        return self._data / record.name

    def keep(self, record: Record) -> None:
        """Keep a folder whose tasks have ended. It is moved at once, and pruned afterwards."""
        if record.state != "used" or record in self._settling:
            return
        try:
            if record.kind != "slot":
                target = self.place_of(record)
                self._move(record.path, target)
                record.path = str(target)
            with record.open() as root:
                is_empty = root.is_empty()
        except FileNotFoundError, LinkRefused:
            is_empty = True
        except OSError as error:
            _log.warning("a task's folder can't be moved or read", lane=record.lane, why=str(error))
            is_empty = record.kind != "slot" and Path(record.path).parent != self._data
        if is_empty:
            self._remove_from_eviction_queue(record.path)
            self.forget(record)
        else:
            self._settling[record] = self._in_background(self._settle(record))

    def _move(self, path: str, target: Path) -> None:
        if presence.lexists(target):  # An earlier process has already moved it.
            return
        parent_path, name = os.path.split(path)
        with Folder.own(parent_path) as parent:
            if os.geteuid() != 0:  # A folder that is read-only can't be moved.
                with parent.folder(name) as folder:
                    if "." not in folder.mounts():
                        Path(f"/proc/self/fd/{folder.fd}").chmod(0o700)
            os.rename(name, target, src_dir_fd=parent.fd)

    async def _settle(self, record: Record) -> None:
        def reduce(root: Folder) -> tuple[FileStats, int | None]:
            if presence.exists(record.manifest(self.records)):
                scans.prune(root, record.is_new(self.records))
            figures = record.figures
            if not record.is_counted:
                figures = record.count(root, self.records, (), math.inf)
            return figures, scans.disk_space(root)

        try:
            figures, disk = await record.read_with("measuring its files", reduce, BULK_SECS)
        except OSError as error:
            _log.warning("a task's files can't be measured", lane=record.lane, why=str(error))
            figures, disk = record.figures, 0
        finally:
            self._settling.pop(record, None)
        if disk is None:
            self.forget(record)
            return
        record.state = "kept"
        record.disk = disk
        record.ended = time.time()
        self.set_figures(record, figures)
        self._save(record)
        record.manifest(self.records).unlink(missing_ok=True)
        self._add_to_eviction_queue(record)
        self.make_room()

    async def settled(self, record: Record) -> None:
        """Wait until a folder that has just been kept has only new and changed files."""
        if task := self._settling.get(record):
            await asyncio.wait([task])

    def newest_of_slot(self, path: str) -> Record | None:
        """Return the record of the lane that last used a slot's folder."""
        return next(reversed(self._records_by_slot_path.get(path, {})), None)

    async def move_slot(self, path: str) -> None:
        """Move a slot's folder aside, so that the next run begins in an empty one."""
        for record in [*self._records_by_slot_path.get(path, ())]:
            await self.settled(record)
        if (newest := self.newest_of_slot(path)) is None or not self._may_delete(Path(path).name):
            return
        target = self._data / newest.name
        self._move(path, target)
        self._remove_from_eviction_queue(path)
        self._records_by_slot_path[str(target)] = self._records_by_slot_path.pop(path)
        for record in self._records_by_slot_path[str(target)]:
            record.path = str(target)
            self._save(record)
        self._add_to_eviction_queue(newest)

    def _add_to_eviction_queue(self, record: Record) -> None:
        self._remove_from_eviction_queue(record.path)
        if not record.may_be_evicted:
            return
        size = max(record.disk, FOLDER_BYTES_MIN)
        is_wanted = record.kind == "slot" or record.figures.files > 0
        self._queues[is_wanted][record.path] = (size, record)
        self._total += size
        if is_wanted:
            self._by_project[project_of(record.lane)] += size

    def _remove_from_eviction_queue(self, path: str) -> None:
        if path in self._queues[True]:
            size, record = self._queues[True][path]
            self._by_project -= Counter({project_of(record.lane): size})
        for queue in self._queues:
            self._total -= queue.pop(path, (0,))[0]

    def note_outcome(self, record: Record, outcome: Outcome) -> None:
        """Record how a task has ended in a folder. A later failure never overwrites a success."""
        if record.outcome not in (outcome, "succeeded") and record.state != "deleted":
            record.outcome = outcome
            self._save(record)

    def make_room(self) -> None:
        """Evict the oldest folders while over the size limit, and relieve a full disk."""
        projects = len(self._by_project)
        reserved = int(self._bytes_max * _RESERVE_SHARE / projects) if projects > 1 else 0
        self._evict(self._oldest_to_evict(self._total - self._bytes_max, reserved))
        if (self._relieving is None or self._relieving.done()) and self._read_disk_usage().lacking:
            self._relieving = self._in_background(self._relieve_disk())

    async def _relieve_disk(self) -> None:
        """Empty the caches, then evict kept files if the disk still needs the space."""
        if self._victims_for_disk() or time.monotonic() >= self._caches_due:
            self._caches_due = time.monotonic() + _CACHES_SECS
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_CACHES_SECS):
                    await self.empty_caches()
            self._evict(self._victims_for_disk())

    def _read_disk_usage(self) -> _DiskUsage:
        try:
            disk = os.statvfs(self._folder)
        except OSError:
            return _DiskUsage(used=0, lacking=0)
        wanted = min(_FREE_BYTES_MIN, int(disk.f_blocks * disk.f_frsize * _FREE_SHARE))
        return _DiskUsage(
            used=(disk.f_blocks - disk.f_bfree) * disk.f_frsize,
            lacking=max(wanted - disk.f_bavail * disk.f_frsize, 0),
        )

    def _victims_for_disk(self) -> list[Record]:
        """Return the folders to evict for a nearly full disk; none if that wouldn't help."""
        used, lacking = self._read_disk_usage()
        if self._deleting or not lacking:
            return []
        if lacking <= sum(record.disk for _, record in self._deletable()):
            return self._oldest_to_evict(lacking)
        unused = filter(self._is_unused, self._newest_results())
        failed = [record for record in unused if record.outcome == "failed"]
        # The folder of a slot may also have the files of earlier runs.
        written = sum(min(record.disk, record.figures.size) for record in failed)
        return failed if written > used / 2 else []

    def _oldest_to_evict(self, excess: int, reserved: int = 0) -> list[Record]:
        """Return the folders to evict. A project with at most `reserved` bytes loses no files."""
        victims = []
        held = self._by_project.copy()
        for size, record in self._deletable() if excess > 0 else ():
            if record.path in self._queues[True]:
                if held[project := project_of(record.lane)] <= reserved:
                    continue
                held[project] -= size
            victims.append(record)
            if (excess := excess - size) <= 0:
                break
        return victims

    def _newest_results(self) -> list[Record]:
        newest: list[Record] = []
        for _, record in reversed(self._queues[True].values()):
            if newest and (record.lane != newest[0].lane or record.kind == newest[0].kind):
                break
            newest += (
                [record] if record.figures.files > 0 else []
            )  # Includes its lane's other folder.
        return newest

    def _deletable(self) -> Iterator[tuple[int, Record]]:
        newest = self._newest_results()
        for queue in self._queues:
            for size, record in queue.values():
                if record not in newest and self._is_unused(record):
                    yield size, record

    def _is_unused(self, record: Record) -> bool:
        if self.is_awaited(record):
            return False
        path = Path(record.path)
        return path.parent == self._data or self._may_delete(path.name)

    def _evict(self, records: list[Record]) -> None:
        for record in records:
            _log.info("deleting a task's files to make room", lane=record.lane, bytes=record.disk)
            self._discard(record.path)
            for sharer in [*self._records_by_slot_path.pop(record.path, [record])]:
                self._mark_deleted(sharer)

    def _mark_deleted(self, record: Record) -> None:
        """Forget an evicted folder. One record per lane stays, to report the loss."""
        lane = self.lanes[record.lane]
        if lane.has_lost or not record.figures.files:
            self.forget(record)
            return
        record.state = "deleted"
        lane.has_lost = True
        self.set_figures(record, FileStats())

    def forget(self, record: Record) -> None:
        """Delete a record, and its folder if that was moved aside and no other record shares it."""
        if task := self._settling.pop(record, None):
            task.cancel()
        lane = self.lanes.get(record.lane)
        if lane is None or lane.records.get(record.number) is not record:
            return
        self.set_figures(record, FileStats())
        del lane.records[record.number]
        if not lane.records:
            del self.lanes[lane.name]
        others = self._records_by_slot_path.get(record.path, {})
        others.pop(record, None)
        if not others and record.state != "deleted":
            self._records_by_slot_path.pop(record.path, None)
            self._remove_from_eviction_queue(record.path)
            if Path(record.path).parent == self._data:
                self._discard(record.path)
        record.state = "deleted"
        for suffix in ("json", "manifest"):
            (self.records / f"{record.name}.{suffix}").unlink(missing_ok=True)

    def _discard(self, path: str) -> None:
        self._remove_from_eviction_queue(path)
        name = os.urandom(8).hex()
        try:
            (self._data / ".trash").mkdir(0o700, exist_ok=True)
            self._move(path, self._data / ".trash" / name)
        except FileNotFoundError:
            return
        except OSError:  # Even a rename needs space, which a full disk may not have.
            if Path(path).parent == self._data:
                self._in_background(self._delete(Path(path).name, ""))
        else:
            self._in_background(self._delete(name))

    async def _delete(self, name: str, within: str = ".trash/") -> None:
        self._deleting += 1
        try:
            await workdir.remove_in(Bulkhead(""), self._folder, f"{self._data.name}/{within}{name}")
        finally:
            self._deleting -= 1

    def _in_background(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = spawn(work, "zlayer-kept-files")
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task
