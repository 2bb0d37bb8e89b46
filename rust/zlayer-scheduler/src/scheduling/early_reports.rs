//! Buffers reports that refer to assignments which the leader has not applied yet.
//!
//! A follower may apply an entry before a busy leader does, and its worker may have reported by
//! then. A worker does not repeat a report, so the leader has to process it again later.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::report::NodeReport;

/// Time for which a report is kept, in milliseconds. A leader that lagged longer would have been
/// replaced, so an older report's revision must be from before a restore.
const KEPT_MS: u64 = 30_000;

/// Reports that refer to assignments which the leader has not applied yet. Only each node's newest
/// report is kept, with its arrival time.
#[derive(Debug, Clone, Default)]
pub(super) struct EarlyReports(BTreeMap<NodeId, (MonoMs, NodeReport)>);

impl EarlyReports {
    /// Keep a node's newest report if it refers to assignments that the leader has not applied yet.
    pub(super) fn record(&mut self, state: &State, node: NodeId, report: &NodeReport, now: MonoMs) {
        // In mode `static` each node has its own revisions, and repeats all reports.
        if report.revision > state.applied_index() && state.lineages().is_empty() {
            self.0.insert(node, (now, report.clone()));
        } else {
            self.0.remove(&node);
        }
    }

    /// Remove and return the reports whose revision the state has reached.
    pub(super) fn take_due(&mut self, state: &State, now: MonoMs) -> Vec<(NodeId, NodeReport)> {
        self.0.retain(|_, (at, _)| now.since(*at) <= KEPT_MS);
        let (due, early): (BTreeMap<_, _>, _) = std::mem::take(&mut self.0)
            .into_iter()
            .partition(|(_, (_, report))| report.revision <= state.applied_index());
        self.0 = early;
        due.into_iter().map(|(node, (_, report))| (node, report)).collect()
    }
}
