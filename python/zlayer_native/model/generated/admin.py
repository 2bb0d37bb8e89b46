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


class BackupTrust(TypedDict):
    """The servers and the CAs of the cluster that a backup was saved from."""

    servers: dict[str, list[str]]
    """By server id in decimal, the server's `host:port` for other servers and for workers."""
    cas: list[str]
    """Certificates of its CAs, PEM: two during a rotation; an empty text before the first one."""


class BackupWork(TypedDict):
    """What the services and jobs of a backup need, and what a restore may repeat or leave out."""

    artifacts: dict[str, list[str]]
    """Names of the services and jobs that use each stored artifact, by its SHA-256."""
    unfinished: list[str]
    """Jobs with a run that had not ended."""
    due: dict[str, int]
    """Jobs whose schedule has come due since the backup, each with the first missed time."""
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


class Transferred(TypedDict):
    """The new leader."""

    leader: int


class BackupHeader(TypedDict):
    """Header of a backup. Fields are only ever added, with a default."""

    cluster_id: str
    """Cluster whose state it holds."""
    applied_index: int
    """Index of the entry that was applied last."""
    stamp_ms: int
    """Newest timestamp of an entry, Unix time in milliseconds."""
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


class ArtifactFile(TypedDict):
    """An artifact, and its path on this server's disk."""

    size: int
    """Size in bytes."""
    path: str
    """Where this server has the file, or would put it."""


class LocksRenewed(TypedDict):
    """The locks that are no longer held."""

    gone: list[HeldLock]


class LastRenewals(TypedDict):
    """When the leases of locks were last renewed during one leadership."""

    term: int
    """Term of the leadership."""
    node: int
    """Id of the leader."""
    ages_ms: list[tuple[int, int]]
    """Fences, each with the milliseconds since one of its renewals."""


class AdminRequestAdd(TypedDict):
    """Add a new server as a learner, which receives the log and does not vote."""

    add: MemberOptions


class AdminRequestMove(TypedDict):
    """Change the addresses of a server."""

    move: MemberOptions


class AdminRequestChangeService(TypedDict):
    """Change a service or job. The response describes the change, also in a dry run."""

    change_service: Change


class AdminRequestServices(TypedDict):
    """List the services."""

    services: ServicesQuery


class AdminRequestService(TypedDict):
    """Get one service."""

    service: ServiceQuery


class AdminRequestJobs(TypedDict):
    """List the jobs."""

    jobs: JobsQuery


class AdminRequestJob(TypedDict):
    """Get one job, or wait for its next change."""

    job: JobQuery


class AdminRequestQueue(TypedDict):
    """List the running and waiting work."""

    queue: QueueQuery


class AdminRequestUsage(TypedDict):
    """Sum up the usage of projects and owners."""

    usage: AccountingQuery


class AdminRequestReadLogs(TypedDict):
    """
    Read a part of a replica's output. The response is null if no server has a session with
    its worker.
    """

    read_logs: LogsQuery


class AdminRequestChangeApplication(TypedDict):
    """
    Release, roll back or remove an application. The response describes the change, also in a
    dry run.
    """

    change_application: ApplicationRequest


class AdminRequestApplications(TypedDict):
    """List the applications."""

    applications: ApplicationsQuery


class AdminRequestApplication(TypedDict):
    """Get one application."""

    application: ApplicationQuery


class AdminRequestSources(TypedDict):
    """
    List the services and jobs that were applied from the files of a folder, from this
    server's state.
    """

    sources: SourcesQuery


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


class Disk(TypedDict):
    """The file system of a data folder."""

    used_bytes: int
    """Bytes in use."""
    free_bytes: int
    """Bytes that a process without privileges can still write."""


class BackupSummary(TypedDict):
    """The scheduled backups of all servers."""

    newest_ms: int | None
    """When the newest backup was made, in Unix milliseconds; null if no server has one."""
    newest_on: int | None
    """Id of the server that has the newest backup."""
    failing: list[int]
    """Ids of the servers whose backups fail. Their verdicts have the causes."""


class FoundCopy(TypedDict):
    """A copy on a disk that has no record."""

    node_id: int
    node_name: str
    copy: DiskVolume


