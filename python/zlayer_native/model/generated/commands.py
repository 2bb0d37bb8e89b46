"""Commands of the control log, and their outcomes.

Generated from the Rust types by `make bridge`; never edited.
"""

from typing import Any, Literal, NotRequired, TypeAlias, TypedDict, Union

from zlayer_native.model.generated.coordination import Condition, HeldLock, LockMode, Write
from zlayer_native.model.generated.inventory import Inventory
from zlayer_native.model.generated.services import Verb
from zlayer_native.model.generated.session import DeferredDeletion, DiskVolume, GuardDeath


class RevokeToken(TypedDict):
    """Revokes a token permanently. Returns `Done`; revoking twice is not an error."""

    type: Literal["revoke_token"]
    jti: str
    """Token id."""


class SetDraining(TypedDict):
    """Starts or stops draining a node. Returns `Done`."""

    type: Literal["set_draining"]
    node_id: int
    """Id of the node."""
    draining: bool
    """Whether the node is to drain."""
    force: NotRequired[bool]
    """Stop the node's replicas immediately, before their successors run elsewhere."""
    keep_serving: NotRequired[bool]
    """Wait for replicas that have no other place, instead of stopping them."""
    reason: NotRequired[str]
    """Human-readable reason; may be empty."""


class RemoveNode(TypedDict):
    """
    Removes a node permanently: the id is not reused and its certificates are refused. Returns
    `Done`.
    """

    type: Literal["remove_node"]
    node_id: int
    """Id of the node."""
    force: NotRequired[bool]
    """Remove the node even if it has named volumes, or has a lease and runs a singleton."""


class HoldExpiry(TypedDict):
    """
    Records that expiry is being delayed because too many leases ran out at once (the hold on
    mass expiry). Returns `Done`.
    """

    type: Literal["hold_expiry"]
    due: int
    """Number of leases that are due."""
    leases: int
    """Total number of leases."""


class NoteLeaders(TypedDict):
    """
    Records that the nodes of a cluster in mode `static` follow several leaders. Returns
    `Done`.
    """

    type: Literal["note_leaders"]
    leaders: list[int]
    """Ids of the leaders, the lowest first."""


class NameServer(TypedDict):
    """Changes the name of a server. Returns `Done`."""

    type: Literal["name_server"]
    id: int
    """Id of the server."""
    name: str
    """The new display name."""


class NoteSoftware(TypedDict):
    """Records which software a worker runs now. Returns `Done`."""

    type: Literal["note_software"]
    node_id: int
    """Id of the worker."""
    version: str
    """Version of zlayer-native."""
    commit: str
    """Commit that the software was built from; may be empty."""


class NoteWorkerAddress(TypedDict):
    """Records at which address workers reach a server. Returns `Done`."""

    type: Literal["note_worker_address"]
    id: int
    """Id of the server."""
    worker_addr: str
    """`host:port` that workers dial."""
    worker_fallback_addr: NotRequired[str]
    """Another `host:port` of the same port; may be empty."""


class RemoveServer(TypedDict):
    """
    Removes a server permanently; its id is never reused. Returns `Done`; removing twice is
    not an error.
    """

    type: Literal["remove_server"]
    id: int
    """Id of the server."""


class JoinPeer(TypedDict):
    """Adds the node record of a server that is also a node, or changes its name. Returns `Done`."""

    type: Literal["join_peer"]
    id: int
    """Id of the server, from 1 to 999."""
    name: str
    """Display name."""
    labels: NotRequired[dict[str, str]]
    """Labels of a new node, for placement. An existing node keeps its labels."""


class Adopt(TypedDict):
    """Merges another node's desired state, where that is newer. Returns `Done`."""

    type: Literal["adopt"]
    items: list[dict[str, Any]]
    """The items."""


class Put(TypedDict):
    """Puts a value. Returns `Written`."""

    type: Literal["put"]
    key: str
    """The key."""
    value: str
    """The value."""
    if_revision: NotRequired[int | None]
    """Put only if the key has this revision; 0: only if there is no such key."""


class Delete(TypedDict):
    """
    Deletes a key. Returns `Written` with the key's last revision, or 0 if the key did not
    exist.
    """

    type: Literal["delete"]
    key: str
    """The key."""
    if_revision: NotRequired[int | None]
    """Delete only if the key has this revision."""


