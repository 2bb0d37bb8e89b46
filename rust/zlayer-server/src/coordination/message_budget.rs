//! Limits the size of a response that lists records.

use zlayer_core::state::STREAM_PART_BYTES;

/// Encoding overhead of each record in a response, in bytes: its tag and length.
const TAG_BYTES: usize = 6;

/// Maximum number of records in one page, and the default if the caller sets no limit.
const PAGE_MAX: usize = 500;

/// Counts the bytes of the records in a response.
#[derive(Debug, Default)]
pub(super) struct MessageBudget(usize);

impl MessageBudget {
    /// Count a record if it still fits, and return whether it does. The first record always fits.
    pub(super) fn try_add(&mut self, record: &impl zlayer_wire::Message) -> bool {
        let bytes = self.0 + record.encoded_len() + TAG_BYTES;
        let fits = self.0 == 0 || bytes <= STREAM_PART_BYTES;
        if fits {
            self.0 = bytes;
        }
        fits
    }
}

/// Return a page of at most `limit` records, as many as fit; 0 means [`PAGE_MAX`].
pub(super) fn page<T: zlayer_wire::Message>(
    records: impl Iterator<Item = T>,
    limit: u32,
) -> Vec<T> {
    let records_max = if limit == 0 { PAGE_MAX } else { PAGE_MAX.min(limit as usize) };
    let mut budget = MessageBudget::default();
    records.take(records_max).take_while(|record| budget.try_add(record)).collect()
}
