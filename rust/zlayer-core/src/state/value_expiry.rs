//! The expiry of keys.
//!
//! Deadlines are in *expiry time*, which runs like the cluster's time but does not jump with it.
//! The state learns it only from entries, so applying them reads no clock. A key has expired once an
//! entry's time is past its deadline. No read or condition sees the key from then on, although it
//! may stay stored for a moment: an entry removes only a few keys, so that it delays no other call.

use serde::{Deserialize, Serialize};

use crate::record::ValueRecord;
use crate::time::UnixMs;

/// A reading of the leader's expiry clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpiryTime {
    /// The expiry time, milliseconds.
    pub now_ms: u64,
    /// The cluster's time minus the expiry time: the sum of its jumps so far, milliseconds.
    pub skew_ms: i64,
}

impl ExpiryTime {
    /// Whether no entry has had an expiry time.
    pub(super) fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Convert an expiry time to the cluster's time.
    pub fn to_unix(self, time_ms: u64) -> UnixMs {
        UnixMs(time_ms.saturating_add_signed(self.skew_ms))
    }

    /// Return when a key expires, in the cluster's time.
    pub fn expires_ms(self, record: &ValueRecord) -> Option<UnixMs> {
        record.deadline_ms().map(|deadline| self.to_unix(deadline))
    }
}
