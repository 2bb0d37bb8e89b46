//! Queues the reports of this server's workers, about their replicas and machines, until the leader
//! has them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use zlayer_core::liveness::SessionId;
use zlayer_core::record::{Inventory, NodeId};

use zlayer_scheduler::scheduling::{DETAIL_MAX, NodeReport, WrittenFiles};

use crate::software::SoftwareTable;

/// Maximum number of reports in one request to the leader: about 300 KiB with ten replicas each.
const BATCH_MAX: usize = 500;

/// Size in bytes at which a request takes no further report. Even with the largest report, it stays
/// below the message size limit between servers.
const BATCH_BYTES: usize = 2 << 20;

/// Approximate bytes of one replica in a request, without its detail.
const REPLICA_BYTES: usize = 110;

/// Maximum bytes of one task outcome in a request, unless it has a long reason.
const OUTCOME_BYTES: usize = 400;

/// Maximum bytes of a node id in a request.
const NODE_ID_BYTES: usize = 21;

/// The newest report of each worker with a session here.
#[derive(Debug, Default)]
pub struct WorkerReports {
    inner: Mutex<Inner>,
    notify: Notify,
    /// Software of workers that differs from the recorded one.
    pub software: SoftwareTable,
}

#[derive(Debug, Default)]
struct Inner {
    newest: BTreeMap<NodeId, (SessionId, NodeReport)>,
    /// Nodes whose report the leader does not have.
    unsent: BTreeSet<NodeId>,
    /// The node that the next request starts with, so that workers that report often do not starve
    /// the others.
    next: NodeId,
    /// Inventories that differ from the recorded ones.
    inventories: BTreeMap<NodeId, Option<Inventory>>,
    /// Inventories that the log rejected, until they are retried.
    refused: BTreeMap<NodeId, Option<Inventory>>,
}

impl WorkerReports {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queue a worker's report for the leader.
    pub(crate) fn queue_report(&self, node: NodeId, session: SessionId, report: NodeReport) {
        let mut inner = self.inner();
        inner.newest.insert(node, (session, report));
        inner.unsent.insert(node);
        drop(inner);
        self.notify.notify_one();
    }

    /// Queue an inventory to be recorded.
    pub fn queue_inventory(&self, node: NodeId, inventory: Option<Inventory>) {
        self.inner().inventories.insert(node, inventory);
        self.notify.notify_one();
    }

    /// Forget the report of a session that has ended.
    pub(crate) fn forget(&self, node: NodeId, session: SessionId) {
        let mut inner = self.inner();
        if inner.newest.get(&node).is_some_and(|(owner, _)| *owner == session) {
            inner.newest.remove(&node);
        }
    }

    /// Wait until there may be something to send.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }

    /// Queue all reports again, because the leader may not have them.
    pub fn reset(&self) {
        let mut inner = self.inner();
        inner.unsent = inner.newest.keys().copied().collect();
        self.notify.notify_one();
    }

    /// Take the next reports for the leader.
    pub fn take(&self) -> Vec<(NodeId, NodeReport)> {
        let mut inner = self.inner();
        let mut taken = Vec::new();
        let mut bytes = 0;
        while taken.len() < BATCH_MAX && bytes < BATCH_BYTES {
            let next = inner.unsent.range(inner.next..).next().or(inner.unsent.first());
            let Some(&node) = next else { break };
            inner.unsent.remove(&node);
            inner.next = node.saturating_add(1);
            if let Some((_, report)) = inner.newest.get(&node) {
                let sizes =
                    report.replicas.iter().map(|replica| REPLICA_BYTES + replica.detail.len());
                bytes += sizes.sum::<usize>()
                    + report.healthy.len() * REPLICA_BYTES
                    + (report.outcomes.len() + report.left.len()) * OUTCOME_BYTES;
                let volumes =
                    report.volumes.iter().map(|volume| volume.service.len() + volume.name.len());
                bytes += volumes.map(|names| REPLICA_BYTES + names).sum::<usize>();
                bytes += report.written.iter().map(WrittenFiles::bytes).sum::<usize>();
                bytes += report.deferred_deletions.len() * 2 * DETAIL_MAX;
                bytes += report
                    .network
                    .as_ref()
                    .map_or(0, |network| network.unreached().count() * NODE_ID_BYTES);
                taken.push((node, report.clone()));
            }
        }
        taken.sort_unstable_by_key(|(node, _)| *node);
        taken
    }

