"""Warnings that the client adds to those from reading the files and from the servers."""

from collections.abc import Mapping, Sequence
from typing import Any

from zlayer_native.client.apply.apply_backend import ApplyBackend
from zlayer_native.client.apply.parts import Part
from zlayer_native.client.following.read_backend import find
from zlayer_native.errors import InvalidRequest
from zlayer_native.model.workload.image_health import CHECK_NOT_RUN
from zlayer_native.model.workload.network import swapped_warnings, unreachable_warning
from zlayer_native.model.workload.variables import addresses_used, missing_address


async def add_warnings(backend: ApplyBackend, parts: Sequence[Part]) -> None:
    """Add the client's warnings to each of the parts. Their `current` must already be set."""
    by_name = {part.name: part for part in parts}
    for part in parts:
        part.warnings += await _address_warnings(backend, by_name, part)
        part.warnings += _image_warnings(part)
        own = part.workload
        part.warnings += swapped_warnings(getattr(own, "publish", ()), own.ports.values())


async def _address_warnings(
    backend: ApplyBackend, parts: Mapping[str, Part], part: Part
) -> list[str]:
    """Warn about the `needs` that a part can't reach.

    Raises:
        InvalidRequest: the part uses the variable of an address that it won't get.
    """
    own, warnings = part.workload, []
    for need in own.needs:
        other = parts.get(need)
        if not (other or own.network or addresses_used(own, need)):
            continue  # Checking would take a request, and a job may have a thousand needs.
        existing = other.current if other else await find(backend, "services", need)
        needed: dict[str, Any] = {
            "kind": "job",
            "ports": {},
            **(existing["spec"] if existing else {}),
        }
        if other:  # Without `replicas`, a service keeps its replica count.
            needed |= other.workload.model_dump(
                include={"kind", "ports", "network", "publish", "route"}
            )
            needed |= other.workload.model_dump(include={"replicas"}, exclude_none=True)
        if (needed.get("replicas") or 1) > 1 and await find(backend, part.kind, part.name):
            needed["replicas"] = 1  # An existing dependant keeps the address of slot 0.
        if (other or existing) and (reason := missing_address(own, need, needed)):
            raise InvalidRequest(f"{part.name}: {reason}", code="invalid")
        if warning := unreachable_warning(own.network, need, needed):
            warnings.append(warning)
    return warnings


def _image_warnings(part: Part) -> list[str]:
    """Repeat the replicas' warning about `HEALTHCHECK`, if it still applies.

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
    return [CHECK_NOT_RUN] if is_unchecked else []
