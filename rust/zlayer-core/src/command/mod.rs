//! Commands of the control state, and the outcomes of applying them.
//!
//! A command becomes an [`Entry`] when the leader stamps it. Entries are what the log holds.

pub mod batch;
mod coordination;
mod nodes;
mod outcome;
mod refusal;
mod value_update;

use serde::{Deserialize, Serialize};

use crate::access::api_token::{ApiScope, ApiSecret};
use crate::access::grant::Grant;
use crate::application::ApplicationChange;
use crate::desired::DesiredState;
use crate::events::incident::Incident;
use crate::level_range::{FeatureLevel, LevelRange};
use crate::node::machine::{Machine, MachineChoice};
use crate::project::ProjectRecord;
use crate::record::ca_rotation::CaStage;
use crate::record::secret::SealedSecret;
use crate::record::{
    CertificateRecord, Inventory, Labels, LockMode, NodeId, Profile, TokenRole, Value,
};
use crate::service::{DiskNote, ServiceStep, ServiceVerb, SlotCopies, VolumeChange};
use crate::time::UnixMs;

pub use coordination::{Condition, HeldLock, Write};
pub use nodes::{DeclaredNode, Transition};
pub use outcome::Outcome;
pub use refusal::Refusal;
pub use value_update::{Touched, ValueUpdate};

/// An entry of the log: a command with the leader's stamp.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The leader's timestamp, in cluster time. When the entry is applied, a timestamp below the
    /// previous entry's is raised to it, so that time decreases only through
    /// [`Command::CorrectClock`].
    pub stamp_ms: UnixMs,
    /// The command.
    pub command: Command,
}

