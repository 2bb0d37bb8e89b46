//! Tests of the complete log on a simulated disk.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed unwrap is a failed test")]

mod blocking;
mod clean_close;
mod damage;
mod large_snapshots;
mod lone_commits;
mod matrix;
mod workload;

use crate::limits::WalLimits;
use crate::owner::LogOwner;

fn owner() -> LogOwner {
    LogOwner { cluster_id: "zl-test".into(), node_id: 1 }
}

/// Limits with tiny segments, so that a short test creates many.
const SMALL: WalLimits = WalLimits {
    segment_bytes: 4096 + 1024,
    prepare_bytes: 512,
    record_bytes_max: 1 << 16,
    batch_bytes_max: 1 << 16,
    queue_records_max: 64,
    queue_bytes_max: 1 << 20,
};

/// Returns the test record for an index. Its length and contents are derived from the index.
fn record(index: u64) -> Vec<u8> {
    let length = (index * 37 % 191) as usize;
    let mut record = format!("record {index}:").into_bytes();
    record.extend((0..length).map(|position| (position as u64 * index) as u8));
    record
}
