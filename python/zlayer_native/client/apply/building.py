"""`--build`: builds and pushes the images of parts, and pins the parts to the pushed digests."""

import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from zlayer_native.client.apply.builder import Builder, BuildInputs, Built
from zlayer_native.client.apply.parts import Part, error_of
from zlayer_native.model.reporting.problems import ConfigProblem
from zlayer_native.model.scalars.image_reference import NODE_ARCHES, for_podman
from zlayer_native.model.services.refusals import refusals
from zlayer_native.model.workload.image_build import ImageBuild, is_remote_context

#: The names of a context's Dockerfile, in the order in which they are tried.
_DOCKERFILES = ("Dockerfile", "dockerfile", "Containerfile")
_IMAGE_ARCHES = {of_node: of_image for of_image, of_node in NODE_ARCHES.items()}
#: Stands for the result of a build in a dry run.
_UNBUILT = Built(f"sha256:{'0' * 64}", "amd64")


def note_unbuilt(parts: Sequence[Part], show: Callable[[str], None]) -> None:
    """Say which parts get an image that was built earlier."""
    if names := [part.name for part in parts if part.workload.image_build]:
        show(
            f"not built, so the images that were last pushed are used: {', '.join(names)};"
            " --build builds them"
        )


def build_images(parts: Sequence[Part], show: Callable[[str], None], *, dry_run: bool) -> None:
    """Build each distinct `image_build` once. Nothing is pushed unless all succeed. Blocks.

    Every part whose `image` was built gets its digest, also a part without `image_build`.

    Args:
        parts: the services and jobs, as they were read from files.
        show: gets each line of progress.
        dry_run: only check the builds' files, and treat the images as changed.

    Raises:
        ConfigError: there is no builder, or a build lacks a file or a variable.
        ZLayerError: a build or a push has failed.
    """
    if not (builds := _plan(parts)):
        show("nothing to build: no service or job has `image_build`")
        return
    builder = Builder(show)
    built: dict[str, Built] = {}
    for inputs, images in builds.items():
        show(f"{'would build' if dry_run else 'building'} {', '.join(images)}")
        built |= dict.fromkeys(images, _UNBUILT if dry_run else builder.build(inputs, images))
    if dry_run:
        show("a dry run builds nothing, so it shows these images as changed")
    digests = {
        image: _UNBUILT.id if dry_run else builder.push(result, image)
        for image, result in built.items()
    }
    for part in parts:
        workload = part.workload
        if workload.image and (image := for_podman(workload.image)) in digests:
            built_arch = NODE_ARCHES.get(built[image].arch, built[image].arch)
            arch = workload.arch if dry_run and workload.arch else built_arch
            pinned = {"image_digests": {arch: f"{workload.image}@{digests[image]}"}}
            part.shipment = part.shipment._replace(workload=workload.model_copy(update=pinned))


def _plan(parts: Sequence[Part]) -> dict[BuildInputs, list[str]]:
    """Return the distinct builds, each with the names that it is pushed to."""
    first_by_image: dict[str, tuple[BuildInputs, Part]] = {}
    problems: list[ConfigProblem] = []
    for part in parts:
        workload = part.workload
        problems += (part.problem(*refusal) for refusal in refusals(workload))
        if workload.image_build is None or workload.image is None:
            continue
        inputs = _inputs(workload.image_build, workload.arch)
        problems += (part.problem(*problem) for problem in _missing(workload.image_build, inputs))
        first_inputs, first = first_by_image.setdefault(for_podman(workload.image), (inputs, part))
        if first_inputs != inputs:
            text = f"{first.name} pushes a different build to this name: give each its own"
            problems.append(part.problem("image", text))
    if problems:
        raise error_of(problems)
    builds: dict[BuildInputs, list[str]] = {}
    for image, (inputs, _) in first_by_image.items():
        builds.setdefault(inputs, []).append(image)
    return builds


def _inputs(build: ImageBuild, arch: str | None) -> BuildInputs:
    context, dockerfile = build.context, build.dockerfile
    if not is_remote_context(context):
        context = os.path.realpath(context)
        found = (name for name in _DOCKERFILES if os.path.isfile(Path(context, name)))  # noqa: PTH113 - never raises
        dockerfile = os.path.normpath(Path(context, dockerfile or next(found, _DOCKERFILES[0])))
    args = [*(f"{name}={value}" for name, value in build.args.items()), *build.args_from_env]
    platform = arch and f"linux/{_IMAGE_ARCHES.get(arch, arch)}"
    return BuildInputs(context, dockerfile, build.target, tuple(sorted(args)), platform)


def _missing(build: ImageBuild, inputs: BuildInputs) -> Iterator[tuple[str, str]]:
    """Yield a key and a message for each file or variable that a build lacks."""
    for name in build.args_from_env:
        if name not in os.environ:
            yield "image_build.args_from_env", f"the variable {name} is not set: export it"
    if is_remote_context(inputs.context):
        return
    if not os.path.isdir(inputs.context):  # noqa: PTH112 - never raises
        advice = "give the build's folder, relative to this file"
        yield "image_build.context", f"there is no folder {inputs.context}: {advice}"
    elif not os.path.isfile(inputs.dockerfile or ""):  # noqa: PTH113 - never raises
        advice = "give the Dockerfile's path, relative to the context"
        yield "image_build.dockerfile", f"there is no file {inputs.dockerfile}: {advice}"
