"""Converts Compose's `build` to `image_build`, and names the images in the user's registry."""

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from zlayer_native.client.generated import documents as api
from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft, free_name, path_text
from zlayer_native.compose.reading import STAND_IN
from zlayer_native.errors import ConfigError
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.scalars import passwords
from zlayer_native.model.scalars.image_reference import for_podman
from zlayer_native.model.workload.image_build import is_remote_context

_CARRIED = frozenset({"context", "dockerfile", "target", "args"})
_BY_HAND = "if the build needs it, build and push the image yourself"


def builds_of(services: Mapping[str, schema.Service]) -> dict[str, schema.Build]:
    """Return the build of each service, also of one whose `image` another service builds."""
    own = {name: service["build"] for name, service in services.items() if service.get("build")}
    by_image = {_tagged(services[name].get("image")): build for name, build in own.items()}
    return {
        name: own.get(name) or by_image[_tagged(service["image"])]
        for name, service in services.items()
        if name in own or (service.get("image") and _tagged(service["image"]) in by_image)
    }


def _tagged(image: str | None) -> str | None:
    return image and image.removesuffix(":latest")


def check_registry(registry: str) -> str:
    """Return the value of `--registry` without its final slash; raises `ConfigError`."""
    try:
        for_podman(f"{(prefix := registry.rstrip('/'))}/name")
    except ValueError:
        expected = "HOST[:PORT][/PATH] in lower case, such as registry.example.com/team"
        raise ConfigError(f"--registry: expected {expected}, got {shown(registry)}") from None
    return prefix


def carry_over(
    drafts: Sequence[Draft], model: schema.Model, registry: str, beside: Path | None
) -> None:
    """Set `image_build` and replace `image` of the services that are built.

    Services with the same build and platform get one image, which is named after the first.
    """
    builds = builds_of(model["services"])
    images: dict[str, str] = {}
    for draft in sorted(drafts, key=lambda draft: draft.name):
        if (build := builds.get(draft.name)) is None:
            continue
        identity = json.dumps([build, draft.peek("platform")], sort_keys=True)
        if not (image := draft.peek("image") or "").startswith(f"{registry}/"):
            name = re.sub("[^a-z0-9]+", "-", f"{model['name']}-{draft.name}".lower())
            taken = [other.removeprefix(f"{registry}/") for other in images.values()]
            image = images.setdefault(identity, f"{registry}/{free_name(name, taken)}")
        draft.left |= {"image": image, "build": build}
        if "dockerfile_inline" in build:
            draft.note("build.dockerfile_inline", "left out; save it as a Dockerfile")
        else:
            draft.document["image_build"] = _image_build(draft, build, beside)


def _image_build(draft: Draft, build: schema.Build, beside: Path | None) -> api.ImageBuild:
    for key, value in sorted(build.items()):
        if value and key not in _CARRIED and not key.startswith("x-"):
            draft.note(f"build.{key}", f"left out; {_BY_HAND}")
    context = build.get("context", ".")
    if not is_remote_context(context):
        if not Path(context).is_dir():
            draft.note("build.context", f"there is no folder {context}, so `apply --build` fails")
        context = path_text(Path(context), beside)
    dockerfile = build.get("dockerfile", "Dockerfile").removeprefix("./")
    args = {name: value for name, value in build.get("args", {}).items() if value is not None}
    for name in sorted(build.get("args", {}).keys() - args.keys()):
        draft.notes.add("build.args", name, "left out; it has no value on this machine")
    hidden = [name for name, value in args.items() if _has_password(name, value)]
    for name in hidden:
        advice = "export it as a variable before you run `apply --build`"
        draft.notes.add(
            "build.args", name, f"it has a password, so its value is left out: {advice}"
        )
    image_build: api.ImageBuild = {"context": context}
    if dockerfile not in ("", "Dockerfile"):
        image_build["dockerfile"] = dockerfile
    if target := build.get("target"):
        image_build["target"] = target
    if public := {name: value for name, value in args.items() if name not in hidden}:
        image_build["args"] = public
    if hidden:
        image_build["args_from_env"] = hidden
    return image_build


def _has_password(name: str, value: str) -> bool:
    is_named = bool(value) and passwords.is_password(name, value)
    return is_named or bool(STAND_IN.search(value)) or any(passwords.password_spans(value))
