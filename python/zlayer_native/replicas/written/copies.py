"""Follows each service replica's copy of its artifact, so that no written file is deleted unasked.

A running replica's copy is scanned regularly, for the reports. Once the replica has ended, its
written files are set aside in `work/written/`. The next replica takes those at its kept paths, and
the databases of its slot. The rest expires, except for databases.
"""

import asyncio
import contextlib
import functools
import math
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from pathlib import Path
from typing import Any, cast

from zlayer_native.errors import Refused
from zlayer_native.model.scalars.kept_paths import covers
from zlayer_native.model.scalars.projects import sibling
from zlayer_native.replicas.assigned import name_of, own_account_of, volume_slot
from zlayer_native.replicas.driver import CannotStart
from zlayer_native.replicas.isolation.bulkhead import BULK_SECS, Bulkhead
from zlayer_native.replicas.isolation.faults import printable
from zlayer_native.replicas.kept.scans import FileStats
from zlayer_native.replicas.kept.store import Store
from zlayer_native.replicas.storage.volume_store import claim_of
from zlayer_native.replicas.storage.volumes import stored_volume
from zlayer_native.replicas.workdir import without_own_links
from zlayer_native.replicas.written import kept_paths
from zlayer_native.replicas.written.moving import Transfer
from zlayer_native.replicas.written.record import CopyRecord
from zlayer_native.replicas.written.untracked import find_untracked
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder, LinkRefused
from zlayer_native.system.supervision import restarted, spawn
lazy from zlayer_native.model.generated.session import NewReplica, WrittenFiles
lazy from zlayer_native.model.generated.spec import KeptPaths
lazy from zlayer_native.replicas.kept.record import Record

#: Seconds for which files other than databases are set aside: as long as a job's runs by default.
_KEPT_SECS = 7 * 86_400
#: Seconds for which a folder with only caches waits for the next replica, which may keep them.
_CACHES_KEPT_SECS = 3600
#: Seconds for which a newly kept path protects folders from eviction after a plan has named it.
#: No plan names it between the end of an old replica and the assignment of the next one.
_AWAITED_SECS = 600
#: The shortest time between two scans of a copy, and the time between checks while no replica runs.
_SCAN_SECS, _IDLE_SECS = 1.0, 3600.0
#: All scans together take at most 1/`_SCAN_SHARE` of a core.
_SCAN_SHARE = 50
#: Seconds after which a hung scan is abandoned.
_GIVE_UP_SECS = 600.0
#: Maximum entries in a report, databases in an entry, and bytes of a database's path.
_REPORTED_MAX, _DATABASES_MAX, _PATH_BYTES_MAX = 200, 16, 512


