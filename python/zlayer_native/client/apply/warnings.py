"""Warnings that the client adds to those from reading the files and from the servers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from zlayer_native.client.apply.backend import ApplyBackend
from zlayer_native.client.apply.inherited_volumes import warn_of_inherited
from zlayer_native.client.apply.parts import Part
from zlayer_native.client.apply.unused_volumes import displaced_volumes
from zlayer_native.client.following.backend import find
from zlayer_native.model.workload.image_health import CHECK_NOT_RUN
from zlayer_native.model.workload.image_volumes import uncovered_warning, warned_paths
from zlayer_native.model.workload.network import swapped_warnings, unreachable_warning
from zlayer_native.model.workload.variables import address_warning, addresses_used


async def add_warnings(backend: ApplyBackend, parts: Sequence[Part]) -> None:
    """Add the client's warnings to each of the parts. Their `current` must already be set."""
    by_name = {part.name: part for part in parts}
    for part in parts:
        part.warnings += await _address_warnings(backend, by_name, part)
        part.warnings += _image_warnings(part)
        part.warnings += _hidden_host_paths(part)
        part.warnings += displaced_volumes(part, parts)
        own = part.workload
        part.warnings += swapped_warnings(getattr(own, "publish", ()), own.ports.values())
    await warn_of_inherited(backend, parts)


async def _address_warnings(
    backend: ApplyBackend, parts: Mapping[str, Part], part: Part
) -> list[str]:
    """Warn about addresses that a part expects from its `needs`, but won't get."""
    own, warnings = part.workload, []
    for need in own.needs:
        other = parts.get(need)
        if not (other or own.network or addresses_used(own, need)):
            continue  # Checking would take a request, and a job may have a thousand needs.
        existing = other.current if other else await find(backend, "services", need)
        needed = {"kind": "job", "ports": {}, **(existing["spec"] if existing else {})}
        if other:  # Without `replicas`, a service keeps its replica count.
            needed |= other.workload.model_dump(
                include={"kind", "ports", "network", "publish", "route"}
            )
            needed |= other.workload.model_dump(include={"replicas"}, exclude_none=True)
        warning = address_warning(own, need, needed) if addresses_used(own, need) else None
        if warning := warning or unreachable_warning(own.network, need, needed):
            warnings.append(warning)
    return warnings


def _hidden_host_paths(part: Part) -> list[str]:
    """Warn about each path of the host that a shipped file or folder takes the place of."""
    volumes = part.current["spec"].get("volumes", {}) if part.current else {}
    return [
        f"warning: {volume['at']} gets shipped files in place of the node's {volume['host']}; if"
        " that has live data, put the volume back"
        for volume in volumes.values()
        if volume.get("host") and volume.get("at") in part.workload.mounts
    ]


def _image_warnings(part: Part) -> list[str]:
    """Repeat the replicas' warnings about `HEALTHCHECK` and `VOLUME`, if they still apply.

    An image's configuration is known only to a node that has pulled it.
    """
    own, current = part.workload, part.current
    if not (own.image and current and current["spec"].get("image") == own.image):
        return []
    replicas = part.current_service["replicas"] if part.current_service else []
    details = {
        replica["detail"] for replica in replicas if replica["version"] == current["version"]
    }
    is_unchecked = not getattr(own, "health", None) and any(
        CHECK_NOT_RUN in detail for detail in details
    )
    paths = {path for detail in details for path in warned_paths(detail)}
    uncovered = uncovered_warning(paths, (volume.at for volume in own.volumes.values()))
    return [*filter(None, [CHECK_NOT_RUN * is_unchecked, uncovered])]
