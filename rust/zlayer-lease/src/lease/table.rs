//! The lease table: grants, revokes and expires leases. Time is an argument.

use std::collections::VecDeque;
use std::sync::Arc;

use super::error::LeaseError;
use super::handle::{LEASES_MAX, LeaseHandle};
use super::slots::{KEY_ORIGIN, LeaseSlots};
use super::stats::LeaseStats;
use super::wheel::Wheel;
use crate::time::MonoMs;

/// Maximum number of slots that `next_deadline` inspects, which takes a few microseconds.
const SLOTS_INSPECTED_MAX: usize = 128;

/// A lease that ended because its deadline passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expired {
    /// The lease's handle, which is now stale.
    pub handle: LeaseHandle,
    /// The lease's deadline.
    pub deadline: MonoMs,
    /// Milliseconds between the deadline and the expiry.
    pub overdue_ms: u64,
}

/// Leases with O(1) grant, renewal and revocation, and an exact expiry order.
///
/// `expire` ends exactly the leases whose deadline is at or before `now`, in order of (deadline,
/// slot). Deadlines are clamped to 26 years after the first grant. `now` must come from one
/// monotonic clock; a value below an earlier one is harmless, and expires nothing new.
///
/// A lease takes 16 bytes. The table has one owner, but any thread can renew through
/// [`LeaseSlots`].
pub struct LeaseTable {
    slots: Arc<LeaseSlots>,
    wheel: Wheel,
    /// Slots that can be reused, in the order in which they were freed.
    vacant: VecDeque<u32>,
    /// Number of slots that were ever used, which is also the next new slot.
    used: u32,
    /// While frozen: the time up to which the deadlines have already been postponed.
    frozen_at: Option<MonoMs>,
    stats: LeaseStats,
}

impl LeaseTable {
    /// Creates a table for at most `capacity_max` leases, capped at [`LEASES_MAX`]. Memory is
    /// allocated as leases are granted.
    #[must_use]
    pub fn new(capacity_max: u32) -> Self {
        Self::with_seed(capacity_max, 0)
    }

    /// As [`Self::new`], but `seed` selects the first generation. Use a random seed if handles can
    /// outlive the table, so that they are stale in its successor.
    #[must_use]
    pub fn with_seed(capacity_max: u32, seed: u32) -> Self {
        Self {
            slots: Arc::new(LeaseSlots::new(capacity_max.min(LEASES_MAX), seed)),
            wheel: Wheel::new(KEY_ORIGIN),
            vacant: VecDeque::new(),
            used: 0,
            frozen_at: None,
            stats: LeaseStats::default(),
        }
    }

    /// Returns the shared slots, through which other threads can renew.
    #[must_use]
    pub fn slots(&self) -> Arc<LeaseSlots> {
        Arc::clone(&self.slots)
    }

    /// Grants a lease until `now + window_ms`.
    ///
    /// # Errors
    /// [`LeaseError::Full`] when every slot is taken.
    pub fn grant(&mut self, now: MonoMs, window_ms: u64) -> Result<LeaseHandle, LeaseError> {
        let slot = self.take_slot().ok_or(LeaseError::Full { capacity: self.slots.capacity() })?;
        self.postpone_while_frozen(now);
        if self.stats.granted == 0 {
            self.slots.set_origin(now);
        }
        let key = self.slots.key_at(now.plus(window_ms));
        let handle = self.slots.occupy(slot, key);
        self.wheel.arm(slot, key);
        self.stats.granted += 1;
        Ok(handle)
    }

    /// Grants `count` leases until `now + window_ms`, and appends their handles to `out`. On an
    /// error, no lease is granted.
    ///
    /// # Errors
    /// [`LeaseError::Full`] if fewer than `count` slots are free.
    pub fn grant_many(
        &mut self,
        count: usize,
        now: MonoMs,
        window_ms: u64,
        out: &mut Vec<LeaseHandle>,
    ) -> Result<(), LeaseError> {
        let capacity = self.slots.capacity();
        if count > capacity as usize - self.len() {
            return Err(LeaseError::Full { capacity });
        }
        out.reserve(count);
        for _ in 0..count {
            out.push(self.grant(now, window_ms)?);
        }
        Ok(())
    }

    /// Renews a lease as [`LeaseSlots::renew`] does.
    ///
    /// # Errors
    /// [`LeaseError::Stale`] when the lease is no longer held.
    pub fn renew(
        &mut self,
        handle: LeaseHandle,
        now: MonoMs,
        window_ms: u64,
    ) -> Result<MonoMs, LeaseError> {
        self.postpone_while_frozen(now);
        self.slots.renew(handle, now, window_ms)
    }

