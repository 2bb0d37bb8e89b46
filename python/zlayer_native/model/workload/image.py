"""The keys of an image in a service or job file, and their form in the core's spec."""

from collections.abc import Iterator, Mapping
from typing import Annotated, Any

from pydantic import BeforeValidator
from pydantic_core import PydanticCustomError

from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.origins import Path
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.scalars.image_reference import for_podman

#: The default `stop.timeout` when the image's program is process 1, as in Docker. Process 1 ignores
#: a stop signal that it has no handler for, so every stop of such a program takes this long.
PROCESS_1_STOP_TIMEOUT = "10s"


def _reference(value: object) -> str:
    try:
        for_podman(value if isinstance(value, str) else "")
    except ValueError:
        expected = "[REGISTRY/]NAME[:TAG][@sha256:DIGEST] with a lower-case name, such as redis:7"
        has_login = "/" in str(value).partition("@")[2]
        message = "a login belongs in image_secret" if has_login else f"got {shown(value)}"
        raise field_error(message, expected) from None
    return str(value)


Reference = Annotated[str, BeforeValidator(_reference)]


def image_errors(keys: Mapping[str, Any]) -> Iterator[tuple[Path, PydanticCustomError]]:
    """Yield an error for each key that does not go with `image`, or with its absence."""
    yield from _mount_errors(keys)
    if keys["image"] is None:
        if not keys["init"]:
            reason = "only the program of an image can be process 1"
            yield ("init",), field_error(reason, "image beside it")
        for key in filter(keys.get, ("args", "image_build", "image_secret", "image_digests")):
            yield (key,), field_error("there is no image", "image beside it")
        if keys["pull"] != "always":
            yield ("pull",), field_error("there is no image", "image beside it")
        if ":" in (keys["user"] or ""):
            yield ("user",), field_error("a group can be set only in an image", "an account's name")
        return
    for key in filter(keys.get, ("python", "requirements", "python_version")):
        message = "the worker's Python can't run in an image"
        yield (key,), field_error(message, "an image with the packages, and exec; or sandbox: true")
    if keys["image_build"] and "@" in keys["image"]:
        message = "a build can't be pushed to a digest"
        yield ("image",), field_error(message, "REGISTRY/NAME[:TAG], or no image_build")
    if keys["args"] and keys["exec"]:
        message = "exec replaces the image's entrypoint, and args are passed to it"
        yield ("args",), field_error(message, "only one of them", sibling="exec")
    if not all(
        image_digest.startswith(f"{keys['image']}@")
        for image_digest in keys["image_digests"].values()
    ):
        message = f"they are not digests of {keys['image']}"
        yield ("image_digests",), field_error(message, "no such key, to have the tag looked up")


def _mount_errors(keys: Mapping[str, Any]) -> Iterator[tuple[Path, PydanticCustomError]]:
    for name, volume in keys["volumes"].items():
        if volume.seed and (volume.host or not (volume.at and keys["image"])):
            reason = "it fills a named volume with the files that the image has at its path"
            yield (
                ("volumes", name, "seed"),
                field_error(reason, "image and at with it, and no host"),
            )
    for name, source in keys["files"].items():
        if "at" in source and not (keys["image"] or keys["sandbox"]):
            reason = "only a container can have a file at another path"
            yield ("files", name, "at"), field_error(reason, "image or sandbox with it")


def image_to_spec(keys: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of the spec that an image or a sandbox sets."""
    spec: dict[str, Any] = {"sandbox": True} if keys["sandbox"] else {}
    if keys["image"] is not None:
        spec["run"] = {"exec": [*(keys["exec"] or keys["args"])]}
        spec["image"] = {
            "reference": keys["image"],
            "digests": {
                arch: pinned.partition("@")[2] for arch, pinned in keys["image_digests"].items()
            },
            "secret": keys["image_secret"],
            "keeps_entrypoint": not keys["exec"],
        }
    if not keys["init"]:
        spec["init"] = False
    return spec


def run_from_spec(spec: Mapping[str, Any]) -> dict[str, Any]:
    """Return the service file's keys for a spec's program and image, leaving out unset keys."""
    keys = dict(spec["run"])
    if image := spec.get("image"):
        name = image["reference"]
        keys = {
            "image": name,
            "image_digests": {
                arch: f"{name}@{digest}" for arch, digest in image["digests"].items()
            },
            "image_secret": image["secret"],
            "args" if image["keeps_entrypoint"] else "exec": keys["exec"],
        }
    keys = {key: value for key, value in (keys | {"sandbox": spec.get("sandbox")}).items() if value}
    return keys if spec.get("init", True) else keys | {"init": False}
