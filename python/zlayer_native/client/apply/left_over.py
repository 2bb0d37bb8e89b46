"""Finds services and jobs that were applied from these files, but are no longer in them."""

import os
from collections.abc import Collection, Sequence
from pathlib import Path

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.image_volumes import check_image_renames
from zlayer_native.client.apply.parts import Part
from zlayer_native.client.apply.volume_changes import check_renamed_services
from zlayer_native.model.applications.origin import folder_id, source_of
from zlayer_native.model.documents.documents import STDIN

#: The most services and jobs that get a warning of their own.
_NAMED_MAX = 20


async def left_over(
    backend: ApplyBackend, paths: Sequence[str], parts: Sequence[Part], accepted: Collection[str]
) -> list[str]:
    """Return a warning for each service or job that was applied from `paths` but is gone from them.

    `paths` are the files and folders that declare `parts`. `accepted` are the volumes that may
    start empty.

    Raises:
        ConfigError: one of `parts` seems to be such a service under a new name, without its data.
        InvalidRequest: the same, for the volume of an image.
    """
    folders, files = _sources(paths)
    declared, warnings = {part.name for part in parts}, []
    departed: list[str] = []
    for folder in sorted(folders | {source.partition("/")[0] for source in files}):
        for workload in (await backend.applications.sources(folder))["items"]:
            if workload["name"] not in declared and (
                folder in folders or workload["source"] in files
            ):
                name, kind = workload["name"], workload["kind"]
                file = workload["source"].partition("/")[2]
                departed += [name] * (kind == "service")
                warnings.append(
                    f"{name} came from {file}, and is no longer declared there. It stays in the"
                    f" cluster until `zlayerd {kind} rm {name}`"
                )
    await check_image_renames(backend, departed, parts, accepted)
    more = len(warnings) - _NAMED_MAX
    warnings = warnings[:_NAMED_MAX] + [f"{more} more have left these files"] * (more > 0)
    return warnings + await check_renamed_services(backend, departed, parts, accepted)


def _sources(paths: Sequence[str]) -> tuple[set[str], set[str]]:
    """Return the ids under which the cluster records these folders, and those of these files."""
    given = [Path(path) for path in paths if path != STDIN]
    folders = {folder_id(path) for path in given if os.path.isdir(path)}  # noqa: PTH112 - never raises
    files = {source_of(path) for path in given if not os.path.isdir(path)}  # noqa: PTH112
    return folders, files
