"""Options, requests and watches of a client, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.coordination import ValueRead


class ClientOptions(TypedDict):
    """Options of a client with a connection of its own. As JSON."""

    cluster_id: str
    """Trust domain of every certificate."""
    servers: list[str]
    """`host:port` of each server."""
    learned: NotRequired[list[str]]
    """
    Servers that [`ClusterClient::next_servers`] returned in an earlier run, dialled in
    addition to `servers`.
    """
    node_id: int
    """Id of the client, as in its certificate."""
    certificate_pem: str
    """Certificate chain, leaf first."""
    key_pem: str
    """Its private key."""
    ca_pem: str
    """Certificates that the servers' certificates must be signed by."""


class UnlistedLanes(TypedDict):
    """The lanes that no run lists any more, as positions in the request."""

    unlisted: list[int]
    of_services: list[int]
    """The lanes whose job's name now belongs to a service."""


class LockHolderDocument(TypedDict):
    """The holder of a lock."""

    owner: str
    fence: int
    since_ms: int
    waiters: int
    holders: int


class NodeDocument(TypedDict):
    """The part of a node that clients can see."""

    id: int
    name: str
    state: str
    reason: str
    since_ms: int
    labels: dict[str, str]
    incarnation: str
    """A decimal string, because the value has 64 bits and many JSON parsers keep only 53."""
    cordoned: bool
    replicas: int
    ip: str | None
    """IP address of its replicas; None for a node that runs none."""


class EventDocument(TypedDict):
    """The part of an event that clients can see. Fields that do not apply are empty or 0."""

    revision: int
    at_ms: int
    kind: str
    node_id: int
    node_name: str
    service: str
    reason: str
    detail: str
    actor: str
    node: NodeDocument | None
    """The node's current state; None if it was removed, or if the event is not about a node."""


class ClientRequestGetValueFields(TypedDict):
    key: str
    """The key."""
    stale: NotRequired[bool]
    """Answer at once, without the latest writes."""


class ClientRequestListValuesFields(TypedDict):
    prefix: str
    """Only keys with this prefix."""
    after: str
    """Only keys after this one."""
    stale: NotRequired[bool]
    """As in `GetValue`."""


class ClientRequestSnapshotValuesFields(TypedDict):
    prefix: str
    """Only keys with this prefix."""
    stale: NotRequired[bool]
    """As in `GetValue`."""


class ClientRequestReadValuesFields(TypedDict):
    read: ValueRead
    """What to read."""
    stale: NotRequired[bool]
    """As in `GetValue`."""


class ClientRequestGetLockFields(TypedDict):
    name: str
    """Name of the lock."""


class ClientRequestListNodesFields(TypedDict):
    selector: str
    """Which ones."""
    after_id: int
    """Only ids above this."""
    stale: NotRequired[bool]
    """As in `GetValue`."""


class ClientRequestUnlistedLanesFields(TypedDict):
    lanes: list[tuple[str, int]]
    """Name of the job and fence of each."""


class WatchedValuesFields(TypedDict):
    prefix: str
    """The prefix."""
    after: int
    """Revision up to which all changes are known."""


class WatchedEventsFields(TypedDict):
    after: int
    """Revision up to which all events are known."""


class WatchedServicesFields(TypedDict):
    names: list[str]
    """Names of the services; none for all."""
    is_brief: NotRequired[bool]
    """The caller only reads the current state, and then closes the watch."""


class WantedMaterialSecret(TypedDict):
    """The value of the secret with this name."""

    secret: str


class WantedMaterialSuccessorSecret(TypedDict):
    """
    As `Secret`, for the version that will replace the replica, which the worker installs
    ahead.
    """

    successor_secret: str


class WantedMaterialNeeds(TypedDict):
    """The outputs that the replica gets from its needs, skipping this many."""

    needs: int


class WantedMaterialAllowedPaths(TypedDict):
    """The folders that projects may use, after this one."""

    allowed_paths: str


