//! Decides when a standalone log is rewritten without its obsolete records.
//!
//! A purge frees only the oldest segments. Truncated entries, old votes and the framing of small appends stay on disk
//! for as long as an older entry is kept. A compaction runs once they exceed half of the live bytes, so its cost per
//! written byte is constant.

/// Obsolete bytes that are always tolerated: a partly purged segment of 8 MiB, and a margin.
const SLACK_BYTES: u64 = 12 << 20;

/// Obsolete bytes that are tolerated while the disk is full.
const SLACK_BYTES_WHEN_FULL: u64 = 64 << 10;

/// The size of a log.
#[derive(Debug, Clone, Copy)]
pub(super) struct Usage {
    /// Bytes of the entries.
    pub(super) live: u64,
    /// Bytes of the segments.
    pub(super) disk: u64,
}

#[derive(Debug, Default)]
pub(super) struct CompactionPolicy {
    is_disk_full: bool,
    /// The log's size when the last compaction failed.
    failed_at: Option<Usage>,
}

impl CompactionPolicy {
    pub(super) fn is_due(&self, usage: Usage) -> bool {
        let slack = if self.is_disk_full { SLACK_BYTES_WHEN_FULL } else { SLACK_BYTES };
        // An attempt may write the whole log, so a failed one is not repeated until the situation has changed.
        let may_succeed = self.failed_at.is_none_or(|failed| {
            usage.live <= failed.live / 2 || usage.disk >= failed.disk + SLACK_BYTES
        });
        may_succeed && usage.disk > usage.live + usage.live / 2 + slack
    }

    pub(super) fn record_append(&mut self, is_written: bool) {
        if self.is_disk_full && is_written {
            self.failed_at = None;
        }
        self.is_disk_full = !is_written;
    }

    pub(super) fn record_compaction(&mut self, usage: Usage, is_written: bool) {
        self.failed_at = (!is_written).then_some(usage);
    }
}
