"""Administrative requests to the servers, and their answers.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Literal, NotRequired, TypeAlias, TypedDict

from zlayer_native.model.generated.applications import (
    ApplicationQuery,
    ApplicationRequest,
    ApplicationsQuery,
    SourcesQuery,
)
from zlayer_native.model.generated.commands import SealedSecret
from zlayer_native.model.generated.coordination import HeldLock
from zlayer_native.model.generated.jobs import JobQuery, JobsQuery
from zlayer_native.model.generated.queue import AccountingQuery, QueueQuery
from zlayer_native.model.generated.server_options import MemberOptions
from zlayer_native.model.generated.services import (
    Change,
    LogsQuery,
    ServiceQuery,
    ServicesQuery,
    TablePosition,
    Verdict,
)
from zlayer_native.model.generated.session import DiskVolume
from zlayer_native.model.generated.spec import Spec
from zlayer_native.model.generated.views import VolumeUse


class Transferred(TypedDict):
    """The new leader."""

    leader: int


class ArtifactFile(TypedDict):
    """An artifact, and its place on this server's disk."""

    size: int
    """Size in bytes."""
    path: str
    """Where this server has the file, or would put it."""


class BackupTrust(TypedDict):
    """The servers and the CAs of the cluster that a backup was saved from."""

    servers: dict[str, list[str]]
    """Addresses, `host:port`, of each server by its id, in digits: for servers, and for workers."""
    cas: list[str]
    """Certificates of its CAs, PEM: two during a rotation; an empty text before the first one."""


class BackupWork(TypedDict):
    """What the services and jobs of a backup need, and what a restore may repeat or leave out."""

    artifacts: dict[str, list[str]]
    """Names of the services and jobs that use each stored artifact, by its SHA-256."""
    unfinished: list[str]
    """Jobs with a run that had not ended."""
    due: dict[str, int]
    """Jobs whose schedule has been due since, each with the first such time."""
    volumes: list[str]
    """
    Named volumes of all projects, by qualified name. The backup has their records, and none
    of their data.
    """


class SecretRecord(TypedDict):
    """A secret."""

    name: str
    """Name of the secret."""
    version: int
    """Version of the secret: the number of values it has had."""
    updated_ms: int
    """Time of the last change."""
    updated_by: str
    """Who made the last change; may be empty."""
    value: SealedSecret
    """The current value."""
    earlier: list[SealedSecret]
    """Earlier values that replicas still use, or that a rollout may return to."""


class LocksRenewed(TypedDict):
    """The locks that are no longer held."""

    gone: list[HeldLock]


class BackupHeader(TypedDict):
    """Header of a backup. Fields are only ever added, with a default."""

    cluster_id: str
    """Cluster whose state it holds."""
    applied_index: int
    """Index of the entry that was applied last."""
    stamp_ms: int
    """Newest stamp of an entry, Unix time in milliseconds."""
    hash: str
    """[`State::contents_hash`] of the state, 16 hex digits."""
    nodes: int
    """Number of nodes."""
    created_ms: int
    """Time of the backup by the server's wall clock, Unix time in milliseconds."""
    saved_hash: NotRequired[str]
    """
    The hash that the header of a backup of format 1 has: that of the state's history. It
    can't be checked.
    """


class AdminRequestAdd(TypedDict):
    """
    Add a new server as a learner: it gets the log and does not vote. Carried out by the
    leader, as those below.
    """

    add: MemberOptions


class AdminRequestMove(TypedDict):
    """Change the addresses of a server."""

    move: MemberOptions


class AdminRequestChangeService(TypedDict):
    """Change a service. Answered by a document: what was changed, or would be."""

    change_service: Change


class AdminRequestServices(TypedDict):
    """List the services. Answered by a document."""

    services: ServicesQuery


class AdminRequestService(TypedDict):
    """Look at one service. Answered by a document."""

    service: ServiceQuery


