//! The schedule of upcoming heartbeats: a ring of time cells, each with the number of heartbeats
//! that are due in it.
//!
//! A cell is as wide as `capacity` heartbeats at the rate cap, so a full schedule runs exactly at
//! the cap. Cells form groups of 8. Each group has an even share of the fleet's heartbeats as its
//! quota, which prevents bursts in a fleet that is below the cap.

use std::ops::RangeInclusive;

use super::free_cells::FreeCells;
use crate::time::MonoMs;

/// Maximum number of cells, which take 4.7 MiB. The defaults need 32,768 (150 KiB). If the cap
/// allows more than a million heartbeats per longest TTL, cells become wider and hold more.
const CELLS_MAX: u64 = 1 << 20;
/// Width of a cell in milliseconds if there is no cap. It equals the width at the default cap.
const CELL_MS_UNCAPPED: u64 = 20;
/// Number of cells in a group. Each group has one quota of heartbeats. At the default cap on
/// heartbeats per second, a group lasts 160 ms. That is short enough to keep the number of
/// heartbeats in each second close to the fleet's average rate.
const CELLS_PER_GROUP: u64 = 8;
/// Maximum number of groups that one search inspects: 10 s at the default cap.
const GROUPS_MAX: u64 = 64;

/// A range of cells, numbered from time 0. Cell `i` covers `(time(i - 1), time(i)]`. Its heartbeats
/// are due at its end, so that the cells that end within any TTL hold as many heartbeats as the cap
/// allows.
pub(super) type Span = RangeInclusive<u64>;

/// The fleet's average heartbeat rate, from which each group's quota follows.
#[derive(Clone, Copy)]
pub(super) struct Share {
    /// Number of heartbeats per `per_ms`.
    pub(super) beats: u64,
    /// The period, in milliseconds.
    pub(super) per_ms: u64,
    /// Whether the fleet exceeds the cap, so that full cells may be used.
    pub(super) above_cap: bool,
}

pub(super) struct BeatSchedule {
    /// Width of a cell is `width_ms / width_parts` milliseconds, at least 1.
    width_ms: u64,
    width_parts: u64,
    /// Beats that a cell may hold under the cap.
    capacity: u32,
    /// The first cell that has not ended yet.
    base: u64,
    /// Heartbeats per cell, indexed by cell number modulo the length, which is a power of two.
    counts: Box<[u32]>,
    groups: Box<[u32]>,
    free: FreeCells,
    reserved: usize,
}

impl BeatSchedule {
    /// Creates an empty schedule over `horizon_ms` for `cap` heartbeats per second; 0 means no cap.
    pub(super) fn new(horizon_ms: u64, cap: u64) -> Self {
        let (width_ms, width_parts, capacity) = if cap == 0 {
            (CELL_MS_UNCAPPED.max(horizon_ms.div_ceil(CELLS_MAX - 2)), 1, u32::MAX)
        } else {
            let beats = u128::from(horizon_ms) * u128::from(cap) / 1000;
            let capacity =
                (beats.div_ceil(u128::from(CELLS_MAX - 2)) as u64).max(cap.div_ceil(1000));
            (capacity * 1000, cap, capacity.min(u64::from(u32::MAX) - 1) as u32)
        };
        let cells = u128::from(horizon_ms) * u128::from(width_parts) / u128::from(width_ms);
        // One extra cell, because the horizon may end within a cell.
        let len = (cells as usize + 1).next_power_of_two().max(64);
        Self {
            width_ms,
            width_parts,
            capacity,
            base: 0,
            counts: vec![0; len].into(),
            groups: vec![0; len / CELLS_PER_GROUP as usize].into(),
            free: FreeCells::new(len),
            reserved: 0,
        }
    }

