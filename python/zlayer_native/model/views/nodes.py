"""Immutable views of a cluster's nodes and its leader."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any

from zlayer_native._public import public
from zlayer_native.model.views.health import NOT_JUDGED, Verdict


@public
@dataclass(frozen=True)
class LeaderInfo:
    """The leader of a cluster.

    Attributes:
        id: node id of the leader.
        api_addr: `host:port` of its HTTP API; empty if it has none.
        term: election term; increases with each election.
    """

    id: int
    api_addr: str
    term: int


@public
@dataclass(frozen=True)
class Node:
    """A member of the cluster.

    Attributes:
        id: node id; assigned by the cluster, never reused.
        name: display name of the node.
        state: `Ready`, `Suspect`, `Unreachable`, `Draining` or `Left`.
        reason: why the node is in that state.
        since_ms: when it entered that state, in Unix milliseconds of the leader's clock. For a
            `Ready` node, a cordon and its end count as changes. The start of a drain does not.
        labels: node labels (key to value), used to place replicas.
        incarnation: random number that identifies the node's latest process; 0 before the first.
        cordoned: whether it is closed to new replicas.
        replicas: number of replicas assigned to it.
        address: IP address of the node and its replicas; empty if it is not known.
        verdict: its health; `unknown` where the leader was not asked, as in events, on workers and
            on clients.
    """

    id: int
    name: str
    state: str
    reason: str
    since_ms: int
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    incarnation: int = 0
    cordoned: bool = False
    replicas: int = 0
    address: str = ""
    verdict: Verdict = field(default=NOT_JUDGED, compare=False)

    @classmethod
    def of(cls, view: Mapping[str, Any]) -> Node:
        """Create an instance from the core's view of a node."""
        return cls(
            id=int(view["id"]),
            name=str(view["name"]),
            state=str(view["state"]),
            reason=str(view["reason"]),
            since_ms=int(view["since_ms"]),
            labels=MappingProxyType(dict(view["labels"])),
            incarnation=int(view["incarnation"]),
            cordoned=bool(view["cordoned"]),
            replicas=int(view["replicas"]),
            address=view.get("ip") or "",
            verdict=Verdict.of(view) if "verdict" in view else NOT_JUDGED,
        )

    def __reduce__(self) -> Any:
        """Support pickling: a read-only view of a dict can't be pickled directly."""
        fields = (self.id, self.name, self.state, self.reason, self.since_ms)
        rest = (self.incarnation, self.cordoned, self.replicas, self.address, self.verdict)
        return (Node, (*fields, dict(self.labels), *rest))


@public
@dataclass(frozen=True)
class ExecResult:
    """How a command in a replica has ended.

    Attributes:
        exit_code: as in a shell: 128 + N for signal N, 127 if it could not be started.
        stdout: its standard output.
        stderr: its standard error.
    """

    exit_code: int
    stdout: bytes
    stderr: bytes


@public
@dataclass(frozen=True)
class Usage:
    """The current usage of a replica or a task, next to what it reserved.

    Attributes:
        name: service and slot, or job and task, such as `web.3`.
        node: name of its node.
        node_id: id of its node.
        cpu: cores in use; None if it is not known.
        memory_bytes: sum of the resident memory of its processes; None if it is not known.
        asked_cpu: cores that it has reserved.
        asked_memory_bytes: memory that it has reserved.
        gpus: GPUs that it holds.
        detail: why its usage is not known; otherwise empty.
    """

    name: str
    node: str
    node_id: int
    cpu: float | None
    memory_bytes: int | None
    asked_cpu: float
    asked_memory_bytes: int
    gpus: float
    detail: str


@public
@dataclass(frozen=True)
class StrandedReplica:
    """A replica that a drain can't move to another node.

    Attributes:
        service: name of its service; `PROJECT..NAME` outside the project `default`.
        slot: number of its slot.
        node_id: id of the node that it runs on, or ran on last.
        node_name: name of that node.
        down: whether it is or will be down. If not, it keeps running and the drain waits.
        reason: `no_place`, `pinned` or `volume`.
        text: the reason as human-readable text.
    """

    service: str
    slot: int
    node_id: int
    node_name: str
    down: bool
    reason: str
    text: str