class AdminRequestChangeApplication(TypedDict):
    """
    Release, roll back or remove an application. Answered by a document: what was changed, or
    would be.
    """

    change_application: ApplicationRequest


class AdminRequestApplications(TypedDict):
    """List the applications. Answered by a document."""

    applications: ApplicationsQuery


class AdminRequestApplication(TypedDict):
    """Look at one application. Answered by a document."""

    application: ApplicationQuery


class AdminRequestSources(TypedDict):
    """
    List what was applied from the files of a folder, as this server knows it. Answered by a
    document.
    """

    sources: SourcesQuery


class AdminRequestJobs(TypedDict):
    """List the jobs. Answered by a document."""

    jobs: JobsQuery


class AdminRequestQueue(TypedDict):
    """List what runs and waits. Answered by a document."""

    queue: QueueQuery


class AdminRequestUsage(TypedDict):
    """Sum up what projects and owners have used. Answered by a document."""

    usage: AccountingQuery


class AdminRequestJob(TypedDict):
    """Look at one job, or wait for its next change. Answered by a document."""

    job: JobQuery


class AdminRequestServiceNews(TypedDict):
    """
    Wait for changes of services since a position; all 0 for all services. Answered by a
    document.
    """

    service_news: TablePosition


class AdminRequestReadLogs(TypedDict):
    """
    Read a part of a replica's output. Answered by a document, of the server that the worker
    has a session with; null on another one.
    """

    read_logs: LogsQuery


class JoiningServer(TypedDict):
    """A server that has enrolled but is not yet a member."""

    id: int
    raft_addr: str


class PeerListsView(TypedDict):
    """The nodes whose `cluster.peers` differs from that of the responding node."""

    different: list[int]
    """All nodes whose lists differ."""
    too_different: list[int]
    """
    Nodes whose lists differ by more than one node, or whose version is too old to report a
    list. While there are any, the responding node does not act as the leader.
    """
    excluded_by: list[int]
    """
    Nodes whose lists lack only the responding node. While there are any, the responding node
    does not lead and runs no replicas.
    """


class FoundCopy(TypedDict):
    """A copy that no record names."""

    node_id: int
    node_name: str
    copy: DiskVolume


class VolumeRecord(TypedDict):
    """A named volume, with what an operation on it has to know."""

    slot: int
    name: str
    node_id: int
    id: int
    """Id of its copy; 0 if it has none yet."""
    failed_moves: int
    """A mark as superseded is void if its number is lower than this."""
    is_held: bool
    """An operation keeps its slot stopped."""
    state: VolumeUse
    has_data: bool | None
    """Whether its worker has reported its data; null if that is not known."""


class TiedSlot(TypedDict):
    """A slot with volumes, or a shared volume."""

    service: str
    slot: int
    name: str
    """Name of one of its volumes."""


class Disk(TypedDict):
    """The file system of a data folder."""

    used_bytes: int
    """Bytes in use."""
    free_bytes: int
    """Bytes that a process without privileges can still write."""


class ArtifactInUse(TypedDict):
    """An artifact used by a retained version of a service."""

    sha256: str
    """SHA-256 of the file."""
    size: int
    """Size in bytes."""
    services: list[str]
    """Names of the services that use it."""
    is_here: bool
    """Whether the responding server has a copy."""


class AdminRequestFormFields(TypedDict):
    members: list[MemberOptions]
    """All servers of the cluster."""


class AdminRequestPromoteFields(TypedDict):
    ids: list[int]
    """Ids of the learners."""


class AdminRequestRemoveFields(TypedDict):
    id: int
    """Id of the server."""
    actor: NotRequired[str]
    """Who asked for it, for the event; may be empty."""
    even_with_volumes: NotRequired[bool]
    """Remove the server even if its node has named volumes."""
    even_without_quorum: NotRequired[bool]
    """Remove the server even if too few reachable servers would remain for a quorum."""


class AdminRequestTransferFields(TypedDict):
    to: NotRequired[int | None]
    """Id of the new leader; the most up-to-date voter if absent."""


