//! Records of events: what happened, when, to whom, and by whom.

use serde::{Deserialize, Serialize};

use crate::names::qualified::project_of;
use crate::record::{NodeId, Reason};
use crate::time::UnixMs;

/// Class of an event. Each class is retained separately, so that a flood in one does not displace
/// another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventClass {
    /// Operators' actions, and alerts about identities.
    Audit,
    /// Machines that enrolled.
    Membership,
    /// Changes of nodes' liveness.
    Liveness,
    /// Starts and stops of replicas, and the progress of rollouts and job runs.
    Services,
}

impl EventClass {
    /// All classes, in the order in which [`Self::index`] counts them.
    pub const ALL: [Self; 4] = [Self::Audit, Self::Membership, Self::Liveness, Self::Services];

    /// Return the name, as it is serialised.
    pub fn name(self) -> &'static str {
        match self {
            Self::Audit => "audit",
            Self::Membership => "membership",
            Self::Liveness => "liveness",
            Self::Services => "services",
        }
    }

    /// Return the position in [`Self::ALL`].
    pub fn index(self) -> usize {
        self as usize
    }
}

/// Kind of an event. The names are what `zlayerd events` prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A token was redeemed: the node has an id and a certificate.
    Enrolled,
    /// First session of a process of this node.
    Joined,
    /// The node's connection was lost.
    Suspect,
    /// The node's lease expired.
    Unreachable,
    /// The node is Ready again.
    Recovered,
    /// The node shut down on purpose.
    Left,
    /// An operator removed the node; its certificate is no longer accepted.
    Removed,
    /// Draining was switched on.
    DrainStarted,
    /// Draining was switched off.
    DrainStopped,
    /// A token was created. `node_id` is 0.
    TokenCreated,
    /// A token was revoked. `node_id` is 0.
    TokenRevoked,
    /// More than the configured share of leases ran out at the same time, so their expiry is
    /// delayed. `node_id` is 0.
    ExpiryHeld,
    /// A server enrolled, or was recorded.
    ServerJoined,
    /// An operator removed a server.
    ServerRemoved,
    /// The feature level was held where it is. `node_id` is 0.
    FeatureLevelHeld,
    /// The feature level may rise again. `node_id` is 0.
    FeatureLevelReleased,
    /// A certificate was to be renewed a second time, with another key, or a second machine has
    /// claimed the node.
    IdentityCopied,
    /// An operator closed a node to new replicas.
    Cordoned,
    /// An operator opened a node to new replicas again.
    Uncordoned,
    /// An operator changed labels of a node.
    LabelsChanged,
    /// An operator changed the name of a worker.
    Renamed,
    /// An operator changed what a worker or a client may ask the cluster for.
    GrantsChanged,
    /// An API token was created. `node_id` is 0.
    ApiTokenCreated,
    /// An API token got another secret. `node_id` is 0.
    ApiTokenRotated,
    /// An API token was revoked. `node_id` is 0.
    ApiTokenRevoked,
    /// A CA rotation has started, advanced to its next stage or ended. `node_id` is 0.
    CaRotation,
    /// A client redeemed a token: it has an id and a certificate.
    ClientEnrolled,
    /// An operator removed a client; its certificate is no longer accepted.
    ClientRemoved,
    /// An operator changed the name of a client.
    ClientRenamed,
    /// A worker reported its resources for the first time, or reported a change.
    InventoryChanged,
    /// An operator changed a service. `service` names it.
    ServiceChanged,
    /// Replicas of a service were started, stopped or have ended.
    ReplicasChanged,
    /// A service's rollout has entered another phase.
    RolloutChanged,
    /// A secret was created, or got another value. `node_id` is 0.
    SecretChanged,
    /// A secret was removed. `node_id` is 0.
    SecretRemoved,
    /// Two leaders in mode `static` changed the same service or node independently; one of the
    /// changes is kept.
    Conflict,
    /// Network partitions of a cluster in mode `static` each have their own leader.
    SplitBrain,
    /// The first task of a run was handed to a node. `service` names the job.
    RunStarted,
    /// All tasks of a run have succeeded.
    RunSucceeded,
    /// A run has ended with tasks that failed.
    RunFailed,
    /// A run that was cancelled has ended.
    RunCancelled,
    /// A scheduled run was not started: it was too late, or an earlier run had not ended.
    RunMissed,
    /// A caller has run a command in a replica, or copied files.
    ReplicaEntered,
    /// A project was created, changed or removed. `node_id` is 0.
    ProjectChanged,
    /// Tasks of a run were told to stop, for a run with a higher priority.
    RunPreempted,
    /// A node has deleted files that tasks had left, to free disk space. `service` names the job.
    FilesDeleted,
    /// A release of an application began or ended, or the application was removed. `node_id` is 0.
    ApplicationChanged,
    /// A worker holds its lease, but its daemon or its guard does no work.
    Stalled,
    /// A stalled worker works again.
    StallEnded,
    /// A worker's guard has died, and its replicas with it.
    GuardDied,
    /// A node with volumes has returned with another machine id.
    MachineChanged,
    /// An administrator has chosen between two machines that claimed a node.
    MachineChosen,
    /// A node keeps a folder that it no longer needs, because a file system is mounted in it.
    DeletionDeferred,
    /// A service's published ports have left a node for another one.
    PortMoved,
}