class WantedMaterialCheckpoint(TypedDict):
    """The checkpoint of the lane's task with this sequence number."""

    checkpoint: int


class WantedMaterialNetworkMap(TypedDict):
    """
    A page of the node's network map, given the map's digest and a byte offset. The fence is
    ignored.
    """

    network_map: tuple[int, int]


PlainWantedMaterial: TypeAlias = Literal["identity"]


class LockLookup(TypedDict):
    """The state of a lock."""

    is_supported: bool
    """False if the server is too old for this request."""
    holder: LockHolderDocument | None
    """None if the lock is free."""


class NodeDocuments(TypedDict):
    """A page of nodes, sorted by id."""

    items: list[NodeDocument]
    revision: int
    """Revision to watch events after."""


class EventsNews(TypedDict):
    """A part of a watch of events."""

    items: list[EventDocument]
    """By revision."""
    revision: int
    """Revision up to which the watch is complete with these events."""
    lost: int
    """Number of skipped events that are no longer retained."""


class ClientRequestGetValue(TypedDict):
    """Read a value. Answered by a list of it, which is empty if there is no such key."""

    get_value: ClientRequestGetValueFields


class ClientRequestListValues(TypedDict):
    """Read a page of values. Answered by a list of them."""

    list_values: ClientRequestListValuesFields


class ClientRequestSnapshotValues(TypedDict):
    """
    Read all values with a prefix at one revision. Answered by a list of them, and the
    revision.
    """

    snapshot_values: ClientRequestSnapshotValuesFields


class ClientRequestReadValues(TypedDict):
    """Carry out any read of values. Answered as `SnapshotValues` is, or by a number."""

    read_values: ClientRequestReadValuesFields


class ClientRequestGetLock(TypedDict):
    """Read who holds a lock. Answered by a document."""

    get_lock: ClientRequestGetLockFields


class ClientRequestListNodes(TypedDict):
    """Read a page of nodes. Answered by a document."""

    list_nodes: ClientRequestListNodesFields


class ClientRequestUnlistedLanes(TypedDict):
    """Find the lanes of this worker that no run lists any more. Answered by a document."""

    unlisted_lanes: ClientRequestUnlistedLanesFields


class WatchedValues(TypedDict):
    """Values whose keys begin with a prefix."""

    values: WatchedValuesFields


class WatchedEvents(TypedDict):
    """Events."""

    events: WatchedEventsFields


class WatchedServices(TypedDict):
    """
    Services with their replicas. The watch restarts from the beginning after each
    interruption.
    """

    services: WatchedServicesFields


WantedMaterial: TypeAlias = (
    WantedMaterialSecret
    | WantedMaterialSuccessorSecret
    | WantedMaterialNeeds
    | WantedMaterialAllowedPaths
    | WantedMaterialCheckpoint
    | WantedMaterialNetworkMap
    | PlainWantedMaterial
)
"""Private material of a replica."""


Watched: TypeAlias = WatchedValues | WatchedEvents | WatchedServices
"""What to watch. As JSON: `{"values": {"prefix": …, "after": …}}`."""


class ClientRequestReplicaMaterialFields(TypedDict):
    fence: int
    """Fence of the replica."""
    wanted: WantedMaterial
    """What is asked for."""


class ClientRequestReplicaMaterial(TypedDict):
    """Get private material of a replica that is assigned to this worker. Answered by its bytes."""

    replica_material: ClientRequestReplicaMaterialFields


ClientRequest: TypeAlias = (
    ClientRequestGetValue
    | ClientRequestListValues
    | ClientRequestSnapshotValues
    | ClientRequestReadValues
    | ClientRequestGetLock
    | ClientRequestListNodes
    | ClientRequestReplicaMaterial
    | ClientRequestUnlistedLanes
)
"""A request to the cluster. As JSON: `{"get_value": {"key": …}}`."""