class Transact(TypedDict):
    """Writes several keys atomically, if all conditions hold. Returns `Written`."""

    type: Literal["transact"]
    writes: list[Write]
    """The writes; at most one for each key."""
    conditions: NotRequired[list[Condition]]
    """Revisions that keys must have."""


class DeletePrefix(TypedDict):
    """Deletes all keys that begin with a prefix. Returns `Deleted`."""

    type: Literal["delete_prefix"]
    prefix: str
    """The prefix; not empty."""


class ExpireValues(TypedDict):
    """
    Advances the expiry time, which ends the keys that are due. Returns `Done`. Requires
    feature level 10.
    """

    type: Literal["expire_values"]
    now_ms: NotRequired[int]
    """The expiry time, which the leader fills in."""
    skew_ms: NotRequired[int]
    """The cluster's time minus the expiry time, which the leader fills in."""


class AcquireLock(TypedDict):
    """
    Acquires a lock that is free, or waits in its queue. Returns `Locked` or `Queued`;
    idempotent for the same holder.
    """

    type: Literal["acquire_lock"]
    name: str
    """Name of the lock."""
    holder: str
    """Random id of this acquisition, 32 lower-case hex digits."""
    ttl_ms: int
    """Time without a renewal after which the lock is released, milliseconds."""
    owner: NotRequired[str]
    """Human-readable description of the holder."""
    queue: NotRequired[bool]
    """Wait in the queue while another holder has the lock."""


class AcquireInMode(TypedDict):
    """
    As `AcquireLock`, for a lock that can have several holders. A claim that had to wait
    accepts its item by repeating the command. Requires feature level 10.
    """

    type: Literal["acquire_in_mode"]
    name: str
    """Name of the lock."""
    holder: str
    """Random id of this acquisition, 32 lower-case hex digits."""
    owner: str
    """Human-readable description of the holder."""
    ttl_ms: int
    """Time without a renewal after which the lock is released, milliseconds."""
    queue: bool
    """Wait in the queue while there is no room."""
    mode: LockMode
    """How the holder shares the lock."""


class ReleaseLocks(TypedDict):
    """
    Releases locks, or gives up places in their queues. Each item affects only the holder or
    waiter that has its fencing token. Returns `Released`.
    """

    type: Literal["release_locks"]
    items: list[HeldLock]
    """The locks."""


class CorrectClock(TypedDict):
    """
    Sets the cluster's time back, after entries were stamped by a clock that was ahead. Times
    that were recorded meanwhile are clamped to the new time. Returns `Done`; does nothing
    where the cluster's time is not ahead of `to_ms`.
    """

    type: Literal["correct_clock"]
    to_ms: int
    """The correct time, according to the clocks of a majority of the servers."""


class RaiseFeatureLevel(TypedDict):
    """
    Raises the active feature level, once every server has announced support for it. Returns
    `Done`; does nothing if the level is already that high.
    """

    type: Literal["raise_feature_level"]
    to: int
    """The new level."""


class HoldFeatureLevel(TypedDict):
    """Holds the active feature level where it is, or releases it. Returns `Done`."""

    type: Literal["hold_feature_level"]
    held: bool
    """Whether the level is held."""


class SetCordoned(TypedDict):
    """
    Cordons or uncordons a node. A cordoned node keeps its replicas but gets no new ones.
    Returns `Done`.
    """

    type: Literal["set_cordoned"]
    node_id: int
    """Id of the node."""
    cordoned: bool
    """Whether the node is cordoned."""


class SetLabels(TypedDict):
    """Changes labels of a node. Returns `Done`."""

    type: Literal["set_labels"]
    node_id: int
    """Id of the node."""
    set: NotRequired[dict[str, str]]
    """Labels to set."""
    unset: NotRequired[list[str]]
    """Keys of labels to remove."""


class SetName(TypedDict):
    """Changes the name of a worker or a client. Returns `Done`."""

    type: Literal["set_name"]
    node_id: int
    """Id of the worker or client."""
    name: str
    """The new display name, which need not be unique."""


class SetGrants(TypedDict):
    """Changes what a worker or a client may ask the cluster for. Returns `Done`."""

    type: Literal["set_grants"]
    node_id: int
    """Id of the worker or client."""
    add: NotRequired[list[str]]
    """Grants to add."""
    remove: NotRequired[list[str]]
    """Grants to remove."""


class RemoveProject(TypedDict):
    """Removes an empty project. Returns `Done`."""

    type: Literal["remove_project"]
    name: str
    """Name of the project."""


