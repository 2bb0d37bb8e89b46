//! A worker's report on the replicas that it runs.

use serde::{Deserialize, Serialize};
use zlayer_core::events::incident::{DeferredDeletion, GuardDeath};
use zlayer_core::job::{LeftFiles, TaskOutcome};
use zlayer_core::record::network_report::NetworkReport;
use zlayer_core::rollout::Preparation;
use zlayer_core::service::DiskVolume;

/// Maximum stored length of a replica's detail, in bytes.
pub const DETAIL_MAX: usize = 256;

/// Everything that a worker runs for services. As JSON.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
#[allow(clippy::struct_excessive_bools)] // Independent flags of the protocol.
pub struct NodeReport {
    /// Revision of the assignments that the worker has carried out.
    pub revision: u64,
    /// The worker's replicas. A replica that was assigned at `revision` or earlier and is not
    /// listed has ended.
    pub replicas: Vec<ReplicaStatus>,
    /// Fences of further replicas, whose status is [`ReplicaStatus::healthy`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schemars(skip))]
    pub healthy: Vec<u64>,
    /// The worker wants to stop: what it runs is moved to others.
    pub draining: bool,
    /// The worker's process is about to restart, and leaves its replicas running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restarting: bool,
    /// What became of tasks that are still assigned to its lanes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outcomes: Vec<TaskOutcome>,
    /// The copies of named volumes on its disk.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<DiskVolume>,
    /// The files that the tasks of lanes have left on the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left: Vec<LeftFiles>,
    /// Its guard does not answer, so `replicas` may be out of date.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guard_silent: bool,
    /// The latest death of its guard, if that is recent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guard_death: Option<GuardDeath>,
    /// Its daemon's event loop does not run, so the rest may be out of date. The session sets it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub daemon_silent: bool,
    /// Folders that it keeps because they contain mounts, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deferred_deletions: Vec<DeferredDeletion>,
    /// The state of its private networks; absent while it follows no network map.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Box<NetworkReport>>,
    /// The files that replicas of services have written into their own folders, the most important
    /// first. Servers read it from feature level 10 on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub written: Vec<WrittenFiles>,
}

impl NodeReport {
    /// Return the report with all plainly healthy replicas moved to [`NodeReport::healthy`], which
    /// takes an eighth of the bytes.
    #[must_use]
    pub fn packed(mut self) -> Self {
        self.healthy = self.all_healthy();
        self.replicas.retain(|status| !status.is_just_healthy());
        self.replicas.shrink_to_fit();
        self
    }

    /// List all replicas in [`NodeReport::replicas`].
    #[cfg(test)]
    pub(super) fn unpack(&mut self) {
        self.replicas.extend(self.healthy.drain(..).map(ReplicaStatus::healthy));
    }

    /// Return the sorted fences of all replicas whose status is [`ReplicaStatus::healthy`], from
    /// both lists.
    pub(super) fn all_healthy(&self) -> Vec<u64> {
        let mut fences = Vec::with_capacity(self.healthy.len() + self.replicas.len());
        fences.extend_from_slice(&self.healthy);
        fences.extend(
            self.replicas
                .iter()
                .filter(|status| status.is_just_healthy())
                .map(|status| status.fence),
        );
        fences.sort_unstable();
        fences
    }
}

/// The files that one replica of a service has created or changed in its copy of the artifact.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct WrittenFiles {
    /// Qualified name of the service.
    pub service: String,
    /// Slot of the replica.
    pub slot: u32,
    /// Fence of the replica.
    pub fence: u64,
    /// Number of files.
    pub files: u32,
    /// Paths of the largest files.
    pub names: Vec<String>,
    /// Paths of the SQLite databases.
    pub databases: Vec<String>,
    /// The folder on the node in which the files are set aside; empty while the replica has them.
    pub folder: String,
}

impl WrittenFiles {
    /// Return an upper bound of the encoded size.
    pub fn bytes(&self) -> usize {
        let texts = [&self.service, &self.folder].into_iter().chain(&self.names);
        128 + texts.chain(&self.databases).map(|text| text.len() + 4).sum::<usize>()
    }
}

/// One replica, as its worker sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ReplicaStatus {
    /// Fence of the replica.
    pub fence: u64,
    /// Lifecycle state of the replica.
    pub state: ReplicaState,
    /// Number of restarts.
    #[serde(default)]
    pub restarts: u32,
    /// Human-readable detail, such as `exit code 1`.
    #[serde(default)]
    pub detail: String,
    /// What is to blame for the trouble that `detail` describes; absent if the worker does not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<ReplicaCause>,
    /// The version that the worker prepares to replace it; `detail` says more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub successor: Option<Successor>,
}

impl ReplicaStatus {
    /// Create the status of a healthy replica without restarts or details.
    pub fn healthy(fence: u64) -> Self {
        let state = ReplicaState::Healthy;
        let detail = String::new();
        Self { fence, state, restarts: 0, detail, cause: None, successor: None }
    }

    /// Whether this status equals [`ReplicaStatus::healthy`].
    pub fn is_just_healthy(&self) -> bool {
        *self == Self::healthy(self.fence)
    }
}

/// A version that a worker fetches and installs while the replica that it replaces still runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Successor {
    /// Number of the version.
    pub version: u64,
    /// How far the worker is.
    pub state: Preparation,
}

/// What is to blame for a replica that does not run, as its worker sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum ReplicaCause {
    /// The program or its declaration.
    Version,
    /// The machine, or a stop that no server asked for.
    Node,
    /// The node lacks something that the version asks for, such as a user. Other nodes may have it.
    Unsupported,
    /// Another process listens on this port.
    PortTaken(u16),
    /// The outputs of a lane's task can't be stored yet.
    OutputsWait,
    /// No server has the outputs that a lane's tasks need.
    NeedsGone,
    /// No server has the checkpoint of a lane's next task.
    CheckpointGone,
    /// The program is missing or not executable: the worker could not start it, or a shell could
    /// not.
    NoProgram,
    /// The replica runs, but a tunnel or a published port that it needs does not work.
    Network,
    /// The replica still counts as healthy, but its last probe has failed. Servers read it from
    /// feature level 9 on.
    Probe,
}

/// Lifecycle state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "ReportedState"))]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// Its artifact is being downloaded or unpacked.
    Fetching,
    /// Its requirements are being installed.
    Installing,
    /// The replica has not been healthy yet.
    Starting,
    /// Its probe succeeds; without a probe: it runs.
    Healthy,
    /// The replica was healthy and no longer is, or it exited and is being restarted.
    Unhealthy,
    /// The replica was told to stop, and still has a process.
    Stopping,
    /// No process is left, and none will be started.
    Ended,
}