    /// Clears the cells that ended at or before `now`. Amortised O(1) per cell. A `now` below an
    /// earlier value is ignored.
    pub(super) fn advance(&mut self, now: MonoMs) {
        let to = self.cell_of(now.plus(1));
        if to <= self.base {
            return;
        }
        let len = self.counts.len() as u64;
        for cell in self.base..to.min(self.base + len) {
            if self.reserved == 0 {
                break;
            }
            let position = self.position(cell);
            let count = std::mem::take(&mut self.counts[position]);
            if count > 0 {
                self.groups[position / CELLS_PER_GROUP as usize] -= count;
                self.reserved -= count as usize;
                self.free.set(position, true);
            }
        }
        self.base = to;
    }

    /// Returns the cells that end after the latest `now` and no later than `limit`. If the interval
    /// is shorter than a cell, returns the first cell.
    pub(super) fn span(&self, limit: MonoMs) -> Span {
        let low = self.base;
        let last = self.cell_of(limit);
        let high = if self.time_of(last) > limit { last.saturating_sub(1) } else { last };
        low..=high.max(low)
    }

    /// Returns the cell that contains `time`, clamped to `span`.
    pub(super) fn cell_near(&self, time: MonoMs, span: &Span) -> u64 {
        self.cell_of(time).clamp(*span.start(), *span.end())
    }

    /// Finds the last cell with free capacity at or before `target`, or else the first one after
    /// it.
    pub(super) fn find_free_cell_near(&self, target: u64, span: &Span) -> Option<u64> {
        let len = self.counts.len() as u64;
        let low = *span.start();
        let high = *span.end();
        // Either direction may wrap around the end of the ring, and is then searched in two parts.
        let wrap_point = |from: u64| from - self.position(from) as u64;
        let earlier = {
            let wrap_point = wrap_point(target);
            let near = self.last_free(low.max(wrap_point), target);
            if near.is_none() && low < wrap_point {
                self.last_free(low, wrap_point - 1)
            } else {
                near
            }
        };
        earlier.or_else(|| {
            let wrap_point = wrap_point(target) + len;
            let near = self.first_free(target, high.min(wrap_point - 1));
            if near.is_none() && high >= wrap_point {
                self.first_free(wrap_point, high)
            } else {
                near
            }
        })
    }

    /// Finds the latest cell at or before `target` whose group is below its quota plus `allowance`.
    /// Searches at most a quarter of the span, so that a TTL is never shortened by more than that.
    ///
    /// A worker that is in phase passes `allowance = 1`. A TTL is not a whole number of groups, so
    /// a group's quota varies by one between TTLs, and that must not move the worker.
    pub(super) fn find_cell_under_quota_before(
        &self,
        target: u64,
        span: &Span,
        share: Share,
        allowance: u64,
    ) -> Option<u64> {
        let reach = ((span.end() - span.start()) / 4).min(GROUPS_MAX * CELLS_PER_GROUP);
        let low = target.saturating_sub(reach).max(*span.start());
        let mut groups = (low / CELLS_PER_GROUP..=target / CELLS_PER_GROUP).rev();
        groups.find_map(|group| {
            self.find_cell_under_quota_in_group(group, low, target, share, allowance)
        })
    }

    /// Finds the cell nearest to `target` whose group is below its quota, preferring earlier cells.
    pub(super) fn find_cell_under_quota_around(
        &self,
        target: u64,
        span: &Span,
        share: Share,
    ) -> Option<u64> {
        let low = *span.start();
        let high = *span.end();
        let group = target / CELLS_PER_GROUP;
        let mut earlier = (low / CELLS_PER_GROUP..=group).rev().take(GROUPS_MAX as usize);
        let mut later = (group..=high / CELLS_PER_GROUP).take(GROUPS_MAX as usize);
        earlier
            .find_map(|group| self.find_cell_under_quota_in_group(group, low, target, share, 0))
            .or_else(|| {
                later.find_map(|group| {
                    self.find_cell_under_quota_in_group(group, target, high, share, 0)
                })
            })
    }

