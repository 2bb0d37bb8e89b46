//! The lock-free array of deadlines, shared by all threads that renew leases.
//!
//! Each slot is one atomic word, `generation:24 | key:40`. The key is the deadline in milliseconds,
//! offset so that the table's origin has the key `KEY_ORIGIN`. Moving the origin therefore shifts
//! all deadlines at once. Key 0 marks a vacant slot, which stores the generation of its next lease.
//! Every change is a compare-and-swap of the whole word, so a renewal that races with expiry either
//! saves the lease or finds it stale.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use super::error::LeaseError;
use super::handle::LeaseHandle;
use crate::time::MonoMs;

/// Width of the key in a word.
const KEY_BITS: u32 = 40;
/// Largest key: a deadline 26.1 years after the origin. Later deadlines are clamped to it.
const KEY_MAX: u64 = (1 << KEY_BITS) - 1;
/// Key of a deadline at the origin. It lets shifts move the origin up to 8.7 years past the clock;
/// earlier deadlines are clamped.
pub(super) const KEY_ORIGIN: u64 = 1 << (KEY_BITS - 2);
/// Largest generation.
const GENERATION_MAX: u32 = (1 << (64 - KEY_BITS)) - 1;
/// Base-2 logarithm of the number of slots in the first chunk, which takes 32 KiB. Each further
/// chunk is twice as large.
const FIRST_CHUNK_BITS: u32 = 12;
/// Enough doubling chunks for `LEASES_MAX` slots.
const CHUNKS: usize = 19;

/// The part of a lease table that renewals use. Chunks are added as the table grows, and never
/// move.
pub struct LeaseSlots {
    /// Time of `KEY_ORIGIN`. Set at the first grant, later only raised by shifts.
    origin: AtomicU64,
    capacity: u32,
    /// Generation of each slot's first lease.
    first_generation: u32,
    chunks: [OnceLock<Box<[AtomicU64]>>; CHUNKS],
}

impl LeaseSlots {
    pub(super) fn new(capacity: u32, seed: u32) -> Self {
        let first_generation = 1 + seed % GENERATION_MAX;
        Self {
            origin: AtomicU64::new(0),
            capacity,
            first_generation,
            chunks: [const { OnceLock::new() }; CHUNKS],
        }
    }

    /// Moves a lease's deadline to `now + window_ms`, and returns the resulting deadline.
    ///
    /// A deadline never decreases: if the holder was already promised a later one, that is kept and
    /// returned. A lease that is overdue but not yet expired can be renewed. A renewal that races
    /// with a shift may be shifted too. Deadlines are clamped to 26 years after the table's first
    /// grant.
    ///
    /// Lock-free: one load and one compare-and-swap unless other threads renew the same lease.
    ///
    /// # Errors
    /// [`LeaseError::Stale`] if the lease has expired, was revoked, or never existed.
    #[inline]
    pub fn renew(
        &self,
        handle: LeaseHandle,
        now: MonoMs,
        window_ms: u64,
    ) -> Result<MonoMs, LeaseError> {
        let stale = LeaseError::Stale(handle);
        let cell = self.cell(handle.slot()).ok_or(stale)?;
        let (origin, mut word) = self.load_with_origin(cell);
        let requested_key = key_at(origin, now.plus(window_ms));
        loop {
            let current_key = key_of(word);
            if generation_of(word) != handle.generation() || current_key == 0 {
                return Err(stale);
            }
            if requested_key <= current_key {
                return Ok(time_at(origin, current_key));
            }
            match cell.compare_exchange_weak(
                word,
                word - current_key + requested_key,
                Ordering::AcqRel,
                Ordering::Acquire,
            ) {
                Ok(_) => return Ok(time_at(origin, requested_key)),
                Err(current) => word = current,
            }
        }
    }

    /// Renews each handle as [`Self::renew`] does. Appends the stale handles to `failed`, and
    /// returns the number of renewed leases.
    pub fn renew_many(
        &self,
        handles: &[u64],
        now: MonoMs,
        window_ms: u64,
        failed: &mut Vec<u64>,
    ) -> usize {
        let failed_before = failed.len();
        for &handle in handles {
            if self.renew(LeaseHandle::from_u64(handle), now, window_ms).is_err() {
                failed.push(handle);
            }
        }
        handles.len() - (failed.len() - failed_before)
    }