class AdminRequestBarrierFields(TypedDict):
    pass


class AdminRequestMembersFields(TypedDict):
    pass


class AdminRequestHealthFields(TypedDict):
    project: NotRequired[str | None]
    """Of services and jobs, judge only those of this project."""


class AdminRequestObservedFields(TypedDict):
    ids: list[int]
    """Ids of the nodes."""


class AdminRequestRenewLocksFields(TypedDict):
    items: list[HeldLock]
    """The locks."""


class DrainQuery(TypedDict):
    """A drain to preview. It may have begun or ended already."""

    nodes: list[int]
    """Ids of the nodes that are drained together."""
    force: bool
    """Whether the drain stops all replicas at once."""
    keep_serving: bool
    """Whether the drain waits for all replicas that have no other place."""


class ServiceWatchQuery(TypedDict):
    """Which changes of services a watch waits for."""

    after: TablePosition
    """How far it has read."""
    names: list[str]
    """Qualified names of the services; empty for all."""
    names_only: NotRequired[bool]
    """
    Only tell which services change, each as a change without an item. No server keeps any
    replicas for that.
    """
    port: NotRequired[str | None]
    """
    Only the services that have a port of this name now. It suits a listing, and not a lasting
    watch.
    """
    project: NotRequired[str | None]
    """Without `names`: only the services of this project."""


class NodeReplicasQuery(TypedDict):
    """The replicas of services on one node."""

    node_id: int
    """Id of the node."""
    project: NotRequired[str | None]
    """Only those of this project."""


class AdminRequestReplicaCountsFields(TypedDict):
    pass


class StreamQuery(TypedDict):
    """Which stream a worker is asked to bring."""

    node_id: int
    """Id of the worker."""
    server: int
    """Id of the server at which the caller waits."""
    id: int
    """Number under which it waits."""


class AdminRequestProbeSessionFields(TypedDict):
    node_id: int
    """Id of its node."""


class AdminRequestArtifactsFields(TypedDict):
    pass


class KeptCode(TypedDict):
    """A one-time code that signs a browser in."""

    hash: str
    """SHA-256 of the code."""
    owner: str
    """SHA-256 of the API token that asked for it."""
    session: str
    """Secret of the session that it is exchanged for."""
    ttl_ms: int
    """How long it can be used, milliseconds."""


class AdminRequestTakeCodeFields(TypedDict):
    server: int
    """Id of that server."""
    hash: str
    """SHA-256 of the code."""


class AdminRequestClockFields(TypedDict):
    pass


class AdminRequestSnapshotFields(TypedDict):
    path: str
    """Path of the file."""


MemberRole: TypeAlias = Literal["leader", "voter", "learner", "node"]
"""A member's role, as the other servers see it."""


class MemberSight(TypedDict):
    """A node's view of the other nodes, in mode `static`."""

    leader: int
    """Id of the node that it considers the leader."""
    misses: list[int]
    """Ids of the nodes that did not respond to its last probe."""


Subject: TypeAlias = Literal["server", "node", "service", "job"]
"""What a finding is about."""


StrandedReason: TypeAlias = Literal["volume", "pinned", "no_place"]
"""Why a replica can't move off a node."""


class Announced(TypedDict):
    """A service or job that is about to be applied."""

    name: str
    """Name of the service or job, qualified by its project."""
    replicas: int
    """Its number of replicas; 0 for a job."""
    spec: Spec
    """The declaration that will be applied."""


class ServiceSelection(TypedDict):
    """Services, whether they exist or not. The default has none."""

    all: bool
    """Every service of the cluster."""
    projects: list[str]
    """Every service of these projects."""
    names: list[str]
    """The services with these qualified names."""


ArtifactVerb: TypeAlias = Literal["find", "fetch", "admit", "reserve", "replicate"]
"""What is asked about an artifact."""


