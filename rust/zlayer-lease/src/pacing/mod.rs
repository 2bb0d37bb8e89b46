//! The pacer schedules each worker's next heartbeat, so that the fleet's heartbeats are evenly
//! spread and stay below the rate cap.
//!
//! The schedule divides the next `max_ttl` into cells, each of which holds as many heartbeats as
//! the cap allows. A worker holds at most one reservation, called its slot. The target time of its
//! next slot is:
//!
//! * for a steady worker, one TTL after its *previous slot*, not after the heartbeat's arrival. The
//!   worker then keeps its phase despite network delays, its mean interval is exactly the TTL, and
//!   `cap * ttl` workers exactly meet the cap.
//! * for a new session, the next point of a low-discrepancy sequence over (0, TTL]. A fleet that
//!   reconnects all at once is then spread out immediately.
//!
//! The slot goes to the cell nearest to that target that is below its even share, preferring
//! earlier cells, or else to the nearest cell with free capacity. A heartbeat that arrives well
//! before its slot, such as a retry or an extra report, keeps that slot.
//!
//! The cap applies to the schedule: no second has more slots than the cap. Actual arrivals also
//! depend on the workers and the network, and extra reports are not counted.
//!
//! A new leader starts with an empty schedule, while workers still hold slots from its predecessor.
//! It adds those to its schedule ([`Pacer::adopt`]), so that the cap holds for both leaders' slots
//! together, and each worker keeps its phase.

mod free_cells;
mod schedule;

use schedule::{BeatSchedule, Share};

use crate::time::MonoMs;
use crate::ttl::AdaptiveTtlConfig;

/// 2^64 divided by the golden ratio. Its multiples modulo 2^64 form a low-discrepancy sequence.
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// Plans the time of each worker's next beat.
///
/// A call inspects at most 128 groups of cells and makes four bitmap searches, regardless of the
/// number of workers. Usually it inspects one group, in tens of nanoseconds.
pub struct Pacer {
    schedule: BeatSchedule,
    horizon_ms: u64,
    /// Number of new sessions so far, which is the position in the low-discrepancy sequence.
    sessions_opened: u64,
}

/// The target time of a heartbeat.
struct Target {
    time: MonoMs,
    kind: TargetKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TargetKind {
    /// Any time within the TTL, for a new session.
    Anywhere,
    /// One TTL after the worker's previous slot.
    Phase,
    /// As late as the TTL allows, for a worker whose heartbeat came too far from its assigned time
    /// to keep its previous rhythm.
    Latest,
}

impl Pacer {
    /// Creates a pacer with an empty schedule over `max_ttl_secs`.
    #[must_use]
    pub fn new(config: AdaptiveTtlConfig) -> Self {
        let horizon_ms = u64::from(config.max_ttl_secs.max(config.min_ttl_secs).max(1)) * 1000;
        let cap = u64::from(config.max_heartbeats_per_second);
        Self { schedule: BeatSchedule::new(horizon_ms, cap), horizon_ms, sessions_opened: 0 }
    }

