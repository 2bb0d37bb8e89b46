"""The files on the caller's machine that a service or job names.

`resolve_local_paths` runs when a service file is read, and `resolve` before a service is
sent to a server.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Generic, NamedTuple

from zlayer_native.model.reporting import origins
from zlayer_native.model.reporting.problems import ConfigProblem, report
from zlayer_native.model.workload.artifact import Artifact
from zlayer_native.model.workload.files import (
    CONTENT_BYTES_MAX,
    TOO_LARGE,
    content_bytes,
    source_of,
)
from zlayer_native.model.workload.inputs import pack_inputs, read_inputs
from zlayer_native.model.workload.workload import W

if TYPE_CHECKING:
    from zlayer_native.model.packing.packing import Contents, Packed


class Resolved(NamedTuple, Generic[W]):
    """A service that names no local path, and the artifact that the cluster needs for it."""

    service: W
    upload: Packed | None = None


def resolve_local_paths(
    service: W, folder: Path, places: Mapping[origins.Path, origins.Origin]
) -> W | ConfigProblem:
    """Make the artifact's path absolute and read `files` and `each`, or return the first problem.

    Args:
        service: the service as it was read.
        folder: the folder of its file.
        places: the line of each key.
    """
    if service.artifact is not None and service.artifact.path is not None:
        path = (folder / service.artifact.path).absolute()
        try:
            path.stat()
        except OSError as error:
            message = f"{path}: {error.strerror}"
            expected = f"a folder or file, relative to the {service.noun} file"
            return ConfigProblem(("artifact",), message, expected, origin=places.get(("artifact",)))
        artifact = service.artifact.model_copy(update={"path": str(path)})
        service = service.model_copy(update={"artifact": artifact})
    if isinstance(each := getattr(service, "each", None), str):
        try:
            service = service.model_copy(update={"each": read_inputs(folder / each)})
        except ValueError as error:
            return ConfigProblem(("each",), str(error), origin=places.get(("each",)))
    return _with_contents(service, folder, places)


def _with_contents(
    service: W, folder: Path, places: Mapping[origins.Path, origins.Origin]
) -> W | ConfigProblem:
    """Replace each `from` of `files` with the file's content, or report the first that fails."""
    files = dict(service.files)
    for name, source in service.files.items():
        if "from" not in source:
            continue
        path = (folder / source["from"]).absolute()
        key = ("files", name)
        try:
            with path.open("rb") as file:
                files[name] = source_of(file.read(CONTENT_BYTES_MAX + 1))
            files[name] |= {"at": source["at"]} if "at" in source else {}
        except OSError as error:
            message = f"{path}: {error.strerror}"
            expected = f"a file, relative to the {service.noun} file"
            return ConfigProblem(key, message, expected, origin=places.get(key))
        if content_bytes(files) > CONTENT_BYTES_MAX:
            message = f"with {path} the files are too large"
            return ConfigProblem(key, message, TOO_LARGE, origin=places.get(key))
    return service if files == service.files else service.model_copy(update={"files": files})


def resolve_inputs(job: W) -> Resolved[W]:
    """Replace the `each` of a job by the file that the servers store; raises as `resolve`."""
    if not isinstance(each := getattr(job, "each", None), str | tuple):
        return Resolved(job)
    try:
        keys, upload = pack_inputs(read_inputs(Path(each)) if isinstance(each, str) else each)
    except ValueError as error:
        raise report(
            [ConfigProblem(("each",), str(error))], origins.Layer(), what=job.name
        ) from None
    return Resolved(job.model_copy(update=keys), upload)


def resolve(
    service: W,
    admit: Callable[[Contents], None] | None = None,
    packer: Callable[..., Packed] | None = None,
) -> Resolved[W]:
    """Read the local files of a service. A relative path starts at the working directory.

    Args:
        service: a service or job.
        admit: checks the artifact's size, as for `pack`.
        packer: is called in place of `pack`.

    Raises:
        ConfigError: a file can't be read or packed.
    """
    read = _with_contents(service, Path(), {})
    if isinstance(read, ConfigProblem):
        raise report([read], origins.Layer(), what=service.name)
    service = read
    upload = None
    if service.artifact is not None and service.artifact.path is not None:
        from zlayer_native.model.packing.packing import pack  # Most commands pack nothing.

        upload = (packer or pack)(Path(service.artifact.path), admit)
        artifact = Artifact(sha256=upload.sha256, size=upload.size, name=upload.name)
        service = service.model_copy(update={"artifact": artifact})
    return Resolved(service, upload)
