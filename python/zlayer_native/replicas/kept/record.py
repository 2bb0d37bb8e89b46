"""The record of one folder in which tasks have run."""

import contextlib
import dataclasses
import json
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Literal, Self

from zlayer_native.replicas.isolation.bulkhead import Bulkhead
from zlayer_native.replicas.kept import scans
from zlayer_native.replicas.kept.scans import FileStats
from zlayer_native.system.files.folders import Entry, Folder
from zlayer_native.system.files.state_files import read_state
lazy from zlayer_native.system.archives.listing import matches

#: The `task` of a folder that a lane reuses, for as long as no task has changed it.
NO_TASK = -1

Outcome = Literal["unknown", "failed", "succeeded"]


@dataclasses.dataclass(slots=True, eq=False)
class Record:
    """One use of one folder, by one task or by the tasks of one lane.

    Attributes:
        lane: `JOB.SLOT.FENCE`.
        number: distinguishes the records of a lane.
        kind: `slot` is the folder of the lane's slot, which later runs share; `copy` is the folder
            in which the lane's tasks start; `fresh` has the files of one task.
        path: where the folder is now.
        seen_as: the path by which the tasks knew `top`.
        ids: the tasks' account, if that is not this process's.
        version: version of the job.
        own_account: the name of that account if it was their owner's own; otherwise empty.
        task: the task that used the folder, or the first of them.
        start: where below `top` they started; None if that was elsewhere.
        top: the folder in `path` that has the files; not empty for the changes to an image.
        since_ns: files of a slot that are older are those of earlier runs.
        state: `used` until the tasks have ended, then `kept`, and `deleted` if it was evicted.
        figures: counts and names of the files that are worth reporting.
        is_counted: whether the figures are final, as those of a single task are.
        disk: disk usage in bytes, once it is kept.
        ended: Unix time at which it was kept.
        outcome: `succeeded` if any of its tasks has; otherwise `failed` if any has.
    """

    lane: str
    number: int
    kind: Literal["slot", "copy", "fresh"]
    path: str
    seen_as: str
    ids: dict[str, Any] | None
    version: int
    task: int = 0
    start: str | None = None
    top: str = ""
    since_ns: int = 0
    state: Literal["used", "kept", "deleted"] = "used"
    figures: FileStats = FileStats()  # noqa: RUF009 - a tuple
    is_counted: bool = False
    disk: int = 0
    ended: float = 0
    own_account: str = ""
    outcome: Outcome = "unknown"

    @property
    def name(self) -> str:
        """The base name of this record's files, and of its folder once that is moved aside."""
        return f"{self.lane}@{self.number}"

    @property
    def may_be_evicted(self) -> bool:
        """Whether the folder may be deleted to make room."""
        return True

    @classmethod
    def read(cls, file: Path) -> Self | None:
        """Return the record in a file, without fields of later releases; None if it is damaged."""
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            fields = read_state(file, cls)
            if not (fields and re.fullmatch(r".+\.[0-9]+\.[0-9]{1,19}", fields["lane"])):
                return None
            fields.setdefault("outcome", "unknown")  # Releases before 0.4.0 did not record it.
            known = {
                attribute.name: fields[attribute.name] for attribute in dataclasses.fields(cls)
            }
            known["figures"] = FileStats(*known["figures"])
            return cls(**known)
        return None

    def save(self, records: Path) -> None:
        """Write the record into the folder `records`, unless it is there already."""
        fields = {
            attribute.name: getattr(self, attribute.name) for attribute in dataclasses.fields(self)
        }
        file, content = records / f"{self.name}.json", json.dumps(fields).encode()
        # Replacing a file makes ext4 start to write it, which costs more than a short task.
        with contextlib.suppress(OSError):
            if file.read_bytes() == content:
                return
        (new := records / f"{self.name}.new").write_bytes(content)
        new.replace(file)

    def manifest(self, records: Path) -> Path:
        """Return the path of the manifest, which lists the original files of an artifact's copy."""
        return records / f"{self.name}.manifest"

    def open(self) -> Folder:
        """Open the folder. Its tasks may have put a link in its place, which is refused."""
        above, name = os.path.split(self.path)
        with Folder.own(above) as parent:
            return parent.folder(name)

    async def read_with[T](self, doing: str, work: Callable[[Folder], T], secs: float) -> T:
        """Call a function with the open folder in a thread. The folder may be moved meanwhile."""
        job, _, fence = self.lane.rsplit(".", 2)
        unused = [self.open()]

        def run() -> T:
            with unused.pop() as root:
                return work(root)

        try:
            return await Bulkhead(job, int(fence)).call(doing, run, secs=secs)
        finally:
            with contextlib.suppress(IndexError):
                unused.pop().close()

    def is_new(self, records: Path) -> scans.IsNew:
        """Return a predicate for the entries that its tasks have written. Blocks."""
        if self.kind == "slot":
            return lambda entry: entry.status.st_ctime_ns >= self.since_ns
        if self.top:
            return _has_content
        try:
            return scans.differs_from_manifest(self.manifest(records).read_bytes())
        except FileNotFoundError:
            return scans.differs_from_manifest(b"")

    def count(self, root: Folder, records: Path, stored: Sequence[str], secs: float) -> FileStats:
        """Count the new files in the tasks' start folder that match no pattern in `stored`.

        Blocks.
        """
        try:
            start = root.folder(f"{self.top}/{self.start or ''}".strip("/"))
        except OSError:  # A container has changed nothing there.
            return FileStats()
        with start:
            skipped = {real for pattern in stored for real in matches(start, pattern, {}).values()}
            if "" in skipped:
                return FileStats()
            figures = scans.count(start, self.is_new(records), skipped, secs)
        if self.start is not None:
            return figures
        return figures._replace(names=[f"{self.seen_as}/{name}" for name in figures.names])


def _has_content(entry: Entry) -> bool:
    """Ignore empty files, which the runtime creates in a container as mount points."""
    return entry.status.st_size > 0
