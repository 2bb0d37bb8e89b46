"""Replicas of services, as a cluster returns them, for programs that load nothing else."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from types import MappingProxyType
from typing import Any

from zlayer_native._public import public


@public
@dataclass(frozen=True)
class Replica:
    """A replica of a service: one run of a slot, on one node.

    Attributes:
        name: service and slot, such as `web.3`.
        slot: its index in the service.
        fence: fencing token; increases with each new replica.
        version: version of the service that it runs.
        node: name of its node.
        node_id: id of its node.
        state: `fetching`, `installing`, `starting`, `healthy`, `unhealthy`, `failed`, `stopping`,
            or `unknown` while its node has no lease.
        restarts: number of restarts on its node.
        detail: human-readable status from its node.
        ports: number of each port, by name.
        address: IP address of its node; empty below feature level 4.
        is_endpoint: whether requests may be sent to it.
    """

    name: str
    slot: int
    fence: int
    version: int
    node: str
    node_id: int
    state: str
    restarts: int
    detail: str
    ports: Mapping[str, int] = field(hash=False)
    address: str = ""
    is_endpoint: bool = False

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Replica:
        """Create an instance from the core's view of a replica."""
        ports = MappingProxyType(dict(view["ports"]))
        defaults = {"address": "", "is_endpoint": False}  # An older leader has neither.
        return cls(**of_view(cls, {**defaults, **view, "node": view["node_name"], "ports": ports}))

    def __reduce__(self) -> Any:
        """Support pickling: a read-only view of a dict can't be pickled directly."""
        values = {one.name: getattr(self, one.name) for one in fields(self)}
        return (Replica, (*{**values, "ports": dict(self.ports)}.values(),))


def of_view(cls: type[Any], view: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that a class has fields for: a newer leader may say more."""
    return {one.name: view[one.name] for one in fields(cls)}