class VolumeRecord(TypedDict):
    """A named volume, with the facts that an operation on it needs."""

    slot: int
    name: str
    node_id: int
    id: int
    """Id of its copy; 0 if it has none yet."""
    failed_moves: int
    """Number of failed moves. A copy's "superseded" mark is void if the mark's number is lower."""
    is_held: bool
    """Whether an operation is keeping its slot stopped."""
    state: VolumeUse
    has_data: bool | None
    """Whether its worker has reported its data; null if that is not known."""


class TiedSlot(TypedDict):
    """A slot with volumes, or a shared volume."""

    service: str
    slot: int
    name: str
    """Name of one of its volumes."""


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
    """Name of the caller, for the event; may be empty."""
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


class AdminRequestClockFields(TypedDict):
    pass


class AdminRequestSnapshotFields(TypedDict):
    path: str
    """Path of the file."""


class BackupReport(TypedDict):
    """What a server reports about its scheduled backups."""

    newest_ms: NotRequired[int | None]
    """When the server's newest backup was made, in Unix milliseconds; null if it has none."""
    error: NotRequired[str | None]
    """Why the backup that is due has not been made; null while the schedule is kept."""


class AdminRequestHealthFields(TypedDict):
    project: NotRequired[str | None]
    """Include only the services and jobs of this project."""


class AdminRequestObservedFields(TypedDict):
    ids: list[int]
    """Ids of the nodes."""


class DrainQuery(TypedDict):
    """A drain to preview. It may have begun or ended already."""

    nodes: list[int]
    """Ids of the nodes that are drained together."""
    force: bool
    """Whether the drain stops all replicas at once."""
    keep_serving: bool
    """Whether the drain waits for all replicas that have no other place."""


class AdminRequestCheckDrainFields(TypedDict):
    node_id: int
    """Id of the node."""


class NodeReplicasQuery(TypedDict):
    """The replicas of services and jobs on one node."""

    node_id: int
    """Id of the node."""
    project: NotRequired[str | None]
    """Only those of this project."""


class AdminRequestClusterLoadFields(TypedDict):
    pass


class AdminRequestNodeLoadsFields(TypedDict):
    ids: list[int]
    """Ids of the nodes; only the first 100 are used."""
    project: NotRequired[str | None]
    """Name only the services and jobs of this project."""


class AdminRequestReplicaCountsFields(TypedDict):
    pass


class AdminRequestProbeSessionFields(TypedDict):
    node_id: int
    """Id of the worker's node."""


class StreamQuery(TypedDict):
    """The stream that a worker is asked to open."""

    node_id: int
    """Id of the worker."""
    server: int
    """Id of the server at which the caller waits."""
    id: int
    """The number that identifies the stream at that server."""


class ServiceWatchQuery(TypedDict):
    """Which changes of services a watch waits for."""

    after: TablePosition
    """The position after which changes are wanted."""
    names: list[str]
    """Qualified names of the services; empty for all."""
    catch_up: NotRequired[bool]
    """
    Try again to catch up with the leader, after a stale page. The response then comes within
    a few seconds.
    """
    names_only: NotRequired[bool]
    """
    Only report which services change, each as a change without an item. No server then needs
    to track their replicas.
    """
    port: NotRequired[str | None]
    """
    Only the services that currently have a port with this name. Meant for a single listing,
    and not for a lasting watch.
    """
    project: NotRequired[str | None]
    """Without `names`: only the services of this project."""


class AdminRequestArtifactsFields(TypedDict):
    pass


class AdminRequestRenewLocksFields(TypedDict):
    items: list[HeldLock]
    """The locks."""


class AdminRequestLastRenewalsFields(TypedDict):
    server: int
    """Id of the server."""


class KeptCode(TypedDict):
    """A one-time code that signs a browser in."""

    hash: str
    """SHA-256 of the code."""
    owner: str
    """SHA-256 of the API token that requested the code."""
    session: str
    """Secret of the session that the code is exchanged for."""
    ttl_ms: int
    """Lifetime of the code, in milliseconds."""


class AdminRequestTakeCodeFields(TypedDict):
    server: int
    """Id of the server that stores the code."""
    hash: str
    """SHA-256 of the code."""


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
    """A set of services, which need not exist. The default is empty."""

    all: bool
    """Every service of the cluster."""
    projects: list[str]
    """Every service of these projects."""
    names: list[str]
    """The services with these qualified names."""


ArtifactVerb: TypeAlias = Literal["find", "fetch", "admit", "reserve", "replicate"]
"""An operation on an artifact."""


