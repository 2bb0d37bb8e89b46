"""`volumes` of the service and job files: folders that outlive replicas."""

import re
from typing import Annotated, Any

from pydantic import AfterValidator, BeforeValidator

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import is_null, shown
from zlayer_native.model.validation.fields import Name, Switch
from zlayer_native.model.workload.blocks import Block
from zlayer_native.model.workload.fields import AbsolutePath

#: Paths of the host that hold no service's data, and are often mounted without `read_only`.
_WITHOUT_DATA = re.compile(r"/etc/(localtime|timezone)|/(proc|sys)(/.*)?|.*\.sock")


def may_hold_data(host: str) -> bool:
    """Whether a service that can write to this path of the host may keep its data there."""
    return not _WITHOUT_DATA.fullmatch(host)


def normalized_path(path: str) -> str:
    """Remove the empty parts and dots of an absolute path, and reject `..`."""
    parts = [part for part in path.split("/") if part not in ("", ".")]
    if ".." in parts:
        raise field_error(f"got {shown(path)}", "a path without '..'")
    return "/" + "/".join(parts)


def _without_dot(name: str) -> str:
    if "." in name:
        raise field_error(f"got {shown(name)}", "a name of letters, digits, '-' and '_'")
    return name


def _by_name(volumes: Any) -> Any:
    """Read a name without a value as a named volume, and explain the forms of other tools."""
    message = f"got {shown(volumes)}"
    if isinstance(volumes, dict):
        volumes = {name: {} if is_null(volume) else volume for name, volume in volumes.items()}
        if (name := next((key for key in volumes if isinstance(volumes[key], str)), None)) is None:
            return volumes
        message = f"got {shown(volumes[name])} for {shown(name)}"
    expected = (
        "volumes by name, such as {data: {}, models: {host: /data/models}};"
        " in an image or a sandbox, `at` says where one appears"
    )
    raise field_error(message, expected)


class Volume(Block):
    """A folder that outlives replicas.

    Attributes:
        host: an existing path on the node. Without `host` or `shared`, each slot gets a folder of
            its own, and stays on that folder's node.
        shared: all services and jobs of the project that name this volume use the same folder. They
            all run on the node that has the folder.
        read_only: the replica can't write to the volume; only with `image` or `sandbox`.
        at: the path at which the replica sees the volume; only with `image` or `sandbox`.
        seed: a new named volume starts with a copy of the image's files at the path `at`, as in
            Docker. Device files and setuid bits are not copied. With `false`, the volume starts
            empty.
    """

    host: Annotated[AbsolutePath, AfterValidator(normalized_path)] | None = None
    shared: Switch = False
    read_only: Switch = False
    at: Annotated[AbsolutePath, AfterValidator(normalized_path)] | None = None
    seed: Switch = False


Volumes = Annotated[
    dict[Annotated[Name, AfterValidator(_without_dot)], Volume], BeforeValidator(_by_name)
]
