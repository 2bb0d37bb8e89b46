//! A service with its versions, slots and replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::job::{JobRecord, Lane};
use crate::node::network_support::HostNumber;
use crate::record::NodeId;
use crate::resources::{Allocation, ServiceId};
use crate::rollout::{Phase, Rollout};
use crate::time::UnixMs;
use crate::workload::needs::{Address, WaitingVersion};
use crate::workload::stop_cause::StopCause;

use super::error::ServiceError;
use super::inputs::Inputs;
use super::note::VersionNote;
use super::replacement::Replacement;
use super::shared_volumes::shared_key;
use super::spec::Spec;

/// Number of versions retained in addition to those in use.
pub const VERSIONS_KEPT: usize = 10;

/// Maximum number of replicas of one service. Placement is benchmarked at this size.
pub const REPLICAS_MAX: u32 = 100_000;

/// Number of former replicas that are retained. Logs are read from at most this many replicas at a
/// time, too.
pub const FORMER_KEPT: usize = 100;

/// Maximum number of replicas in one slot: the old one and the new one, during an update or a move.
pub(super) const REPLICAS_PER_SLOT: usize = 2;

/// [`ServiceRecord::weight`] of a service without replicas.
const WEIGHT_MIN: usize = 10;

/// A service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceRecord {
    /// Id of the service, which is never reused.
    pub id: ServiceId,
    /// Name, unique among the existing services.
    pub name: String,
    /// Index of the log entry that last changed the service.
    #[serde(default)]
    pub revision: u64,
    /// Whether the service should run.
    #[serde(default)]
    pub intent: Intent,
    /// Desired number of replicas while the service runs. Changing it creates no new version.
    pub wanted: u32,
    /// Versions by number, oldest first.
    ///
    /// Behind a pointer: a map's smallest node has room for eleven values, and most jobs have one
    /// version.
    pub versions: BTreeMap<u64, Arc<VersionRecord>>,
    /// The rollout to the newest version.
    pub rollout: Rollout,
    /// [`ServiceRecord::proven_versions`] as of the last entry. Requires feature level 6; empty for
    /// a job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<u64>,
    /// The version that is waiting for its dependencies. Meanwhile the rollout stays on the
    /// previous version, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<Box<WaitingVersion>>,
    /// Addresses of the services in `needs`. They are not part of a version, so a rollback does not
    /// restore an old address.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub addresses: BTreeMap<String, Address>,
    /// Slots that have replicas.
    pub slots: BTreeMap<u32, SlotRecord>,
    /// Highest fence of any replica so far; for a singleton, since the last restore.
    pub highest_fence: u64,
    /// The last replica that ended in each slot, oldest first. The nodes of these replicas keep
    /// their output for a while.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub former: Vec<FormerReplica>,
    /// Runs and schedule, if the service is a job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<JobRecord>,
    /// The file that the service was last applied from, as in [`VersionNote::source`]; empty if
    /// unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// The service's stable address in private networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_number: Option<HostNumber>,
    /// For each slot whose published ports have moved since the last apply: the node that had them
    /// then.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub port_origins: BTreeMap<u32, NodeId>,
    /// The replicas, by fence, that get no new connections in private networks because they are
    /// about to stop. Each withdrawal has a fence of its own, so that a node's report shows whether
    /// its map has the withdrawal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub withdrawn: BTreeMap<u64, u64>,
    /// The nodes that get tunnels to the service's networks before a replica moves there, so that
    /// the tunnels can be tested. Each has a fence, as a withdrawal does.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub destinations: BTreeMap<NodeId, u64>,
    /// The slots whose replicas are being replaced.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replacements: BTreeMap<u32, Replacement>,
    /// The replicas, by fence, that have another address or secret than a new replica of their
    /// version would get, each with the inputs that it has. Requires feature level 10.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub stale: BTreeMap<u64, Arc<Inputs>>,
}

/// Whether a service should run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Intent {
    /// The service should run.
    #[default]
    Run,
    /// The service has no replicas until it is started again.
    Stop,
    /// The service is removed once its last replica has ended.
    Remove,
}

/// One version of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionRecord {
    /// The declaration.
    #[serde(deserialize_with = "read_spec")]
    pub spec: Spec,
    /// Time at which the version was declared.
    pub at_ms: UnixMs,
    /// Name of the operator who declared the version, for display.
    pub by: String,
    /// For each secret that the version uses, the id of the value that its replicas get. Empty
    /// while the version can't have replicas.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub secrets: BTreeMap<String, String>,
    /// The version's message and git commit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<Box<VersionNote>>,
    /// The version was rolled out in full, and a rollback has since taken it out of
    /// [`ServiceRecord::history`]. Requires feature level 10.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_worked: bool,
}