class NoteUpload(TypedDict):
    """Records that a project has uploaded an artifact, and so may use it. Returns `Done`."""

    type: Literal["note_upload"]
    project: str
    """Name of the project."""
    sha256: str
    """SHA-256 of the artifact."""


class RevokeApiToken(TypedDict):
    """
    Revokes an API token: its secret is refused from then on, and its name is free. Returns
    `Done`.
    """

    type: Literal["revoke_api_token"]
    name: str
    """Name of the token."""


class RemoveVolume(TypedDict):
    """
    Removes the record of a named volume that no replica uses. The caller deletes its
    directory. Returns `Done`.
    """

    type: Literal["remove_volume"]
    service: str
    """Qualified name of the volume's service."""
    slot: int
    """The slot that has the volume."""
    name: str
    """Name of the volume in the declaration."""


class RemoveSecret(TypedDict):
    """Removes a secret that no service uses. Returns `Done`."""

    type: Literal["remove_secret"]
    name: str
    """Name of the secret."""


class NoteAccess(TypedDict):
    """Records an event for a caller's access to a replica, such as `exec`. Returns `Done`."""

    type: Literal["note_access"]
    node_id: int
    """Id of the replica's node."""
    detail: str
    """The kind of stream and the replica, such as `exec web.0`."""


class NoteServerSecret(TypedDict):
    """
    Records the admin secret of a server's machine, which every server accepts. Returns
    `Done`.
    """

    type: Literal["note_server_secret"]
    id: int
    """Id of the server."""
    hash: str
    """Hash of the secret, as in [`ApiSecret`]; empty for none."""


class StartCaRotation(TypedDict):
    """Begins a rotation of the CA. Returns `Done`, also for a retry."""

    type: Literal["start_ca_rotation"]
    previous: str
    """Certificate of the present CA, PEM."""
    next: str
    """Certificate of the next CA, PEM."""
    sealed_key: str
    """The next CA's private key, encrypted for holders of the current CA's key."""
    spread_ms: int
    """Members renew their certificates at random times within this, milliseconds."""


class CancelCaRotation(TypedDict):
    """Cancels a CA rotation, if the new CA has not signed anything yet. Returns `Done`."""

    type: Literal["cancel_ca_rotation"]


class ConfirmCertificates(TypedDict):
    """
    Records that nodes and clients have connected with their newest certificates, for a
    rotation of the CA. Returns `Done`.
    """

    type: Literal["confirm_certificates"]
    node_ids: list[int]
    """Ids of the nodes and clients."""


class NoteInventory(TypedDict):
    """Records the resources that a worker offers to replicas. Returns `Done`."""

    type: Literal["note_inventory"]
    node_id: int
    """Id of the node."""
    inventory: NotRequired[Inventory | None]
    """The worker's resources; none for a worker that runs no services."""


class ChangeService(TypedDict):
    """
    Changes a service: a user's request, and the resulting replica changes. Returns `Written`
    with the service's new revision.
    """

    type: Literal["change_service"]
    name: str
    """Name of the service."""
    if_revision: int
    """Revision of the service on which the change was decided; 0: there is no such service."""
    step: NotRequired[dict[str, Any]]
    """The resulting replica changes."""
    verb: NotRequired[Verb | None]
    """The user's request; none for a change that the cluster makes automatically."""


class Done(TypedDict):
    """The command was applied; there is no result."""

    type: Literal["done"]


class Redeemed(TypedDict):
    """Outcome of `Redeem` and `RedeemServer`."""

    type: Literal["redeemed"]
    node_id: int
    """The allotted id, or the one that the same key got before."""
    name: str
    """The recorded name."""
    labels: dict[str, str]
    """The recorded labels."""
    first: bool
    """Whether this was the key's first use of the token; false for a retry."""


class IdentityCopied(TypedDict):
    """
    Outcome of `RenewCertificate` for a certificate that was renewed before, with another key:
    its identity was copied. No certificate is recorded. An event is recorded at most once an
    hour for each node.
    """

    type: Literal["identity_copied"]


class Transitioned(TypedDict):
    """Outcome of `Transition`: one result for each item, in order."""

    type: Literal["transitioned"]
    epochs: list[int | None]
    """`Some(new epoch)`, or `None` where the condition did not hold and nothing was done."""


