//! A run's record of the files that its replicas have left on their nodes.

use super::results::{FileSample, LaneFiles, LeftFiles};
use super::run::RunRecord;
use crate::record::NodeId;

impl RunRecord {
    /// Return the node of the job replica (lane) with this fence, if the replica is in the run's
    /// `traces`.
    pub fn node_of_lane(&self, fence: u64) -> Option<NodeId> {
        let index = self.traces.binary_search_by_key(&fence, |trace| trace.fence).ok()?;
        Some(self.traces[index].node)
    }

    /// Return the fence of each replica that has left files, with the totals of those files.
    pub fn files_left_by_lane(&self) -> impl Iterator<Item = (u64, LaneFiles)> {
        self.results
            .iter()
            .flat_map(|results| &results.lanes)
            .map(|(fence, files)| (*fence, *files))
    }

    /// Whether any of the run's files are still on a node.
    pub fn has_left_files(&self) -> bool {
        self.files_left_by_lane().any(|(_, lane)| lane.files > 0)
    }

    /// Whether a report is about one of the run's replicas, and differs from what is recorded.
    pub fn is_changed_by(&self, left: &LeftFiles) -> bool {
        let recorded = self.results.as_ref().and_then(|results| results.lanes.get(&left.fence));
        self.node_of_lane(left.fence).is_some()
            && recorded.copied().unwrap_or_default() != left.totals()
    }

    /// Record a report of the files that one of the run's replicas has left.
    pub fn record_left(&mut self, left: &LeftFiles) {
        let fence = left.fence;
        let task = left.task;
        let oldest = self.traces.first().map_or(0, |trace| trace.fence);
        let results = self.results.get_or_insert_default();
        results.lanes.insert(fence, left.totals());
        results.lanes = results.lanes.split_off(&oldest);
        results.sample.take_if(|sample| sample.fence == fence && (left.files == 0 || left.deleted));
        if !left.names.is_empty()
            && results.sample.as_ref().is_none_or(|sample| sample.fence <= fence)
        {
            results.sample = Some(FileSample { fence, task, names: left.names.clone() });
        }
    }
}
