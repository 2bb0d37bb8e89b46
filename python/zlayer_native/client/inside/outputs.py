"""Downloads of the outputs that tasks have left on the servers."""

import asyncio
import contextlib
import functools
import hashlib
import posixpath
import stat
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Literal, NamedTuple

from zlayer_native.client.following.read_backend import Backend, code_of, run_of
from zlayer_native.client.inside import results_in_artifacts
from zlayer_native.errors import ApiError, ArtifactError, Refused, ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.system.archives import listing, packing
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.archives.left_out import LeftOut, describe
from zlayer_native.system.files import presence
from zlayer_native.system.files.folders import Folder
from zlayer_native.system.files.path_folders import local_folder
from zlayer_native.system.supervision import all_of
lazy from zlayer_native.client.generated.documents import JobShown

#: Maximum number of concurrent downloads.
_DOWNLOADS_MAX = 4


class Fetched(NamedTuple):
    """A job, the tasks whose outputs were written, and warnings about missing files."""

    job: "JobShown"
    tasks: list[int]
    warnings: list[str]
    #: Why the download counts as a failure, although it has written files; empty if it does not.
    incomplete: str = ""


def _lack_of_success(job: JobShown) -> str:
    """Say why the files of a run or of its chosen task may be partial; empty if they are not."""
    task, run = job["task"], run_of(job)
    if (task or run)["state"] == "succeeded":
        return ""
    if not task:
        failures = "".join(f"; {runs.failure_text(failure)}" for failure in job["failures"][:3])
        return runs.progress(run) + failures
    if task["state"] == "failed":
        return f"task {task['index']} failed: {task['text']}"
    return f"task {task['index']} has not finished, and run {run['run']} is {run['state']}"


def _more(paths: list[Path]) -> str:
    return f" and {len(paths) - 1} more" if len(paths) > 1 else ""


class _Remarks:
    """Collects warnings about a run's outputs, such as patterns that matched no file."""

    def __init__(self, job: JobShown, key: Literal["checkpoint", "outputs"]) -> None:
        self._patterns: list[str] = job["spec"].get(key, [])
        # An older version may have had other patterns.
        if run_of(job)["version"] != job["version"]:
            self._patterns = []
        self._unmatched = {*self._patterns}
        self._unwritten = set[str]()
        self._kept: list[Path] = []
        self._left_out: LeftOut = {}
        #: The folders with the files of failed tasks that would have replaced local files.
        self.diverted: list[Path] = []
        #: Real paths of the files that are written.
        self.written: list[Path] = []

    def review(self, files: Path, unpacked: archives.Unpacked, folder: Path) -> None:
        """Record a task's files. Drop unchanged inputs that would overwrite newer local files."""
        unchanged, left_out = unpacked
        self._left_out |= {str(folder / name): reason for name, reason in left_out.items()}
        self._unwritten |= {*map(posixpath.normpath, self._patterns)}.intersection(unchanged)
        with local_folder(files) as new, local_folder(folder) as old:
            self._unmatched -= {
                item
                for item in [*self._unmatched]
                if posixpath.normpath(item) in left_out or listing.matches(new, item, {})
            }
            for name in unchanged:
                if presence.is_file(folder / name):
                    self._kept += [] if packing.is_same_file(new, old, name) else [folder / name]
                    new.delete(name)

    def publish(self, files: Path, folder: Path) -> None:
        """Move a task's files into a folder."""
        folder.mkdir(exist_ok=True)
        with local_folder(files) as new, local_folder(folder) as old:
            self.written += [old.path / name for name in _file_names(new)]
        archives.publish(files, folder.resolve())

    def texts(self) -> Iterator[str]:
        """Yield the warnings."""
        yield from describe(self._left_out)
        yield from (f"no file matched {item}" for item in sorted(self._unmatched))
        for name in sorted(self._unwritten):
            yield f"the task did not change {name}: it is the file that was uploaded"
        if kept := sorted(self._kept):
            yield f"not replaced by the uploaded copy, which differs: {kept[0]}{_more(kept)}"
        if diverted := sorted(self.diverted):
            reason = "a task that has not succeeded replaces no local file"
            yield f"{reason}, so its files are in {diverted[0]}/{_more(diverted)}"


def _file_names(folder: Folder) -> list[str]:
    return [item.name for item in folder.walk() if not stat.S_ISDIR(item.status.st_mode)]


def _would_replace(files: Path, folder: Path) -> bool:
    """Return whether one of the downloaded files differs from a local file of the same name."""
    with local_folder(files) as new, local_folder(folder) as old:
        existing = (name for name in _file_names(new) if presence.lexists(folder / name))
        return not all(packing.is_same_file(new, old, name) for name in existing)