    /// Renews a batch as [`LeaseSlots::renew_many`] does.
    pub fn renew_many(
        &mut self,
        handles: &[u64],
        now: MonoMs,
        window_ms: u64,
        failed: &mut Vec<u64>,
    ) -> usize {
        self.postpone_while_frozen(now);
        self.slots.renew_many(handles, now, window_ms, failed)
    }

    /// Returns a lease's deadline as [`LeaseSlots::deadline`] does.
    #[must_use]
    pub fn deadline(&self, handle: LeaseHandle) -> Option<MonoMs> {
        self.slots.deadline(handle)
    }

    /// Ends a lease before its deadline.
    ///
    /// # Errors
    /// [`LeaseError::Stale`] when the lease is no longer held.
    pub fn revoke(&mut self, handle: LeaseHandle) -> Result<(), LeaseError> {
        if !self.slots.vacate(handle) {
            return Err(LeaseError::Stale(handle));
        }
        self.wheel.disarm(handle.slot());
        self.vacant.push_back(handle.slot());
        self.stats.revoked += 1;
        Ok(())
    }

    /// Ends at most `max` leases that are due at `now`, in order of (deadline, slot), and appends
    /// them to `out`. Returns whether more are due. A frozen table expires nothing.
    pub fn expire(&mut self, now: MonoMs, max: usize, out: &mut Vec<Expired>) -> bool {
        self.expire_each(now, max, &mut |lease| out.push(lease))
    }

    /// As [`Self::expire`], but passes each lease to `on_expired`.
    pub fn expire_each(
        &mut self,
        now: MonoMs,
        max: usize,
        on_expired: &mut dyn FnMut(Expired),
    ) -> bool {
        if self.is_frozen() {
            return false;
        }
        let key_due = self.slots.key_due(now);
        // Leases that an earlier call left in the wheel's ordered set are due first.
        let mut remaining = max - self.expire_reached(now, max, on_expired);
        // Sorting the new batch once is much cheaper than passing it through the ordered set.
        let slots = &self.slots;
        let (reached, rearmed) = self.wheel.take_until(key_due, |slot| slots.key(slot));
        self.stats.rearmed += rearmed;
        let mut expired = 0;
        for &(key, slot) in &reached {
            if expired == remaining || key > key_due || !self.try_expire(slot, key, now, on_expired)
            {
                break;
            }
            expired += 1;
        }
        remaining -= expired;
        for &(key, slot) in &reached[expired..] {
            self.wheel.arm(slot, key);
        }
        self.expire_reached(now, remaining, on_expired);
        self.next_due(key_due).is_some()
    }

    /// Ends at most `max` due leases from the wheel's ordered set, and returns their number.
    fn expire_reached(
        &mut self,
        now: MonoMs,
        max: usize,
        on_expired: &mut dyn FnMut(Expired),
    ) -> usize {
        let key_due = self.slots.key_due(now);
        let mut expired = 0;
        while expired < max
            && let Some((key, slot)) = self.next_due(key_due)
        {
            if self.try_expire(slot, key, now, on_expired) {
                self.wheel.disarm(slot);
                expired += 1;
            }
        }
        expired
    }

    /// Expires the lease in `slot`, without updating the wheel. Returns false if a concurrent
    /// renewal won.
    #[inline]
    fn try_expire(
        &mut self,
        slot: u32,
        key: u64,
        now: MonoMs,
        on_expired: &mut dyn FnMut(Expired),
    ) -> bool {
        let Some(handle) = self.slots.vacate_at(slot, key) else { return false };
        let deadline = self.slots.time_at(key);
        on_expired(Expired { handle, deadline, overdue_ms: now.since(deadline) });
        self.vacant.push_back(slot);
        self.stats.expired += 1;
        true
    }

    /// Returns the number of leases that are due at `now`, up to `max`; 0 while frozen.
    pub fn peek_due(&mut self, now: MonoMs, max: usize) -> usize {
        let Some(key_due) = self.advance(now) else { return 0 };
        let mut count = 0;
        let mut renewed = Vec::new();
        for (armed, slot) in self.wheel.due_until(key_due) {
            if count == max {
                break;
            }
            let key = self.slots.key(slot);
            count += usize::from(key <= key_due);
            if key != armed {
                renewed.push((slot, key));
            }
        }
        // Re-arm renewed slots, so that each is checked once and not at every call.
        for (slot, key) in renewed {
            self.wheel.rearm(slot, key);
            self.stats.rearmed += 1;
        }
        count
    }

    /// Returns a time before which no lease is due, which is when to call [`Self::expire`] next.
    ///
    /// The time is exact unless the wheel's next bucket has more than 128 leases. Then it is the
    /// start of that bucket, whose width is 256 ms, 65 s or 4.7 h, depending on its level. Returns
    /// `None` if the table is empty or frozen.
    pub fn next_deadline(&mut self) -> Option<MonoMs> {
        if self.frozen_at.is_some() {
            return None;
        }
        let first = self.next_due(u64::MAX).map(|(key, _)| key);
        let slots = &self.slots;
        first
            .or_else(|| self.wheel.lower_bound(SLOTS_INSPECTED_MAX, |slot| slots.key(slot)))
            .map(|key| slots.time_at(key))
    }

