//! Size limits of segments, records, batches and the write queue.

/// Size limits of a log.
#[derive(Debug, Clone, Copy)]
pub struct WalLimits {
    /// Target size of a segment in bytes. A longer batch gets its own segment.
    pub segment_bytes: usize,
    /// Bytes that are preallocated as zeros. A sync that changes the file's length costs a second write, to the file
    /// system's journal.
    pub prepare_bytes: usize,
    /// Maximum bytes of a record.
    pub record_bytes_max: usize,
    /// Maximum bytes of the records in one batch.
    pub batch_bytes_max: usize,
    /// Maximum number of queued records.
    pub queue_records_max: usize,
    /// Maximum bytes of queued records.
    pub queue_bytes_max: usize,
}

impl Default for WalLimits {
    /// Sized for a control log: usually a few KiB per second, with bursts of a thousand records.
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            prepare_bytes: 1 << 20,
            record_bytes_max: 1 << 20,
            batch_bytes_max: 4 << 20,
            queue_records_max: 8_192,
            queue_bytes_max: 32 << 20,
        }
    }
}
