//! The leader's in-memory state of a service between two decisions.

use std::collections::BTreeMap;

use zlayer_core::job::LeftFiles;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{RestartOrder, Rollout, Wait, WaitFor};
use zlayer_core::service::{NewReplica, ServiceRecord};
use zlayer_core::time::MonoMs;
use zlayer_core::workload::needs::NeedsStep;

use super::outcomes::Outcomes;
use crate::placement::{Avoid, Failures};

/// The leader's in-memory state of a service between two decisions.
#[derive(Debug, Clone, Default)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub struct ServiceMemory {
    /// The rollout as last decided, including the timers that are not written to the log.
    pub rollout: Option<Rollout>,
    /// Needs and dependants that did not restart in time, and are no longer waited for.
    pub overdue: RestartOrder,
    /// The failures of repairs, and of the last rebalance.
    pub outcomes: Outcomes,
    /// Nodes on which replicas of the version that is rolled out failed.
    pub failures: Failures,
    /// The newest failure of a replica of that version, as human-readable text.
    pub last_failure: Option<String>,
    /// A decision about the service has been proposed, and its outcome is not known yet.
    pub in_flight: bool,
    /// A request had to wait for a decision in flight, and is expected to retry before this time.
    pub(super) request_retry_until: MonoMs,
    /// The steps that result from evaluating the service's `needs`, to be written with the log
    /// entry that is being decided.
    pub(super) needs: Vec<NeedsStep>,
    /// Starts that already have a node, but did not fit into the last log entry, and wait for the
    /// next ones.
    pub(super) later: Vec<NewReplica>,
    /// A replica has failed since the starts in `later` were placed, so they may not be wanted any
    /// more.
    pub(super) has_new_failure: bool,
    /// Number of slots for which no node has capacity.
    pub pending: usize,
    /// The numbers of those slots.
    pub pending_slots: Vec<u32>,
    /// A job's active runs, each with the number of lanes (replicas that run its tasks) that no
    /// node has capacity for.
    pub runs: Vec<(u64, u32)>,
    /// Workers' remarks on job replicas that do not run as declared: the run number, the node, and
    /// the text.
    pub remarks: Vec<(u64, NodeId, String)>,
    /// Reports of the files that the job's tasks have left on their nodes. The key is the fence of
    /// the replica that ran the tasks. A report stays here until the log records it.
    pub(super) left: BTreeMap<u64, LeftFiles>,
    /// The nodes that get no more tasks, by run.
    pub avoided: BTreeMap<u64, Vec<NodeId>>,
    /// The job's schedule starts no runs, because its version is outdated.
    pub is_suspended: bool,
    /// The job has lanes (replicas that run its tasks), or had some at the last decision.
    pub(super) has_lanes: bool,
    /// The state of the job that matches the resources held in the fleet. It is set while a
    /// decision that starts or forgets replicas is proposed but not yet committed.
    pub(super) unsettled: Option<Box<Unsettled>>,
    /// The conditions that the service is waiting for.
    pub waits: Vec<Wait>,
    /// When the service must be reconciled again even if nothing changes.
    pub reconcile_at: Option<MonoMs>,
    /// Minimum time between two reconciliations that reports trigger, in milliseconds.
    pub(super) pause_ms: u64,
    /// Earliest time of the next report-triggered reconciliation.
    pub(super) pause_until: MonoMs,
    /// Counter that increases with every change to the service or its replicas, so that caches can
    /// detect changes.
    pub stamp: u64,
}

/// A job's record before an uncommitted decision, and the replicas that the decision starts, each
/// with its run number.
#[derive(Debug, Clone)]
pub(super) struct Unsettled {
    pub(super) service: ServiceRecord,
    pub(super) start: Vec<(u64, NewReplica)>,
}

impl ServiceMemory {
    /// Return the first wait for a node in the service's private networks.
    pub fn network_wait(&self) -> Option<&Wait> {
        self.waits.iter().find(|wait| matches!(wait.what, WaitFor::Network { .. }))
    }

    /// Return the fence of the replica whose successor is ready to take over, and that runs only
    /// until the service's dependants have the new address.
    pub(super) fn handing_over(&self) -> Option<u64> {
        self.waits.iter().find_map(|wait| match wait.what {
            WaitFor::Dependant { fence, .. } => Some(fence),
            _ => None,
        })
    }

    /// Return the nodes that a run's lanes should avoid; with `run` 0, those that a service's
    /// replicas should avoid.
    pub fn avoid(&self, run: u64, now: MonoMs) -> BTreeMap<NodeId, Avoid> {
        let of_run = self.avoided.get(&run).into_iter().flatten();
        let mut avoid = self.failures.avoided(now);
        avoid.extend(of_run.map(|node| (*node, Avoid::FOR_THE_RUN)));
        avoid
    }
}
