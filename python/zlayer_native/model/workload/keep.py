"""The keys `keep`, `keep_with` and `disposable`, and their form in the core's spec."""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any

from pydantic import AfterValidator
from pydantic_core import PydanticCustomError

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.scalars.kept_paths import kept_volume, outermost
from zlayer_native.model.scalars.projects import local_name
from zlayer_native.model.workload.fields import LocalPath
from zlayer_native.model.workload.volumes import normalized_path

#: The same limit as in the core.
PATHS_MAX = 32


def _normalized(path: str) -> str:
    """Remove empty parts and dots, but keep the slashes at both ends."""
    if any(character in path for character in "*?\\") or path.startswith(("~", "$")):
        raise field_error(
            f"got {shown(path)}", "a plain path with '/', such as db.sqlite3 or media/"
        )
    inner = normalized_path(path).lstrip("/")
    if path.startswith("/"):
        return f"/{inner}"
    return f"{inner}/" if inner and path.endswith("/") else inner or "."


def _in_artifact(path: str) -> str:
    if path.startswith("/") or path == ".":
        expected = (
            "a path below the artifact, such as db.sqlite3 or media/; `volumes` is for others"
        )
        raise field_error(f"got {shown(path)}", expected)
    return path


DisposablePath = Annotated[LocalPath, AfterValidator(_normalized)]
KeptPath = Annotated[DisposablePath, AfterValidator(_in_artifact)]


def keep_errors(keys: Mapping[str, Any]) -> Iterator[tuple[Path, PydanticCustomError]]:
    """Yield an error for each key that does not go with `keep`, or with its absence."""
    for key in ("keep", "disposable"):
        if len(keys.get(key, ())) > PATHS_MAX:
            expected = f"at most {PATHS_MAX}: name the folders that have them"
            yield (key,), field_error(f"it has {len(keys[key])} paths", expected)
    owner = keys["keep_with"] or keys["name"]
    if not keys["keep"]:
        if keys["keep_with"]:
            yield ("keep_with",), field_error("no path is kept", "keep beside it")
    elif keys["artifact"] is None or keys["mounts"]:
        reason = "its paths are in the artifact, and there is none"
        yield ("keep",), field_error(reason, "artifact beside it, or volumes in its place")
    elif (volume := kept_volume(owner)) in keys["volumes"]:
        yield ("volumes", volume), field_error("`keep` uses this name", "another name")
    elif keys["kind"] == "per_node" and owner != keys["name"]:
        reason = "a per_node service has a volume on each node, which it can't share"
        yield ("keep_with",), field_error(reason, "no such key")


def add_keep(spec: dict[str, Any], keys: Mapping[str, Any]) -> None:
    """Add the kept paths and their volume to a spec."""
    if keys["keep"]:
        owner = keys["keep_with"] or local_name(keys["name"])
        volume = kept_volume(owner)
        spec["keep"] = {"service": owner, "volume": volume, "paths": outermost(keys["keep"])}
        declared = {} if keys["kind"] == "per_node" else {"shared": True}
        spec["volumes"] = dict(sorted({**spec.get("volumes", {}), volume: declared}.items()))


def volumes_from_spec(name: str, spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the file's keys for a spec's volumes and kept paths. Unset keys are empty."""
    keep = spec.get("keep", {})
    volumes = sorted(spec.get("volumes", {}).items())
    return {
        "volumes": {key: volume for key, volume in volumes if key != keep.get("volume")},
        "keep": sorted(keep.get("paths", ())),
        "keep_with": None if keep.get("service") == local_name(name) else keep.get("service"),
        "disposable": list(spec.get("disposable", ())),
    }