    /// Returns the lease's deadline, or `None` if the handle is stale.
    #[must_use]
    pub fn deadline(&self, handle: LeaseHandle) -> Option<MonoMs> {
        let (origin, word) = self.load_with_origin(self.cell(handle.slot())?);
        let live = generation_of(word) == handle.generation() && key_of(word) != 0;
        live.then(|| time_at(origin, key_of(word)))
    }

    /// Returns the maximum number of leases.
    #[must_use]
    pub fn capacity(&self) -> u32 {
        self.capacity
    }
}

// Only the `LeaseTable` that owns the slots calls these methods.
impl LeaseSlots {
    /// Sets the time of `KEY_ORIGIN`. Called before the first grant.
    pub(super) fn set_origin(&self, origin: MonoMs) {
        self.origin.store(origin.0, Ordering::Release);
    }

    /// Postpones every deadline by `ms`, by moving the origin.
    pub(super) fn shift(&self, ms: u64) {
        let shifted = self.origin.load(Ordering::Acquire).saturating_add(ms);
        self.origin.store(shifted, Ordering::Release);
    }

    /// Key of a deadline at `time`.
    pub(super) fn key_at(&self, time: MonoMs) -> u64 {
        key_at(self.origin.load(Ordering::Acquire), time)
    }

    /// Largest key that is due at `now`; 0 if none can be.
    pub(super) fn key_due(&self, now: MonoMs) -> u64 {
        unclamped_key_at(self.origin.load(Ordering::Acquire), now).min(KEY_MAX)
    }

    /// The inverse of [`Self::key_at`].
    pub(super) fn time_at(&self, key: u64) -> MonoMs {
        time_at(self.origin.load(Ordering::Acquire), key)
    }

    /// Key of the lease in `slot`, 0 when it is vacant.
    pub(super) fn key(&self, slot: u32) -> u64 {
        key_of(self.word(slot))
    }

    /// Handle of the lease in `slot`, if there is one.
    pub(super) fn handle(&self, slot: u32) -> Option<LeaseHandle> {
        let word = self.word(slot);
        (key_of(word) != 0).then(|| LeaseHandle::new(slot, generation_of(word)))
    }

    /// Stores a lease in a vacant slot, and allocates the slot's chunk if necessary.
    pub(super) fn occupy(&self, slot: u32, key: u64) -> LeaseHandle {
        let (chunk, offset) = chunk_and_offset(slot);
        let cells = self.chunks[chunk].get_or_init(|| {
            let first = (1_u32 << FIRST_CHUNK_BITS << chunk) - (1 << FIRST_CHUNK_BITS);
            let len = (1_u32 << FIRST_CHUNK_BITS << chunk).min(self.capacity - first);
            (0..len).map(|_| AtomicU64::new(word_of(self.first_generation, 0))).collect()
        });
        let generation = generation_of(cells[offset].load(Ordering::Acquire));
        cells[offset].store(word_of(generation, key), Ordering::Release);
        LeaseHandle::new(slot, generation)
    }

    /// Ends the lease in `slot` if its key is still `key`, and returns its handle.
    pub(super) fn vacate_at(&self, slot: u32, key: u64) -> Option<LeaseHandle> {
        let cell = self.cell(slot)?;
        let word = cell.load(Ordering::Acquire);
        if key_of(word) != key {
            return None;
        }
        let generation = generation_of(word);
        cell.compare_exchange(
            word,
            next_vacant_word(generation),
            Ordering::AcqRel,
            Ordering::Acquire,
        )
        .is_ok()
        .then(|| LeaseHandle::new(slot, generation))
    }

    /// Ends a lease regardless of its deadline. Returns false if the handle is stale.
    pub(super) fn vacate(&self, handle: LeaseHandle) -> bool {
        while self.handle(handle.slot()) == Some(handle) {
            let key = self.key(handle.slot());
            if self.vacate_at(handle.slot(), key).is_some() {
                return true;
            }
        }
        false
    }

    /// Reads a slot's atomic word together with the origin that was current at that moment. The
    /// word stores its deadline relative to the origin, and the table shifts all deadlines by
    /// moving the origin. Paired with an older origin, a renewal would grant too much time. Paired
    /// with a newer one, a lease that ended before the shift could be reported with a shifted
    /// deadline.
    #[inline]
    fn load_with_origin(&self, cell: &AtomicU64) -> (u64, u64) {
        let mut origin = self.origin.load(Ordering::Acquire);
        loop {
            let word = cell.load(Ordering::Acquire);
            // The origin only increases, so equal values mean that it did not change in between.
            let after = self.origin.load(Ordering::Acquire);
            if after == origin {
                return (origin, word);
            }
            origin = after;
        }
    }

