//! The reasons for which the control state rejects a command.

use serde::{Deserialize, Serialize};

use crate::access::grant::Grant;
use crate::advice::{Advice, AdviceVerb};
use crate::level_range::{FeatureLevel, LevelRange};
use crate::names::qualified::local_name;
use crate::record::NodeId;

/// Why a command was refused. `snake_case` names are stable: Python maps each to one exception.
///
/// The fields have qualified names. The message has project-local names, because the caller has
/// selected the project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "code", rename_all = "snake_case")]
pub enum Refusal {
    /// The token is unknown, expired or revoked. All three get the same response, to prevent
    /// probing.
    #[error("the token is not valid")]
    TokenInvalid,
    /// The token is valid, but has no uses left.
    #[error("token {jti} has no uses left ({uses_max} of {uses_max})")]
    TokenUsedUp {
        /// Token id.
        jti: String,
        /// The token's maximum number of uses.
        uses_max: u32,
    },
    /// A token with this id exists.
    #[error("token {jti} already exists")]
    TokenExists {
        /// Token id.
        jti: String,
    },
    /// There is no such token. Only operators get this response.
    #[error("there is no token {jti}")]
    TokenNotFound {
        /// Token id.
        jti: String,
    },
    /// The token does not permit this label.
    #[error("label {key}: {why}")]
    LabelNotPermitted {
        /// The key.
        key: String,
        /// What is wrong with the label.
        why: String,
    },
    /// A field of the command is out of its range.
    #[error("{field}: {why}")]
    Invalid {
        /// Name of the field.
        field: String,
        /// What is wrong with the field.
        why: String,
    },
    /// The key belongs to another node, or was used before by a removed one.
    #[error("this public key is already used by another node")]
    KeyInUse,
    /// No such node, or it was removed.
    #[error("there is no node {node_id}")]
    NodeNotFound {
        /// Id of the node.
        node_id: NodeId,
    },
    /// The old key is not one of the node's.
    #[error("this public key does not belong to node {node_id}")]
    KeyUnknown {
        /// Id of the node.
        node_id: NodeId,
    },
    /// The id was given to another server.
    #[error("server id {id} was given to another server; ids are never reused")]
    ServerIdTaken {
        /// Id of the server.
        id: NodeId,
    },
    /// No such server.
    #[error("there is no server {id}")]
    ServerNotFound {
        /// Id of the server.
        id: NodeId,
    },
    /// The server was removed.
    #[error("server {id} was removed; its id can't be reused")]
    ServerRemoved {
        /// Id of the server.
        id: NodeId,
    },
    /// The key does not have the revision that the command expects.
    #[error("{key} is at revision {revision}, not at the expected one")]
    RevisionMismatch {
        /// The key.
        key: String,
        /// The key's current revision; 0 if there is no such key.
        revision: u64,
    },
    /// The TTL of a key is out of range.
    #[error("the TTL of {key} must be from 1 ms to 100 years")]
    InvalidTtl {
        /// The key.
        key: String,
    },
    /// The value that was to be incremented is not a counter.
    #[error(
        "the value of {key} is not a decimal integer of 64 bits: delete it, or use another key"
    )]
    NotACounter {
        /// The key.
        key: String,
    },
    /// The counter would leave its range.
    #[error("the counter {key} would leave the range of a signed 64-bit integer")]
    CounterOverflow {
        /// The key.
        key: String,
    },
    /// The identity lacks a grant.
    #[error(
        "node {node_id} lacks the grant {grant}: give it with {}, or one for a shorter prefix",
        Advice::new(AdviceVerb::NodeGrant, .node_id).with(.grant)
    )]
    NotGranted {
        /// Id of the worker or client.
        node_id: NodeId,
        /// The grant that is needed.
        grant: Grant,
    },
    /// The lease or lock that a value was to be bound to has ended.
    #[error("{key} can't be bound to {to}, which has ended")]
    BindingEnded {
        /// The key.
        key: String,
        /// Description of the lease or lock.
        to: String,
    },
    /// The lock that a write requires is not held with that fence.
    #[error("lock {name} is no longer held with fence {fence}: acquire it again, and read again")]
    LockNotHeld {
        /// Name of the lock.
        name: String,
        /// The fencing token that the write came with.
        fence: u64,
    },
    /// Somebody else holds the lock.
    #[error("lock {name} is held by {owner} (fence {fence})")]
    LockHeld {
        /// Name of the lock.
        name: String,
        /// Description of the holder.
        owner: String,
        /// Fencing token of the current holder.
        fence: u64,
    },
    /// The command requires a feature level above the active level.
    #[error(
        "{command} needs feature level {needed}, and the cluster is at {level}: the level rises \
         once every server supports it, unless it is held ({})",
        Advice::new(AdviceVerb::FeatureLevelShow, "")
    )]
    FeatureLevelTooLow {
        /// Type of the command.
        command: String,
        /// Level of the command.
        needed: FeatureLevel,
        /// The active level.
        level: FeatureLevel,
    },
    /// A server does not support the active level, or the requested new level.
    #[error(
        "server {id} supports feature {levels}, but the cluster needs level {level}: run a \
         version on it that supports that level, or remove the server"
    )]
    FeatureLevelNotSpoken {
        /// Id of the server; 0 if it has no id yet.
        id: NodeId,
        /// Levels that the server supports.
        levels: LevelRange,
        /// The required level.
        level: FeatureLevel,
    },
    /// The active feature level is held by an operator.
    #[error(
        "the feature level is held at {level}; run {} to let it rise",
        Advice::new(AdviceVerb::FeatureLevelRelease, "")
    )]
    FeatureLevelHeld {
        /// The active level.
        level: FeatureLevel,
    },
    /// No such project.
    #[error("there is no project {name}")]
    ProjectNotFound {
        /// Name that was asked for.
        name: String,
    },
    /// The project is not empty.
    #[error("project {name} still has {contents}: remove them first")]
    ProjectInUse {
        /// Name of the project.
        name: String,
        /// The first few objects of each kind that the project contains.
        contents: String,
    },
    /// The change would end another owner's run, or delete its outputs.
    #[error(
        "this would cancel or delete run {run} of {}, which belongs to {owner}",
        local_name(name)
    )]
    NotOwner {
        /// Name of the job.
        name: String,
        /// Number of the run.
        run: u64,
        /// Owner of the run.
        owner: String,
    },
    /// No such service.
    #[error("there is no service {}", local_name(name))]
    ServiceNotFound {
        /// Name that was asked for.
        name: String,
    },
    /// No such application.
    #[error("there is no application {}", local_name(name))]
    ApplicationNotFound {
        /// Name that was asked for.
        name: String,
    },
    /// No such job.
    #[error("there is no job {}", local_name(name))]
    JobNotFound {
        /// Name that was asked for.
        name: String,
    },
    /// The service has no such version.
    #[error("{} has no version {version}; available versions: {known}", local_name(name))]
    VersionNotFound {
        /// Name of the service.
        name: String,
        /// Version that was asked for.
        version: u64,
        /// The service's versions, separated by commas.
        known: String,
    },
    /// The change kept conflicting with concurrent changes to the service.
    #[error("{} is being changed by others; try again", local_name(name))]
    ServiceBusy {
        /// Name of the service.
        name: String,
    },
    /// The apply would overwrite a change that was submitted after it.
    #[error(
        "the {action} of {} was submitted after this apply, which would overwrite it: apply again if you want that",
        local_name(name)
    )]
    Superseded {
        /// Name of the service, job or application.
        name: String,
        /// The later change, such as `apply` or `rollback`.
        action: String,
    },
    /// No such volume.
    #[error("there is no volume {}: see `zlayerd volume ls`", local_name(name))]
    VolumeNotFound {
        /// `SERVICE.SLOT.NAME` that was asked for.
        name: String,
    },
    /// A replica uses the volume.
    #[error("volume {} is in use: stop or remove its service first", local_name(name))]
    VolumeInUse {
        /// `SERVICE.SLOT.NAME` of the volume.
        name: String,
    },
    /// No such secret.
    #[error("there is no secret {}", local_name(name))]
    SecretNotFound {
        /// Name that was asked for.
        name: String,
    },
    /// Services use the secret.
    #[error(
        "secret {} is in use by {services}: remove it from each service or job, and wait for the update to finish; `zlayerd job rm` removes a finished job",
        local_name(name)
    )]
    SecretInUse {
        /// Name of the secret.
        name: String,
        /// Names of the first few services, joined by commas.
        services: String,
    },
    /// The node has no such replica, or the replica's service does not declare the requested
    /// resource.
    #[error(
        "node {node_id} has no replica with fence {fence} that is allowed to make this request"
    )]
    NotAssigned {
        /// Id of the worker or client that asked.
        node_id: NodeId,
        /// Fence that the request named.
        fence: u64,
    },
    /// A limit of the control state was reached.
    #[error("limit reached: {what} ({limit})")]
    LimitReached {
        /// What is limited.
        what: String,
        /// The limit.
        limit: u64,
    },
}