class Copies:
    """The copies of this worker's service replicas, and what ended replicas have left in theirs.

    Args:
        folder: the guard's folder.
        bytes_max: size limit of the files that are set aside, without the databases.
        wake: makes the runner take a step.

    Attributes:
        store: has the records, and the folders that are set aside.
    """

    def __init__(self, folder: Path, bytes_max: int, wake: Callable[[], None]) -> None:
        self._folder, self._wake = folder, wake
        self._changed = asyncio.Event()
        self.store = Store(
            folder, bytes_max, lambda _: False, self._note_change, "written", CopyRecord
        )
        self.store.is_awaited = self._is_awaited
        #: Until when a replica is expected to take a kept path, by service and path.
        self._awaited: dict[tuple[str, str], float] = {}
        #: The copies that replicas have, by fence, and what their last scans found.
        self._used: dict[int, CopyRecord] = {}
        self._scanned: dict[int, tuple[FileStats, float]] = {}
        #: The databases that each copy has got, by fence. A repeated start must not replace them.
        self._inherited: dict[int, set[str]] = {}
        self._reports: list[WrittenFiles] = []
        self._watcher: asyncio.Task[None] | None = None

    async def adopt(self, states: Callable[[], Mapping[int, Mapping[str, Any]]]) -> None:
        """Load the records of the previous daemon process. `states` returns the guard's."""
        if self._watcher is not None:
            return
        for record in cast("list[CopyRecord]", await self.store.load()):
            if record.fence in states() and presence.exists(Path(record.path)):
                self._used[record.fence] = record
            else:
                self.store.keep(record)
        self._watcher = spawn(self._watch(), "zlayer-written-files")
        for state in [*states().values()]:
            if "outcomes" not in state:
                self._adopt_untracked(state["replica"])
            if state["phase"] == "ended":
                await self.release(state["replica"])

    def _adopt_untracked(self, name: str) -> None:
        """Track the copy of a replica that 0.6.0 has started, if it has one."""
        fence = int(name.rpartition(".")[2])
        if fence not in self._used and (found := find_untracked(self._folder, fence)):
            ids = {"uid": found.uid}
            self._add(self._new_record(name, found.path, ids=ids, originals=found.originals))

    def _new_record(self, name: str, path: str, *, version: int = 0, **fields: Any) -> CopyRecord:
        known = self.store.lanes.get(name)
        number = max(known.records) + 1 if known else 1
        return CopyRecord(name, number, "copy", path, path, version=version, start="", **fields)

    def _add(self, record: CopyRecord) -> None:
        self.store.add(record)
        self._used[record.fence] = record
        self._changed.set()

    def note_assignments(self, replicas: Iterable[NewReplica]) -> None:
        """Learn which paths these replicas keep, and whose they are if 0.6.0 has started them."""
        now = time.monotonic()
        self._awaited = {key: until for key, until in self._awaited.items() if until > now}
        for replica in replicas:
            for service in _source_services(replica):
                self._awaited |= {(service, path): now + _AWAITED_SECS for path in _kept(replica)}
            lane = self.store.lanes.get(name_of(replica))
            for record in cast("list[CopyRecord]", [*lane.records.values()] if lane else []):
                if not record.knows_owner:
                    record.version, record.own_account = replica["version"], own_account_of(replica)
                    with contextlib.suppress(OSError):  # Then only this process knows the owner.
                        record.save(self.store.records)

    def _is_awaited(self, record: Record) -> bool:
        copy, now = cast("CopyRecord", record), time.monotonic()
        return any(
            service == copy.service and until > now and not covers(copy.kept, path)
            for (service, path), until in self._awaited.items()
        )

    async def release(self, name: str) -> None:
        """Set aside the copy that a replica had before, because it gets a new one or has ended."""
        self._adopt_untracked(name)
        if record := self._used.get(int(name.rpartition(".")[2])):
            if record.originals:
                await self._scan(record)
            self.end(record.fence)

    def end(self, fence: int) -> None:
        """Set aside the files of an ended replica. Call this before the cache reclaims its copy."""
        self._inherited.pop(fence, None)
        if record := self._used.pop(fence, None):
            self._scanned.pop(fence, None)
            record.databases = None
            self.store.keep(record)
            self._changed.set()

    def keep_only(self, fences: AbstractSet[int]) -> None:
        """Set aside the files of all other replicas."""
        for fence in self._used.keys() - fences:
            self.end(fence)

    def close(self) -> None:
        """Cancel the background work. The next process redoes it."""
        self.store.close()
        if self._watcher is not None:
            self._watcher.cancel()

    def reports(self) -> list[WrittenFiles]:
        """Return the reports for the cluster."""
        return self._reports

    async def holders(self, replica: NewReplica, ids: dict[str, Any] | None) -> list[int]:
        """Return the fences of the replicas that have to end before this one can get its files."""
        sources = self._sources(replica, ids)
        return [record.fence for record in sources if await self._holds_files(record, replica)]

    async def _holds_files(self, record: CopyRecord, replica: NewReplica) -> bool:
        if record is not self._used.get(record.fence) or record.fence == replica["fence"]:
            return False
        paths, is_predecessor = _kept(replica), _is_of_slot(record, replica)
        unlinked = [path for path in paths if not covers(record.kept, path)]
        if unlinked and is_predecessor:
            return True  # Whatever it wrote there from now on would miss the volume.
        if not (unlinked or is_predecessor):
            return False
        await self._scan(record)
        if is_predecessor and any(_inherits(replica, name) for name in record.databases or ()):
            return True

        def has_files(root: Folder) -> bool:
            wanted = paths if is_predecessor else unlinked
            return kept_paths.has_files(root, wanted, record.is_new(self.store.records))

        return bool(paths) and await record.read_with("reading its files", has_files, BULK_SECS)

    def _sources(self, replica: NewReplica, ids: dict[str, Any] | None) -> list[CopyRecord]:
        """Return the records of the folders whose files a replica may get, the newest first."""
        services = _source_services(replica)

        def has_same_owner(record: CopyRecord) -> bool:
            if record.originals and ids and record.ids == {"uid": ids["uid"]}:
                return True
            # An unknown owner may be a colleague, unless the copy is the worker's own.
            is_known = record.knows_owner or record.ids == {"uid": os.geteuid()}
            return is_known and record.own_account == own_account_of(replica)

        records = (record for record in self._records() if record.service in services)
        records = (record for record in records if has_same_owner(record))
        return sorted(records, key=lambda record: (record.fence, record.number), reverse=True)

    def _records(self) -> Iterator[CopyRecord]:
        for lane in [*self.store.lanes.values()]:
            yield from cast("list[CopyRecord]", [*lane.records.values()])

    async def begin(self, replica: NewReplica, copy: Path, ids: dict[str, Any] | None) -> None:
        """Give a new copy its kept paths and its slot's databases, and begin to track it.

        Raises:
            CannotStart: the artifact has no place for a kept path.
            OSError: the files can't be moved.
        """
        spec, is_lane = replica["spec"], replica.get("lane") is not None
        if is_lane and "keep" not in spec:
            return
        sources = self._sources(replica, ids)
        for source in sources:
            await self.store.settled(source)
        left = [source for source in sources if source.state == "kept"]
        claims = [f"written files of {source.service}" for source in left]
        if keep := spec.get("keep"):
            claims.append(claim_of("{}.{}".format(*volume_slot(replica, keep["volume"]))))
        bulkhead, doing = Bulkhead.of(replica, claims), "moving its files"
        if keep:
            await bulkhead.call(doing, self._link, replica, keep, copy, left, secs=BULK_SECS)
        # The databases arrive after the manifest is made, so that they count as written.
        if not is_lane and replica["fence"] not in self._used:
            await self._track(replica, copy, ids)
        if left and not is_lane:
            taken = self._inherited.setdefault(replica["fence"], set())
            await bulkhead.call(doing, _inherit, replica, copy, left, taken, secs=BULK_SECS)
        for source in left:
            await self._recount(source, replica)

    async def _track(self, replica: NewReplica, copy: Path, ids: dict[str, Any] | None) -> None:
        keep = replica["spec"].get("keep")
        record = self._new_record(
            name_of(replica),
            without_own_links(copy),
            ids=ids,
            version=replica["version"],
            own_account=own_account_of(replica),
            kept=_kept(replica),
            volume=str(stored_volume(replica, self._folder, keep["volume"]).path) if keep else "",
            disposable=replica["spec"].get("disposable", ()),
        )
        write_manifest = functools.partial(record.write_manifest, records=self.store.records)
        await record.read_with("listing its artifact", write_manifest, BULK_SECS)
        self._add(record)

    def _link(
        self, replica: NewReplica, keep: KeptPaths, copy: Path, left: list[CopyRecord]
    ) -> None:
        path = stored_volume(replica, self._folder, keep["volume"]).path
        with Folder.own(path) as volume, Folder(without_own_links(copy)) as root:
            for source in left:
                with contextlib.suppress(FileNotFoundError), source.open() as folder:
                    kept_paths.take(folder, volume, keep["paths"], source.kept)
            try:
                kept_paths.link(root, volume, keep["paths"], path)
            except (LinkRefused, NotADirectoryError) as error:
                raise CannotStart(f"a path of `keep` must lie in plain folders: {error}") from None

    async def complete_volume(self, path: Path) -> None:
        """Give a volume the files that have replaced its links, before it is exported or moved.

        Raises:
            Refused: such a file is missing from the volume, as while its replica still runs.
        """
        records = (record for record in self._records() if record.volume == str(path))
        for record in sorted(records, key=lambda record: record.fence, reverse=True):
            await self.store.settled(record)
            if self._used.get(record.fence) is record:
                await self._scan(record)
                if record.has_kept_files:
                    raise Refused(
                        f"the replica in slot {record.slot} has replaced a kept file, which reaches"
                        " the volume only when the replica stops: export with --stop",
                        code="volume_in_use",
                    )
            elif record.state == "kept" and record.has_kept_files:
                await self._take_replacements(record, path)

    async def _take_replacements(self, record: CopyRecord, path: Path) -> None:
        def take() -> list[str]:
            with Folder.own(path) as volume, record.open() as folder:
                return kept_paths.take(folder, volume, record.kept, record.kept)

        claims = [f"written files of {record.service}", claim_of(path.parent.name)]
        bulkhead = Bulkhead(record.service, claims=claims)
        if unmoved := await bulkhead.call("moving its files", take, secs=BULK_SECS):
            file = printable(f"{record.path}/{unmoved[0]}")
            reason = f"the volume has no place for the kept file {file}: move or delete that file"
            raise Refused(reason, code="refused")
        record.kept = []  # A file that is left is older than the volume's.
        await self._update(record)

    async def _recount(self, record: CopyRecord, successor: NewReplica) -> None:
        """Count what is left of a folder, after a new replica has taken its files."""
        settled_paths = _kept(successor)
        if is_same_service := successor["service"] == record.service:
            record.disposable = successor["spec"].get("disposable", ())
            settled_paths = [*settled_paths, *record.disposable]
        # A file that is still at such a path is older than the volume's, or is not wanted.
        record.kept = [path for path in record.kept if not covers(settled_paths, path)]
        if await self._update(record) and is_same_service and not record.figures.files:
            self.store.forget(record)

    async def _update(self, record: CopyRecord) -> bool:
        """Count a folder that is set aside again; return False if that is not possible."""
        if record.state != "kept" or not (figures := await self._count(record)):
            return False
        self.store.update(record, figures[0])
        self._changed.set()
        return True

    async def _count(self, record: CopyRecord) -> tuple[FileStats, float] | None:
        """Return a folder's figures, and the CPU time that they took; None if it is unreadable."""

        def count(root: Folder) -> tuple[FileStats, float]:
            began = time.thread_time()
            figures = record.count(root, self.store.records, (), math.inf)
            return figures, time.thread_time() - began

        try:
            return await record.read_with("looking for written files", count, _GIVE_UP_SECS)
        except FileNotFoundError:  # An administrator has deleted what was set aside.
            if record.state == "kept":
                self.store.forget(record)
        except OSError:
            pass
        return None

    async def _scan(self, record: CopyRecord) -> None:
        figures, secs = await self._count(record) or (FileStats(), 0.0)
        if self._used.get(record.fence) is record:
            pause = max(_SCAN_SECS, secs * _SCAN_SHARE * len(self._used))
            self._scanned[record.fence] = figures, time.monotonic() + pause

    def _note_change(self, _lane: object) -> None:
        self._changed.set()

    @restarted("looking for written files")
    async def _watch(self) -> None:
        while True:
            self._changed.clear()
            for record in [*self._used.values()]:
                if self._scanned.get(record.fence, (None, 0))[1] <= time.monotonic():
                    await self._scan(record)
            for record in self._records():
                if record.state == "used":
                    await self.store.settled(record)
                if _has_expired(record):
                    self.store.forget(record)
            if (reports := self._make_reports()) != self._reports:
                self._reports = reports
                self._wake()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_SCAN_SECS if self._used else _IDLE_SECS):
                    await self._changed.wait()

    def _make_reports(self) -> list[WrittenFiles]:
        reports: list[WrittenFiles] = []
        for record in self._records():
            is_running = self._used.get(record.fence) is record and record.fence in self._scanned
            figures = self._scanned[record.fence][0] if is_running else record.figures
            databases = [*filter(_can_be_declared, record.databases or ())]
            if figures.files:
                reports.append(
                    {
                        "service": record.service,
                        "slot": record.slot,
                        "fence": record.fence,
                        "files": min(figures.files, 2**32 - 1),
                        "names": sorted(figures.names),
                        "databases": databases[:_DATABASES_MAX],
                        "folder": "" if is_running else record.path,
                    }
                )
        reports.sort(key=lambda item: (not item["databases"], bool(item["folder"]), -item["fence"]))
        return reports[:_REPORTED_MAX]


