"""Finds out whether downloaded results would be uploaded again, as part of an artifact."""

import contextlib
import os
import shlex
from collections.abc import Collection, Iterator
from pathlib import Path

from zlayer_native.errors import ConfigError
from zlayer_native.system.files import presence
lazy from zlayer_native.client.generated.documents import Job
lazy from zlayer_native.model.documents.documents import Document, read
lazy from zlayer_native.model.packing.selection import select

#: Maximum number and size of the files searched for declarations, to keep downloads fast.
_FILES_MAX, _BYTES_MAX = 200, 1 << 20
_EXTENSIONS = (".yaml", ".yml", ".json")


def warning(written: Collection[Path], to: Path, spec: Job, artifact: Path | None) -> str | None:
    """Return a warning if downloaded files are inside an artifact's directory and not ignored.

    The cluster does not record an artifact's source folder. If `artifact` is None, check the
    folders declared in nearby job files, and the current folder if it has the job's script.

    Args:
        written: real paths of the files.
        to: the folder that they were written into.
        spec: the job's declaration.
        artifact: what was uploaded for this run, if that is known.
    """
    known = (
        [artifact] if artifact else [*_declared_artifacts(to.resolve()), *_folder_with_script(spec)]
    )
    for folder in dict.fromkeys(item.resolve() for item in known):
        if sent := _files_to_pack(
            folder, {item for item in written if item.is_relative_to(folder)}
        ):
            first = os.path.relpath(min(sent))
            count = len(sent)
            files = f"{first} is" if count == 1 else f"{first} and {count - 1} more are"
            return (
                f"{files} now in the artifact's folder, and will be uploaded next time as a change"
                f" to the code: list the results in {os.path.relpath(folder / '.zlayerignore')}, or"
                " keep them outside that folder"
            )
    return None


def _files_to_pack(folder: Path, files: Collection[Path]) -> list[Path]:
    """Return those of `files` that would be included if `folder` were packed as an artifact."""
    if not files or not presence.is_dir(folder):
        return []
    with contextlib.suppress(ConfigError, OSError):  # The upload will say what is wrong.
        return [path for item in select(folder, lambda _: None) if (path := Path(item)) in files]
    return []


def _folder_with_script(spec: Job) -> Iterator[Path]:
    """Yield the current folder if the job has an artifact, and its command names a file here."""
    command = spec.get("exec") or ()
    with contextlib.suppress(ValueError, OSError):
        words = shlex.split(command) if isinstance(command, str) else command
        local = (word for word in words if not Path(word).is_absolute())
        if spec.get("artifact") and any(map(os.path.isfile, local)):
            yield Path()


def _declared_artifacts(to: Path) -> Iterator[Path]:
    """Yield the artifact paths that job files name in `to`, its parents, or near the cwd."""
    cwd = Path.cwd()
    folders = [
        to,
        *to.parents,
        cwd,
        *filter(os.path.isdir, _entries(cwd)),
    ]
    entries = (item for folder in dict.fromkeys(folders) for item in _entries(folder))
    files = (entry for entry in entries if entry.suffix.lower() in _EXTENSIONS)
    for _, file in zip(range(_FILES_MAX), files, strict=False):
        with contextlib.suppress(ConfigError, OSError):
            is_small = presence.is_file(file) and file.stat().st_size <= _BYTES_MAX
            if is_small and b"artifact" in file.read_bytes():
                yield from _artifacts_of(file)


def _entries(folder: Path) -> Iterator[Path]:
    """Yield the first entries of a directory. A very large one holds data, not declarations."""
    with contextlib.suppress(OSError), os.scandir(folder) as entries:
        for _, item in zip(range(_FILES_MAX), entries, strict=False):
            if not item.name.startswith("."):
                yield Path(item)


def _artifacts_of(file: Path) -> Iterator[Path]:
    for document in read(str(file)):
        if isinstance(document, Document) and "name" in document.data:
            artifact = document.data.get("artifact")
            if isinstance(artifact, str) and artifact and artifact.isprintable():
                yield file.parent / artifact
