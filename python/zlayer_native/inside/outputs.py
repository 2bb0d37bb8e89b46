"""Downloads of the outputs that tasks have left on the servers."""

from __future__ import annotations

import asyncio
import hashlib
from pathlib import Path
from typing import NamedTuple

from zlayer_native.errors import ArtifactError, Refused
from zlayer_native.following.backend import Backend, Document
from zlayer_native.inside import archives
from zlayer_native.supervision import all_of

#: Downloads at a time.
_DOWNLOADS_MAX = 4


class Fetched(NamedTuple):
    """A job, the tasks whose outputs were written, and warnings about what is not there."""

    job: Document
    tasks: list[int]
    warnings: list[str]


async def fetch(
    backend: Backend, name: str, to: Path, task: int | None, run: int | None
) -> Fetched:
    """Write the outputs of a run to `to/INDEX/`, or those of one task to `to`.

    Raises:
        Refused: there are none, or they can't be written.
    """
    job = await backend.show("jobs", name, run=run, task=task, outputs=True, max_lanes=0)
    stored = {int(index): one for index, one in job.get("stored", {}).items()}
    wanted = sorted(index for index in stored if task in (None, index))
    if not wanted:
        why = f"`zlayerd job ps {name}{f' --run {run}' if run else ''}` shows its tasks"
        if not job["spec"].get("outputs"):
            why = "name them with the key `outputs`, or with `zlayerd run --fetch`"
        which = name if task is None else f"task {task} of {name}"
        raise Refused(f"{which} has no stored outputs: {why}", code="no_outputs")
    waiting, unmatched = iter(wanted), set(job["spec"].get("outputs", ()))

    async def download() -> None:
        for index in waiting:
            folder = to if task is not None else to / str(index)
            await _fetch_one(backend, stored[index]["sha256"], folder, unmatched)

    await all_of(*(download() for _ in range(_DOWNLOADS_MAX)))
    warnings = [f"{name}: no file matched {one}" for one in sorted(unmatched)]
    if task is None and (stale := await asyncio.to_thread(_stale_folders, job, to)):
        more = f" and {len(stale) - 1} more" * (len(stale) > 1)
        warnings.append(f"{name}: not from this run, and left in place: {stale[0]}/{more}")
    return Fetched(job, wanted, warnings)


def _stale_folders(job: Document, to: Path) -> list[Path]:
    """Return the folders that look like results of this run, although it has none for them."""
    count = max(one["count"] for one in (job["run"], *job["runs"]))
    numbered = (one for one in to.glob("[0-9]*/") if one.name.isdecimal())
    return sorted(
        one for one in numbered if int(one.name) < count and one.name not in job["stored"]
    )


async def _fetch_one(backend: Backend, sha256: str, folder: Path, unmatched: set[str]) -> None:
    """Download one archive, and take the patterns that it has files for out of `unmatched`."""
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
            archives.unpack(file, files)
            unmatched.difference_update([p for p in [*unmatched] if archives.matches(files, p)])
            archives.publish(files, folder.resolve())

        await asyncio.to_thread(store)
