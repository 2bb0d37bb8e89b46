"""Warns when a service or job gets a volume whose data something else has written.

A volume outlives its service, and is found by its name. So the `db` of a new application gets the
data of a removed one's `db`. The cluster does not record which application has made a volume.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from zlayer_native.client.apply.backend import ApplyBackend
from zlayer_native.client.apply.parts import Part
from zlayer_native.errors import ZLayerError
from zlayer_native.model.scalars.projects import DEFAULT
from zlayer_native.model.services.declaration import Service
from zlayer_native.model.text import text

if TYPE_CHECKING:
    from zlayer_native.client.generated.documents import ReleaseView, VolumeSummary


async def warn_of_inherited(backend: ApplyBackend, parts: Sequence[Part]) -> None:
    """Add a warning for each volume that exists, and that a part did not declare before."""
    if not (added := [(part, key) for part in parts for key in _added_volumes(part)]):
        return
    listed: list[VolumeSummary] = []
    releases: list[ReleaseView] = []
    app = (parts[0].note or {}).get("application")
    # The application may be new, and a token may lack the right to read these.
    with contextlib.suppress(ZLayerError):
        listed = (await backend.volumes.listing(sizes=False))["items"]
        if app and listed:
            releases = (await backend.applications.show(app))["releases"]
    members = {part.name for part in parts}.union(*map(_member_names, releases))
    for part, key in added:
        same = [item for item in listed if (item["service"], item["volume"]) == key]
        volume = await _in_own_project(backend, same)
        if volume is None:
            continue
        part.warnings += _hostname_warnings(part, volume)
        if _was_created_by_application(releases, part, volume):
            continue
        if not (users := volume.get("users")):
            whose = f"was made {text.since(volume['created_ms'])}, and nothing declares it now"
        elif app and members.isdisjoint(users):
            whose = f"is used by {users[0]}, which is not part of {app}"
        else:
            continue
        part.warnings.append(
            f"warning: it gets the data in volume {volume['name']}, which {whose}. If that is"
            " another application's data, rename the volume in the file, or use another project"
        )


def _hostname_warnings(part: Part, volume: VolumeSummary) -> Iterator[str]:
    """Warn that an unused volume may come from another host name, which no record has."""
    service = part.workload
    if isinstance(service, Service) and service.network and not volume.get("users"):
        hostname = service.hostname or "the default"
        yield (
            f"warning: its host name is {hostname}, and volume {volume['name']} may have been"
            " written under another. If the program names its data after the host, as RabbitMQ"
            " does, keep `hostname` as it was then"
        )


def _added_volumes(part: Part) -> list[tuple[str, str]]:
    """Return (service, name) for each newly declared volume. A shared volume has no service."""
    before = part.current["spec"].get("volumes", {}) if part.current else {}
    had = {
        (name, bool(volume.get("shared")))
        for name, volume in before.items()
        if not volume.get("host")
    }
    return [
        ("" if volume.shared else part.name, name)
        for name, volume in part.workload.volumes.items()
        if not volume.host and (name, volume.shared) not in had
    ]


async def _in_own_project(
    backend: ApplyBackend, volumes: Sequence[VolumeSummary]
) -> VolumeSummary | None:
    """Return the first volume in the project that the caller acts in.

    A caller without a project acts in `default`, but its list has the volumes of all projects.
    """
    firsts = {volume["project"]: volume for volume in reversed(volumes)}
    if DEFAULT in firsts or len(firsts) != 1:
        return firsts.get(DEFAULT)
    try:
        await backend.volumes.show(volumes[0]["name"])
    except ZLayerError:
        return None
    return volumes[0]


def _member_names(release: ReleaseView) -> set[str]:
    return {part["name"] for part in release["parts"]}


def _was_created_by_application(
    releases: Sequence[ReleaseView], part: Part, volume: VolumeSummary
) -> bool:
    """Whether an unshared volume was created while the application included this service or job.

    `releases` are the application's releases, newest first.
    """
    current = next(
        (release for release in releases if release["at_ms"] <= volume["created_ms"]), None
    )
    return current is not None and not volume.get("shared") and part.name in _member_names(current)
