//! Detects workers that hold their leases but make no progress.
//!
//! Heartbeats come from a separate thread, and continue while the rest of a daemon hangs. So the
//! leader compares the revision that a worker reports with the revision of its assignments. That
//! works with every release, and adds nothing to a heartbeat. Without a new assignment, only the
//! worker itself can detect a stall, and it reports an unresponsive daemon or guard.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::events::incident::{STALL_MS, Stall};
use zlayer_core::liveness::LivenessLimits;
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::report::NodeReport;

/// Minimum time between two checks, in milliseconds.
const CHECK_MS: u64 = 1_000;

/// Maximum time between two checks that is counted, in milliseconds. A longer gap may mean that
/// the leader itself was paused.
const COUNTED_MS_MAX: u64 = 3_000;

/// The stalled workers, and those that are behind their assignments.
#[derive(Debug, Clone, Default)]
pub(super) struct Stalls {
    /// The stalled workers. The map is shared with API readers, which must not wait for the
    /// planner.
    pub(super) stalled: Arc<BTreeMap<NodeId, Stall>>,
    /// Nodes that have stalled or recovered since this was last emptied.
    pub(super) changed: BTreeSet<NodeId>,
    /// Workers that may be behind their assignments, and for how long each has made no progress, in
    /// milliseconds.
    behind: BTreeMap<NodeId, u64>,
    /// The time of the last check, and the index of the log then.
    checked: Option<(MonoMs, u64)>,
}

impl Stalls {
    /// Process a worker's report. `before` is the revision of its previous report to this leader.
    pub(super) fn take_report(
        &mut self,
        state: &State,
        node: NodeId,
        report: &NodeReport,
        before: Option<u64>,
    ) {
        let is_behind = is_behind(state, node, report.revision);
        let has_progressed = !is_behind || before.is_some_and(|before| report.revision > before);
        if has_progressed {
            self.behind.remove(&node);
        }
        if is_behind {
            self.behind.entry(node).or_default();
        }
        if report.daemon_silent && can_stall(state, node) {
            self.set(node, Some(Stall::Daemon));
        } else if report.guard_silent && can_stall(state, node) {
            self.set(node, Some(Stall::Guard));
        } else if has_progressed {
            self.set(node, None);
        } else if self.stalled.contains_key(&node) {
            self.set(node, Some(Stall::Daemon));
        }
    }

    /// Mark workers as stalled once they have been behind for too long. `reported_revisions` has
    /// the revision that each worker reported last.
    pub(super) fn check(
        &mut self,
        state: &State,
        reported_revisions: &BTreeMap<NodeId, u64>,
        now: MonoMs,
    ) {
        if self.checked.is_some_and(|(at, _)| now.since(at) < CHECK_MS) {
            return;
        }
        let (at, index) = self.checked.replace((now, state.applied_index())).unwrap_or((now, 0));
        let lags =
            |node| is_behind(state, node, reported_revisions.get(&node).copied().unwrap_or(0));
        self.behind.retain(|node, _| lags(*node));
        // A worker that has lost its server stays Ready while it waits for its turn to reconnect.
        // Allow for that wait, rounded down to a multiple of `CHECK_MS`.
        let limit_ms = STALL_MS + reconnect_spread_ms(state) / CHECK_MS * CHECK_MS;
        let mut overdue = Vec::new();
        for (node, waited_ms) in &mut self.behind {
            // Assignments do not reach a worker that is out of contact.
            let is_ready = state.node(*node).is_some_and(|node| node.liveness == Liveness::Ready);
            *waited_ms = if is_ready { *waited_ms + now.since(at).min(COUNTED_MS_MAX) } else { 0 };
            if *waited_ms >= limit_ms && !self.stalled.contains_key(node) {
                overdue.push(*node);
            }
        }
        for node in overdue {
            self.set(node, Some(Stall::Daemon));
        }
        let gone = self.stalled.keys().copied().filter(|node| !can_stall(state, *node));
        for node in gone.collect::<Vec<_>>() {
            self.set(node, None);
        }
        let assigned = state.assigned_after(index);
        let assigned = assigned.unwrap_or_else(|| state.assigned_nodes().collect());
        for node in assigned.into_iter().filter(|node| lags(*node)) {
            self.behind.entry(node).or_default();
        }
    }

    /// Record that a worker is stalled; `None` records that it is not.
    pub(super) fn set(&mut self, node: NodeId, stall: Option<Stall>) {
        if self.stalled.get(&node).copied() == stall {
            return;
        }
        let stalled = Arc::make_mut(&mut self.stalled);
        match stall {
            Some(stall) => stalled.insert(node, stall),
            None => stalled.remove(&node),
        };
        self.changed.insert(node);
    }
}

/// Return the longest time over which the workers of a lost server spread their reconnects,
/// milliseconds.
pub(super) fn reconnect_spread_ms(state: &State) -> u64 {
    // Assume that the workers were spread over at least a majority of the servers, since that many
    // were up.
    let majority = state.servers().filter(|server| !server.removed).count() / 2 + 1;
    LivenessLimits::default().reconnect_spread_ms((state.node_count() / majority) as u64, u64::MAX)
}

/// Whether a node's worker starts processes. A program with an embedded worker may hold the GIL
/// indefinitely, which is not a stall.
fn can_stall(state: &State, node: NodeId) -> bool {
    let inventory = state.node(node).and_then(|node| node.inventory.as_ref());
    inventory.is_some_and(|inventory| inventory.attached.is_empty())
}

fn is_behind(state: &State, node: NodeId, revision: u64) -> bool {
    state.assignments(node).is_some_and(|assigned| revision < assigned.revision())
        && can_stall(state, node)
}
