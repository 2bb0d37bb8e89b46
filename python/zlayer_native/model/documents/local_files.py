"""The files on the caller's machine that a service or job names.

`resolve_local_paths` runs when a service file is read, and `resolve` before a service is
sent to a server.
"""

from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import NamedTuple

from zlayer_native.model.packing.credentials import looks_like_credential
from zlayer_native.model.reporting import origins
from zlayer_native.model.reporting.problems import ConfigProblem, report
from zlayer_native.model.workload.artifact import Artifact
from zlayer_native.model.workload.files import (
    CONTENT_BYTES_MAX,
    TOO_LARGE,
    content_bytes,
    source_of,
)
from zlayer_native.model.workload.image_build import is_remote_context
from zlayer_native.model.workload.inputs import pack_inputs, read_inputs
from zlayer_native.model.workload.plaintext import credential_file_reason
from zlayer_native.model.workload.workload import Workload
lazy from zlayer_native.model.packing.mounted import pack_mounts
lazy from zlayer_native.model.packing.packing import Contents, Packed, pack


class Resolved[W: Workload](NamedTuple):
    """A service that names no local path, and the artifact that the cluster needs for it."""

    service: W
    upload: "Packed | None" = None


def resolve_local_paths[W: Workload](
    service: W, folder: Path, places: Mapping[origins.Path, origins.Origin]
) -> W | ConfigProblem:
    """Make the local paths absolute and read `files` and `each`, or return the first problem.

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
    if (build := service.image_build) and not is_remote_context(build.context):
        build = build.model_copy(update={"context": str((folder / build.context).absolute())})
        service = service.model_copy(update={"image_build": build})
    mounted = _with_absolute_mounts(service, folder, places)
    if isinstance(mounted, ConfigProblem):
        return mounted
    return _with_contents(mounted, folder, places)


def _with_absolute_mounts[W: Workload](
    service: W, folder: Path, places: Mapping[origins.Path, origins.Origin]
) -> W | ConfigProblem:
    if service.artifact is not None or not service.mounts:
        return service
    paths = {at: (folder / mount.path).absolute() for at, mount in service.mounts.items()}
    for at, path in paths.items():
        try:
            path.stat()
        except OSError as error:
            key = ("mounts", at)
            expected = f"a folder or file, relative to the {service.noun} file"
            return ConfigProblem(key, f"{path}: {error.strerror}", expected, origin=places.get(key))
    return _with_mount_paths(service, paths)


def _with_mount_paths[W: Workload](service: W, paths: Mapping[str, Path | str]) -> W:
    mounts = {
        at: mount.model_copy(update={"path": str(paths[at])})
        for at, mount in service.mounts.items()
    }
    return service.model_copy(update={"mounts": mounts})


def _with_contents[W: Workload](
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
                content = file.read(CONTENT_BYTES_MAX + 1)
        except OSError as error:
            message = f"{path}: {error.strerror}"
            expected = f"a file, relative to the {service.noun} file"
            return ConfigProblem(key, message, expected, origin=places.get(key))
        # The servers check the content again, but don't learn the name of the local file.
        if name not in service.allow_plaintext and looks_like_credential(path.name, content):
            return ConfigProblem(key, credential_file_reason(name), origin=places.get(key))
        options = {option: value for option, value in source.items() if option != "from"}
        files[name] = source_of(content) | options
        if content_bytes(files) > CONTENT_BYTES_MAX:
            message = f"with {path} the files are too large"
            return ConfigProblem(key, message, TOO_LARGE, origin=places.get(key))
    return service if files == service.files else service.model_copy(update={"files": files})


def resolve_inputs[W: Workload](job: W) -> Resolved[W]:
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


def resolve[W: Workload](
    service: W,
    admit: Callable[[Contents], None] | None = None,
    packer: Callable[..., Packed] | None = None,
    without: Collection[str] = (),
) -> Resolved[W]:
    """Read the local files of a service. A relative path starts at the working directory.

    Args:
        service: a service or job.
        admit: checks the artifact's size, as for `pack`.
        packer: is called in place of `pack`.
        without: real paths of files that are left out of mounted folders.

    Raises:
        ConfigError: a file can't be read or packed.
    """
    read = _with_contents(service, Path(), {})
    if isinstance(read, ConfigProblem):
        raise report([read], origins.Layer(), what=service.name)
    service = read
    if service.image_build is not None:
        service = service.model_copy(update={"image_build": None})
    service.model_fields_set.discard("image_build")
    if service.artifact is not None and service.artifact.path is not None:
        upload = (packer or pack)(Path(service.artifact.path), admit)
    elif service.artifact is None and service.mounts:
        sources = {at: Path(mount.path) for at, mount in service.mounts.items()}
        others = {volume.at: True for volume in service.volumes.values() if volume.at}
        others |= {source["at"]: False for source in service.files.values() if "at" in source}
        upload, names = pack_mounts(sources, others, admit, without)
        service = _with_mount_paths(service, names)
    else:
        return Resolved(service)
    artifact = Artifact(sha256=upload.sha256, size=upload.size, name=upload.name)
    return Resolved(service.model_copy(update={"artifact": artifact}), upload)