    /// Reserves a worker's next heartbeat and returns its time: after `now`, no later than `now +
    /// ttl_ms`, and within the longest TTL of the configuration.
    ///
    /// `previous` is the worker's last slot, past or future, which this call releases; `None` if it
    /// has none. `n_workers` counts all workers with a slot, including this one. `fresh` marks the
    /// first report of a session.
    ///
    /// When the cap is 0 or can't be met (`n_workers > cap * ttl`), beats are still spread evenly
    /// over the TTL.
    pub fn next_beat(
        &mut self,
        now: MonoMs,
        previous: Option<MonoMs>,
        ttl_ms: u64,
        n_workers: u64,
        fresh: bool,
    ) -> MonoMs {
        let ttl_ms = ttl_ms.clamp(1, self.horizon_ms);
        let limit = now.plus(ttl_ms);
        self.schedule.advance(now);
        // A slot that is already due was used, so it still counts against the cap.
        if let Some(slot) = previous.filter(|slot| *slot > now) {
            self.schedule.release(slot);
        }
        let target = if fresh {
            self.spread_target(now, ttl_ms)
        } else {
            steady_target(now, previous, ttl_ms)
        };
        let span = self.schedule.span(limit);
        let cell = self.schedule.cell_near(target.time, &span);
        let above_cap =
            self.schedule.capacity_in(ttl_ms).is_none_or(|capacity| capacity < n_workers.into());
        let share = Share { beats: n_workers, per_ms: ttl_ms, above_cap };
        let below_quota = match target.kind {
            TargetKind::Anywhere => self.schedule.find_cell_under_quota_around(cell, &span, share),
            TargetKind::Phase => self.schedule.find_cell_under_quota_before(cell, &span, share, 1),
            TargetKind::Latest => self.schedule.find_cell_under_quota_before(cell, &span, share, 0),
        };
        let cell = below_quota
            .or_else(
                || if above_cap { None } else { self.schedule.find_free_cell_near(cell, &span) },
            )
            .unwrap_or_else(|| self.schedule.least_loaded_cell_before(cell, &span));
        self.schedule.reserve(cell, now, limit)
    }

    /// Adds a slot that an earlier leader assigned. It goes into its own cell or the nearest free
    /// one, because the cell boundaries of two schedules differ.
    ///
    /// Returns the slot to pass as `previous` in the worker's next call. It differs from `slot` if
    /// that cell was full.
    #[must_use]
    pub fn adopt(&mut self, now: MonoMs, slot: MonoMs) -> MonoMs {
        self.schedule.advance(now);
        if slot <= now {
            return slot;
        }
        let limit = now.plus(self.horizon_ms);
        let span = self.schedule.span(limit);
        let cell = self.schedule.cell_near(slot, &span);
        let free = self.schedule.find_free_cell_near(cell, &span);
        let cell = free.unwrap_or_else(|| self.schedule.least_loaded_cell_before(cell, &span));
        let reserved = self.schedule.reserve(cell, now, limit);
        if self.schedule.cell_of(slot) == cell { slot } else { reserved }
    }

    /// Releases a slot without reserving another. Does nothing for a slot in the past.
    pub fn release(&mut self, slot: MonoMs) {
        self.schedule.release(slot);
    }

    /// Returns the number of reservations after the latest `now`. If the TTL is shorter than a
    /// cell, this includes those already used in the current cell.
    #[must_use]
    pub fn reserved(&self) -> usize {
        self.schedule.reserved()
    }

    /// Panics if the schedule's sums and bitmaps disagree with its cells. O(cells).
    pub fn check_invariants(&self) {
        self.schedule.check_invariants();
    }

    /// Returns the next point of the low-discrepancy sequence over (now, now + TTL].
    fn spread_target(&mut self, now: MonoMs, ttl_ms: u64) -> Target {
        self.sessions_opened = self.sessions_opened.wrapping_add(1);
        let point = u128::from(self.sessions_opened.wrapping_mul(GOLDEN));
        let offset = (point * u128::from(ttl_ms)) >> 64;
        Target { time: now.plus(1 + offset as u64), kind: TargetKind::Anywhere }
    }
}

/// Returns the target of the next heartbeat for a worker whose session is already open.
fn steady_target(now: MonoMs, previous: Option<MonoMs>, ttl_ms: u64) -> Target {
    let limit = now.plus(ttl_ms);
    match previous {
        // On time, or late by less than half a TTL.
        Some(slot) if slot <= now && now.since(slot) <= ttl_ms / 2 => {
            Target { time: slot.plus(ttl_ms), kind: TargetKind::Phase }
        }
        // Early by more than half a TTL: an extra report, which keeps the worker's slot.
        Some(slot) if slot <= limit && slot.since(now) > ttl_ms / 2 => {
            Target { time: slot, kind: TargetKind::Phase }
        }
        _ => Target { time: limit, kind: TargetKind::Latest },
    }
}