    /// Returns the least loaded cell shortly before `target`; the latest one in a tie.
    pub(super) fn least_loaded_cell_before(&self, target: u64, span: &Span) -> u64 {
        let low = target.saturating_sub(GROUPS_MAX - 1).max(*span.start());
        (low..=target).rev().min_by_key(|&cell| self.counts[self.position(cell)]).unwrap_or(target)
    }

    /// Counts one more beat in `cell` and returns when it is due: at the cell's end, but after
    /// `now` and no later than `limit`.
    pub(super) fn reserve(&mut self, cell: u64, now: MonoMs, limit: MonoMs) -> MonoMs {
        let position = self.position(cell);
        let count = self.counts[position];
        self.counts[position] += 1;
        self.groups[position / CELLS_PER_GROUP as usize] += 1;
        self.reserved += 1;
        self.free.set(position, count + 1 < self.capacity);
        self.time_of(cell).min(limit).max(now.plus(1))
    }

    /// Removes one heartbeat from the cell that contains `slot`, unless that cell has ended.
    pub(super) fn release(&mut self, slot: MonoMs) {
        let cell = self.cell_of(slot);
        let position = self.position(cell);
        let is_upcoming = cell >= self.base && cell - self.base < self.counts.len() as u64;
        if is_upcoming && self.counts[position] > 0 {
            self.counts[position] -= 1;
            self.groups[position / CELLS_PER_GROUP as usize] -= 1;
            self.reserved -= 1;
            self.free.set(position, self.counts[position] < self.capacity);
        }
    }

    /// Returns the number of heartbeats that the cap allows in `ms`; `None` without a cap.
    pub(super) fn capacity_in(&self, ms: u64) -> Option<u128> {
        let cells = u128::from(ms) * u128::from(self.width_parts) / u128::from(self.width_ms);
        (self.capacity != u32::MAX).then(|| cells * u128::from(self.capacity))
    }

    /// Returns the number of heartbeats in all cells.
    pub(super) fn reserved(&self) -> usize {
        self.reserved
    }

    /// Panics if the totals or the bitmap of free cells disagree with the cells' counts.
    pub(super) fn check_invariants(&self) {
        let sum: usize = self.counts.iter().map(|count| *count as usize).sum();
        assert_eq!(sum, self.reserved, "beats in all cells");
        for (group, cells) in self.counts.chunks(CELLS_PER_GROUP as usize).enumerate() {
            assert_eq!(cells.iter().sum::<u32>(), self.groups[group], "beats in group {group}");
        }
        for (position, &count) in self.counts.iter().enumerate() {
            assert_eq!(self.free.get(position), count < self.capacity, "room at {position}");
        }
    }

    /// Returns the least loaded cell of `group` within `low..=high`, if the group is below its
    /// quota plus `allowance`. The latest cell wins a tie.
    fn find_cell_under_quota_in_group(
        &self,
        group: u64,
        low: u64,
        high: u64,
        share: Share,
        allowance: u64,
    ) -> Option<u64> {
        // A quota is the difference of two cumulative totals, so that rounding errors don't
        // accumulate.
        let sum_until = |group: u64| {
            let ms = u128::from(group) * u128::from(CELLS_PER_GROUP * self.width_ms);
            ms * u128::from(share.beats.min(1 << 40))
                / (u128::from(self.width_parts) * u128::from(share.per_ms))
        };
        let taken = u128::from(
            self.groups[self.position(group * CELLS_PER_GROUP) / CELLS_PER_GROUP as usize],
        );
        if taken >= sum_until(group + 1) - sum_until(group) + u128::from(allowance) {
            return None;
        }
        let cells = (group * CELLS_PER_GROUP).max(low)
            ..=(group * CELLS_PER_GROUP + CELLS_PER_GROUP - 1).min(high);
        let count = |cell: &u64| self.counts[self.position(*cell)];
        cells.rev().min_by_key(count).filter(|cell| share.above_cap || count(cell) < self.capacity)
    }