    /// Requeue reports that did not reach the leader. If a node has a newer report by now, that one
    /// is sent.
    pub fn put_back(&self, reports: &[(NodeId, NodeReport)]) {
        self.inner().unsent.extend(reports.iter().map(|(node, _)| *node));
    }

    /// Take the inventories that are to be recorded.
    pub fn take_inventories(&self) -> Vec<(NodeId, Option<Inventory>)> {
        let mut inner = self.inner();
        let taken = std::mem::take(&mut inner.inventories);
        inner.refused.retain(|node, _| !taken.contains_key(node));
        taken.into_iter().collect()
    }

    /// Hold a rejected inventory for a retry, until a newer inventory is taken.
    pub fn hold_refused(&self, node: NodeId, inventory: Option<Inventory>) {
        self.inner().refused.insert(node, inventory);
    }

    /// Try a refused inventory again, unless there is a newer one or the node is gone.
    pub fn retry_refused(&self, node: NodeId, is_member: bool) {
        let mut inner = self.inner();
        if let Some(inventory) = inner.refused.remove(&node).filter(|_| is_member) {
            inner.inventories.entry(node).or_insert(inventory);
            self.notify.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use zlayer_scheduler::scheduling::{ReplicaState, ReplicaStatus};

    use super::*;

    fn report(revision: u64) -> NodeReport {
        NodeReport { revision, ..NodeReport::default() }
    }

    #[test]
    fn large_reports_go_in_several_requests_and_every_node_has_its_turn() {
        let detail = "x".repeat(200);
        let failing = ReplicaStatus {
            fence: 1,
            state: ReplicaState::Ended,
            restarts: 9,
            detail,
            cause: None,
            successor: None,
        };
        let large = NodeReport { replicas: vec![failing; 300], ..report(1) };
        let reports = WorkerReports::default();
        let mut sent = BTreeSet::new();
        for _ in 0..5 {
            (0..100).for_each(|node| reports.queue_report(node, SessionId(node), large.clone()));
            let taken = reports.take();
            assert!(serde_json::to_vec(&taken).is_ok_and(|request| request.len() < 3 << 20));
            sent.extend(taken.into_iter().map(|(node, _)| node));
        }
        assert_eq!(sent.len(), 100);
    }

    #[test]
    fn a_refused_inventory_is_tried_again_but_never_replaces_a_newer_one() {
        let full = || Some(Inventory { feature_level: Some(4), ..Inventory::default() });
        let reports = WorkerReports::default();
        (1..=4).for_each(|node| reports.hold_refused(node, Some(Inventory::default())));
        reports.queue_inventory(1, full());
        assert_eq!(reports.take_inventories(), [(1, full())]);
        reports.queue_inventory(2, full());
        (1..=4).for_each(|node| reports.retry_refused(node, node != 4));
        assert_eq!(reports.take_inventories(), [(2, full()), (3, Some(Inventory::default()))]);
    }

    #[test]
    fn the_newest_report_of_each_node_is_sent_once_to_each_leader() {
        let reports = WorkerReports::default();
        reports.queue_report(1_000, SessionId(1), report(1));
        reports.queue_report(1_000, SessionId(1), report(2));
        reports.queue_report(1_001, SessionId(2), report(3));
        let taken = reports.take();
        assert_eq!(taken, [(1_000, report(2)), (1_001, report(3))]);
        assert!(reports.take().is_empty());
        reports.put_back(&taken[..1]);
        assert_eq!(reports.take(), [(1_000, report(2))]);
        reports.reset();
        assert_eq!(reports.take().len(), 2);
        // Ending a session that has been replaced does not remove the new session's report.
        reports.forget(1_000, SessionId(9));
        reports.forget(1_001, SessionId(2));
        reports.reset();
        assert_eq!(reports.take(), [(1_000, report(2))]);
    }
}
