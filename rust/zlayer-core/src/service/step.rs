//! One step of a service's replicas: what an entry of the log starts, stops and forgets.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::replacement::ReplacementChanges;
use super::volume_identity::VolumeNote;
use crate::job::JobStep;
use crate::record::NodeId;
use crate::resources::Allocation;
use crate::rollout::Rollout;
use crate::workload::needs::NeedsStep;
use crate::workload::stop_cause::StopCause;

/// The replica changes of one log entry. The leader decides them, so applying a step involves no
/// decisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ServiceStep {
    /// Changes caused by the service's dependencies, applied first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub needs: Vec<NeedsStep>,
    /// Lost nodes whose replicas are forgotten, each with its [`crate::record::NodeRecord::epoch`].
    /// The step is rejected if a node's epoch has changed, because a worker that is back runs its
    /// assignments.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<NodeId, u64>,
    /// Replicas to forget, by fence: they have no process left, or their node was lost for too
    /// long. They are removed before any stop or start.
    pub forget: Vec<u64>,
    /// Fences of replicas to stop.
    pub stop: Vec<u64>,
    /// The cause for each replica in `stop` and then in `forget`. Run-length encoded, because a
    /// large step usually has a single cause.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<(Option<StopCause>, u32)>,
    /// Fences of replicas to replace by others on other nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leave: Vec<u64>,
    /// Replicas to start, each with its place.
    pub start: Vec<NewReplica>,
    /// The new rollout state; none if it is unchanged.
    pub rollout: Option<Rollout>,
    /// What happens to the runs and tasks of a job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub job: Option<JobStep>,
    /// Identities of the service's named volumes to record, after the starts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<VolumeNote>,
    /// Changes of the network maps that precede a stop.
    #[serde(skip_serializing_if = "NetworkStep::is_empty")]
    pub network: NetworkStep,
    /// The replacements that begin, change or end.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub replacements: ReplacementChanges,
}

/// Changes to [`super::ServiceRecord::withdrawn`] and [`super::ServiceRecord::destinations`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkStep {
    /// Fences of replicas that get no more new connections.
    pub withdraw: Vec<u64>,
    /// Fences of withdrawn replicas that get connections again, because they have to keep running.
    pub reinstate: Vec<u64>,
    /// Nodes whose tunnels are to be tested.
    pub add_destinations: Vec<NodeId>,
    /// Nodes that no longer need those tunnels.
    pub drop_destinations: Vec<NodeId>,
}

impl NetworkStep {
    /// Whether the step changes nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// A replica to start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewReplica {
    /// Number of the slot that the replica fills.
    pub slot: u32,
    /// Version that the replica runs.
    pub version: u64,
    /// The node, ports and devices allocated to the replica.
    pub grant: Allocation,
}

impl ServiceStep {
    /// Set the causes, given by fence, of the replicas that this step stops or forgets.
    pub fn set_causes(&mut self, causes: &BTreeMap<u64, StopCause>) {
        self.causes.clear();
        for cause in self.stop.iter().chain(&self.forget).map(|fence| causes.get(fence).copied()) {
            match self.causes.last_mut() {
                Some((last, count)) if *last == cause => *count += 1,
                _ => self.causes.push((cause, 1)),
            }
        }
        self.causes.pop_if(|(cause, _)| cause.is_none());
    }

    /// Return each fence that has a stop cause, with that cause.
    pub fn caused(&self) -> impl Iterator<Item = (u64, StopCause)> {
        let causes = self.causes.iter().flat_map(|&(cause, count)| (0..count).map(move |_| cause));
        let fences = self.stop.iter().chain(&self.forget);
        fences.zip(causes).filter_map(|(fence, cause)| Some((*fence, cause?)))
    }

    /// Whether the step changes no replica, and no network map.
    pub fn changes_no_replica(&self) -> bool {
        [&self.forget, &self.stop, &self.leave].into_iter().all(Vec::is_empty)
            && self.start.is_empty()
            && self.network.is_empty()
    }
}

impl fmt::Display for ServiceStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            ("started", self.start.len()),
            ("stopped", self.stop.len()),
            ("ended", self.forget.len()),
            ("to move", self.leave.len()),
            ("withdrawn", self.network.withdraw.len()),
            ("reinstated", self.network.reinstate.len()),
            ("added as a destination", self.network.add_destinations.len()),
            ("dropped as a destination", self.network.drop_destinations.len()),
        ];
        let mut separator = "";
        for (action, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            write!(f, "{separator}{count} {action}")?;
            separator = ", ";
        }
        Ok(())
    }
}