class DisksView(TypedDict):
    """The volumes on the workers' disks, compared with their records."""

    identifies: bool
    """Every server reads the identities of volumes."""
    found: list[FoundCopy]
    """Copies that no record names."""
    missing: list[str]
    """
    Volumes whose workers do not have their data, as qualified `SERVICE.SLOT.NAME`; a shared
    one's service is `_NAME`.
    """
    records: list[VolumeRecord]
    """The records of the service that was asked for."""
    is_per_node: bool
    """That service is of the kind `per_node`."""
    target: int | None
    """The node that the slot could move to; null if there is none, or the service was removed."""
    obstacle: str
    """
    Why there is none, or why the announced declarations can't be applied together; otherwise
    empty.
    """
    tied: list[TiedSlot]
    """The other slots that have to move with it, because of shared volumes."""


class WallClock(TypedDict):
    """A server's wall clock in Unix milliseconds, and its software."""

    wall_ms: int
    disk: NotRequired[Disk | None]
    """The disk of its data folder; null if it can't be read."""
    version: str
    commit: str


class ArtifactsInUse(TypedDict):
    """The artifacts used by retained service versions."""

    items: list[ArtifactInUse]
    """Sorted by hash."""


class AdminRequestForm(TypedDict):
    """Form a cluster of these servers, this one among them. All others must be up and new."""

    form: AdminRequestFormFields


class AdminRequestPromote(TypedDict):
    """Make learners voters, once they have caught up."""

    promote: AdminRequestPromoteFields


class AdminRequestRemove(TypedDict):
    """Remove a server for good."""

    remove: AdminRequestRemoveFields


class AdminRequestTransfer(TypedDict):
    """Transfer the leadership. Answered by a document: `leader` is the id of the new leader."""

    transfer: AdminRequestTransferFields


class AdminRequestBarrier(TypedDict):
    """
    Wait until reads on this server see everything that any server acknowledged before. On any
    server.
    """

    barrier: AdminRequestBarrierFields


class AdminRequestMembers(TypedDict):
    """The members, as the leader sees them. Answered by a document."""

    members: AdminRequestMembersFields


class AdminRequestHealth(TypedDict):
    """Judge the cluster's health. Answered by a document, also without a leader."""

    health: AdminRequestHealthFields


class AdminRequestObserved(TypedDict):
    """
    Tell what the leader observes of nodes, such as heartbeats. Answered by a document, by the
    ids as text.
    """

    observed: AdminRequestObservedFields


class AdminRequestRenewLocks(TypedDict):
    """
    Renew the leases of locks. Answered by a document: `gone` are the locks that are no longer
    held.
    """

    renew_locks: AdminRequestRenewLocksFields


class AdminRequestPreviewDrain(TypedDict):
    """Tell which replicas a drain finds no other place for. Answered by a document."""

    preview_drain: DrainQuery


class AdminRequestServiceWatch(TypedDict):
    """
    The same from this server's copy, which all its watches share. Never sent to another
    server.
    """

    service_watch: ServiceWatchQuery


class AdminRequestNodeReplicas(TypedDict):
    """List the replicas of services on a node. Answered by a document."""

    node_replicas: NodeReplicasQuery


class AdminRequestReplicaCounts(TypedDict):
    """
    Count the replicas of each node, as this server knows them. Answered by a document: pairs
    of id and count.
    """

    replica_counts: AdminRequestReplicaCountsFields


class AdminRequestOpenStream(TypedDict):
    """
    Ask a worker to bring a stream. Answered by whether its version can; null if it has no
    session.
    """

    open_stream: StreamQuery


class AdminRequestProbeSession(TypedDict):
    """
    Ask a worker for a heartbeat, for another server. Answered by whether it has a session
    here, and sent one.
    """

    probe_session: AdminRequestProbeSessionFields


class AdminRequestArtifacts(TypedDict):
    """List the artifacts that are in use, as this server knows them. Answered by a document."""

    artifacts: AdminRequestArtifactsFields


class AdminRequestKeepCode(TypedDict):
    """Keep a one-time code of the dashboard on this server."""

    keep_code: KeptCode


