"""What a machine offers to replicas.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict


class Device(TypedDict):
    """A device of a machine, such as a GPU."""

    kind: str
    id: str


class PortRange(TypedDict):
    """An inclusive range of ports; 0 means no ports."""

    first: int
    last: int


ContainerSupport: TypeAlias = Literal["no_crun", "failed", "no_overlay", "no_podman", "images"]
"""
A node's container support, found by starting a test container. Each level includes the
levels before it.
"""


NetworkSupport: TypeAlias = Literal["not_root", "no_tools", "range_overlaps", "ready"]
"""Whether a node can run replicas in private networks."""


class NodeNetwork(TypedDict):
    """A node's settings for private networks."""

    support: NetworkSupport
    """Whether the node can run replicas in private networks."""
    range: str
    """First address of the /16 that private addresses are from."""
    port: int
    """UDP port of the node's tunnel."""
    key: str
    """Public key of the node's tunnel, in base64; empty if it has none."""


class Inventory(TypedDict):
    """The resources that a worker offers to replicas."""

    os: str
    arch: str
    cpu_millicores: int
    memory_bytes: int
    devices: list[Device]
    ports: PortRange
    address: NotRequired[str]
    """IP address at which the worker's replicas are reachable; omitted if unknown."""
    address_in_doubt: NotRequired[bool]
    """
    Whether other machines may be unable to reach that address, such as one behind NAT. Set by
    the servers, from feature level 5.
    """
    attached: NotRequired[list[str]]
    """
    Services that the worker's own program runs, sorted; the worker accepts no others. If
    there are none, the worker runs replicas as processes.
    """
    containers: NotRequired[ContainerSupport]
    """Which containers the worker can run; omitted for `no_crun`."""
    feature_level: NotRequired[int | None]
    """Highest feature level of the services that the worker can run; 3 if omitted."""
    gpu_model: NotRequired[str]
    """
    Model of the worker's GPUs, which is the value of its label `zlayer.io/gpu-model`; omitted
    if unknown.
    """
    network: NotRequired[NodeNetwork | None]
    """The worker's support for private networks; omitted if it has none."""