class WallClock(TypedDict):
    """A server's wall clock in Unix milliseconds, and its software."""

    wall_ms: int
    disk: NotRequired[Disk | None]
    """The disk of its data folder; null if it can't be read."""
    version: str
    commit: str


class DisksView(TypedDict):
    """The volumes on the workers' disks, compared with their records."""

    identifies: bool
    """Always true. A server of 0.6.0 reads this field in the answer of a newer leader."""
    slot_named_bit: int
    """The bit in a copy's id which says that its data is not named after a node."""
    found: list[FoundCopy]
    """Copies on disks that have no record."""
    missing: list[str]
    """
    Volumes whose workers do not have their data, as qualified `SERVICE.SLOT.NAME`; a shared
    one's service is `_NAME`.
    """
    records: list[VolumeRecord]
    """The records of the requested service."""
    is_per_node: bool
    """Whether the requested service is of the kind `per_node`."""
    target: int | None
    """The node that the slot could move to; null if there is none, or the service was removed."""
    obstacle: str
    """
    Why there is no target, or why the announced declarations can't be applied together;
    otherwise empty.
    """
    tied: list[TiedSlot]
    """The other slots that have to move with the slot, because of shared volumes."""


class ArtifactsInUse(TypedDict):
    """The artifacts used by retained service versions."""

    items: list[ArtifactInUse]
    """Sorted by hash."""


class AdminRequestForm(TypedDict):
    """Form a cluster of these servers, including this one. All others must be running and new."""

    form: AdminRequestFormFields


class AdminRequestPromote(TypedDict):
    """Promote learners to voters, once they have caught up."""

    promote: AdminRequestPromoteFields


class AdminRequestRemove(TypedDict):
    """Remove a server permanently."""

    remove: AdminRequestRemoveFields


class AdminRequestTransfer(TypedDict):
    """Transfer the leadership."""

    transfer: AdminRequestTransferFields


class AdminRequestBarrier(TypedDict):
    """Wait until reads on this server see every write that any server acknowledged before."""

    barrier: AdminRequestBarrierFields


class AdminRequestMembers(TypedDict):
    """List the servers, as the leader sees them."""

    members: AdminRequestMembersFields


class AdminRequestClock(TypedDict):
    """Read a server's wall clock. Servers send this to each other."""

    clock: AdminRequestClockFields


class AdminRequestSnapshot(TypedDict):
    """Save a backup of all acknowledged writes in a new file on this server's machine."""

    snapshot: AdminRequestSnapshotFields


class AdminRequestReportBackups(TypedDict):
    """Record the state of this server's scheduled backups, for the cluster's health."""

    report_backups: BackupReport


class AdminRequestHealth(TypedDict):
    """Get the cluster's health. There is a response also without a leader."""

    health: AdminRequestHealthFields


class AdminRequestObserved(TypedDict):
    """Get what the leader observes of nodes, such as their heartbeats, by node id."""

    observed: AdminRequestObservedFields


class AdminRequestPreviewDrain(TypedDict):
    """List the replicas for which a drain would find no other node."""

    preview_drain: DrainQuery


class AdminRequestCheckDrain(TypedDict):
    """Refuse to drain a node if a replica there has a database that is in no volume."""

    check_drain: AdminRequestCheckDrainFields


class AdminRequestNodeReplicas(TypedDict):
    """List the replicas and tasks on a node."""

    node_replicas: NodeReplicasQuery


class AdminRequestClusterLoad(TypedDict):
    """Get the cluster's capacity, reservations and measured use, and count its tasks."""

    cluster_load: AdminRequestClusterLoadFields


class AdminRequestNodeLoads(TypedDict):
    """Get the capacity, reservations and measured use of nodes, and what runs on them."""

    node_loads: AdminRequestNodeLoadsFields


class AdminRequestReplicaCounts(TypedDict):
    """Count the replicas of each node in this server's state, as pairs of node id and count."""

    replica_counts: AdminRequestReplicaCountsFields


class AdminRequestProbeSession(TypedDict):
    """
    Ask a worker for a heartbeat. The response is true if the worker has a session with this
    server and sent one. Servers send this to each other.
    """

    probe_session: AdminRequestProbeSessionFields


class AdminRequestOpenStream(TypedDict):
    """
    Ask a worker to open a stream. The response is false if the worker is too old, and null if
    it has no session.
    """

    open_stream: StreamQuery


class AdminRequestServiceWatch(TypedDict):
    """Wait for changes of some services in this server's copy of the feed."""

    service_watch: ServiceWatchQuery


