//! Names the job whose kept files take the most of a full disk.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::access::scope::Scope;
use zlayer_core::advice::{Advice, AdviceVerb, Explanation};
use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;

use super::cluster::ClusterHealth;

impl ClusterHealth {
    /// For each node in `full`, add to its finding which job keeps the most files on that node, and
    /// how to delete them.
    pub fn add_kept_files_advice(&mut self, state: &State, scope: &Scope, full: &BTreeSet<NodeId>) {
        if full.is_empty() {
            return;
        }
        let mut largest: BTreeMap<NodeId, (u64, &str)> = BTreeMap::new();
        for job in state.services_after("") {
            for (node, bytes) in kept_bytes(job) {
                if full.contains(&node) {
                    let known = largest.entry(node).or_default();
                    *known = (*known).max((bytes, job.name.as_str()));
                }
            }
        }
        for finding in &mut self.findings {
            let kept = finding.id.and_then(|id| largest.get(&id));
            let detail = kept.and_then(|&(bytes, job)| describe(scope, job, bytes));
            finding.verdict = finding.verdict.clone().with_detail(detail);
        }
    }
}

/// Return the size of the files that a job's tasks have left on each node.
fn kept_bytes(job: &ServiceRecord) -> BTreeMap<NodeId, u64> {
    let mut kept: BTreeMap<NodeId, u64> = BTreeMap::new();
    for run in job.job.iter().flat_map(|job| job.runs.values()) {
        for (fence, files) in run.files_left_by_lane() {
            if let Some(node) = run.node_of_lane(fence) {
                let bytes = kept.entry(node).or_default();
                *bytes = bytes.saturating_add(files.bytes);
            }
        }
    }
    kept
}

fn describe(scope: &Scope, job: &str, bytes: u64) -> Option<Explanation> {
    let size = Some(bytes >> 20).filter(|mebibytes| *mebibytes > 0)?;
    let keeps = format!("keeps {size} MiB of files there");
    if !scope.contains(job) {
        return Some(Explanation::new(format!("a job of {} {keeps}", scope.holder(job))));
    }
    let remove = Advice::new(AdviceVerb::JobRm, job);
    let text = format!("job {} {keeps}: {remove} deletes them with the job", scope.show(job));
    Some(Explanation::new(text).advising(remove))
}