class Written(TypedDict):
    """Outcome of `Put`, `Delete`, `Transact` and `ChangeService`."""

    type: Literal["written"]
    revision: int
    """Revision of the key, or of the service."""


class Deleted(TypedDict):
    """Outcome of `DeletePrefix`."""

    type: Literal["deleted"]
    count: int
    """Number of keys that were deleted."""


class SecretWritten(TypedDict):
    """Outcome of `PutSecret`."""

    type: Literal["secret_written"]
    version: int
    """Number of values that the secret has had."""
    changed: bool
    """False if the secret already had this value."""
    restarted: list[str]
    """Names of the services that got a new version."""
    outdated: NotRequired[list[str]]
    """
    Names of the services that keep the old value, because their project no longer allows
    their declarations.
    """


class SecretsWritten(TypedDict):
    """Outcome of `PutSecrets`."""

    type: Literal["secrets_written"]
    versions: dict[str, int]
    """Number of values that each secret has had, by name."""
    changed: list[str]
    """Names of the secrets that had another value, or none."""
    restarted: list[str]
    """Names of the services that got a new version."""
    outdated: list[str]
    """
    Names of the services that keep the old values, because their project no longer allows
    their declarations.
    """


class Locked(TypedDict):
    """Outcome of `AcquireLock`."""

    type: Literal["locked"]
    fence: int
    """
    Fencing number. It grows from holder to holder: a protected resource should reject a
    number below the highest that it has seen.
    """


class Queued(TypedDict):
    """Outcome of `AcquireLock` for a lock that another holder has: the caller is in the queue."""

    type: Literal["queued"]
    fence: int
    """Fencing token that the caller will have once it holds the lock."""
    ahead: int
    """Number of waiters ahead in the queue."""


class Released(TypedDict):
    """Outcome of `ReleaseLocks`."""

    type: Literal["released"]
    count: int
    """Number of locks that were still held, and of waiters that left."""


Role: TypeAlias = Literal["worker", "server", "client"]
"""Role of the machines that a token admits."""


class CertificateRecord(TypedDict):
    """A certificate that was, or is about to be, issued."""

    serial: str
    """Serial number, lower-case hex."""
    key_hash: str
    """SHA-256 of the `SubjectPublicKeyInfo`, lower-case hex."""
    not_after_ms: int
    """Expiry time."""


class Profile(TypedDict):
    """What a machine reports about itself at enrolment; 0 and "" mean unknown."""

    os: NotRequired[str]
    arch: NotRequired[str]
    version: NotRequired[str]
    cpu_cores: NotRequired[int]
    memory_bytes: NotRequired[int]
    disk_bytes: NotRequired[int]
    commit: NotRequired[str]
    """Commit that this version was built from; omitted if unknown."""


class LevelRange(TypedDict):
    """The feature levels that a server supports, both ends included."""

    min: int
    """Lowest level."""
    max: int
    """Highest level."""


class DeclaredNode(TypedDict):
    """A node that a configuration lists."""

    id: int
    """Id of the node, from 1 to 999."""
    labels: dict[str, str]
    """Labels of the node, for placement."""


ApiScope: TypeAlias = Literal["none", "monitor", "read", "operate", "admin"]
"""What a token may do through the HTTP API. Each scope includes those before it."""


class ApiSecret(TypedDict):
    """A secret of an API token."""

    hash: str
    """
    SHA-256 of the secret, 64 lower-case hex digits. The secret has 256 random bits, so it
    needs no salt.
    """
    expires_ms: NotRequired[int | None]
    """Expiry time; none means valid until revoked."""


class SealedSecret(TypedDict):
    """One value of a secret, encrypted."""

    id: str
    """
    Keyed hash of the name and the value, 32 hexadecimal digits. Equal values have the same
    id.
    """
    key_id: str
    """Id of the encryption key, 32 hexadecimal digits."""
    is_text: bool
    """Whether an environment variable can hold the value."""
    sealed: str
    """Nonce, ciphertext and tag."""
    for_job: NotRequired[bool]
    """
    The secret holds variables for jobs. Only its author may use it, nobody can change it, and
    it is removed with the last of those jobs.
    """


class SlotCopies(TypedDict):
    """New copies of one slot's volumes."""

    service: str
    """Qualified name of the volumes' service, or the key of a shared volume."""
    slot: int
    """The slot that has the volumes."""
    token: int
    """Random number of the operation that holds the slot."""
    ids: dict[str, int]
    """Ids of the copies, by volume name."""