class AdminRequestTakeCode(TypedDict):
    """
    Use up a one-time code, on the server that keeps it. Answered by a document: its session,
    or null.
    """

    take_code: AdminRequestTakeCodeFields


class AdminRequestClock(TypedDict):
    """Read this server's wall clock, for another server. Answered by a document: `wall_ms`."""

    clock: AdminRequestClockFields


class AdminRequestSnapshot(TypedDict):
    """
    Save a backup of everything acknowledged by now in a new file on this server's machine.
    Answered by a document.
    """

    snapshot: AdminRequestSnapshotFields


class Member(TypedDict):
    """
    A server. `matched`, `lag`, `silent_ms` and `refused` are set only in the leader's
    response, and are null for the leader itself.
    """

    id: int
    name: str
    """Empty until the cluster has recorded the server."""
    raft_addr: str
    api_addr: str
    worker_addr: str
    """
    `host:port` that workers connect to; empty if the cluster has no workers or the address is
    unknown.
    """
    voter: bool
    role: MemberRole
    """`node` in mode `static`, which has no voters."""
    matched: int | None
    """Index of the last log entry that the server has."""
    lag: int | None
    """Number of log entries by which the server is behind."""
    silent_ms: int | None
    """Milliseconds since the server last responded to the leader."""
    refused: str | None
    """Why the server refuses the leader's connection."""
    verdict: NotRequired[Verdict]
    """Health of the server. Absent while the leader runs a release before 0.2.0."""
    can_lead: NotRequired[bool]
    """Whether the leadership can be transferred to it."""
    commit: NotRequired[str]
    """Commit that this version was built from; omitted if unknown."""
    unreached_by: NotRequired[list[int]]
    """
    Ids of the servers that can't reach its Raft port, although the responding server can;
    omitted if there are none.
    """
    version: NotRequired[str]
    """Version of zlayer-native that the server runs; omitted if unknown."""
    view: NotRequired[MemberSight]
    """
    In mode `static`, the node's view of the others. Omitted if it does not respond or its
    version is too old.
    """


class Finding(TypedDict):
    """The verdict on one part of the cluster."""

    kind: Subject
    """What it is about."""
    id: int | None
    """Id of the node or server; null for a service or job."""
    name: str
    """Name of the server, node, service or job."""
    verdict: Verdict
    """Health of the server, node, service or job."""


class StrandedReplica(TypedDict):
    """A replica that can't move off a node."""

    service: str
    """Qualified name of its service."""
    slot: int
    """Number of its slot."""
    node_id: int
    """Id of the node that it runs on, or ran on last."""
    node_name: str
    """Name of that node."""
    down: bool
    """Whether it is or will be down. If not, it keeps running and the drain waits."""
    reason: StrandedReason
    """Why it can't move."""
    text: str
    """The reason for people."""


class VolumesQuery(TypedDict):
    """Which volumes to tell of."""

    service: NotRequired[str | None]
    """Only those of the service with this qualified name, and also their records."""
    move_slot: NotRequired[int | None]
    """Find a node that this slot of the service could move to."""
    move_to: NotRequired[int | None]
    """The only node to consider for that."""
    announced: NotRequired[list[Announced]]
    """
    Declarations of one project that are about to be applied: check that they can share their
    volumes.
    """


class SelectedNewsQuery(TypedDict):
    """What a follower wants of the leader's table of services."""

    after: NotRequired[TablePosition | None]
    """How far it has read; none to ask only where the table ends, once it is up to date."""
    selection: ServiceSelection
    """The services that the table must have."""


class ArtifactRequest(TypedDict):
    """
    A request about one artifact. The server that gets it carries it out, and answers with the
    file's place on its disk.
    """

    sha256: str
    """SHA-256 of the artifact."""
    size: NotRequired[int]
    """Its size in bytes; `find` and `fetch` ignore it."""
    verb: ArtifactVerb
    """What is asked."""


