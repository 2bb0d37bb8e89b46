//! The record of a lock: its requests in order, of which the first few hold it.

use std::collections::VecDeque;
use std::iter::once;

use serde::{Deserialize, Serialize};

use crate::time::UnixMs;

/// How a request shares a lock with others. A request without a mode is exclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum LockMode {
    /// Holds the lock together with any number of others.
    Shared {},
    /// Holds the lock together with a limited number of others.
    Semaphore {
        /// Maximum number of holders, including this one.
        permits: u32,
    },
    /// Holds one item of a work queue.
    Claim {
        /// Number of attempts after which the item is set aside.
        attempts: u32,
    },
}

/// A lock that is held.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "LockView"))]
#[serde(deny_unknown_fields)]
pub struct LockRecord {
    /// Name of the lock, in the same format as a key.
    pub name: String,
    /// Random id of the acquisition, 32 hex digits.
    pub holder: String,
    /// Human-readable description of the holder.
    pub owner: String,
    /// Time without a renewal after which the lock is released, milliseconds.
    pub ttl_ms: u64,
    /// Index of the log entry that requested the lock. It grows from holder to holder, because
    /// requests are served in order.
    pub fence: u64,
    /// When the lock was granted; of several holders, when this one became the earliest.
    pub since_ms: UnixMs,
    /// The queue, next holder first; omitted if empty.
    // In the state, the holders after the first come before the queue. `view` leaves them out.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub waiters: VecDeque<LockWaiter>,
    /// How the holder shares the lock; omitted if it is exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
    /// Number of holders, of which this record describes the earliest; omitted if it is 1.
    // In the state, it is 0 while all consumers of a work queue wait.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub holders: usize,
}

/// A caller that is waiting for a lock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LockWaiter {
    /// Random id of the acquisition, 32 hex digits.
    pub holder: String,
    /// Human-readable description of the holder.
    pub owner: String,
    /// Time without a renewal after which the waiter leaves the queue, or its lock is released,
    /// milliseconds.
    pub ttl_ms: u64,
    /// Fencing token with which the waiter will hold the lock.
    pub fence: u64,
    /// How the waiter will share the lock; omitted if it is exclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<LockMode>,
}

fn one() -> usize {
    1
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_one(number: &usize) -> bool {
    *number == 1
}

impl LockRecord {
    /// Return the fence and the mode of each holder and then of each waiter.
    pub fn requests(&self) -> impl Iterator<Item = (u64, Option<LockMode>)> + '_ {
        let later = self.waiters.iter().map(|waiter| (waiter.fence, waiter.mode));
        once((self.fence, self.mode)).chain(later)
    }

    /// Return the fence and the TTL of each holder and then of each waiter.
    pub fn leases(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let later = self.waiters.iter().map(|waiter| (waiter.fence, waiter.ttl_ms));
        once((self.fence, self.ttl_ms)).chain(later)
    }

    /// Return the place of the request with this fence in [`Self::requests`].
    pub fn position_of(&self, fence: u64) -> Option<usize> {
        if self.fence == fence {
            return Some(0);
        }
        // Requests are sorted by fence, because they queue in order.
        Some(self.waiters.binary_search_by_key(&fence, |waiter| waiter.fence).ok()? + 1)
    }

    /// Return the TTL of the holder or waiter with this fence.
    pub fn ttl_of(&self, fence: u64) -> Option<u64> {
        let later = self.position_of(fence)?.checked_sub(1);
        Some(later.map_or(self.ttl_ms, |index| self.waiters[index].ttl_ms))
    }

    /// Return whether a holder has this fence. A waiter's fence does not count.
    pub fn is_held_with(&self, fence: u64) -> bool {
        self.position_of(fence).is_some_and(|position| position < self.holders)
    }

    /// Return the number of requests that wait.
    pub fn waiter_count(&self) -> usize {
        self.waiters.len() + 1 - self.holders
    }

    /// Return the record that users see, whose `waiters` all wait; `None` if nobody holds the lock.
    pub fn view(&self) -> Option<Self> {
        let other_holders = self.holders.checked_sub(1)?;
        let mut view = self.clone();
        view.waiters.drain(..other_holders);
        Some(view)
    }
}
