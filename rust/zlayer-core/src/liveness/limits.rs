//! Limits of the engine. The values are judgement calls unless a derivation is given.

use serde::{Deserialize, Serialize};

/// Bounds and delays of the engine. Milliseconds unless the name says otherwise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LivenessLimits {
    /// Maximum number of leases. A session beyond the limit is rejected with an error that names
    /// it.
    pub leases_max: u32,
    /// Maximum number of nodes that one `handle` call processes. The rest wait for the next
    /// wake-up, which is then immediate.
    pub decisions_max: usize,
    /// Planned time between ticks.
    pub tick_ms: u64,
    /// A tick that is later than this shows that the server was paused, so the whole gap is added
    /// to every deadline. A node may become Unreachable up to 1 s after its TTL and grace have
    /// ended; this value is half of that allowance.
    pub late_tick_ms: u64,
    /// After a late tick nothing expires for this long, so that heartbeats queued in the sockets
    /// are read first.
    pub drain_hold_ms: u64,
    /// A lease that has run out is checked twice, at least this far apart, before it expires. A
    /// heartbeat between the two checks saves it.
    pub confirm_ms: u64,
    /// Minimum time that loaded nodes have to reconnect before they are Suspect. It is also the
    /// minimum length of every lease after a server pause longer than the grace, and of a node's
    /// first lease, which starts at enrolment. This is twice a worker's longest reconnect delay.
    pub reconnect_window_ms: u64,
    /// Target rate of dials per server after every worker has lost its connection; it determines
    /// the reconnect spread. A TLS handshake costs a server about 1 ms of a core, so this is half a
    /// core.
    pub reconnects_per_second: u32,
    /// A node's changes are proposed at most once in this time, in the long run. An expiry is never
    /// delayed, because it happens at most once per lease.
    pub change_interval_ms: u64,
    /// Number of changes that are proposed without delay after a quiet period, so that a worker
    /// that is started, stopped and started again gets all its events.
    pub changes_burst: u32,
    /// Limits of the hold on mass expiry.
    pub expiry_hold: ExpiryHoldLimits,
}

impl Default for LivenessLimits {
    fn default() -> Self {
        Self {
            leases_max: 100_000,
            decisions_max: 1_000,
            tick_ms: 100,
            late_tick_ms: 500,
            drain_hold_ms: 300,
            confirm_ms: 250,
            reconnect_window_ms: 30_000,
            reconnects_per_second: 500,
            change_interval_ms: 1_000,
            changes_burst: 5,
            expiry_hold: ExpiryHoldLimits::default(),
        }
    }
}

impl LivenessLimits {
    /// Return the time that a node's token bucket takes to refill all but one of its
    /// `changes_burst` tokens. A node may change again once its bucket is at most this far from
    /// being full.
    pub fn changes_ahead_ms(&self) -> u64 {
        self.change_interval_ms.saturating_mul(u64::from(self.changes_burst.saturating_sub(1)))
    }

    /// Return the period over which a server's workers spread their first dials after they all lost
    /// their connections: `n_workers / reconnects_per_second`, at most `ttl_ms`. A rate of 0 gives
    /// `ttl_ms`.
    pub fn reconnect_spread_ms(&self, n_workers: u64, ttl_ms: u64) -> u64 {
        n_workers
            .saturating_mul(1_000)
            .checked_div(u64::from(self.reconnects_per_second))
            .map_or(ttl_ms, |spread_ms| spread_ms.min(ttl_ms))
    }
}

/// Limits of the hold on mass expiry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ExpiryHoldLimits {
    /// Number of leases that may always expire.
    pub leases_min: u64,
    /// Percentage of leases that may expire within `window_ms` without triggering the expiry hold.
    /// It is a percentage of the leases that would run out in that time if no worker renewed.
    pub share_percent: u64,
    /// Window in which expired leases are counted, milliseconds.
    pub window_ms: u64,
    /// Time after which the expiry hold is released automatically, milliseconds.
    pub hold_ms: u64,
}

impl Default for ExpiryHoldLimits {
    fn default() -> Self {
        Self { leases_min: 10, share_percent: 30, window_ms: 5_000, hold_ms: 60_000 }
    }
}
