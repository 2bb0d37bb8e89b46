"""Converts Compose's `ports` to `publish`. A port without an exact equivalent stays closed."""

import collections
from collections.abc import Mapping, Sequence

from zlayer_native.compose import schema
from zlayer_native.compose.draft import Draft
from zlayer_native.model.workload.network import (
    PUBLISHED_MAX,
    PortMapping,
    format_published,
    parse_published,
)

#: The option of a network with the address on which Docker publishes by default.
DEFAULT_ADDRESS_OPTION = "com.docker.network.bridge.host_binding_ipv4"
_ALL_ADDRESSES = "0.0.0.0"  # noqa: S104 - nothing is bound


def set_published(drafts: Sequence[Draft], model: schema.Model) -> None:
    """Set `publish` of all services; `model` is what Compose has read."""
    users = collections.defaultdict(list)
    for draft in drafts:
        if draft.is_job or not draft.networks:
            continue
        mappings = _mappings(draft, model)
        draft.document["publish"] = format_published(mappings)
        for mapping in mappings:
            users[f"{mapping.port}/{mapping.protocol}"].append(draft)
            draft.note("ports", "open on the node that runs the service: choose it with `select`")
    for port, sharing in users.items():
        for draft in sharing if sharing[1:] else ():
            draft.note("ports", f"only one service can publish {port}: give the others another")


def _mappings(draft: Draft, model: schema.Model) -> list[PortMapping]:
    service = model["services"][draft.name]
    address = _default_address(service, model.get("networks", {}))
    if address is None:
        if service.get("ports"):
            draft.note("ports", "left out; Docker does not publish them from such a network either")
        return []
    mappings = (_mapping(draft, port, address) for port in service.get("ports", ()))
    chosen: dict[tuple[str, int], PortMapping] = {}
    for mapping in filter(None, mappings):
        if chosen.setdefault((mapping.protocol, mapping.port), mapping) != mapping:
            (text,) = format_published([mapping])
            draft.note("ports", f"{text} is left out; a port is published on one address, or all")
    if len(chosen) > PUBLISHED_MAX:
        advice = "for more, use the node's network, by deleting `network` and `publish`"
        draft.note("ports", f"only the first {PUBLISHED_MAX} are published; {advice}")
    return [*chosen.values()][:PUBLISHED_MAX]


def _default_address(
    service: schema.Service, declared: Mapping[str, schema.Network | None]
) -> str | None:
    """Return where Docker publishes a port that names no address; None if it publishes none."""
    if mode := service.get("network_mode"):
        return _ALL_ADDRESSES if mode in ("bridge", "default") else None
    networks = (declared.get(key) or {} for key in service.get("networks") or ["default"])
    addresses: list[str] = [
        network.get("driver_opts", {}).get(DEFAULT_ADDRESS_OPTION, _ALL_ADDRESSES)
        for network in networks
        if not network.get("internal") and network.get("driver") not in ("macvlan", "ipvlan")
    ]
    return min(addresses, key=lambda address: address == _ALL_ADDRESSES, default=None)


def _mapping(draft: Draft, port: schema.Port, default_address: str) -> PortMapping | None:
    target, subject = port["target"], f"{draft.name}:{port['target']}"
    first, _, last = str(port.get("published", "")).partition("-")
    if first in ("", "0"):
        advice = "to open it, add it to `publish` with a port of the node"
        draft.notes.add(
            "ports", subject, f"Docker takes any free port; here it is closed: {advice}"
        )
        return None
    address, protocol = port.get("host_ip") or default_address, port.get("protocol", "tcp")
    try:
        (mapping,) = parse_published(f"{address}:{first}:{target}/{protocol}")
    except ValueError as error:
        draft.notes.add("ports", subject, f"left out on {address}; {error}")
        return None
    if last:
        draft.notes.add(
            "ports", subject, f"of the ports {first}-{last}, all replicas share {first}"
        )
    return mapping