def _kept(replica: NewReplica) -> list[str]:
    return keep["paths"] if (keep := replica["spec"].get("keep")) else []


def _source_services(replica: NewReplica) -> set[str]:
    """Return the services from whose folders a replica may get files."""
    services = {replica["service"]} if replica.get("lane") is None else set()
    if keep := replica["spec"].get("keep"):
        services.add(sibling(replica["service"], keep["service"]))
    return services


def _is_of_slot(record: CopyRecord, replica: NewReplica) -> bool:
    return (record.service, record.slot) == (replica["service"], replica["slot"])


def _inherits(replica: NewReplica, database: str) -> bool:
    """Whether a replica's copy gets a database of its slot."""
    return not covers([*_kept(replica), *replica["spec"].get("disposable", ())], database)


def _inherit(replica: NewReplica, copy: Path, left: list[CopyRecord], taken: set[str]) -> None:
    """Move the newest version of each database of a slot into its next replica's copy. Blocks.

    `taken` has the databases that the copy has already, and gets the new ones.
    """
    with Folder(without_own_links(copy)) as root:
        for source in (source for source in left if _is_of_slot(source, replica)):
            names = [name for name in source.databases or () if _inherits(replica, name)]
            with contextlib.suppress(FileNotFoundError), source.open() as folder:
                transfer = Transfer(folder, root)
                taken.update([name for name in names if name not in taken and transfer.add(name)])
                transfer.finish()


def _has_expired(record: CopyRecord) -> bool:
    if record.state != "kept" or not record.may_be_evicted:
        is_gone = record.state == "kept" and not presence.lexists(Path(record.path))
        return is_gone or record.state == "deleted"
    return time.time() - record.ended > (_KEPT_SECS if record.figures.files else _CACHES_KEPT_SECS)


def _can_be_declared(path: str) -> bool:
    return path.isprintable() and len(path.encode()) <= _PATH_BYTES_MAX