impl EventKind {
    /// Whether events of this kind are visible to everyone who may list the nodes.
    pub fn is_node_event(self) -> bool {
        matches!(
            self,
            Self::Enrolled
                | Self::Joined
                | Self::Suspect
                | Self::Unreachable
                | Self::Recovered
                | Self::Left
                | Self::Removed
                | Self::DrainStarted
                | Self::DrainStopped
                | Self::Cordoned
                | Self::Uncordoned
                | Self::LabelsChanged
                | Self::Renamed
        )
    }

    /// Return the class in which events of this kind are retained.
    pub fn class(self) -> EventClass {
        match self {
            Self::Removed
            | Self::DrainStarted
            | Self::DrainStopped
            | Self::TokenCreated
            | Self::TokenRevoked
            | Self::ServerRemoved
            | Self::FeatureLevelHeld
            | Self::FeatureLevelReleased
            | Self::IdentityCopied
            | Self::MachineChosen
            | Self::Conflict
            | Self::Cordoned
            | Self::Uncordoned
            | Self::LabelsChanged
            | Self::Renamed
            | Self::GrantsChanged
            | Self::ProjectChanged
            | Self::ApplicationChanged
            | Self::ApiTokenCreated
            | Self::CaRotation
            | Self::ApiTokenRotated
            | Self::ApiTokenRevoked
            | Self::SecretChanged
            | Self::SecretRemoved
            | Self::ClientRemoved
            | Self::ClientRenamed
            | Self::ServiceChanged => EventClass::Audit,
            Self::Enrolled
            | Self::ClientEnrolled
            | Self::ServerJoined
            | Self::InventoryChanged
            | Self::MachineChanged => EventClass::Membership,
            Self::Joined
            | Self::Suspect
            | Self::Unreachable
            | Self::Recovered
            | Self::Left
            | Self::Stalled
            | Self::StallEnded
            | Self::GuardDied
            | Self::DeletionDeferred
            | Self::ExpiryHeld
            | Self::SplitBrain => EventClass::Liveness,
            Self::ReplicasChanged
            | Self::RolloutChanged
            | Self::RunStarted
            | Self::RunSucceeded
            | Self::RunFailed
            | Self::RunCancelled
            | Self::RunPreempted
            | Self::ReplicaEntered
            | Self::FilesDeleted
            | Self::PortMoved
            | Self::RunMissed => EventClass::Services,
        }
    }
}

/// One event of the event log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventRecord {
    /// Position in the event log, from 1, without gaps over all classes.
    pub revision: u64,
    /// The leader's timestamp of the event.
    pub at_ms: UnixMs,
    /// Kind of the event.
    pub kind: EventKind,
    /// Id of the node or server; 0 if it concerns none.
    pub node_id: NodeId,
    /// Name of the node or server at that time.
    pub node_name: String,
    /// Name of the service; empty if it concerns none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub service: String,
    /// Reason, for liveness events.
    pub reason: Option<Reason>,
    /// Human-readable details; may be empty.
    pub detail: String,
    /// Name of the API token that caused the event; empty for the cluster's automatic actions.
    #[serde(default)]
    pub actor: String,
    /// Number of liveness changes since the node's last event that came too fast to get their own
    /// events.
    #[serde(default)]
    pub folded: u32,
    /// The second word of `detail` is the qualified name of a secret.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub names_secret: bool,
}

impl EventRecord {
    /// Return the project that the event belongs to; none if it concerns the cluster.
    pub fn project(&self) -> Option<&str> {
        let mut words = self.detail.split(' ');
        match self.kind {
            _ if !self.service.is_empty() => Some(project_of(&self.service)),
            EventKind::SecretChanged | EventKind::SecretRemoved | EventKind::ApplicationChanged => {
                words.next().map(project_of)
            }
            EventKind::ReplicaEntered => words.nth(1).map(project_of),
            EventKind::ProjectChanged => words.next(),
            _ => None,
        }
    }

    /// Return the detail with its qualified name rewritten by `format_name`; none if it contains no
    /// such name.
    ///
    /// The event's kind determines which word is the name. Other words are unchanged, even if they
    /// look like names.
    pub fn detail_with(&self, format_name: impl FnOnce(&str) -> String) -> Option<String> {
        let position = match self.kind {
            EventKind::SecretChanged | EventKind::SecretRemoved | EventKind::ApplicationChanged => {
                0
            }
            EventKind::ReplicaEntered => 1,
            EventKind::ServiceChanged | EventKind::Conflict
                if self.names_secret || self.detail.starts_with("secret ") =>
            {
                1
            }
            _ => return None,
        };
        let mut words: Vec<&str> = self.detail.split(' ').collect();
        let name = format_name(words.get(position)?);
        words[position] = &name;
        Some(words.join(" "))
    }
}