class MembersView(TypedDict):
    """The servers of the cluster, sorted by id."""

    items: list[Member]
    joining: NotRequired[list[JoiningServer]]
    """Enrolled servers that are not yet members; only in the leader's response."""
    is_changing: bool
    """Whether a membership change is in progress."""
    leader: int | None
    term: int
    peer_lists: NotRequired[PeerListsView]
    """Present in mode `static` while the nodes' peer lists differ."""
    retired: NotRequired[list[int]]
    """
    Ids that no server can have again: those of removed servers, and those that a restore has
    skipped.
    """


class ClusterHealth(TypedDict):
    """The health of the cluster, and what needs attention."""

    verdict: Verdict
    """`ok`, `degraded`, `down` without a leader, or `unknown`."""
    alarms: list[str]
    """The parts of the verdict's reason, in a few words each."""
    findings: list[Finding]
    """What is neither `ok` nor `stopped`: up to five of each kind, alarms and the worst first."""
    omitted: dict[str, int]
    """For each kind, the number of findings that are not listed."""
    alarm_counts: dict[str, int]
    """For each kind, the number of alarms."""
    nodes: dict[str, int]
    """Number of nodes with each health."""
    servers: list[Finding]
    """Every server; empty unless the leader has answered."""
    servers_answering: int | None
    """
    Number of servers that answer the leader, itself included; null unless the leader has
    answered.
    """
    can_lose: int | None
    """
    Number of further voters that may fail without the loss of the quorum; null if it is
    unknown, or there is no vote.
    """
    by_leader: bool
    """Whether a leader has given this verdict."""
    is_leader_older: bool
    """Whether the leader runs a release before 0.2.0, which gives no verdicts."""
    nodes_stalled: NotRequired[int]
    """Number of nodes that are stalled. A leader of a release before 0.4.0 does not say."""


class DrainPreview(TypedDict):
    """The replicas of services that a drain finds no other place for."""

    items: list[StrandedReplica]
    """The first 1,000, beginning with those that will be down."""
    omitted: int
    """Number of further ones."""


class AdminRequestVolumes(TypedDict):
    """Tell which volumes are on the workers' disks. Answered by a document."""

    volumes: VolumesQuery


class AdminRequestSelectedNews(TypedDict):
    """
    The same for the services that are watched anywhere, from a leader that has feature level
    7.
    """

    selected_news: SelectedNewsQuery


class AdminRequestArtifact(TypedDict):
    """Find, fetch, admit or replicate an artifact. Answered by a document."""

    artifact: ArtifactRequest


AdminRequest: TypeAlias = (
    AdminRequestForm
    | AdminRequestAdd
    | AdminRequestPromote
    | AdminRequestRemove
    | AdminRequestMove
    | AdminRequestTransfer
    | AdminRequestBarrier
    | AdminRequestMembers
    | AdminRequestHealth
    | AdminRequestObserved
    | AdminRequestRenewLocks
    | AdminRequestChangeService
    | AdminRequestServices
    | AdminRequestService
    | AdminRequestChangeApplication
    | AdminRequestApplications
    | AdminRequestApplication
    | AdminRequestSources
    | AdminRequestJobs
    | AdminRequestQueue
    | AdminRequestUsage
    | AdminRequestVolumes
    | AdminRequestPreviewDrain
    | AdminRequestJob
    | AdminRequestServiceNews
    | AdminRequestSelectedNews
    | AdminRequestServiceWatch
    | AdminRequestNodeReplicas
    | AdminRequestReplicaCounts
    | AdminRequestReadLogs
    | AdminRequestOpenStream
    | AdminRequestProbeSession
    | AdminRequestArtifact
    | AdminRequestArtifacts
    | AdminRequestKeepCode
    | AdminRequestTakeCode
    | AdminRequestClock
    | AdminRequestSnapshot
)
"""
A request to [`crate::server::ServerNode::admin_request`]. As JSON: `{"remove": {"id":
3}}`.
"""
