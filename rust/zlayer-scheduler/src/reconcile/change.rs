//! The changes that reconciliation produces for the log and the workers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use zlayer_core::job::JobStep;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Rollout, Wait};
use zlayer_core::service::{
    NetworkStep, NewReplica, ReplacementChanges, ServiceRecord, ServiceStep, StopCause,
};

use crate::placement::Fleet;

/// Maximum number of replicas that one entry starts, so that the entry stays below a megabyte.
pub const STARTS_MAX: usize = 5_000;

/// Next change of one service: one entry of the log. Replicas are forgotten first, then stopped,
/// then started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Replicas to start, each with its place.
    pub start: Vec<NewReplica>,
    /// Starts that do not fit into this log entry. Their resources stay held until
    /// [`Change::continued`] starts them.
    pub later: Vec<NewReplica>,
    /// Fences (unique numbers) of the replicas to stop.
    pub stop: Vec<u64>,
    /// Stop causes by fence: for the replicas in `stop`, and for replicas that are given up without
    /// having been asked to stop.
    pub causes: BTreeMap<u64, StopCause>,
    /// Fences of replicas to replace by others on other nodes, at a user's request.
    pub leave: Vec<u64>,
    /// Fences of replicas to forget, because they have exited or were lost for too long.
    pub give_up: Vec<u64>,
    /// Lost nodes that have replicas in `give_up`, with their epochs. The nodes must still be lost
    /// when the entry is applied.
    pub lost: BTreeMap<NodeId, u64>,
    /// Slots (numbered positions in the service) that need a replica, but have to wait for a node
    /// with capacity or for their old replica to exit.
    pub pending: Vec<u32>,
    /// Some pending slots wait only for their old replica to free its resources. This lists the
    /// node of each such slot.
    pub awaited_homes: Vec<NodeId>,
    /// Nodes on which this change stops a replica because it keeps exiting or did not become
    /// healthy in time.
    pub timed_out: Vec<NodeId>,
    /// Fence of a replica whose failure counts against the version.
    pub culprit: Option<u64>,
    /// Fences of the replicas that were to replace stale ones, and have failed.
    pub failed_repairs: Vec<u64>,
    /// Changes of the network maps that precede a stop.
    pub network: NetworkStep,
    /// The replacements that begin, change or end.
    pub replacements: ReplacementChanges,
    /// The rollout's state after the change.
    pub rollout: Rollout,
    /// The conditions that the service is waiting for.
    pub waits: Vec<Wait>,
    /// Changes to the runs, if the service is a job.
    pub job: Option<JobChange>,
}

/// The part of a change that concerns the runs of a job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JobChange {
    /// The part that is written to the log.
    pub step: JobStep,
    /// Whether `step` changes anything.
    pub has_effect: bool,
    /// The active runs, each with the number of lanes (replicas that run its tasks) that no node
    /// has capacity for.
    pub missing: Vec<(u64, u32)>,
    /// The nodes that get no more tasks, by run.
    pub avoided: BTreeMap<u64, Vec<NodeId>>,
    /// Time until the next back-off ends, the schedule is due or a run expires, milliseconds.
    pub reconcile_in_ms: Option<u64>,
}

impl Change {
    /// Create an empty change.
    pub(super) fn none(service: &ServiceRecord) -> Self {
        Self {
            start: Vec::new(),
            later: Vec::new(),
            stop: Vec::new(),
            causes: BTreeMap::new(),
            leave: Vec::new(),
            give_up: Vec::new(),
            lost: BTreeMap::new(),
            pending: Vec::new(),
            awaited_homes: Vec::new(),
            timed_out: Vec::new(),
            culprit: None,
            failed_repairs: Vec::new(),
            network: NetworkStep::default(),
            replacements: ReplacementChanges::new(),
            rollout: service.rollout.clone(),
            waits: Vec::new(),
            job: None,
        }
    }

    /// Make the change that carries out the starts which the previous change deferred to
    /// [`Change::later`]. If a node no longer accepts its replica, the resources there are
    /// released; such slots are left to the next [`reconcile`](super::reconcile).
    pub fn continued(service: &ServiceRecord, later: Vec<NewReplica>, fleet: &mut Fleet) -> Self {
        let mut change = Self::none(service);
        let mut later = later.into_iter();
        let versions = service.versions.iter();
        let demands: BTreeMap<_, _> =
            versions.map(|(number, version)| (*number, version.spec.demand())).collect();
        while change.start.len() < STARTS_MAX
            && let Some(new) = later.next()
        {
            let node = new.grant.node;
            let suits = demands.get(&new.version).is_some_and(|demand| fleet.suits(node, demand));
            if suits && fleet.is_available(node) {
                change.start.push(new);
            } else {
                release(service, [&new], fleet);
            }
        }
        change.later = later.collect();
        change
    }

    /// Defer the starts that do not fit into this entry. Each entry covers whole nodes, so that a
    /// worker gets one message and sends one report, rather than one per entry.
    pub(super) fn split_starts(&mut self) {
        if self.start.len() > STARTS_MAX {
            self.start.sort_by_key(|new| new.grant.node);
            self.later = self.start.split_off(STARTS_MAX);
        }
    }

    /// Stop a replica. If this change stops it already, the first cause is kept.
    pub fn add_stop(&mut self, fence: u64, cause: StopCause) {
        if let Entry::Vacant(entry) = self.causes.entry(fence) {
            entry.insert(cause);
            self.stop.push(fence);
        }
    }

    /// Return all replicas that the change starts, in this entry or a later one.
    pub fn starts(&self) -> impl Iterator<Item = &NewReplica> {
        self.start.iter().chain(&self.later)
    }

    /// Whether there is nothing to write to the log.
    pub fn is_empty(&self, service: &ServiceRecord) -> bool {
        let Self { start, stop, leave, give_up, network, rollout, .. } = self;
        start.is_empty()
            && stop.is_empty()
            && leave.is_empty()
            && give_up.is_empty()
            && network.is_empty()
            && self.replacements.is_empty()
            && self.job.as_ref().is_none_or(|job| !job.has_effect)
            && rollout.is_same_record(&service.rollout)
    }

    /// Return the part of the change that is written to the log, without the causes of stops.
    pub fn to_step(&self, service: &ServiceRecord) -> ServiceStep {
        let is_changed = !self.rollout.is_same_record(&service.rollout);
        ServiceStep {
            needs: Vec::new(),
            lost: self.lost.clone(),
            forget: self.give_up.clone(),
            stop: self.stop.clone(),
            causes: Vec::new(),
            leave: self.leave.clone(),
            start: self.start.clone(),
            rollout: is_changed.then(|| self.rollout.to_record()),
            job: self.job.as_ref().map(|job| job.step.clone()),
            volumes: Vec::new(),
            network: self.network.clone(),
            replacements: self.replacements.clone(),
        }
    }

    /// Release the change's grants, because it was not committed.
    pub fn undo(&self, service: &ServiceRecord, fleet: &mut Fleet) {
        release(service, self.starts(), fleet);
    }
}

/// Release the places of replicas whose start was abandoned.
pub(crate) fn release<'a>(
    service: &ServiceRecord,
    starts: impl IntoIterator<Item = &'a NewReplica>,
    fleet: &mut Fleet,
) {
    for NewReplica { version, grant, .. } in starts {
        if let Some(record) = service.versions.get(version) {
            fleet.release(service.id, &record.spec.place, grant);
        }
    }
}