class DiskNote(TypedDict):
    """The copies on a node's disk that belong to no recorded volume."""

    node_id: int
    """Id of the node."""
    found: list[DiskVolume]
    """The copies, which replace those recorded for the node."""
    is_reported: bool
    """
    Whether the node's worker has reported to the leader, so that its disk is known again
    after a restore.
    """


class NodeMachine(TypedDict):
    """
    Hashes that identify where a worker runs. They detect accidental copies but are not a
    security measure, because a copy has the node's key.
    """

    id: int
    """Hash of the machine id, which a clone may have kept."""
    boot: int
    """Hash of the boot id."""
    folder: int
    """Hash of the data directory."""
    address: int
    """Hash of the IP addresses from which the machine claimed the node."""


MachineChoice: TypeAlias = Literal["current", "refused"]
"""One of two machines that have claimed a node."""


CaStage: TypeAlias = Literal["trust", "sign"]
"""Stage of a CA rotation."""


Liveness: TypeAlias = Literal["Ready", "Suspect", "Unreachable", "Left"]
"""Whether a node is alive, according to the leader's last decision."""


Reason: TypeAlias = Literal[
    "enrolled",
    "session_opened",
    "connection_lost",
    "lease_expired",
    "not_reconnected",
    "leaving",
    "removed",
]
"""Why a node is in its state. `detail` adds human-readable text."""


class Quota(TypedDict):
    """
    Maximum resources that a project may reserve at a time. A resource that is not listed has
    no limit.
    """

    cpu_millicores: NotRequired[int | None]
    """Thousandths of a core."""
    memory_bytes: NotRequired[int | None]
    """Bytes of memory."""
    devices: dict[str, int]
    """Thousandths of a device, by kind."""


class ProjectDefaults(TypedDict):
    """What a task or replica reserves by default."""

    cpu_millicores: NotRequired[int | None]
    """Thousandths of a core."""
    memory_bytes: NotRequired[int | None]
    """Bytes of memory."""


PlainVolumeChange: TypeAlias = Literal["hold", "renew", "hand_over", "release"]


class IncidentGuardDied(TypedDict):
    """The worker's guard has died."""

    guard_died: GuardDeath


class IncidentDeletionDeferred(TypedDict):
    """The worker has postponed deleting a directory that contains a mount."""

    deletion_deferred: DeferredDeletion


PlainIncident: TypeAlias = Literal["stall_ended"]


class VolumeChangeSwitchFields(TypedDict):
    node_id: int
    """The node that has the copies."""
    ids: dict[str, int]
    """Ids of the copies, by volume name."""


Stall: TypeAlias = Literal["daemon", "guard"]
"""The part of a stalled worker that does not work."""


Outcome: TypeAlias = (
    Done
    | Redeemed
    | IdentityCopied
    | Transitioned
    | Written
    | Deleted
    | SecretWritten
    | SecretsWritten
    | Locked
    | Queued
    | Released
)
"""Outcome of applying a command. JSON form: `{"type": "redeemed", …}`."""


class CreateToken(TypedDict):
    """Creates an enrolment token. Returns `Done`."""

    type: Literal["create_token"]
    jti: str
    """Token id, 32 lower-case hex digits; must be new."""
    expires_ms: int
    """Expiry time."""
    uses_max: int
    """Maximum number of distinct keys that the token admits, at least 1."""
    grants: NotRequired[list[str]]
    """Grants of every identity of this token."""
    labels: NotRequired[dict[str, str]]
    """Labels of every node that the token admits; see [`crate::record::TokenRecord::labels`]."""
    labels_allowed: NotRequired[list[str]]
    """Label keys that a worker may set; see [`crate::record::TokenRecord::labels_allowed`]."""
    name: NotRequired[str]
    """Display name."""
    role: NotRequired[Role]
    """Role of the machines that the token admits."""


class Redeem(TypedDict):
    """
    Counts one use of a token, once for each (token, key), and allots a node id. Returns
    `Redeemed`.
    """

    type: Literal["redeem"]
    jti: str
    """Token id."""
    certificate: CertificateRecord
    """The certificate that will be signed once this is committed."""
    labels: NotRequired[dict[str, str]]
    """Labels that the worker asks for."""
    name: NotRequired[str]
    """Display name; empty: `worker-<id>`."""
    profile: NotRequired[Profile]
    """The machine's description of itself."""


