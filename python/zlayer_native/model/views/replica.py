"""Replicas as a cluster returns them, in a module that imports little else."""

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
        address: IP address of its node, or its private one.
        is_endpoint: whether requests may be sent to it.
        stop_cause: why the cluster is stopping it, such as `drain`; None if it is not, and on
            workers and clients.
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
    stop_cause: str | None = field(default=None, compare=False)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Replica:
        """Create an instance from the core's view of a replica."""
        ports = MappingProxyType(dict(view["ports"]))
        defaults = {"address": "", "is_endpoint": False, "stop_cause": None}  # Each may be absent.
        return cls(
            **known_fields(cls, {**defaults, **view, "node": view["node_name"], "ports": ports})
        )

    def __reduce__(self) -> Any:
        """Support pickling: a read-only view of a dict can't be pickled directly."""
        values = {attribute.name: getattr(self, attribute.name) for attribute in fields(self)}
        return (Replica, (*{**values, "ports": dict(self.ports)}.values(),))


@public
@dataclass(frozen=True)
class EndedReplica:
    """A replica of a service or job that has ended.

    Attributes:
        slot: number of the slot that it filled.
        fence: its fencing token.
        node: name of its node; empty if that was removed.
        node_id: id of its node.
        stop_cause: why the cluster stopped it or gave it up, such as `drain`. None below feature
            level 7, and for a job's replica that just ran out of tasks.
    """

    slot: int
    fence: int
    node: str
    node_id: int
    stop_cause: str | None

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> EndedReplica:
        """Create an instance from the core's view of a former replica or lane."""
        return cls(**known_fields(cls, {"stop_cause": None, **view, "node": view["node_name"]}))


def known_fields(cls: type[Any], view: Mapping[str, Any]) -> dict[str, Any]:
    """Return the values that a class has fields for; a newer leader may send more."""
    return {attribute.name: view[attribute.name] for attribute in fields(cls)}
