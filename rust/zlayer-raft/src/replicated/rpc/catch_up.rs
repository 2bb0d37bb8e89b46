//! Rate limit for replication to a server that is far behind.
//!
//! The entries are all in the leader's memory. Sending them back to back would take its thread and its network away
//! from the entries that proposals wait for.

use std::time::Duration;

use openraft::raft::AppendEntriesRequest;

use crate::replicated::byte_codec::payload_len;
use crate::replicated::types::Types;

/// Minimum size of a request that is delayed, in bytes. A follower that is merely the slower of two gets smaller
/// requests.
const LARGE_BYTES: usize = 256 << 10;

/// Bytes per second for a learner. The longest log then takes a few seconds.
const LEARNER_RATE: f64 = 50e6;

/// Bytes per second for a voter. A quorum may need the voter at any time, and then waits for a second at most.
const VOTER_RATE: f64 = 250e6;

/// Returns how long to delay a request. A request with uncommitted entries is never delayed.
pub(crate) fn delay(
    request: &AppendEntriesRequest<Types>,
    is_voter: impl Fn() -> bool,
) -> Option<Duration> {
    if request.leader_commit? < request.entries.last()?.log_id {
        return None;
    }
    let bytes: usize = request.entries.iter().map(payload_len).sum();
    (bytes >= LARGE_BYTES).then(|| {
        Duration::from_secs_f64(bytes as f64 / if is_voter() { VOTER_RATE } else { LEARNER_RATE })
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use zlayer_core::command::{Command, Entry};
    use zlayer_core::record::Value;
    use zlayer_core::time::UnixMs;

    use super::*;
    use crate::replicated::encoded_entry::EncodedEntry;
    use crate::replicated::types::{LogEntry, Payload, Vote, log_id};

    /// Returns a request with entry 7, which holds a value of `bytes` bytes.
    fn request(bytes: usize, committed: u64) -> AppendEntriesRequest<Types> {
        let command =
            Command::Put { key: "k".into(), value: Value(vec![0; bytes]), if_revision: None };
        let entry = EncodedEntry::new(Entry { stamp_ms: UnixMs(0), command }).unwrap();
        AppendEntriesRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: Some(log_id(1, 1, 6)),
            entries: vec![LogEntry { log_id: log_id(1, 1, 7), payload: Payload::Normal(entry) }],
            leader_commit: Some(log_id(1, 1, committed)),
        }
    }

    #[test]
    fn only_large_requests_of_committed_entries_are_delayed() {
        assert_eq!(delay(&request(LARGE_BYTES, 6), || false), None);
        assert_eq!(delay(&request(100, 7), || false), None);
        let behind = request(LARGE_BYTES, 7);
        assert!(delay(&behind, || true).unwrap() < delay(&behind, || false).unwrap());
    }
}
