"""Downloads of the outputs that tasks have left on the servers."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import posixpath
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Literal, NamedTuple

from zlayer_native.client.following.backend import Backend, code_of, run_of
from zlayer_native.client.inside import results_in_artifacts
from zlayer_native.errors import ApiError, ArtifactError, Refused, ZLayerError
from zlayer_native.model.jobs import runs
from zlayer_native.system.archives import listing, packing
from zlayer_native.system.archives import unpacking as archives
from zlayer_native.system.archives.left_out import LeftOut, describe
from zlayer_native.system.files import presence
from zlayer_native.system.files.path_folders import local_folder
from zlayer_native.system.supervision import all_of

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import JobShown

#: Maximum number of concurrent downloads.
_DOWNLOADS_MAX = 4


class Fetched(NamedTuple):
    """A job, the tasks whose outputs were written, and warnings about missing files."""

    job: JobShown
    tasks: list[int]
    warnings: list[str]

    @property
    def lack_of_success(self) -> str:
        """Why the files may be partial; empty if their tasks have all succeeded."""
        task, run = self.job["task"], run_of(self.job)
        if (task or run)["state"] == "succeeded":
            return ""
        if not task:
            failures = "".join(
                f"; {runs.failure_text(failure)}" for failure in self.job["failures"][:3]
            )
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
            found = (item for item in new.walk() if not stat.S_ISDIR(item.status.st_mode))
            self.written += [old.path / item.name for item in found]

    def texts(self) -> Iterator[str]:
        """Yield the warnings."""
        yield from describe(self._left_out)
        yield from (f"no file matched {item}" for item in sorted(self._unmatched))
        for name in sorted(self._unwritten):
            yield f"the task did not change {name}: it is the file that was uploaded"
        if kept := sorted(self._kept):
            yield f"not replaced by the uploaded copy, which differs: {kept[0]}{_more(kept)}"


async def fetch(
    backend: Backend,
    name: str,
    to: Path,
    task: int | None,
    run: int | None,
    *,
    checkpoint: bool = False,
    artifact: Path | None = None,
) -> Fetched:
    """Write the outputs of a run to `to/INDEX/`, or those of one task to `to`.

    With `checkpoint`, the checkpoints are written instead. `artifact` is the local path of the
    run's artifact, if the caller knows that.

    Raises:
        Refused: there are none, or they can't be written.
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
    waiting = iter(wanted)
    remarks = _Remarks(job, key)

    async def download() -> None:
        for index in waiting:
            folder = to if task is not None else to / str(index)
            try:
                await _fetch_one(backend, stored[index]["sha256"], folder, remarks)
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
    if task is None and (stale := await asyncio.to_thread(_stale_folders, job, to)):
        warnings.append(f"{name}: not from this run, and left in place: {stale[0]}/{_more(stale)}")
    if len(wanted) == len(stored) and job["spec"].get("keep_results_for"):
        # A read-only token can't record this. The run is then retained for longer.
        with contextlib.suppress(ZLayerError):
            await backend.note_fetched(name, run_of(job)["run"])
    return Fetched(job, wanted, warnings)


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


async def _fetch_one(backend: Backend, sha256: str, folder: Path, remarks: _Remarks) -> None:
    """Download one archive, and move its files into a folder."""
    try:
        await asyncio.to_thread(folder.mkdir, parents=True, exist_ok=True)
    except OSError as error:
        raise Refused(f"can't create {folder}: {error.strerror}", code="failed") from None
    with archives.staging(folder) as staged, (staged / "archive").open("w+b") as file:
        await backend.download(sha256, file)

        def store() -> None:
            file.seek(0)
            if hashlib.file_digest(file, "sha256").hexdigest() != sha256:
                raise ArtifactError(f"the download of {sha256} is damaged", reason="corrupt")
            file.seek(0)
            (files := staged / "files").mkdir()
            remarks.review(files, archives.unpack(file, files), folder)
            archives.publish(files, folder.resolve())

        await asyncio.to_thread(store)