class RenewCertificate(TypedDict):
    """
    Records a renewed certificate. Returns `Done`, or `IdentityCopied` if the old certificate
    was already renewed with another key. Idempotent for the same pair of keys.
    """

    type: Literal["renew_certificate"]
    node_id: int
    """Id of the node."""
    old_key_hash: str
    """Hash of the key that signed the renewal request; must be one of the node's keys."""
    certificate: CertificateRecord
    """The certificate that will be signed once this is committed."""


class NoteCertificate(TypedDict):
    """
    Records a certificate that a node or client holds but that is missing from its record,
    because the cluster was restored from an older backup. Returns `Done`.
    """

    type: Literal["note_certificate"]
    node_id: int
    """Id of the node or client."""
    certificate: CertificateRecord
    """The certificate. It has to expire later than those that are recorded."""


class RedeemServer(TypedDict):
    """
    Counts one use of a token for servers, once for each (token, key), and records a server.
    Returns `Redeemed`.
    """

    type: Literal["redeem_server"]
    jti: str
    """Token id."""
    id: int
    """Id from 1 to 999 that has never been used; 0 selects the next free id."""
    raft_addr: str
    """`host:port` for the other servers."""
    api_addr: str
    """`host:port` of its HTTP API."""
    certificate: CertificateRecord
    """The certificate that will be signed once this is committed."""
    levels: NotRequired[LevelRange | None]
    """Feature levels that the server supports; `None`: it announces them once it is a member."""
    name: NotRequired[str]
    """Display name; empty: `server-<id>`."""


class NoteServer(TypedDict):
    """
    Records an existing member server, its new addresses, or its supported feature levels.
    Returns `Done`.
    """

    type: Literal["note_server"]
    id: int
    """Id of the server."""
    raft_addr: str
    """`host:port` for the other servers."""
    api_addr: str
    """`host:port` of its HTTP API."""
    levels: NotRequired[LevelRange | None]
    """Feature levels that the server supports; `None` keeps what is recorded."""


class DeclareNodes(TypedDict):
    """
    Adds and removes nodes, and sets their labels, to match a configuration's list. Returns
    `Done`.
    """

    type: Literal["declare_nodes"]
    nodes: list[DeclaredNode]
    """The nodes, each once."""


class CreateApiToken(TypedDict):
    """Creates an API token. Returns `Done`, also for a retry."""

    type: Literal["create_api_token"]
    name: str
    """Name; must be new."""
    scope: ApiScope
    """What the token may do."""
    secret: ApiSecret
    """Hash and expiry time of the token's secret."""
    grants: NotRequired[list[str]]
    """Additional permissions."""
    project: NotRequired[str | None]
    """The project that the token is limited to."""
    user: NotRequired[str | None]
    """The account that the token's workloads run as, instead of the project's account."""


class RotateApiToken(TypedDict):
    """Gives an API token another secret. Returns `Done`, also for a retry."""

    type: Literal["rotate_api_token"]
    name: str
    """Name of the token."""
    secret: ApiSecret
    """Hash and expiry time of the new secret."""
    keep_until_ms: int
    """Time until which the previous secret remains valid."""


class PutSecret(TypedDict):
    """
    Sets a secret, and restarts the services that use another value of it. Returns
    `SecretWritten`.
    """

    type: Literal["put_secret"]
    name: str
    """Name of the secret."""
    value: SealedSecret
    """Its value, encrypted."""


class PutSecrets(TypedDict):
    """
    Sets several secrets of one project atomically. Each service that uses a changed secret
    gets one new version. Returns `SecretsWritten`.
    """

    type: Literal["put_secrets"]
    values: dict[str, SealedSecret]
    """The encrypted values, by name of the secret."""


class SwitchVolumes(TypedDict):
    """
    Atomically switches the volumes of several slots, which are kept stopped for the move, to
    their copies on one node. Returns `Done`, also for a retry.
    """

    type: Literal["switch_volumes"]
    node_id: int
    """The node that has the copies."""
    slots: list[SlotCopies]
    """The copies of each slot."""


class NoteDisks(TypedDict):
    """Records the data on workers' disks that belongs to no volume. Returns `Done`."""

    type: Literal["note_disks"]
    disks: list[DiskNote]
    """The data that was found on each node."""