/// Read a version's spec, and fill in the marker that is not stored.
fn read_spec<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Spec, D::Error> {
    let mut spec = Spec::deserialize(deserializer)?;
    spec.place.is_task.0 = spec.is_job();
    Ok(spec)
}

/// A numbered position in a service, which successive replicas fill.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotRecord {
    /// The slot's replicas, in order of their fences.
    pub replicas: Vec<ReplicaRecord>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicaRecord {
    /// Fencing token: a number that grows with each replica start in the log, across all services.
    pub fence: u64,
    /// Version that the replica runs.
    pub version: u64,
    /// The node, ports and devices allocated to the replica.
    pub grant: Allocation,
    /// The replica is to be stopped. Its resources are freed only after it has ended.
    pub stopping: bool,
    /// Why the replica is to be stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
    /// The replica is moving: it is stopped once a replica on another node has replaced it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leaving: bool,
    /// The replica's address in private networks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_number: Option<HostNumber>,
    /// The queue of tasks that the replica runs, if it belongs to a job. Boxed, because a `Lane` is
    /// larger than all other fields together, and most replicas have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lane: Option<Box<Lane>>,
}

/// A replica that has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerReplica {
    /// Slot that the replica filled.
    pub slot: u32,
    /// Fence of the replica.
    pub fence: u64,
    /// Version that the replica ran.
    pub version: u64,
    /// Node that the replica ran on.
    pub node: NodeId,
    /// Why the replica was stopped or abandoned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_cause: Option<StopCause>,
}

impl VersionRecord {
    /// Create a version. The control state chooses the values of its secrets.
    pub fn new(mut spec: Spec, at_ms: UnixMs, by: &str) -> Self {
        spec.take_task_selection();
        let note = spec.note.take().and_then(VersionNote::kept);
        Self { note, spec, at_ms, by: by.to_owned(), secrets: BTreeMap::new(), has_worked: false }
    }
}

impl ServiceRecord {
    /// Return the id of the folder whose files declare the service, if that is known.
    pub fn source_folder(&self) -> Option<&str> {
        self.source.split_once('/').map(|(folder, _)| folder)
    }

    /// Record the file that a declaration came from, if its note names one.
    pub(crate) fn record_source(&mut self, spec: &Spec) -> Result<(), ServiceError> {
        let Some(note) = spec.note.as_ref().filter(|note| !note.source.is_empty()) else {
            return Ok(());
        };
        note.check().map(|()| self.source.clone_from(&note.source))
    }

    /// The newest version.
    pub fn newest(&self) -> u64 {
        self.versions.keys().next_back().copied().unwrap_or(0)
    }

    /// Return the declaration of a version.
    ///
    /// # Errors
    /// [`ServiceError::NoVersion`].
    pub fn spec(&self, version: u64) -> Result<&Spec, ServiceError> {
        self.versions.get(&version).map(|record| &record.spec).ok_or_else(|| {
            let known: Vec<String> = self.versions.keys().map(u64::to_string).collect();
            ServiceError::NoVersion { version, known: known.join(", ") }
        })
    }

    /// Return the declarations that replicas may run: those of the rollout's target version, of
    /// both versions of an unfinished rollout, and of a version that waits for its dependencies.
    pub fn current_specs(&self) -> impl Iterator<Item = &Spec> {
        let rollout = &self.rollout;
        let versions = match rollout.phase {
            Phase::Done | Phase::RolledBack => [Some(rollout.target()), None],
            _ => [Some(rollout.to), rollout.from],
        };
        let waiting = self.waiting.as_ref().map(|waiting| waiting.version);
        versions.into_iter().flatten().chain(waiting).filter_map(|version| self.spec(version).ok())
    }

    /// Return the declarations that may get replicas without a further request. A finished job has
    /// none.
    pub fn pending_specs(&self) -> impl Iterator<Item = &Spec> {
        let is_ongoing =
            self.job.is_none() || self.job_spec().is_some_and(|job| job.schedule.is_some());
        let runs = self.job.iter().flat_map(JobRecord::unfinished).map(|(_, run)| run.version);
        let run_versions = runs.collect::<BTreeSet<u64>>().into_iter();
        let current = self.current_specs().filter(move |_| is_ongoing);
        current.chain(run_versions.filter_map(|version| self.spec(version).ok()))
    }

    /// Return the keys of the shared volumes that any kept version names.
    pub fn shared_keys(&self) -> BTreeSet<String> {
        let names = self.versions.values().flat_map(|version| version.spec.shared_volumes());
        names.map(|name| shared_key(&self.name, name)).collect()
    }

    /// Whether any kept version uses private networks.
    pub fn uses_networks(&self) -> bool {
        self.versions.values().any(|version| version.spec.uses_networks())
    }