async def fetch(
    backend: Backend,
    name: str,
    to: Path,
    task: int | None,
    run: int | None,
    *,
    checkpoint: bool = False,
    partial: bool = False,
    artifact: Path | None = None,
) -> Fetched:
    """Write the outputs of a run to `to/INDEX/`, or those of one task to `to`.

    With `checkpoint`, the checkpoints are written instead. `artifact` is the local path of the
    run's artifact, if the caller knows that.

    A task that has not succeeded replaces no local file. If it would, all of its files are written
    to `to/NAME.INDEX.failed/`.

    Raises:
        Refused: there are none, or they can't be written. Or, without `partial`, a run that has
            succeeded would be mixed with another run's results in `to`.
    """
    job = await backend.show("jobs", name, run=run, task=task, outputs=True, max_lanes=0)
    key: Literal["checkpoint", "outputs"] = "checkpoint" if checkpoint else "outputs"
    by_index = job.get("stored_checkpoints", {}) if checkpoint else job.get("stored", {})
    stored = {int(index): value for index, value in by_index.items()}
    wanted = sorted(index for index in stored if task in (None, index))
    which = name if task is None else f"task {task} of {name}"
    if checkpoint and not wanted:
        reason = "the key `checkpoint` names its files, and it is kept until the task has succeeded"
        raise Refused(f"{which} has no stored checkpoint: {reason}", code="no_outputs")
    if not wanted:
        reason = f"`zlayerd job ps {name}{f' --run {run}' if run else ''}` shows its tasks"
        if not job["spec"].get("outputs"):
            reason = (
                "name them with the key `outputs`, or with `zlayerd run --fetch PATH -- COMMAND`"
            )
        if job["run"] and "left" in job["run"] and job["run"]["left"]["files"]:
            reason = (
                f"`zlayerd job ps {name}{f' --run {run}' if run else ''}` names the files it left"
            )
        raise Refused(f"{which} has no stored outputs: {reason}", code="no_outputs")
    stale = (
        [] if checkpoint or task is not None else await asyncio.to_thread(_stale_folders, job, to)
    )
    has_run_succeeded = run_of(job)["state"] == "succeeded"
    if stale and has_run_succeeded and not partial:
        reason = f"{stale[0]}/{_more(stale)} would look like a result of this run, but is not"
        raise Refused(f"{reason}: move it away, or download to another folder", code="failed")
    waiting = iter(wanted)
    remarks = _Remarks(job, key)

    async def destination(index: int, files: Path, folder: Path) -> Path:
        if checkpoint or has_run_succeeded:
            return folder
        if not await asyncio.to_thread(_would_replace, files, folder):
            return folder
        shown = await backend.show("jobs", name, run=run_of(job)["run"], task=index, max_lanes=0)
        if shown["task"] and shown["task"]["state"] == "succeeded":
            return folder
        remarks.diverted.append(to / f"{name}.{index}.failed")
        return remarks.diverted[-1]

    async def download() -> None:
        for index in waiting:
            folder = to if task is not None else to / str(index)
            try:
                choose = functools.partial(destination, index)
                await _fetch_one(backend, stored[index]["sha256"], folder, remarks, choose)
            except ZLayerError as error:
                if (
                    code_of(error) == "artifact_missing"
                    or getattr(error, "reason", "") == "missing"
                ):
                    error.args = (f"no server has the {key} of {name}.{index} any more",)
                    _advise(error, f"`zlayerd job trigger {name}` makes them again")
                raise

    await all_of(*(download() for _ in range(_DOWNLOADS_MAX)))
    uploaded = await asyncio.to_thread(
        results_in_artifacts.warning, {*remarks.written}, to, job["spec"], artifact
    )
    warnings = [f"{name}: {item}" for item in (uploaded, *remarks.texts()) if item]
    if checkpoint:
        return Fetched(job, wanted, warnings)
    if stale:
        warnings.append(f"{name}: not from this run, and left in place: {stale[0]}/{_more(stale)}")
    if len(wanted) == len(stored) and job["spec"].get("keep_results_for"):
        # A read-only token can't record this. The run is then retained for longer.
        with contextlib.suppress(ZLayerError):
            await backend.note_fetched(name, run_of(job)["run"])
    return Fetched(job, wanted, warnings, "" if partial else _lack_of_success(job))


def _advise(error: ZLayerError, advice: str) -> None:
    """Replace a server's hint, which is meant for the artifact of a service."""
    if isinstance(error, ApiError):
        error.hint = advice
    else:
        error.add_note(advice)


def _stale_folders(job: JobShown, to: Path) -> list[Path]:
    """Return the numbered folders in `to` of tasks for which this run has no outputs."""
    count = max(item["count"] for item in (run_of(job), *job["runs"]))
    numbered = (item for item in to.glob("[0-9]*/") if item.name.isdecimal())
    return sorted(
        item for item in numbered if int(item.name) < count and item.name not in job["stored"]
    )


async def _fetch_one(
    backend: Backend,
    sha256: str,
    folder: Path,
    remarks: _Remarks,
    destination: Callable[[Path, Path], Awaitable[Path]],
) -> None:
    """Download one archive, and move its files to `destination(files, folder)`."""
    try:
        await asyncio.to_thread(folder.mkdir, parents=True, exist_ok=True)
    except OSError as error:
        raise Refused(f"can't create {folder}: {error.strerror}", code="failed") from None
    with archives.staging(folder) as staged, (staged / "archive").open("w+b") as file:
        await backend.download(sha256, file)

        files = staged / "files"

        def unpack() -> None:
            file.seek(0)
            if hashlib.file_digest(file, "sha256").hexdigest() != sha256:
                raise ArtifactError(f"the download of {sha256} is damaged", reason="corrupt")
            file.seek(0)
            files.mkdir()
            remarks.review(files, archives.unpack(file, files), folder)

        await asyncio.to_thread(unpack)
        await asyncio.to_thread(remarks.publish, files, await destination(files, folder))