    /// Postpones every deadline by `ms` in O(1). Use it for time in which no heartbeat could be
    /// received.
    pub fn shift_by(&mut self, ms: u64) {
        self.slots.shift(ms);
        self.stats.shifted_ms = self.stats.shifted_ms.saturating_add(ms);
    }

    /// Extends every lease to at least `now + window(handle)` milliseconds, plus an offset below
    /// `spread_ms` that grows evenly in slot order. No deadline decreases. O(slots).
    pub fn promote(&mut self, now: MonoMs, window: impl Fn(LeaseHandle) -> u64, spread_ms: u64) {
        self.postpone_while_frozen(now);
        let live = self.stats().live.max(1);
        let mut rank = 0_u64;
        for slot in 0..self.used {
            let Some(handle) = self.slots.handle(slot) else { continue };
            let offset_ms = (u128::from(spread_ms) * u128::from(rank) / u128::from(live)) as u64;
            // Only the table's owner ends leases, so this lease is still held.
            let _ = self.slots.renew(handle, now, window(handle).saturating_add(offset_ms));
            rank += 1;
        }
    }

    /// Pauses expiry for all leases. Grants, renewals and revocations continue. Idempotent.
    ///
    /// Until the thaw, renew leases through the table. A renewal through [`LeaseSlots`] would last
    /// too long, because the whole duration of the freeze is later added to its deadline.
    pub fn freeze(&mut self, now: MonoMs) {
        self.frozen_at.get_or_insert(now);
    }

    /// Resumes expiry. Each lease has the time that it had left at the freeze, or the window of a
    /// later renewal.
    pub fn thaw(&mut self, now: MonoMs) {
        self.postpone_while_frozen(now);
        self.frozen_at = None;
    }

    /// Postpones all deadlines by the time spent frozen so far, so that a deadline that is set
    /// afterwards is not extended by that time too.
    fn postpone_while_frozen(&mut self, now: MonoMs) {
        if let Some(since) = self.frozen_at.filter(|since| *since < now) {
            self.shift_by(now.since(since));
            self.frozen_at = Some(now);
        }
    }

    /// Whether expiry is stopped.
    #[must_use]
    pub fn is_frozen(&self) -> bool {
        self.frozen_at.is_some()
    }

    /// Returns the number of live leases, including overdue ones.
    #[must_use]
    pub fn len(&self) -> usize {
        self.wheel.len()
    }

    /// Returns whether the table has no live lease.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the table's counters.
    #[must_use]
    pub fn stats(&self) -> LeaseStats {
        LeaseStats { live: self.len() as u64, ..self.stats }
    }

    /// Panics if the slots, the wheel and the counters are inconsistent. O(slots).
    pub fn check_invariants(&self) {
        self.wheel.check_invariants(|slot| self.slots.key(slot));
        let held = (0..self.used).filter(|&slot| self.slots.handle(slot).is_some()).count();
        assert_eq!(held, self.len(), "held slots are in the wheel, and no others");
        assert_eq!(held + self.vacant.len(), self.used as usize, "every used slot is held or free");
        for &slot in &self.vacant {
            assert!(self.slots.handle(slot).is_none(), "slot {slot} is both held and free");
        }
        let LeaseStats { live, granted, expired, revoked, .. } = self.stats();
        assert_eq!(live, granted - expired - revoked, "every lease that was granted is somewhere");
    }

    /// Returns the (key, slot) of the next lease up to `key_due`. Re-arms the renewed slots that it
    /// passes.
    fn next_due(&mut self, key_due: u64) -> Option<(u64, u32)> {
        loop {
            let (armed, slot) = self.wheel.first_due().filter(|&(key, _)| key <= key_due)?;
            let key = self.slots.key(slot);
            if key == armed {
                return Some((key, slot));
            }
            self.wheel.rearm(slot, key);
            self.stats.rearmed += 1;
        }
    }

    /// Advances the wheel to `now` and returns the largest key that is due; `None` while frozen.
    fn advance(&mut self, now: MonoMs) -> Option<u64> {
        if self.frozen_at.is_some() {
            return None;
        }
        let key_due = self.slots.key_due(now);
        let slots = &self.slots;
        self.stats.rearmed += self.wheel.advance(key_due, |slot| slots.key(slot));
        Some(key_due)
    }

    fn take_slot(&mut self) -> Option<u32> {
        self.vacant.pop_front().or_else(|| {
            let slot = self.used;
            (slot < self.slots.capacity()).then(|| {
                self.used += 1;
                slot
            })
        })
    }
}

#[cfg(test)]
mod tests;
