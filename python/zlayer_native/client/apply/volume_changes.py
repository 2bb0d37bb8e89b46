"""The rules about volumes that depend on all parts of an `apply` without an application.

The cluster gets those parts one at a time, so it judges only what a single part changes.
"""

import contextlib
from collections.abc import Collection, Iterator, Sequence

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import Part, error_of
from zlayer_native.client.following.read_backend import find_service
from zlayer_native.errors import ZLayerError
from zlayer_native.model.reporting.problems import ConfigProblem
from zlayer_native.model.scalars.volume_names import volume_name
from zlayer_native.model.services.declaration import Service
lazy from zlayer_native.client.generated.documents import ServiceShown, Volume

#: Maximum number of warnings about renamed services that one `apply` prints.
_WARNINGS_MAX = 20


def accept_volumes(parts: Sequence[Part], accepted: Collection[str]) -> None:
    """Add the volumes that the user has accepted to the note of each part.

    The cluster lets files of one folder share a volume. Files that are applied together may too,
    so a part also accepts a shared volume that a part from elsewhere has, or gets before it.
    """
    for at, part in enumerate(parts):
        names = {*accepted}
        # Accepting a volume also accepts that it replaces another one.
        if _stored_volumes(part).keys() <= part.workload.volumes.keys():
            names |= {
                name
                for name in part.workload.volumes.keys() - _stored_volumes(part).keys()
                for index, other in enumerate(parts)
                if _shares(part, name) and _shares(other, name) and not _is_beside(part, other)
                if index < at or _stored_volumes(other).get(name, {}).get("shared")
            }
        if names:
            part.note = {**(part.note or {}), "accept_volumes": sorted(names)}


def _stored_volumes(part: Part) -> dict[str, Volume]:
    return part.current["spec"].get("volumes", {}) if part.current else {}


def _is_beside(part: Part, other: Part) -> bool:
    """Whether the cluster can tell by itself that two parts belong together."""
    own, theirs = (
        note.get("application") or note.get("source", "").partition("/")[0]
        for note in (part.note or {}, other.note or {})
    )
    return bool(own) and own == theirs


async def warn_of_dropped_shared(backend: ApplyBackend, parts: Sequence[Part]) -> None:
    """In a dry run, warn of each volume that several parts share now, and that all of them drop."""
    droppers: dict[str, list[Part]] = {}
    for part in parts:
        for name, volume in _stored_volumes(part).items():
            if volume.get("shared") and not any(_shares(other, name) for other in parts):
                droppers.setdefault(name, []).append(part)
    for name, former_users in droppers.items():
        # The volume may never have been made, and a token may lack the right to read it.
        with contextlib.suppress(ZLayerError):
            if 1 < len(former_users) == len((await backend.volumes.show(name)).get("users", ())):
                former_users[-1].warnings.append(
                    f"warning: volume {name} is left unused, and keeps its data"
                )


def _shares(part: Part, name: str) -> bool:
    return name in part.workload.volumes and part.workload.volumes[name].shared


async def check_renamed_services(
    backend: ApplyBackend, departed: Sequence[str], parts: Sequence[Part], accepted: Collection[str]
) -> list[str]:
    """Check for new services that may be `departed` ones under another name, without their data.

    `departed` names the services that are no longer in the files. For the volumes in `accepted`,
    return the commands that copy the data.

    Raises:
        ConfigError: with a line for each other volume that would start empty.
    """
    old_services = [old for name in departed if (old := await find_service(backend, name))]
    warnings: list[str] = []
    problems: dict[tuple[str, str], ConfigProblem] = {}
    for part in parts:
        if not isinstance(new := part.workload, Service):
            continue
        pairs = [(old, *names) for old in old_services for names in _counterparts(old, new)]
        if not pairs or await find_service(backend, new.name):
            continue
        for old, old_name, name in pairs:
            if name in accepted:
                warnings += _data_copy_advice(old, old_name, new, name)
            else:
                problems[new.name, name] = part.problem(
                    f"volumes.{name}",
                    f"it would start empty, and the data would stay behind with {old['name']},"
                    " which has left these files: to keep the data, keep the names of the service"
                    f" and the volume. If that is intended, apply once with --accept-volume {name}",
                )
    if problems:
        raise error_of([*problems.values()])
    return warnings[:_WARNINGS_MAX]


def _counterparts(old: ServiceShown, new: Service) -> Iterator[tuple[str, str]]:
    """Yield the old and the new name of different volumes with the same name or mount path."""
    for old_name, old_volume in old["spec"].get("volumes", {}).items():
        for name, volume in new.volumes.items():
            is_same = name == old_name and volume.shared and old_volume.get("shared")
            is_alike = name == old_name or volume.at == old_volume.get("at", "")
            if is_alike and not (is_same or volume.host or old_volume.get("host")):
                yield old_name, name


def _data_copy_advice(old: ServiceShown, old_name: str, new: Service, name: str) -> Iterator[str]:
    """Yield the commands that copy each slot of a volume of `old` to a volume of `new`."""
    was_shared = old["spec"]["volumes"][old_name].get("shared")
    is_shared = new.volumes[name].shared
    slots = {replica["slot"] for replica in old["replicas"]} or range(old["wanted"])
    for slot in sorted(slots)[: 1 if was_shared or is_shared else None]:
        if new.kind != "per_node" and slot >= (1 if new.replicas is None else new.replicas):
            break
        exported = old_name if was_shared else volume_name(old["name"], slot, old_name)
        target = name if is_shared else volume_name(new.name, slot, name)
        yield (
            f"volume {target} starts empty. If {new.name} replaces {old['name']}, carry the"
            f" data over after the rollout: run `zlayerd volume export {exported} --stop"
            f" --file {exported}.tar` and then `zlayerd volume import {target} --file"
            f" {exported}.tar --yes`"
        )
