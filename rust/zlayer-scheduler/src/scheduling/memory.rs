//! What the leader remembers of a service between two decisions.

use std::collections::BTreeMap;

use zlayer_core::job::LeftFiles;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Rollout, Wait};
use zlayer_core::service::{NewReplica, ServiceRecord};
use zlayer_core::time::MonoMs;
use zlayer_core::workload::needs::NeedsStep;

use crate::placement::{Avoid, Failures};

/// What the leader remembers of a service between two decisions.
#[derive(Debug, Clone, Default)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub struct ServiceMemory {
    /// The rollout with the leader's own waits, as it was decided last.
    pub rollout: Option<Rollout>,
    /// Nodes on which replicas of the version that is rolled out failed.
    pub failures: Failures,
    /// The newest failure of a replica of that version, for people.
    pub last_failure: Option<String>,
    /// A decision is on its way into the log.
    pub in_flight: bool,
    /// A request has had to wait for one, and is expected back before this time.
    pub(super) asked_until: MonoMs,
    /// What its needs add to the entry that is being decided.
    pub(super) needs: Vec<NeedsStep>,
    /// Starts that are placed, and wait for the next entries.
    pub(super) later: Vec<NewReplica>,
    /// A replica has failed since these were placed, so they may not be wanted any more.
    pub(super) has_new_failure: bool,
    /// Slots for which no node has room.
    pub pending: usize,
    /// The numbers of those slots.
    pub pending_slots: Vec<u32>,
    /// The runs of a job whose turn it is, each with the number of lanes that it has no room for.
    pub runs: Vec<(u64, u32)>,
    /// What workers said of lanes that run otherwise than declared: the number of the run, the node, and the text.
    pub remarks: Vec<(u64, NodeId, String)>,
    /// What workers said of the files of its lanes, by fence, until it is recorded.
    pub(super) left: BTreeMap<u64, LeftFiles>,
    /// The nodes that get no more tasks, by run.
    pub avoided: BTreeMap<u64, Vec<NodeId>>,
    /// The job's schedule starts no runs, because its version is outdated.
    pub is_suspended: bool,
    /// The job has lanes, or had at the last decision.
    pub(super) has_lanes: bool,
    /// What the fleet holds for the job, while a decision that starts or forgets lanes is on its way into the log.
    pub(super) unsettled: Option<Box<Unsettled>>,
    /// What is waited for.
    pub waits: Vec<Wait>,
    /// When the service has to be looked at again, though nothing changes.
    pub look_at: Option<MonoMs>,
    /// Least time between two looks that reports ask for, milliseconds.
    pub(super) pause_ms: u64,
    /// When the next such look may be.
    pub(super) pause_until: MonoMs,
    /// Changes whenever anything changes that the planner knows of the service or its replicas.
    pub stamp: u64,
}

/// A job as a decision found it, and the lanes that the decision starts, each with the number of its run.
#[derive(Debug, Clone)]
pub(super) struct Unsettled {
    pub(super) service: ServiceRecord,
    pub(super) start: Vec<(u64, NewReplica)>,
}

impl ServiceMemory {
    /// Return how nodes are avoided for the lanes of a run; with `run` 0, for the replicas of a service.
    pub fn avoid(&self, run: u64, now: MonoMs) -> BTreeMap<NodeId, Avoid> {
        let of_run = self.avoided.get(&run).into_iter().flatten();
        let mut avoid = self.failures.avoided(now);
        avoid.extend(of_run.map(|node| (*node, Avoid::FOR_THE_RUN)));
        avoid
    }
}
