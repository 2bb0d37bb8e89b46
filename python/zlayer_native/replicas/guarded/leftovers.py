"""Deletes the log and folders of a job's replica (a lane), once no run of the job lists it.

The worker asks the cluster about its lanes in turn, so it also learns what was removed while it was
down. Empty files in `leftovers/` record what exists:

    JOB.SLOT.FENCE     this lane has had a log here
    JOB.SLOT.folder    `work/JOB.SLOT` holds nothing but what tasks have put there

A folder without such a file is never deleted: it may have a service's data.
"""

import asyncio
import contextlib
import itertools
from collections import OrderedDict
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from zlayer_native.errors import ZLayerError
from zlayer_native.model.generated.session import NewReplica
from zlayer_native.replicas import workdir
from zlayer_native.replicas.assigned import slot_of
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead, Overdue
from zlayer_native.system.backoff import backoff
from zlayer_native.system.files import presence
from zlayer_native.system.files.deletion import delete_tree
from zlayer_native.system.files.folders import MountInside
from zlayer_native.system.log import get_logger
from zlayer_native.system.supervision import restarted, spawn
lazy from zlayer_native._bridge.session import Session

_FOLDER = "folder"
#: Placeholder for the unknown lane that left a folder. No replica has this fence.
_UNKNOWN = 0
#: Maximum slots that one round checks, and maximum lanes in one request. It bounds the cost of a
#: round, however many logs and folders are kept.
_BATCH = 256
#: Minimum seconds between rounds, and the maximum after errors.
_PERIOD_SECS_MIN, _RETRY_SECS_MAX = 1.0, 60.0
#: Seconds that a start waits to learn whether the files in its folder are those of a removed job.
_START_WAIT_SECS = 1.0
#: Maximum concurrent queries on behalf of starting replicas; well below what a server accepts from
#: one worker.
_ASKING_MAX = 2

_log = get_logger("zlayer_native.replicas.leftovers")


class LaneHost(Protocol):
    """What `Leftovers` needs from the driver, which runs job replicas and has their logs."""

    async def release_log(self, name: str, fence: int) -> bool:
        """Let the guard delete the log of a job's replica; False if the replica still exists."""

    def is_in_use(self, slot: str) -> bool:
        """Return whether a replica of this slot exists."""

    def drop_files(self, name: str) -> None:
        """Delete the folders that were moved aside when the tasks of a lane had ended."""

    def make_room(self) -> None:
        """Delete the oldest folders of ended tasks if the disk needs the space."""


