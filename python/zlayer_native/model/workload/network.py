"""A spec's private network, and published ports as text. It imports no pydantic."""

import ipaddress
import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

#: The core has the same limits.
NETWORKS_MAX, ALIASES_MAX, PUBLISHED_MAX = 8, 16, 64

_RANGE = "[0-9]{1,5}(?:-[0-9]{1,5})?"
_PUBLISHED = re.compile(
    f"(?:(?:(?P<address>[^:]+):)?(?P<port>{_RANGE}):)?(?P<target>{_RANGE})(?:/(?P<protocol>.*))?"
)


class PortMapping(NamedTuple):
    """A node's `port` that is forwarded to a replica's `target`; an empty `address` means all."""

    protocol: str
    address: str
    port: int
    target: int


def declared_ports(spec: Mapping[str, Any]) -> list[Any]:
    """Return the `name` and `port` of each of a spec's ports, in its network or on its node."""
    return list((spec.get("network") or spec.get("place") or {}).get("ports", ()))


def parse_published(text: str) -> list[PortMapping]:
    """Read `[[ADDRESS:]PORT:]TARGET[/udp]`, where the ports may be ranges of one length.

    Raises:
        ValueError: the text is not a valid mapping; the message says why.
    """
    if (match := _PUBLISHED.fullmatch(text)) is None:
        is_ipv6 = text.startswith("[") or text.count(":") > 2
        raise ValueError(
            "only IPv4 addresses can be published" if is_ipv6 else "not a port mapping"
        )
    protocol = "tcp" if match["protocol"] is None else match["protocol"].lower()
    if protocol not in ("tcp", "udp"):
        raise ValueError("the protocol is neither tcp nor udp")
    ports, targets = _range(match["port"] or match["target"]), _range(match["target"])
    if len(ports) != len(targets):
        raise ValueError("the two ranges differ in length")
    address = _address(match["address"]) if match["address"] else ""
    return [PortMapping(protocol, address, *pair) for pair in zip(ports, targets, strict=True)]


def _range(text: str) -> range:
    first, _, last = text.partition("-")
    if not 1 <= int(first) <= int(last or first) <= 65_535:
        raise ValueError(f"{text} is not a {'rising range' if last else 'port'} in 1..65535")
    return range(int(first), int(last or first) + 1)


def _address(text: str) -> str:
    try:
        address = ipaddress.IPv4Address(text)
    except ValueError:
        raise ValueError("the address is not an IPv4 address") from None
    if address.is_multicast or address.is_reserved:
        raise ValueError("no node can have this address")
    return "" if address.is_unspecified else str(address)


def format_published(mappings: Iterable[PortMapping]) -> list[str]:
    """Write mappings in a fixed order, with consecutive ports as a range."""
    runs: list[list[PortMapping]] = []
    for mapping in sorted(mappings):
        previous = mapping._replace(port=mapping.port - 1, target=mapping.target - 1)
        if not runs or runs[-1][-1] != previous:
            runs.append([])
        runs[-1].append(mapping)
    return [_run_text(run[0], run[-1]) for run in runs]


def _run_text(first: PortMapping, last: PortMapping) -> str:
    ports = f"{first.port}:{first.target}"
    if last != first:
        ports = f"{first.port}-{last.port}:{first.target}-{last.target}"
    suffix = "/udp" if first.protocol == "udp" else ""
    return f"{first.address}:{ports}".lstrip(":") + suffix


def published_to_spec(texts: Iterable[str]) -> list[dict[str, Any]]:
    """Return the spec's `network.publish` for the file's `publish`."""
    return [
        ({"address": mapping.address} if mapping.address else {})
        | {"port": mapping.port, "target": mapping.target}
        | ({"udp": True} if mapping.protocol == "udp" else {})
        for text in texts
        for mapping in parse_published(text)
    ]


def published_from_spec(spec: Mapping[str, Any]) -> list[str]:
    """Return a spec's published ports as the file has them."""
    return format_published(
        PortMapping(
            "udp" if item.get("udp") else "tcp",
            item.get("address") or "",
            item["port"],
            item["target"],
        )
        for item in (spec.get("network") or {}).get("publish", ())
    )


def unreachable_warning(networks: Iterable[str], need: str, needed: Mapping[str, Any]) -> str:
    """Warn if `networks` can't reach the service `need`, whose declaration is `needed`."""
    declared = needed.get("network") or ()
    theirs = [declared] if isinstance(declared, str) else [*declared]
    is_open = not theirs or needed.get("publish") or needed.get("route")
    if is_open or needed["kind"] == "job" or {*networks} & {*theirs}:
        return ""
    return f"warning: it can't connect to {need}, which it needs: add {theirs[0]} to its `network`"


def swapped_warnings(publish: Iterable[str], ports: Iterable[object]) -> list[str]:
    """Warn of each mapping whose node port is a declared port, and whose target is not."""
    declared = {*ports}
    return [
        f"warning: `publish` leads from port {mapping.port} of the node to port {mapping.target},"
        f' which is not among its `ports`: did you mean "{mapping.target}:{mapping.port}"?'
        for text in publish
        for mapping in parse_published(text)
        if mapping.port in declared and mapping.target not in declared
    ]