    fn last_free(&self, low: u64, high: u64) -> Option<u64> {
        let position = self.free.last_free_in_range(self.position(low), self.position(high))?;
        Some(low + (position - self.position(low)) as u64)
    }

    fn first_free(&self, low: u64, high: u64) -> Option<u64> {
        let position = self.free.first_free_in_range(self.position(low), self.position(high))?;
        Some(low + (position - self.position(low)) as u64)
    }

    fn position(&self, cell: u64) -> usize {
        cell as usize & (self.counts.len() - 1)
    }

    /// Returns the cell that contains `time`.
    pub(super) fn cell_of(&self, time: MonoMs) -> u64 {
        let ms = u128::from(time.0);
        (ms * u128::from(self.width_parts)).div_ceil(u128::from(self.width_ms)) as u64
    }

    /// Returns the last millisecond of a cell.
    fn time_of(&self, cell: u64) -> MonoMs {
        let ms = u128::from(cell) * u128::from(self.width_ms) / u128::from(self.width_parts);
        MonoMs(ms as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a schedule that starts at `now` and covers 10 s at 50 heartbeats per second: a ring
    /// of 512 cells of 20 ms.
    fn schedule(now: MonoMs) -> BeatSchedule {
        let mut schedule = BeatSchedule::new(10_000, 50);
        schedule.advance(now);
        assert_eq!((schedule.counts.len(), schedule.capacity), (512, 1));
        schedule
    }

    fn fill(schedule: &mut BeatSchedule, cells: impl Iterator<Item = u64>) {
        for cell in cells {
            let time = schedule.time_of(cell);
            assert_eq!(schedule.reserve(cell, MonoMs(time.0 - 1), time), time);
        }
    }

    #[test]
    fn a_span_has_the_capacity_of_its_ttl_wherever_it_starts() {
        for now in 1_000_000..1_000_100 {
            let mut schedule = schedule(MonoMs(now));
            let span = schedule.span(MonoMs(now + 10_000));
            assert_eq!(span.clone().count(), 500);
            assert!(schedule.time_of(*span.start()).0 > now);
            assert!(schedule.time_of(*span.end()).0 <= now + 10_000);
            assert_eq!(schedule.capacity_in(10_000), Some(500));
            // A TTL that is shorter than a cell gets the first cell. Its heartbeat is due when the
            // TTL ends, at `now + 1`, and not at the end of that cell.
            let span = schedule.span(MonoMs(now + 1));
            assert_eq!(span.clone().count(), 1);
            let time = schedule.reserve(*span.start(), MonoMs(now), MonoMs(now + 1));
            assert_eq!(time, MonoMs(now + 1));
        }
    }

    #[test]
    fn cells_and_times_agree_for_fractional_widths() {
        for cap in [3, 7, 49, 333, 999, 1_000, 1_001, 7_777] {
            let schedule = BeatSchedule::new(600_000, cap);
            for cell in (0..3_000).chain(9_999_999_000..9_999_999_100) {
                let start = schedule.time_of(cell);
                let end = schedule.time_of(cell + 1);
                assert!(start < end, "cap {cap}: cell {cell} is empty");
                assert_eq!(schedule.cell_of(end), cell + 1);
                assert_eq!(schedule.cell_of(start.plus(1)), cell + 1);
            }
        }
    }

    #[test]
    fn the_nearest_free_cell_is_found_across_the_end_of_the_ring() {
        // Try every position of the ring's end within the span, with free cells on both sides of
        // the target.
        for start in (0..512).step_by(5) {
            let mut schedule = schedule(MonoMs((10_240 + start) * 20));
            let span = schedule.span(MonoMs((10_240 + start) * 20 + 10_000));
            let low = *span.start();
            let high = *span.end();
            let target = low + 250;
            fill(&mut schedule, low..=high);
            assert_eq!(schedule.find_free_cell_near(target, &span), None);
            let free_cell =
                |schedule: &mut BeatSchedule, cell| schedule.release(schedule.time_of(cell));
            for later in [high, low + 300] {
                free_cell(&mut schedule, later);
                assert_eq!(
                    schedule.find_free_cell_near(target, &span),
                    Some(later),
                    "start {start}"
                );
            }
            for earlier in [low, low + 100, target] {
                free_cell(&mut schedule, earlier);
                assert_eq!(
                    schedule.find_free_cell_near(target, &span),
                    Some(earlier),
                    "start {start}"
                );
            }
            schedule.check_invariants();
        }
    }

    #[test]
    fn releasing_a_past_slot_frees_no_other_reservation() {
        let mut schedule = schedule(MonoMs(0));
        let passed = schedule.reserve(9, MonoMs(0), MonoMs(10_000));
        schedule.advance(MonoMs(5_000));
        assert_eq!(schedule.reserved(), 0);
        // The same place in the ring, one turn later.
        schedule.reserve(9 + 512, MonoMs(5_000), MonoMs(15_000));
        schedule.release(passed);
        assert_eq!(schedule.reserved(), 1);
        // Releasing a slot that was never reserved also does nothing, inside the ring or beyond it.
        schedule.release(MonoMs(6_000));
        schedule.release(MonoMs((9 + 1_024) * 20));
        assert_eq!(schedule.reserved(), 1);
        schedule.check_invariants();
    }

    #[test]
    fn the_quota_search_goes_back_at_most_a_quarter_of_the_span() {
        let mut schedule = schedule(MonoMs(0));
        let span = schedule.span(MonoMs(10_000));
        let target = *span.end();
        // The quota is about one heartbeat per group, and the last quarter of the span has reached
        // it.
        let share = Share { beats: 62, per_ms: 10_000, above_cap: false };
        fill(&mut schedule, (target - 125..=target).filter(|cell| cell % CELLS_PER_GROUP == 0));
        assert_eq!(schedule.find_cell_under_quota_before(target, &span, share, 0), None);
        assert_eq!(schedule.find_cell_under_quota_before(target, &span, share, 1), Some(target));
        // A fresh session may go anywhere.
        let earlier = schedule.find_cell_under_quota_around(target, &span, share);
        assert!(earlier.is_some_and(|cell| cell < target - 124), "{earlier:?}");
        schedule.release(schedule.time_of(target / CELLS_PER_GROUP * CELLS_PER_GROUP - 80));
        assert_eq!(
            schedule.find_cell_under_quota_before(target, &span, share, 0),
            Some(target / CELLS_PER_GROUP * CELLS_PER_GROUP - 80 + CELLS_PER_GROUP - 1)
        );
    }

    #[test]
    fn a_full_cell_is_used_only_above_the_cap() {
        let mut schedule = schedule(MonoMs(0));
        let span = schedule.span(MonoMs(10_000));
        // The target is the first cell of its group, so the search sees no other cell of that
        // group.
        let target = 160;
        fill(&mut schedule, 160..=160);
        let many = Share { beats: 10_000, per_ms: 10_000, above_cap: true };
        assert_eq!(schedule.find_cell_under_quota_before(target, &span, many, 0), Some(160));
        let capped = Share { above_cap: false, ..many };
        assert_eq!(schedule.find_cell_under_quota_before(target, &span, capped, 0), Some(159));
    }

    #[test]
    fn the_latest_of_the_least_loaded_cells_is_chosen() {
        let mut schedule = schedule(MonoMs(0));
        let span = schedule.span(MonoMs(10_000));
        fill(&mut schedule, 1..=300);
        fill(&mut schedule, (1..=300).filter(|cell| cell % 10 != 0));
        assert_eq!(schedule.least_loaded_cell_before(299, &span), 290);
        assert_eq!(schedule.least_loaded_cell_before(1, &span), 1);
    }
}