/// A change of the control state. JSON form: `{"type": "redeem", "jti": …}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Creates an enrolment token. Returns `Done`.
    CreateToken {
        /// Token id, 32 lower-case hex digits; must be new.
        jti: String,
        /// Display name.
        #[serde(default)]
        name: String,
        /// Expiry time.
        expires_ms: UnixMs,
        /// Role of the machines that the token admits.
        #[serde(default)]
        role: TokenRole,
        /// Maximum number of distinct keys that the token admits, at least 1.
        uses_max: u32,
        /// Labels of every node that the token admits; see [`crate::record::TokenRecord::labels`].
        #[serde(default)]
        labels: Labels,
        /// Label keys that a worker may set; see [`crate::record::TokenRecord::labels_allowed`].
        #[serde(default)]
        labels_allowed: Vec<String>,
        /// Grants of every identity of this token.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        grants: Vec<Grant>,
    },
    /// Revokes a token permanently. Returns `Done`; revoking twice is not an error.
    RevokeToken {
        /// Token id.
        jti: String,
    },
    /// Counts one use of a token, once for each (token, key), and allots a node id.
    /// Returns `Redeemed`.
    Redeem {
        /// Token id.
        jti: String,
        /// Display name; empty: `worker-<id>`.
        #[serde(default)]
        name: String,
        /// Labels that the worker asks for.
        #[serde(default)]
        labels: Labels,
        /// The machine's description of itself.
        #[serde(default)]
        profile: Profile,
        /// The certificate that will be signed once this is committed.
        certificate: CertificateRecord,
    },
    /// Records a renewed certificate. Returns `Done`, or `IdentityCopied` if the old certificate
    /// was already renewed with another key. Idempotent for the same pair of keys.
    RenewCertificate {
        /// Id of the node.
        node_id: NodeId,
        /// Hash of the key that signed the renewal request; must be one of the node's keys.
        old_key_hash: String,
        /// The certificate that will be signed once this is committed.
        certificate: CertificateRecord,
    },
    /// Records a certificate that a node or client holds but that is missing from its record,
    /// because the cluster was restored from an older backup. Returns `Done`.
    NoteCertificate {
        /// Id of the node or client.
        node_id: NodeId,
        /// The certificate. It has to expire later than those that are recorded.
        certificate: CertificateRecord,
    },
    /// Applies liveness changes that the leader has decided, in order. Returns `Transitioned`.
    Transition {
        /// The changes. Each is applied only if its node still has the given `epoch`.
        items: Vec<Transition>,
    },
    /// Starts or stops draining a node. Returns `Done`.
    SetDraining {
        /// Id of the node.
        node_id: NodeId,
        /// Whether the node is to drain.
        draining: bool,
        /// Stop the node's replicas immediately, before their successors run elsewhere.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool,
        /// Wait for replicas that have no other place, instead of stopping them.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keep_serving: bool,
        /// Human-readable reason; may be empty.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        reason: String,
    },
    /// Removes a node permanently: the id is not reused and its certificates are refused.
    /// Returns `Done`.
    RemoveNode {
        /// Id of the node.
        node_id: NodeId,
        /// Remove the node even if it has named volumes, or has a lease and runs a singleton.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        force: bool,
    },
    /// Records that expiry is being delayed because too many leases ran out at once (the
    /// hold on mass expiry). Returns `Done`.
    HoldExpiry {
        /// Number of leases that are due.
        due: u64,
        /// Total number of leases.
        leases: u64,
    },
    /// Records that the nodes of a cluster in mode `static` follow several leaders. Returns `Done`.
    NoteLeaders {
        /// Ids of the leaders, the lowest first.
        leaders: Vec<NodeId>,
    },
    /// Counts one use of a token for servers, once for each (token, key), and records a server.
    /// Returns `Redeemed`.
    RedeemServer {
        /// Token id.
        jti: String,
        /// Id from 1 to 999 that has never been used; 0 selects the next free id.
        id: NodeId,
        /// Display name; empty: `server-<id>`.
        #[serde(default)]
        name: String,
        /// `host:port` for the other servers.
        raft_addr: String,
        /// `host:port` of its HTTP API.
        api_addr: String,
        /// The certificate that will be signed once this is committed.
        certificate: CertificateRecord,
        /// Feature levels that the server supports; `None`: it announces them once it is a member.
        #[serde(default)]
        levels: Option<LevelRange>,
    },
    /// Records an existing member server, its new addresses, or its supported feature levels.
    /// Returns `Done`.
    NoteServer {
        /// Id of the server.
        id: NodeId,
        /// `host:port` for the other servers.
        raft_addr: String,
        /// `host:port` of its HTTP API.
        api_addr: String,
        /// Feature levels that the server supports; `None` keeps what is recorded.
        #[serde(default)]
        levels: Option<LevelRange>,
    },
    /// Changes the name of a server. Returns `Done`.
    NameServer {
        /// Id of the server.
        id: NodeId,
        /// The new display name.
        name: String,
    },
    /// Records which software a worker runs now. Returns `Done`.
    NoteSoftware {
        /// Id of the worker.
        node_id: NodeId,
        /// Version of zlayer-native.
        version: String,
        /// Commit that the software was built from; may be empty.
        commit: String,
    },
    /// Records at which address workers reach a server. Returns `Done`.
    NoteWorkerAddress {
        /// Id of the server.
        id: NodeId,
        /// `host:port` that workers dial.
        worker_addr: String,
        /// Another `host:port` of the same port; may be empty.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        worker_fallback_addr: String,
    },
    /// Removes a server permanently; its id is never reused. Returns `Done`; removing twice is not
    /// an error.
    RemoveServer {
        /// Id of the server.
        id: NodeId,
    },
    /// Adds the node record of a server that is also a node, or changes its name. Returns `Done`.
    JoinPeer {
        /// Id of the server, from 1 to 999.
        id: NodeId,
        /// Display name.
        name: String,
        /// Labels of a new node, for placement. An existing node keeps its labels.
        #[serde(default)]
        labels: Labels,
    },
    /// Adds and removes nodes, and sets their labels, to match a configuration's list. Returns
    /// `Done`.
    DeclareNodes {
        /// The nodes, each once.
        nodes: Vec<DeclaredNode>,
    },
    /// Applies a command from a leader in mode `static`, which is not elected by vote. Returns the
    /// inner command's outcome.
    ByLeader {
        /// Id of the leader.
        leader: NodeId,
        /// Whether the leader saw a majority of the nodes alive.
        is_backed: bool,
        /// The command.
        command: Box<Command>,
    },
    /// Merges another node's desired state, where that is newer. Returns `Done`.
    Adopt {
        /// The items.
        items: Vec<DesiredState>,
    },
    /// Puts a value. Returns `Written`.
    Put {
        /// The key.
        key: String,
        /// The value.
        value: Value,
        /// Put only if the key has this revision; 0: only if there is no such key.
        #[serde(default)]
        if_revision: Option<u64>,
    },
    /// Deletes a key. Returns `Written` with the key's last revision, or 0 if the key did not
    /// exist.
    Delete {
        /// The key.
        key: String,
        /// Delete only if the key has this revision.
        #[serde(default)]
        if_revision: Option<u64>,
    },
    /// Writes several keys atomically, if all conditions hold. Returns `Written`.
    Transact {
        /// Revisions that keys must have.
        #[serde(default)]
        conditions: Vec<Condition>,
        /// The writes; at most one for each key.
        writes: Vec<Write>,
    },
    /// Deletes all keys that begin with a prefix. Returns `Deleted`.
    DeletePrefix {
        /// The prefix; not empty.
        prefix: String,
    },
    /// Applies a write of values only while locks are held. Returns the write's outcome.
    IfHeld {
        /// The lock, and the fence with which it must be held.
        lock: HeldLock,
        /// Further locks that must be held. Requires feature level 10.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        also_held: Vec<HeldLock>,
        /// `Put`, `Delete`, `Transact` or `DeletePrefix`.
        write: Box<Command>,
    },
    /// Applies a write that involves expiry or a counter. Returns `Updated`. Requires feature level
    /// 10.
    #[cfg_attr(feature = "schema", schemars(skip))]
    UpdateValues {
        /// The expiry time, which the leader fills in.
        now_ms: u64,
        /// Locks that must be held.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        if_held: Vec<HeldLock>,
        /// The write.
        update: ValueUpdate,
    },
    /// Advances the expiry time, which ends the keys that are due. Returns `Done`. Requires feature
    /// level 10.
    ExpireValues {
        /// The expiry time, which the leader fills in.
        #[serde(default)]
        now_ms: u64,
        /// The cluster's time minus the expiry time, which the leader fills in.
        #[serde(default)]
        skew_ms: i64,
    },
    /// Applies writes of values in order, each as if it had an entry of its own: with its own index
    /// and outcome. Returns `Batch`.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Batch {
        /// `Put`, `Delete`, `Transact` and `UpdateValues`; 1 to [`crate::command::batch::BATCH_WRITES_MAX`].
        writes: Vec<Command>,
    },
    /// Acquires a lock that is free, or waits in its queue. Returns `Locked` or `Queued`;
    /// idempotent for the same holder.
    AcquireLock {
        /// Name of the lock.
        name: String,
        /// Random id of this acquisition, 32 lower-case hex digits.
        holder: String,
        /// Human-readable description of the holder.
        #[serde(default)]
        owner: String,
        /// Time without a renewal after which the lock is released, milliseconds.
        ttl_ms: u64,
        /// Wait in the queue while another holder has the lock.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        queue: bool,
    },
    /// As `AcquireLock`, for a lock that can have several holders. A claim that had to wait accepts
    /// its item by repeating the command. Requires feature level 10.
    AcquireInMode {
        /// Name of the lock.
        name: String,
        /// Random id of this acquisition, 32 lower-case hex digits.
        holder: String,
        /// Human-readable description of the holder.
        owner: String,
        /// Time without a renewal after which the lock is released, milliseconds.
        ttl_ms: u64,
        /// Wait in the queue while there is no room.
        queue: bool,
        /// How the holder shares the lock.
        mode: LockMode,
    },
    /// Releases locks, or gives up places in their queues. Each item affects only the holder or
    /// waiter that has its fencing token. Returns `Released`.
    ReleaseLocks {
        /// The locks.
        items: Vec<HeldLock>,
    },
    /// Sets the cluster's time back, after entries were stamped by a clock that was ahead. Times
    /// that were recorded meanwhile are clamped to the new time. Returns `Done`; does nothing where
    /// the cluster's time is not ahead of `to_ms`.
    CorrectClock {
        /// The correct time, according to the clocks of a majority of the servers.
        to_ms: UnixMs,
    },
    /// Applies a command on behalf of an actor, whose name is recorded in the resulting events.
    /// Returns the inner command's outcome.
    By {
        /// Name of the API token that the command came with, or of the program: 1 to 128 bytes, no
        /// control characters.
        actor: String,
        /// The command; not another `By`.
        command: Box<Command>,
    },
    /// Raises the active feature level, once every server has announced support for it. Returns
    /// `Done`; does nothing if the level is already that high.
    RaiseFeatureLevel {
        /// The new level.
        to: FeatureLevel,
    },
    /// Holds the active feature level where it is, or releases it. Returns `Done`.
    HoldFeatureLevel {
        /// Whether the level is held.
        held: bool,
    },
    /// Cordons or uncordons a node. A cordoned node keeps its replicas but gets no new ones.
    /// Returns `Done`.
    SetCordoned {
        /// Id of the node.
        node_id: NodeId,
        /// Whether the node is cordoned.
        cordoned: bool,
    },
    /// Changes labels of a node. Returns `Done`.
    SetLabels {
        /// Id of the node.
        node_id: NodeId,
        /// Labels to set.
        #[serde(default)]
        set: Labels,
        /// Keys of labels to remove.
        #[serde(default)]
        unset: Vec<String>,
    },
    /// Changes the name of a worker or a client. Returns `Done`.
    SetName {
        /// Id of the worker or client.
        node_id: NodeId,
        /// The new display name, which need not be unique.
        name: String,
    },
    /// Changes what a worker or a client may ask the cluster for. Returns `Done`.
    SetGrants {
        /// Id of the worker or client.
        node_id: NodeId,
        /// Grants to add.
        #[serde(default)]
        add: Vec<Grant>,
        /// Grants to remove.
        #[serde(default)]
        remove: Vec<Grant>,
    },
    /// Creates a project, or replaces its settings. Returns `Done`.
    PutProject {
        /// The settings.
        project: Box<ProjectRecord>,
        /// Only if the project has this revision; 0: only if there is no such project.
        #[serde(default)]
        if_revision: Option<u64>,
    },
    /// Removes an empty project. Returns `Done`.
    RemoveProject {
        /// Name of the project.
        name: String,
    },
    /// Records that a project has uploaded an artifact, and so may use it. Returns `Done`.
    NoteUpload {
        /// Name of the project.
        project: String,
        /// SHA-256 of the artifact.
        sha256: String,
    },
    /// Creates an API token. Returns `Done`, also for a retry.
    CreateApiToken {
        /// Name; must be new.
        name: String,
        /// What the token may do.
        scope: ApiScope,
        /// Additional permissions.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        grants: Vec<Grant>,
        /// The project that the token is limited to.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
        /// The account that the token's workloads run as, instead of the project's account.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        /// Hash and expiry time of the token's secret.
        secret: ApiSecret,
    },
    /// Gives an API token another secret. Returns `Done`, also for a retry.
    RotateApiToken {
        /// Name of the token.
        name: String,
        /// Hash and expiry time of the new secret.
        secret: ApiSecret,
        /// Time until which the previous secret remains valid.
        keep_until_ms: UnixMs,
    },
    /// Revokes an API token: its secret is refused from then on, and its name is free.
    /// Returns `Done`.
    RevokeApiToken {
        /// Name of the token.
        name: String,
    },
    /// Sets a secret, and restarts the services that use another value of it.
    /// Returns `SecretWritten`.
    PutSecret {
        /// Name of the secret.
        name: String,
        /// Its value, encrypted.
        value: SealedSecret,
    },
    /// Sets several secrets of one project atomically. Each service that uses a changed secret gets
    /// one new version. Returns `SecretsWritten`.
    PutSecrets {
        /// The encrypted values, by name of the secret.
        values: std::collections::BTreeMap<String, SealedSecret>,
    },
    /// Atomically switches the volumes of several slots, which are kept stopped for the move, to
    /// their copies on one node. Returns `Done`, also for a retry.
    SwitchVolumes {
        /// The node that has the copies.
        node_id: NodeId,
        /// The copies of each slot.
        slots: Vec<SlotCopies>,
    },
    /// Removes the record of a named volume that no replica uses. The caller deletes its directory.
    /// Returns `Done`.
    RemoveVolume {
        /// Qualified name of the volume's service.
        service: String,
        /// The slot that has the volume.
        slot: u32,
        /// Name of the volume in the declaration.
        name: String,
    },
    /// Takes a step of a move, an import or an adoption of a slot's volumes. Returns `Done`, also
    /// for a retry.
    ChangeVolumes {
        /// Qualified name of the volumes' service.
        service: String,
        /// The slot that has the volumes.
        slot: u32,
        /// Random number of the operation; 0 to switch a slot that has no volumes yet.
        token: u64,
        /// The step.
        change: VolumeChange,
    },
    /// Records the data on workers' disks that belongs to no volume. Returns `Done`.
    NoteDisks {
        /// The data that was found on each node.
        disks: Vec<DiskNote>,
    },
    /// Removes a secret that no service uses. Returns `Done`.
    RemoveSecret {
        /// Name of the secret.
        name: String,
    },
    /// Records an event for a caller's access to a replica, such as `exec`. Returns `Done`.
    NoteAccess {
        /// Id of the replica's node.
        node_id: NodeId,
        /// The kind of stream and the replica, such as `exec web.0`.
        detail: String,
    },
    /// Records an incident of a worker as an event, unless that would repeat the last one.
    /// Returns `Done`.
    NoteIncident {
        /// Id of the worker's node.
        node_id: NodeId,
        /// What has happened.
        incident: Incident,
    },
    /// Records the machine that holds a node's identity, unless the node has changed since the
    /// leader decided that. Returns `Done` in both cases.
    ClaimNode {
        /// Id of the node.
        node_id: NodeId,
        /// The node's epoch at the time of the decision.
        epoch: u64,
        /// The node's machine at the time of the decision.
        #[serde(default)]
        holder: Option<Machine>,
        /// The node's new machine.
        machine: Machine,
    },
    /// Records that a second machine claimed a node and was rejected. Returns `Done`.
    RefuseMachine {
        /// Id of the node.
        node_id: NodeId,
        /// The second machine.
        machine: Machine,
        /// Its IP address.
        address: String,
    },
    /// Chooses which of two machines keeps a node's identity. Returns `Done`.
    ChooseMachine {
        /// Id of the node.
        node_id: NodeId,
        /// The machine that keeps the identity.
        choice: MachineChoice,
    },
    /// Renews a certificate that expired long ago, for one use of a token. Returns the same outcome
    /// as `RenewCertificate`.
    Readmit {
        /// Id of the token.
        jti: String,
        /// Id of the node or client.
        node_id: NodeId,
        /// Hash of the expired certificate's key.
        old_key_hash: String,
        /// The new certificate.
        certificate: CertificateRecord,
    },
    /// Records the admin secret of a server's machine, which every server accepts. Returns `Done`.
    NoteServerSecret {
        /// Id of the server.
        id: NodeId,
        /// Hash of the secret, as in [`ApiSecret`]; empty for none.
        hash: String,
    },
    /// Begins a rotation of the CA. Returns `Done`, also for a retry.
    StartCaRotation {
        /// Certificate of the present CA, PEM.
        previous: String,
        /// Certificate of the next CA, PEM.
        next: String,
        /// The next CA's private key, encrypted for holders of the current CA's key.
        sealed_key: String,
        /// Members renew their certificates at random times within this, milliseconds.
        spread_ms: u64,
    },
    /// Ends a stage of a rotation of the CA: the next one begins, or the rotation ends.
    /// Returns `Done`.
    AdvanceCaRotation {
        /// The stage that ends.
        stage: CaStage,
    },
    /// Cancels a CA rotation, if the new CA has not signed anything yet. Returns `Done`.
    CancelCaRotation {},
    /// Records that a server has applied a stage of a rotation of the CA. Returns `Done`.
    NoteServerCa {
        /// Id of the server.
        id: NodeId,
        /// The stage.
        stage: CaStage,
    },
    /// Records that nodes and clients have connected with their newest certificates, for a rotation
    /// of the CA. Returns `Done`.
    ConfirmCertificates {
        /// Ids of the nodes and clients.
        node_ids: Vec<NodeId>,
    },
    /// Records the resources that a worker offers to replicas. Returns `Done`.
    NoteInventory {
        /// Id of the node.
        node_id: NodeId,
        /// The worker's resources; none for a worker that runs no services.
        #[serde(default)]
        inventory: Option<Inventory>,
    },
    /// Begins or ends a release of an application, or removes it. Returns `Written`.
    #[cfg_attr(feature = "schema", schemars(skip))]
    ChangeApplication {
        /// Qualified name of the application.
        name: String,
        /// Revision of the application on which the change was decided; 0: there is no such
        /// application.
        if_revision: u64,
        /// The change.
        change: Box<ApplicationChange>,
    },
    /// Changes a service: a user's request, and the resulting replica changes. Returns `Written`
    /// with the service's new revision.
    ChangeService {
        /// Name of the service.
        name: String,
        /// Revision of the service on which the change was decided; 0: there is no such service.
        if_revision: u64,
        /// The user's request; none for a change that the cluster makes automatically.
        #[serde(default)]
        verb: Option<ServiceVerb>,
        /// The resulting replica changes.
        #[serde(default)]
        step: Box<ServiceStep>,
    },
}