class ClaimNode(TypedDict):
    """
    Records the machine that holds a node's identity, unless the node has changed since the
    leader decided that. Returns `Done` in both cases.
    """

    type: Literal["claim_node"]
    node_id: int
    """Id of the node."""
    epoch: int
    """The node's epoch at the time of the decision."""
    machine: NodeMachine
    """The node's new machine."""
    holder: NotRequired[NodeMachine | None]
    """The node's machine at the time of the decision."""


class RefuseMachine(TypedDict):
    """Records that a second machine claimed a node and was rejected. Returns `Done`."""

    type: Literal["refuse_machine"]
    node_id: int
    """Id of the node."""
    machine: NodeMachine
    """The second machine."""
    address: str
    """Its IP address."""


class ChooseMachine(TypedDict):
    """Chooses which of two machines keeps a node's identity. Returns `Done`."""

    type: Literal["choose_machine"]
    node_id: int
    """Id of the node."""
    choice: MachineChoice
    """The machine that keeps the identity."""


class Readmit(TypedDict):
    """
    Renews a certificate that expired long ago, for one use of a token. Returns the same
    outcome as `RenewCertificate`.
    """

    type: Literal["readmit"]
    jti: str
    """Id of the token."""
    node_id: int
    """Id of the node or client."""
    old_key_hash: str
    """Hash of the expired certificate's key."""
    certificate: CertificateRecord
    """The new certificate."""


class AdvanceCaRotation(TypedDict):
    """
    Ends a stage of a rotation of the CA: the next one begins, or the rotation ends. Returns
    `Done`.
    """

    type: Literal["advance_ca_rotation"]
    stage: CaStage
    """The stage that ends."""


class NoteServerCa(TypedDict):
    """Records that a server has applied a stage of a rotation of the CA. Returns `Done`."""

    type: Literal["note_server_ca"]
    id: int
    """Id of the server."""
    stage: CaStage
    """The stage."""


class TransitionItem(TypedDict):
    """One conditional liveness change."""

    node_id: int
    """Id of the node."""
    epoch: int
    """[`crate::record::NodeRecord::epoch`] on which the decision was made."""
    to: Liveness
    """New liveness."""
    reason: Reason
    """Reason of the change."""
    incarnation: NotRequired[int]
    """Incarnation of the worker process; 0 keeps the recorded one."""
    ttl_ms: NotRequired[int]
    """TTL that the worker was given with this change, milliseconds; 0 keeps the recorded TTL."""
    detail: NotRequired[str]
    """Human-readable details."""
    folded: NotRequired[int]
    """
    Number of this node's earlier changes that were coalesced into this one, because they came
    too fast.
    """
    closed_by_peer: NotRequired[bool]
    """Whether the node closed or reset the connection."""


class ProjectRecord(TypedDict):
    """The settings of a project."""

    name: str
    """Name of the project."""
    user: NotRequired[str | None]
    """Account that the project's programs run as; none for the project's uid."""
    quota: Quota
    """Maximum resources that the project's replicas and tasks may reserve at a time."""
    weight: int
    """The project's share of a busy cluster, relative to other projects."""
    max_priority: NotRequired[int | None]
    """Highest priority of the project's jobs; none for no limit."""
    allow_paths: list[str]
    """Host directories that the project may use, including everything below them."""
    select: str
    """The nodes that the project may use."""
    sandbox: bool
    """Whether the project's programs must run in a sandbox or a container."""
    defaults: NotRequired[ProjectDefaults]
    """Resources that a task or replica reserves unless its declaration sets them."""
    hard_limits: NotRequired[bool]
    """
    Whether the project's jobs get `limit: hard`. This field and the next require feature
    level 7.
    """
    max_time_ms: NotRequired[int | None]
    """Maximum and default `timeout` of the project's jobs, milliseconds; absent for no limit."""
    no_services: NotRequired[bool]
    """Whether the project may run only jobs. Services come before all jobs in the queue."""
    owner_quota: NotRequired[Quota]
    """Maximum resources that each owner in the project may reserve at a time."""
    preemptible: NotRequired[bool]
    """Whether the project's jobs get `preemptible: true`, unless they are interactive."""
    trusted: NotRequired[bool]
    """
    Whether a worker that can't switch accounts runs the project's programs under its own.
    Requires feature level 10.
    """


class VolumeChangeSwitch(TypedDict):
    """End the hold, and switch to other copies."""

    switch: VolumeChangeSwitchFields