    /// All replicas, by slot.
    pub fn replicas(&self) -> impl Iterator<Item = (u32, &ReplicaRecord)> {
        let slots = self.slots.iter();
        slots.flat_map(|(slot, record)| record.replicas.iter().map(|replica| (*slot, replica)))
    }

    /// Return about how long a pass over the service takes, in units of the time for one replica.
    pub fn weight(&self) -> usize {
        WEIGHT_MIN + self.slots.len()
    }

    /// The version that a replica's worker prepares while the replica still runs; none if there is
    /// nothing to prepare.
    pub fn successor_of(&self, replica: &ReplicaRecord) -> Option<u64> {
        let is_stale = self.stale.contains_key(&replica.fence);
        let keeps_version = self.rollout.is_held() || self.rollout.paused && is_stale;
        let version = if keeps_version { replica.version } else { self.rollout.target() };
        let is_replaced = (version != replica.version || is_stale) && !replica.stopping;
        if !is_replaced || self.intent != Intent::Run {
            return None;
        }
        let next = self.versions.get(&version)?;
        let current = self.versions.get(&replica.version)?;
        next.spec.needs_preparation_after(&current.spec).then_some(version)
    }

    /// Return the node of a slot's newest replica, or of its last former replica if that is still
    /// recorded.
    pub fn last_node(&self, slot: u32) -> Option<NodeId> {
        match self.slots.get(&slot) {
            Some(record) => record.replicas.last().map(|replica| replica.grant.node),
            None => self.former.iter().find(|former| former.slot == slot).map(|former| former.node),
        }
    }

    /// Find the replicas with these fences, by slot, in at most one pass over all replicas.
    pub fn replicas_among<'a>(
        &self,
        fences: impl IntoIterator<Item = &'a u64>,
    ) -> impl Iterator<Item = (u32, &ReplicaRecord)> {
        let fences: BTreeSet<u64> = fences.into_iter().copied().collect();
        let count = fences.len();
        self.replicas().filter(move |(_, replica)| fences.contains(&replica.fence)).take(count)
    }

    /// Find a replica by its fence, with a linear scan. For several replicas, use
    /// [`ServiceRecord::replicas_among`].
    pub fn replica(&self, fence: u64) -> Option<(u32, &ReplicaRecord)> {
        self.replicas().find(|(_, replica)| replica.fence == fence)
    }

    /// Drop the oldest versions that neither run nor are part of the rollout.
    pub(super) fn forget_versions(&mut self) {
        let in_use = |version: u64| {
            Some(version) == self.rollout.from
                || version == self.rollout.to
                || version == self.declared()
                || self
                    .job
                    .iter()
                    .flat_map(|job| job.runs.values())
                    .any(|run| run.version == version)
                || self
                    .slots
                    .values()
                    .flat_map(|slot| &slot.replicas)
                    .any(|replica| replica.version == version)
        };
        let unused: Vec<u64> =
            self.versions.keys().copied().filter(|version| !in_use(*version)).collect();
        let surplus = unused.len().saturating_sub(VERSIONS_KEPT);
        // Each restart adds a version. Keep the version that a rollback would return to, so that
        // many restarts do not push it out.
        let earlier = (surplus > 0).then(|| self.earlier_version()).flatten();
        for version in unused.into_iter().filter(|version| Some(*version) != earlier).take(surplus)
        {
            self.versions.remove(&version);
        }
    }

    /// Check the record's invariants.
    ///
    /// # Errors
    /// A description of the first violated invariant.
    pub fn check_invariants(&self) -> Result<(), String> {
        let mut fences: Vec<u64> = Vec::new();
        for (slot, record) in &self.slots {
            if record.replicas.is_empty() || record.replicas.len() > REPLICAS_PER_SLOT {
                let count = record.replicas.len();
                return Err(format!("slot {slot} has {count} replicas; expected 1 or 2"));
            }
            if !record.replicas.is_sorted_by_key(|replica| replica.fence) {
                return Err(format!("slot {slot}: fences out of order"));
            }
            for replica in &record.replicas {
                if !self.versions.contains_key(&replica.version) {
                    return Err(format!("version {} of a replica is unknown", replica.version));
                }
                fences.push(replica.fence);
            }
        }
        fences.sort_unstable();
        if !fences.is_sorted_by(|a, b| a < b) || fences.last() > Some(&self.highest_fence) {
            return Err(format!("fences {fences:?}, highest {}", self.highest_fence));
        }
        for version in self.rollout.from.iter().chain([&self.rollout.to, &self.declared()]) {
            if !self.versions.contains_key(version) {
                return Err(format!("version {version} of the rollout is unknown"));
            }
        }
        self.check_runs()
    }
}