    /// Returns a slot's word. An unallocated slot reads as vacant.
    #[inline]
    fn word(&self, slot: u32) -> u64 {
        self.cell(slot).map_or(0, |cell| cell.load(Ordering::Acquire))
    }

    #[inline]
    fn cell(&self, slot: u32) -> Option<&AtomicU64> {
        let (chunk, offset) = chunk_and_offset(slot);
        self.chunks.get(chunk)?.get()?.get(offset)
    }
}

/// Chunk and offset of a slot. Chunk `c` starts at slot `(2^c - 1) * 2^FIRST_CHUNK_BITS`.
#[inline]
const fn chunk_and_offset(slot: u32) -> (usize, usize) {
    let padded = slot as u64 + (1 << FIRST_CHUNK_BITS);
    let top = padded.ilog2();
    ((top - FIRST_CHUNK_BITS) as usize, (padded - (1 << top)) as usize)
}

const fn word_of(generation: u32, key: u64) -> u64 {
    (generation as u64) << KEY_BITS | key
}

const fn next_vacant_word(generation: u32) -> u64 {
    word_of(if generation == GENERATION_MAX { 1 } else { generation + 1 }, 0)
}

const fn key_of(word: u64) -> u64 {
    word & KEY_MAX
}

const fn generation_of(word: u64) -> u32 {
    (word >> KEY_BITS) as u32
}

#[inline]
fn key_at(origin: u64, time: MonoMs) -> u64 {
    unclamped_key_at(origin, time).clamp(1, KEY_MAX)
}

/// Returns the key of `time`, without clamping it to the valid range.
#[inline]
const fn unclamped_key_at(origin: u64, time: MonoMs) -> u64 {
    if time.0 >= origin {
        KEY_ORIGIN.saturating_add(time.0 - origin)
    } else {
        KEY_ORIGIN.saturating_sub(origin - time.0)
    }
}

