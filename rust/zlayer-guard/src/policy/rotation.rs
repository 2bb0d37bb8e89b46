//! Log rotation: when a file is full, and which files are deleted.

use serde::{Deserialize, Serialize};

/// How much of a replica's output is kept, and for how long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct LogPolicy {
    /// The size of one file in bytes.
    pub(crate) max_bytes: u64,
    /// How many files are kept.
    pub(crate) files: u32,
    /// How long the logs of an ended replica are kept, in milliseconds.
    pub(crate) keep_stopped_ms: u64,
}

impl Default for LogPolicy {
    fn default() -> Self {
        Self { max_bytes: 10 << 20, files: 5, keep_stopped_ms: 24 * 3_600_000 }
    }
}

impl LogPolicy {
    /// Whether a file of `length` bytes has no space for `more` bytes.
    pub(crate) const fn is_full(&self, length: u64, more: u64) -> bool {
        length.saturating_add(more) > self.max_bytes
    }

    /// How many of `count` files exceed the limit. The oldest are deleted.
    pub(crate) const fn surplus(&self, count: usize) -> usize {
        count.saturating_sub(self.files as usize)
    }
}

/// Returns how many of each live log's oldest files to delete so that all fit into `cap`; `logs`
/// has the size of each file.
///
/// The largest log loses a file first. The file that a log is written to stays.
pub(crate) fn over_cap(logs: &[Vec<u64>], cap: u64) -> Vec<usize> {
    let mut total: u64 = logs.iter().flatten().sum();
    let mut deleted = vec![0; logs.len()];
    while total > cap {
        let largest = (0..logs.len())
            .filter(|&index| logs[index].len() > deleted[index] + 1)
            .max_by_key(|&index| logs[index][deleted[index]..].iter().sum::<u64>());
        let Some(index) = largest else { break };
        total -= logs[index][deleted[index]];
        deleted[index] += 1;
    }
    deleted
}