class IncidentStalled(TypedDict):
    """The worker has stalled."""

    stalled: Stall


class Transition(TypedDict):
    """Applies liveness changes that the leader has decided, in order. Returns `Transitioned`."""

    type: Literal["transition"]
    items: list[TransitionItem]
    """The changes. Each is applied only if its node still has the given `epoch`."""


class PutProject(TypedDict):
    """Creates a project, or replaces its settings. Returns `Done`."""

    type: Literal["put_project"]
    project: ProjectRecord
    """The settings."""
    if_revision: NotRequired[int | None]
    """Only if the project has this revision; 0: only if there is no such project."""


VolumeChange: TypeAlias = VolumeChangeSwitch | PlainVolumeChange
"""A step of an operation on the volumes of one slot."""


Incident: TypeAlias = IncidentStalled | IncidentGuardDied | IncidentDeletionDeferred | PlainIncident
"""A problem of a worker, or its end, that is recorded as an event."""


class ChangeVolumes(TypedDict):
    """
    Takes a step of a move, an import or an adoption of a slot's volumes. Returns `Done`, also
    for a retry.
    """

    type: Literal["change_volumes"]
    service: str
    """Qualified name of the volumes' service."""
    slot: int
    """The slot that has the volumes."""
    token: int
    """Random number of the operation; 0 to switch a slot that has no volumes yet."""
    change: VolumeChange
    """The step."""


class NoteIncident(TypedDict):
    """
    Records an incident of a worker as an event, unless that would repeat the last one.
    Returns `Done`.
    """

    type: Literal["note_incident"]
    node_id: int
    """Id of the worker's node."""
    incident: Incident
    """What has happened."""


Command: TypeAlias = Union[
    CreateToken,
    RevokeToken,
    Redeem,
    RenewCertificate,
    NoteCertificate,
    Transition,
    SetDraining,
    RemoveNode,
    HoldExpiry,
    NoteLeaders,
    RedeemServer,
    NoteServer,
    NameServer,
    NoteSoftware,
    NoteWorkerAddress,
    RemoveServer,
    JoinPeer,
    DeclareNodes,
    "ByLeader",
    Adopt,
    Put,
    Delete,
    Transact,
    DeletePrefix,
    "IfHeld",
    ExpireValues,
    AcquireLock,
    AcquireInMode,
    ReleaseLocks,
    CorrectClock,
    "By",
    RaiseFeatureLevel,
    HoldFeatureLevel,
    SetCordoned,
    SetLabels,
    SetName,
    SetGrants,
    PutProject,
    RemoveProject,
    NoteUpload,
    CreateApiToken,
    RotateApiToken,
    RevokeApiToken,
    PutSecret,
    PutSecrets,
    SwitchVolumes,
    RemoveVolume,
    ChangeVolumes,
    NoteDisks,
    RemoveSecret,
    NoteAccess,
    NoteIncident,
    ClaimNode,
    RefuseMachine,
    ChooseMachine,
    Readmit,
    NoteServerSecret,
    StartCaRotation,
    AdvanceCaRotation,
    CancelCaRotation,
    NoteServerCa,
    ConfirmCertificates,
    NoteInventory,
    ChangeService,
]
"""A change of the control state. JSON form: `{"type": "redeem", "jti": …}`."""


class ByLeader(TypedDict):
    """
    Applies a command from a leader in mode `static`, which is not elected by vote. Returns
    the inner command's outcome.
    """

    type: Literal["by_leader"]
    leader: int
    """Id of the leader."""
    is_backed: bool
    """Whether the leader saw a majority of the nodes alive."""
    command: Command
    """The command."""


class IfHeld(TypedDict):
    """Applies a write of values only while locks are held. Returns the write's outcome."""

    type: Literal["if_held"]
    lock: HeldLock
    """The lock, and the fence with which it must be held."""
    write: Command
    """`Put`, `Delete`, `Transact` or `DeletePrefix`."""
    also_held: NotRequired[list[HeldLock]]
    """Further locks that must be held. Requires feature level 10."""


class By(TypedDict):
    """
    Applies a command on behalf of an actor, whose name is recorded in the resulting events.
    Returns the inner command's outcome.
    """

    type: Literal["by"]
    actor: str
    """
    Name of the API token that the command came with, or of the program: 1 to 128 bytes, no
    control characters.
    """
    command: Command
    """The command; not another `By`."""
