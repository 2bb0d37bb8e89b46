"""The key `mounts`: local files and folders that a container gets at paths of its own choice."""

import os
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator
from pydantic_core import PydanticCustomError

from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Switch
from zlayer_native.model.workload.blocks import Block
from zlayer_native.model.workload.fields import AbsolutePath, LocalPath
from zlayer_native.model.workload.volumes import normalized_path

#: The same limit as in the core.
MOUNTS_MAX = 32
LOCAL_MOUNTS = (
    "a server can't read a path on the caller's machine: upload an artifact, and give paths in it"
)


class Mount(Block):
    """A file or folder that is mounted in the container. A string is shorthand for `path`.

    Attributes:
        path: the file or folder, relative to the service or job file. `apply` packs the paths of
            all mounts into the `artifact`, and replaces this key with the path in there.
        writable: the replica may change its own copy. The changes end with the replica.
    """

    path: LocalPath
    writable: Switch = False


def _from_text(value: object) -> object:
    return {"path": value} if isinstance(value, str | os.PathLike) else value


def _by_target(mounts: object) -> object:
    if not isinstance(mounts, Mapping):
        expected = "local paths by their paths in the container, such as {/etc/app: ./conf}"
        raise field_error(f"got {shown(mounts)}", expected)
    return mounts


Mounts = Annotated[
    dict[
        Annotated[AbsolutePath, AfterValidator(normalized_path)],
        Annotated[Mount, BeforeValidator(_from_text, json_schema_input_type=Mount | str)],
    ],
    BeforeValidator(_by_target),
]


def mount_errors(keys: Mapping[str, Any]) -> Iterator[tuple[Path, PydanticCustomError]]:
    """Yield an error for each key that does not go with `mounts`."""
    if not (mounts := keys["mounts"]):
        return
    if not (keys["image"] or keys["sandbox"]):
        yield ("mounts",), field_error("only a container has mounts", "image or sandbox with it")
    if len(mounts) > MOUNTS_MAX:
        yield ("mounts",), field_error(f"it has {len(mounts)} entries", f"at most {MOUNTS_MAX}")
    if keys["artifact"] and keys["artifact"].path:
        message = "the mounted files become the artifact"
        yield ("mounts",), field_error(message, "only one of them", sibling="artifact")
    volumes = {volume.at for volume in keys["volumes"].values()}
    files = [source["at"] for source in keys["files"].values() if "at" in source]
    for at in mounts:
        if at == "/" or at in volumes or any(map(PurePosixPath(at).is_relative_to, files)):
            message = "the root, a volume or an entry of files is at this path"
            yield ("mounts", at), field_error(message, "another path in the container")


def mounts_to_spec(mounts: Mapping[str, Mount], *, has_artifact: bool) -> dict[str, Any]:
    """Return the core's form.

    Raises:
        ConfigError: the paths are local, which only `apply` turns into an artifact.
    """
    if not has_artifact:
        raise ConfigError(f"mounts: {LOCAL_MOUNTS}")
    return {
        at: {"path": "/".join(PurePosixPath(mount.path).parts)}
        | ({"writable": True} if mount.writable else {})
        for at, mount in sorted(mounts.items())
    }


def mounts_from_spec(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `mounts` of a spec in the service file's form."""
    mounts = sorted(spec.get("mounts", {}).items())
    return {at: {**mount, "path": mount["path"] or "."} for at, mount in mounts}