#[inline]
const fn time_at(origin: u64, key: u64) -> MonoMs {
    MonoMs(if key >= KEY_ORIGIN {
        origin.saturating_add(key - KEY_ORIGIN)
    } else {
        origin.saturating_sub(KEY_ORIGIN - key)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

    use super::*;

    /// Returns slots with one lease that lasts until `deadline`, in a table whose first grant was
    /// at time 0.
    fn one_lease(deadline: u64) -> (LeaseSlots, LeaseHandle) {
        let slots = LeaseSlots::new(10, 0);
        let handle = slots.occupy(0, slots.key_at(MonoMs(deadline)));
        (slots, handle)
    }

    #[test]
    fn slots_map_to_consecutive_chunks() {
        let cases = [(0, (0, 0)), (4_095, (0, 4_095)), (4_096, (1, 0)), (12_287, (1, 8_191))];
        for (slot, expected) in cases {
            assert_eq!(chunk_and_offset(slot), expected, "slot {slot}");
        }
        assert_eq!(chunk_and_offset(12_288), (2, 0));
        assert_eq!(chunk_and_offset(crate::lease::LEASES_MAX - 1).0, CHUNKS - 1);
    }

    #[test]
    fn chunks_hold_the_capacity_and_no_more() {
        let slots = LeaseSlots::new(5_000, 0);
        for slot in [0, 4_095, 4_096, 4_999] {
            assert_eq!(slots.occupy(slot, KEY_ORIGIN).slot(), slot);
        }
        assert!(slots.cell(4_999).is_some());
        assert!(slots.cell(5_000).is_none());
        assert!(slots.cell(u32::MAX).is_none());
    }

    #[test]
    fn a_renewal_keeps_the_later_deadline() {
        let (slots, handle) = one_lease(50);
        assert_eq!(slots.renew(handle, MonoMs(20), 10), Ok(MonoMs(50)));
        assert_eq!(slots.deadline(handle), Some(MonoMs(50)));
        assert_eq!(slots.renew(handle, MonoMs(20), 31), Ok(MonoMs(51)));
        assert_eq!(slots.deadline(handle), Some(MonoMs(51)));
    }

    #[test]
    fn expiry_with_an_outdated_key_loses_against_a_renewal() {
        let (slots, handle) = one_lease(50);
        let key = slots.key(0);
        slots.renew(handle, MonoMs(50), 1).unwrap();
        assert_eq!(slots.vacate_at(0, key), None);
        assert_eq!(slots.vacate_at(0, key + 1), Some(handle));
        assert_eq!(slots.renew(handle, MonoMs(50), 1), Err(LeaseError::Stale(handle)));
    }

    #[test]
    fn a_handle_that_was_never_granted_is_stale() {
        let (slots, handle) = one_lease(50);
        let handle_at = |slot, generation| LeaseHandle::new(slot, generation);
        let forged = [
            LeaseHandle::from_u64(0),
            LeaseHandle::from_u64(u64::MAX),
            handle_at(0, handle.generation() + 1),
            handle_at(0, handle.generation() + (1 << 24)),
            handle_at(1, 1),
            handle_at(9_999, 1),
        ];
        for forged in forged {
            assert_eq!(slots.renew(forged, MonoMs(1), 9), Err(LeaseError::Stale(forged)));
            assert_eq!(slots.deadline(forged), None);
            assert!(!slots.vacate(forged));
        }
        assert!(slots.vacate(handle));
        let next = handle_at(0, handle.generation() + 1);
        assert_eq!(
            slots.renew(next, MonoMs(1), 9),
            Err(LeaseError::Stale(next)),
            "not granted yet"
        );
        assert_eq!(slots.occupy(0, KEY_ORIGIN), next);
    }

    #[test]
    fn generations_wrap_and_skip_0() {
        let (slots, mut handle) = one_lease(50);
        assert_eq!(handle.generation(), 1);
        for _ in 0..GENERATION_MAX - 1 {
            assert!(slots.vacate(handle));
            handle = slots.occupy(0, KEY_ORIGIN);
        }
        assert_eq!(handle.generation(), GENERATION_MAX);
        assert!(slots.vacate(handle));
        assert_eq!(slots.occupy(0, KEY_ORIGIN).generation(), 1);
    }

    #[test]
    fn shifts_move_deadlines_and_later_renewals_alike() {
        let (slots, handle) = one_lease(50);
        slots.shift(1_000);
        assert_eq!(slots.deadline(handle), Some(MonoMs(1_050)));
        // This also holds while the shifted origin is ahead of the clock.
        assert_eq!(slots.renew(handle, MonoMs(60), 900), Ok(MonoMs(1_050)));
        assert_eq!(slots.renew(handle, MonoMs(60), 1_000), Ok(MonoMs(1_060)));
        assert_eq!(slots.key_due(MonoMs(1_060)), slots.key(0));
        assert_eq!(slots.key_due(MonoMs(1_059)), slots.key(0) - 1);
    }

    #[test]
    fn deadlines_beyond_the_range_are_clamped() {
        let (slots, handle) = one_lease(50);
        let end = MonoMs(KEY_MAX - KEY_ORIGIN);
        assert!(end.0 > 26 * 365 * 24 * 3_600_000);
        assert_eq!(slots.renew(handle, MonoMs(60), u64::MAX), Ok(end));
        assert_eq!(slots.renew(handle, MonoMs(70), u64::MAX), Ok(end));
        assert_eq!(slots.key_due(MonoMs(u64::MAX)), KEY_MAX);
        slots.shift(u64::MAX);
        assert_eq!(slots.renew(handle, MonoMs(0), 0), Ok(slots.time_at(KEY_MAX)));
    }

    #[test]
    fn a_batch_reports_its_stale_handles_in_order() {
        let slots = LeaseSlots::new(100, 0);
        let handles: Vec<u64> =
            (0..40).map(|slot| slots.occupy(slot, KEY_ORIGIN).as_u64()).collect();
        for slot in [3, 17, 39] {
            assert!(slots.vacate(LeaseHandle::from_u64(handles[slot])));
        }
        let mut failed = Vec::new();
        assert_eq!(slots.renew_many(&handles, MonoMs(5), 5, &mut failed), 37);
        assert_eq!(failed, [handles[3], handles[17], handles[39]]);
        assert_eq!(slots.deadline(LeaseHandle::from_u64(handles[38])), Some(MonoMs(10)));
        assert_eq!(slots.renew_many(&[], MonoMs(5), 5, &mut failed), 0);
    }
}
