"""The private networks as one node sees them.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import NotRequired, TypedDict

from zlayer_native.model.generated.spec import PublishedPort


class NodeAddresses(TypedDict):
    """The two ends of the link between a node's own network and its hub."""

    host: str
    """Source address of packets from the node's own processes."""
    hub: str
    """The gateway of its replicas."""


class LocalReplica(TypedDict):
    """A replica of the node."""

    fence: int
    """Fence of the replica."""
    address: str
    """Private address of the replica."""
    hostname: NotRequired[str]
    """The replica's host name; absent if it keeps its node's."""
    own_names: NotRequired[list[str]]
    """The names of its service. Inside the replica, they resolve to its own address."""


class NetworkMembers(TypedDict):
    """The members of one network."""

    members: list[str]
    """The replicas, on all nodes. Each may reach all others."""
    names: dict[str, str]
    """The address of each service, by its names."""
    hosts: NotRequired[dict[str, list[str]]]
    """The addresses of replicas, by host name."""
    tasks: NotRequired[dict[str, list[str]]]
    """The addresses that `tasks.NAME` resolves to, by each name of a service."""


class ServiceAddress(TypedDict):
    """The stable address of a service."""

    address: str
    """Private address of the service."""
    targets: list[str]
    """The replicas that new connections go to."""
    standby: NotRequired[list[str]]
    """The next best replicas, for use while all targets are behind dead tunnels."""


class ReplicaPort(TypedDict):
    """A port of one replica."""

    address: str
    """Address of the replica."""
    port: int
    """The port."""


class OpenPort(TypedDict):
    """A published port on the node."""

    declared: PublishedPort
    """The port as the service's oldest replica on this node declares it."""
    targets: list[ReplicaPort]
    """Where new connections go. Without any, it is not open yet, or no longer."""
    fences: list[int]
    """Fences of the replicas that need it."""
    is_inherited: bool
    """
    A replica of the same service, started before the service had a `network`, still listens
    on this port.
    """


class TunnelPeer(TypedDict):
    """A node at the other end of the tunnel."""

    name: str
    """The peer's display name."""
    key: str
    """Its public key."""
    endpoint: str
    """Where its tunnel listens."""
    node: NodeAddresses
    """Its own private addresses."""
    replicas: list[str]
    """Its replicas that this node may exchange packets with."""
    fences: list[int]
    """
    Fences of this node's replicas that rely on the tunnel; none while the peer is not
    `Ready`.
    """
    id: NotRequired[int]
    """The peer's node id."""


class NetworkMap(TypedDict):
    """The private networks as one node sees them."""

    node: NodeAddresses | None
    """Its own addresses; none if it needs no hub, or can't have one."""
    replicas: list[LocalReplica]
    """Its replicas that are in a network."""
    networks: dict[str, NetworkMembers]
    """Their networks, by qualified name."""
    services: list[ServiceAddress]
    """The services in those networks."""
    lost: list[str]
    """Replicas on lost nodes whose services have other targets. Connections to them are ended."""
    routed: list[ReplicaPort]
    """The ports of routes, which nodes may reach."""
    published: list[OpenPort]
    """Its published ports."""
    peers: list[TunnelPeer]
    """The other ends of its tunnel."""
    ingresses: list[int]
    """Fences of its replicas that are an ingress for those routes."""
    faults: list[tuple[int, str]]
    """Why a replica is cut off from others, by its fence."""
    newest_fence: NotRequired[int]
    """The highest fence of any replica, withdrawal or destination. The worker reports it back."""
    no_tunnel: NotRequired[list[int]]
    """The nodes in its networks to which it can have no tunnel."""