class Leftovers:
    """Keeps track of the logs and folders of lanes, and deletes those that are not needed.

    Args:
        folder: the guard's folder.
        host: runs the lanes.
        session: used to query the cluster; without it, nothing is deleted.

    Attributes:
        mounted: the folders of slots whose deletion waits for an unmount. Each turn retries it.
    """

    def __init__(self, folder: Path, host: LaneHost, session: Session | None) -> None:
        self._folder, self._records = folder, folder / "leftovers"
        self._host, self._session = host, session
        #: The fences of the known lanes, by slot name. The first slot is the next to be checked
        #: with the cluster.
        self._fences: OrderedDict[str, list[int]] = OrderedDict()
        #: The fences in `_fences` whose lanes have no log yet.
        self._without_log: set[int] = set()
        #: Slots whose folder is being deleted.
        self._removing: set[str] = set()
        self.mounted: set[Path] = set()
        self._loading = asyncio.Lock()
        self._is_loaded = False
        self._asking = asyncio.Semaphore(_ASKING_MAX)
        self._has_lanes = asyncio.Event()
        self._tasks: set[asyncio.Task[object]] = set()

    def begin(self) -> None:
        """Start querying the cluster, unless that has started already."""
        if self._session is not None and not self._tasks:
            self._track(spawn(self._run(self._session), "zlayer-leftovers"))

    def end(self) -> None:
        """Stop querying the cluster, permanently."""
        self._session = None
        for task in self._tasks:
            task.cancel()

    async def claim(self, replica: NewReplica) -> None:
        """Record whether a replica's folder will hold only a job's files. Call before creating it.

        Raises:
            CannotStart: that folder is being deleted.
            OSError: it can't be recorded.
        """
        slot, fence, declared_workdir = (
            slot_of(replica),
            replica["fence"],
            replica["spec"]["workdir"],
        )
        # An image's `workdir` is not a path of the host.
        declared_workdir = None if replica["spec"].get("image") else declared_workdir
        is_lane = replica.get("lane") is not None
        # Without records no folder is deleted, so the replica can still start.
        with contextlib.suppress(OSError):
            await self._load()
        if is_lane and fence not in self._fences.get(slot, ()):
            await self._clear(slot)
            self._add(slot, fence)
            self._without_log.add(fence)
        used: str | None = slot
        if declared_workdir is not None:
            bulkhead = Bulkhead.of(replica)
            used = await bulkhead.look_up(
                declared_workdir, workdir.slot_around, self._folder, declared_workdir
            )
        if used in self._removing:
            raise CannotStart(
                f"waiting for a removed job's folder {used} to be deleted", is_early=True
            )
        if used is not None and self.mounted:
            self.mounted.discard(self._slot_folder(used))
        if used is not None and (declared_workdir is not None or not is_lane):
            self._record(used, _FOLDER).unlink(missing_ok=True)
        elif used is not None and self._is_loaded and workdir.is_empty(self._folder, used):
            self._record(used, _FOLDER).touch(0o600)

    def note_log(self, slot: str, fence: int) -> None:
        """Record that a lane has a log."""
        self._add(slot, fence)
        self._without_log.discard(fence)
        with contextlib.suppress(OSError):  # On failure, it is only recorded in memory.
            self._record(slot, fence).touch(0o600)

    def is_jobs_own(self, slot: str) -> bool:
        """Return whether a slot's folder has only what tasks have put there, and is not in use."""
        is_free = slot not in self._removing and not self._host.is_in_use(slot)
        path = self._slot_folder(slot)
        return (
            is_free and presence.exists(self._record(slot, _FOLDER)) and not workdir.has_mount(path)
        )

    def had_log(self, slot: str, fence: int) -> bool:
        """Return whether a lane is known to have had a log here."""
        is_known = fence in self._fences.get(slot, ()) and fence not in self._without_log
        return is_known or presence.exists(self._record(slot, fence))

    def _slot_folder(self, slot: str) -> Path:
        return workdir.work_folder(self._folder).resolve() / slot

    def _record(self, slot: str, suffix: int | str) -> Path:
        return self._records / f"{slot}.{suffix}"

    def _add(self, slot: str, fence: int) -> None:
        if fence not in (fences := self._fences.setdefault(slot, [])):
            fences.append(fence)
        self._has_lanes.set()

    def _track(self, task: asyncio.Task[object]) -> asyncio.Task[object]:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _load(self) -> None:
        async with self._loading:
            if not self._is_loaded and presence.is_dir(self._folder):
                for name in await Bulkhead("", claims=["leftovers"]).call(
                    "reading records", self._read_records
                ):
                    slot, _, suffix = name.rpartition(".")
                    if suffix.isdecimal() or suffix == _FOLDER:
                        self._add(slot, _UNKNOWN if suffix == _FOLDER else int(suffix))
                self._is_loaded = True

    def _read_records(self) -> list[str]:
        """Return the names of the records, and create their folder if it is missing."""
        self._records.mkdir(0o700, exist_ok=True)
        kept_records = presence.matching(self._folder / "kept", "*.json")
        kept = (path.name.partition("@")[0] for path in kept_records)
        return [*(path.name for path in self._records.iterdir()), *kept]

    @restarted("deleting what ended jobs have left")
    async def _run(self, session: Session) -> None:
        delays = backoff(_PERIOD_SECS_MIN, _RETRY_SECS_MAX)
        while True:
            has_found, retry_secs = False, 0.0
            try:
                await self._load()
                self._host.make_room()
                if not self._fences:
                    self._has_lanes.clear()
                    await self._has_lanes.wait()
                elif session.state()["state"] == "connected":
                    has_found = await self._check(session, self._next_slots())
                delays = backoff(_PERIOD_SECS_MIN, _RETRY_SECS_MAX)
            except (ZLayerError, OSError) as error:
                _log.debug("can't check what ended jobs have left", why=str(error))
                retry_secs = next(delays)
            if not has_found or len(self._fences) < _BATCH:
                # The lease TTL grows with the number of workers, so a period based on it keeps the
                # servers' load constant.
                period = max(session.state()["ttl_ms"] / 2000, _PERIOD_SECS_MIN)
                await asyncio.sleep(period + retry_secs)

    def _next_slots(self) -> list[str]:
        slots = [*itertools.islice(self._fences, _BATCH)]
        for slot in slots:
            self._fences.move_to_end(slot)
        return slots

    async def _clear(self, slot: str) -> None:
        """Delete the files that a removed job of the same name left in a slot's folder."""
        session = self._session
        if session and slot in self._fences and not workdir.is_empty(self._folder, slot):

            async def check() -> None:
                with contextlib.suppress(ZLayerError, OSError):
                    await self._check(session, [slot])

            async with self._asking:
                task = self._track(spawn(check(), "zlayer-leftovers"))
                await asyncio.wait({task}, timeout=_START_WAIT_SECS)

    async def _check(self, session: Session, slots: Sequence[str]) -> bool:
        """Delete what is left of these slots' lanes that no run lists any more.

        Returns whether many slots were cleared, in which case the next round need not wait.
        """
        lanes = [(slot, fence) for slot in slots for fence in self._fences.get(slot, ())]
        for first in range(0, len(lanes), _BATCH):
            batch = lanes[first : first + _BATCH]
            with contextlib.closing(session.client()) as client:
                query = [(slot.rpartition(".")[0], fence) for slot, fence in batch]
                response = await client.unlisted_lanes(query)
            for index in response["of_services"]:
                self._record(batch[index][0], _FOLDER).unlink(missing_ok=True)
            for index in response["unlisted"]:
                await self._drop(*batch[index])
        return sum(slot not in self._fences for slot in slots) > _BATCH // 8

    async def _drop(self, slot: str, fence: int) -> None:
        """Delete the log of a lane, and the folder if no other lane is left of its slot."""
        if not await self._host.release_log(f"{slot}.{fence}", fence) or slot in self._removing:
            return
        self._host.drop_files(f"{slot}.{fence}")
        if self._fences.get(slot) == [fence] and presence.exists(self._record(slot, _FOLDER)):
            if self._host.is_in_use(slot):
                return
            self._removing.add(slot)
            try:
                if not await self._delete_folder(slot):
                    return
                self._record(slot, _FOLDER).unlink(missing_ok=True)
            finally:
                self._removing.discard(slot)
        self._record(slot, fence).unlink(missing_ok=True)
        self._without_log.discard(fence)
        if left := [other for other in self._fences.get(slot, ()) if other != fence]:
            self._fences[slot] = left
        else:
            self._fences.pop(slot, None)

    async def _delete_folder(self, slot: str) -> bool:
        """Delete the folder of a slot; return False if that has to wait for an unmount."""
        path = self._slot_folder(slot)
        bulkhead = Bulkhead(slot.rpartition(".")[0], claims=[f"slot {slot}"])
        try:
            await bulkhead.call("deleting a folder", delete_tree, path, secs=BULK_SECS)
        except MountInside:
            self.mounted.add(path)
            return False
        except Overdue:
            raise
        except OSError as error:
            _log.warning("a job's folder can't be deleted", folder=str(path), why=str(error))
        self.mounted.discard(path)
        return True
