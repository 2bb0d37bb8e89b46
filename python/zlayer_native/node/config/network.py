"""The block `services.network`: addresses and tunnel of the replicas that have a `network`."""

import re
from ipaddress import IPv4Network
from typing import Annotated

from zlayer_native.model.reporting import registry
from zlayer_native.model.reporting.field_errors import field_error
from zlayer_native.model.reporting.problems import shown
from zlayer_native.model.validation.fields import Takes, whole
from zlayer_native.model.validation.model import Model

#: Only private ranges are allowed. Other ranges would shadow internet hosts, or be unroutable.
_PRIVATE = ("10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15")
_RANGE_PATTERN = re.compile(r"[0-9.]{7,15}/16")
_EXPECTED = "a private IPv4 /16, such as 10.199.0.0/16"


def _parse_range(value: object) -> str:
    if not isinstance(value, str) or not _RANGE_PATTERN.fullmatch(value):
        raise field_error(f"got {shown(value)}", _EXPECTED)
    try:
        network = IPv4Network(value, strict=False)
    except ValueError:
        raise field_error(f"got {shown(value)}", _EXPECTED) from None
    if not any(network.subnet_of(IPv4Network(private)) for private in _PRIVATE):
        raise field_error(f"{shown(value)} is not private", f"a /16 in {', '.join(_PRIVATE)}")
    if str(network) != value:
        raise field_error(f"got {shown(value)}, did you mean {network}?", _EXPECTED)
    return str(network)


@registry.block("the block services.network")
class NetworkConfig(Model):
    """Settings of the private networks of services and jobs.

    Attributes:
        range: addresses of the replicas and services that have a `network`. It must be the same on
            all nodes, and overlap none of their routes.
        port: UDP port of this node's WireGuard tunnel, which the other nodes must reach. Workers on
            one machine need different ports.
        mtu: largest packet in a private network, in bytes. The path between nodes must carry 60
            bytes more, or 80 over IPv6.
    """

    range: Annotated[str, Takes(_parse_range, kind="range", values=_EXPECTED)] = "10.199.0.0/16"
    port: Annotated[int, whole(1, 65_535)] = 3672
    mtu: Annotated[int, whole(576, 9000)] = 1420