class AdminRequestArtifacts(TypedDict):
    """List the artifacts that are in use, from this server's state."""

    artifacts: AdminRequestArtifactsFields


class AdminRequestRenewLocks(TypedDict):
    """Renew the leases of locks. The response lists the locks that are no longer held."""

    renew_locks: AdminRequestRenewLocksFields


class AdminRequestLastRenewals(TypedDict):
    """Read the renewals of locks that a server recorded when it last led; null if it has none."""

    last_renewals: AdminRequestLastRenewalsFields


class AdminRequestKeepCode(TypedDict):
    """Store a one-time sign-in code of the dashboard on this server."""

    keep_code: KeptCode


class AdminRequestTakeCode(TypedDict):
    """Redeem a one-time sign-in code. The response is its session, or null."""

    take_code: AdminRequestTakeCodeFields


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
    """Health of the server."""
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
    """The reason as human-readable text."""


class VolumesQuery(TypedDict):
    """Which volumes to list."""

    service: NotRequired[str | None]
    """
    Only the volumes of the service with this qualified name. The response then includes their
    records.
    """
    move_slot: NotRequired[int | None]
    """Find a node that this slot of the service could move to."""
    move_to: NotRequired[int | None]
    """The only node to consider for that move."""
    announced: NotRequired[list[Announced]]
    """
    Declarations of one project that are about to be applied: check that they can share their
    volumes.
    """


class SelectedNewsQuery(TypedDict):
    """A follower's request for the leader's table of services."""

    after: NotRequired[TablePosition | None]
    """
    The position after which changes are wanted; none to get only the end of the table, once
    it is up to date.
    """
    selection: ServiceSelection
    """The services that the table must have."""


class ArtifactRequest(TypedDict):
    """
    A request about one artifact. The receiving server handles it, and responds with the
    file's path on its disk.
    """

    sha256: str
    """SHA-256 of the artifact."""
    size: NotRequired[int]
    """Its size in bytes; `find` and `fetch` ignore it."""
    verb: ArtifactVerb
    """The operation."""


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
    """
    Parts that are neither `ok` nor `stopped`, and services whose published ports have moved:
    up to five of each kind, alarms and the worst first.
    """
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
    backups: NotRequired[BackupSummary]
    """The scheduled backups; left out if the leader knows of no server with a schedule."""
    nodes_stalled: NotRequired[int]
    """Number of nodes that are stalled. A leader of a release before 0.4.0 does not say."""


class DrainPreview(TypedDict):
    """The replicas of services that a drain finds no other place for."""

    items: list[StrandedReplica]
    """The first 1,000, beginning with those that will be down."""
    omitted: int
    """Number of stranded replicas that are not listed."""


class AdminRequestVolumes(TypedDict):
    """List the volumes on the workers' disks."""

    volumes: VolumesQuery


class AdminRequestSelectedNews(TypedDict):
    """Wait for changes of the watched services in the leader's feed. Followers send this."""

    selected_news: SelectedNewsQuery


class AdminRequestArtifact(TypedDict):
    """
    Find, fetch, admit or replicate an artifact. `server::within` checks which project it
    belongs to.
    """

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
    | AdminRequestClock
    | AdminRequestSnapshot
    | AdminRequestReportBackups
    | AdminRequestHealth
    | AdminRequestObserved
    | AdminRequestPreviewDrain
    | AdminRequestCheckDrain
    | AdminRequestNodeReplicas
    | AdminRequestClusterLoad
    | AdminRequestNodeLoads
    | AdminRequestReplicaCounts
    | AdminRequestProbeSession
    | AdminRequestVolumes
    | AdminRequestChangeService
    | AdminRequestServices
    | AdminRequestService
    | AdminRequestJobs
    | AdminRequestJob
    | AdminRequestQueue
    | AdminRequestUsage
    | AdminRequestReadLogs
    | AdminRequestOpenStream
    | AdminRequestServiceWatch
    | AdminRequestSelectedNews
    | AdminRequestChangeApplication
    | AdminRequestApplications
    | AdminRequestApplication
    | AdminRequestSources
    | AdminRequestArtifact
    | AdminRequestArtifacts
    | AdminRequestRenewLocks
    | AdminRequestLastRenewals
    | AdminRequestKeepCode
    | AdminRequestTakeCode
)
"""A request to `ServerNode::admin_request`. As JSON: `{"remove": {"id": 3}}`."""
