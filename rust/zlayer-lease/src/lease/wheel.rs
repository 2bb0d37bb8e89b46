//! A hierarchical timing wheel with intrusive lists. It schedules the next check of each live slot.
//!
//! Four levels of 256 buckets count ticks of 256 ms, and so cover all 40-bit keys. Read a tick as
//! four base-256 digits: a slot is at the level of the highest digit in which its tick differs from
//! the wheel's position. So all of level 0 comes before level 1, and so on. Slots whose tick has
//! been reached move to the ordered set `due`, which makes the order exact within a tick.
//!
//! With this tick, the usual windows (20 s to 10 min) fall into the two lowest levels. Expiry is
//! still exact to 1 ms.

use std::collections::BTreeSet;

const LEVELS: usize = 4;
const BUCKETS: usize = 256;
const DIGIT_BITS: u32 = 8;
/// log2 of the tick in milliseconds.
const TICK_BITS: u32 = 8;
/// End of a list.
const NIL: u32 = u32::MAX;
/// Flag in `prev` of a bucket's first slot. The other bits are the bucket's number.
const FIRST: u32 = 1 << 30;
/// Flag in `prev` of a slot in `due`. The other bits are the key's upper bits, and `next` has its
/// lower 32.
const DUE: u32 = 1 << 31;
/// `prev` of a slot that is not armed.
const IDLE: u32 = u32::MAX;

/// List links of one slot. Eight bytes, so that a million leases cost 8 MB.
#[derive(Clone, Copy)]
struct SlotLinks {
    next: u32,
    prev: u32,
}

/// Slot numbers, ordered by the time of their next check.
pub(super) struct Wheel {
    /// The current tick. Every slot that is armed at or before it is in `due`.
    current_tick: u32,
    heads: Box<[u32]>,
    /// One bit for each bucket: set if it is not empty.
    occupied: [[u64; BUCKETS / 64]; LEVELS],
    links: Vec<SlotLinks>,
    due: BTreeSet<(u64, u32)>,
    len: usize,
}

impl Wheel {
    /// Creates an empty wheel that is positioned at `key`.
    pub(super) fn new(key: u64) -> Self {
        Self {
            current_tick: tick_of(key),
            heads: vec![NIL; LEVELS * BUCKETS].into(),
            occupied: [[0; BUCKETS / 64]; LEVELS],
            links: Vec::new(),
            due: BTreeSet::new(),
            len: 0,
        }
    }

    /// Returns the number of armed slots.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Arms an idle slot: it will be in `due`, as `(key, slot)`, once the wheel is advanced to
    /// `key`.
    pub(super) fn arm(&mut self, slot: u32, key: u64) {
        let index = slot as usize;
        if index >= self.links.len() {
            self.links.resize(index + 1, SlotLinks { next: NIL, prev: IDLE });
        }
        self.len += 1;
        self.place(slot, key);
    }

    /// Removes a slot from its bucket or from `due`. Does nothing for an idle slot.
    pub(super) fn disarm(&mut self, slot: u32) {
        let Some(&SlotLinks { next, prev }) = self.links.get(slot as usize) else { return };
        if prev == IDLE {
            return;
        }
        self.len -= 1;
        self.links[slot as usize] = SlotLinks { next: NIL, prev: IDLE };
        if prev & DUE != 0 {
            self.due.remove(&(u64::from(prev & !DUE) << 32 | u64::from(next), slot));
            return;
        }
        if prev & FIRST != 0 {
            let bucket = (prev & !FIRST) as usize;
            self.heads[bucket] = next;
            if next == NIL {
                self.occupied[bucket / BUCKETS][bucket % BUCKETS / 64] &= !(1 << (bucket % 64));
            }
        } else {
            self.links[prev as usize].next = next;
        }
        if next != NIL {
            self.links[next as usize].prev = prev;
        }
    }

    /// Moves an armed slot to another key.
    pub(super) fn rearm(&mut self, slot: u32, key: u64) {
        self.disarm(slot);
        self.arm(slot, key);
    }

    /// Advances to `key`, and moves every slot whose key is at or below it to `due`. `key_of`
    /// returns a slot's current key; a slot that was renewed moves to its new bucket instead.
    /// Returns the number of those slots. The wheel never moves backwards.
    pub(super) fn advance(&mut self, key: u64, key_of: impl Fn(u32) -> u64) -> u64 {
        let (reached, rearmed) = self.take_until(key, key_of);
        for (key, slot) in reached {
            self.arm(slot, key);
        }
        rearmed
    }

    /// As [`Self::advance`], but disarms the slots that it reaches, and also returns them in order
    /// of (key, slot).
    pub(super) fn take_until(
        &mut self,
        key: u64,
        key_of: impl Fn(u32) -> u64,
    ) -> (Vec<(u64, u32)>, u64) {
        let target_tick = tick_of(key);
        let mut reached = Vec::new();
        let mut rearmed = 0;
        while let Some((level, bucket, start)) = self.first_bucket_from(0, 0) {
            if start > target_tick {
                break;
            }
            self.current_tick = start;
            let sorted = reached.len();
            let shift = level as u32 * DIGIT_BITS;
            let mut slot = std::mem::replace(&mut self.heads[level * BUCKETS + bucket], NIL);
            self.occupied[level][bucket / 64] &= !(1 << (bucket % 64));
            while slot != NIL {
                let next = self.links[slot as usize].next;
                let key = key_of(slot);
                rearmed += u64::from(tick_of(key) >> shift != start >> shift);
                if tick_of(key) <= start {
                    self.links[slot as usize] = SlotLinks { next: NIL, prev: IDLE };
                    reached.push((key, slot));
                } else {
                    self.place(slot, key);
                }
                slot = next;
            }
            reached[sorted..].sort_unstable();
        }
        self.current_tick = self.current_tick.max(target_tick);
        self.len -= reached.len();
        (reached, rearmed)
    }

    /// Returns the first slot in `due`, with the key at which it was armed.
    pub(super) fn first_due(&self) -> Option<(u64, u32)> {
        self.due.first().copied()
    }

    /// Returns the slots in `due` whose armed key is at or below `key`, in order.
    pub(super) fn due_until(&self, key: u64) -> impl Iterator<Item = (u64, u32)> + '_ {
        self.due.range(..=(key, u32::MAX)).copied()
    }

    /// Returns a lower bound of the current keys of all slots outside `due`; `None` if there are no
    /// such slots.
    ///
    /// The bound is exact if at most `inspected_max` slots must be inspected. Otherwise it is the
    /// start of the first non-empty bucket, which is at most one bucket's width too early.
    pub(super) fn lower_bound(
        &self,
        inspected_max: usize,
        key_of: impl Fn(u32) -> u64,
    ) -> Option<u64> {
        let mut best: Option<u64> = None;
        let mut inspected = 0;
        let mut level = 0;
        let mut bucket = 0;
        while let Some((next_level, next_bucket, start)) = self.first_bucket_from(level, bucket) {
            let start_key = u64::from(start) << TICK_BITS;
            if best.is_some_and(|best| best <= start_key) {
                break;
            }
            let mut slot = self.heads[next_level * BUCKETS + next_bucket];
            while slot != NIL {
                if inspected == inspected_max {
                    return Some(best.map_or(start_key, |best| best.min(start_key)));
                }
                inspected += 1;
                let key = key_of(slot);
                best = Some(best.map_or(key, |best| best.min(key)));
                slot = self.links[slot as usize].next;
            }
            level = next_level;
            bucket = next_bucket + 1;
        }
        best
    }

    /// Panics unless every list, bit and link agrees, and no slot is armed later than `key_of`.
    pub(super) fn check_invariants(&self, key_of: impl Fn(u32) -> u64) {
        let mut bucketed = 0;
        for level in 0..LEVELS {
            for bucket in 0..BUCKETS {
                bucketed += self.check_bucket(level, bucket, &key_of);
            }
        }
        for &(key, slot) in &self.due {
            let SlotLinks { next, prev } = self.links[slot as usize];
            assert_eq!(prev & !DUE, (key >> 32) as u32, "slot {slot}: upper bits of its due key");
            assert_eq!(next, key as u32, "slot {slot}: lower bits of its due key");
            assert!(prev & DUE != 0 && prev != IDLE, "slot {slot} is due without its mark");
            assert!(
                tick_of(key) <= self.current_tick,
                "slot {slot} is due before the wheel got there"
            );
            assert!(key <= key_of(slot), "slot {slot} would be looked at too late");
        }
        assert_eq!(bucketed + self.due.len(), self.len, "slots in the wheel");
        let armed = self.links.iter().filter(|link| link.prev != IDLE).count();
        assert_eq!(armed, self.len, "slots that think they are armed");
    }

    fn check_bucket(&self, level: usize, bucket: usize, key_of: &impl Fn(u32) -> u64) -> usize {
        let head = self.heads[level * BUCKETS + bucket];
        let marked = self.occupied[level][bucket / 64] >> (bucket % 64) & 1 == 1;
        assert_eq!(marked, head != NIL, "bit of bucket {level}/{bucket}");
        let start = self.start_of(level, bucket);
        let mut length = 0;
        let mut slot = head;
        let mut expected_prev = FIRST | (level * BUCKETS + bucket) as u32;
        while slot != NIL {
            assert!(start > self.current_tick, "bucket {level}/{bucket} was passed over");
            assert!(start <= tick_of(key_of(slot)), "slot {slot} would be looked at too late");
            assert_eq!(self.links[slot as usize].prev, expected_prev, "slot {slot}: backward link");
            expected_prev = slot;
            slot = self.links[slot as usize].next;
            length += 1;
        }
        length
    }

    /// Inserts an unlinked slot into the bucket for its key, or into `due`.
    fn place(&mut self, slot: u32, key: u64) {
        let tick = tick_of(key);
        if tick <= self.current_tick {
            self.links[slot as usize] =
                SlotLinks { next: key as u32, prev: DUE | (key >> 32) as u32 };
            self.due.insert((key, slot));
            return;
        }
        let level = ((tick ^ self.current_tick).ilog2() / DIGIT_BITS) as usize;
        let bucket = (tick >> (level as u32 * DIGIT_BITS)) as usize % BUCKETS;
        let head = &mut self.heads[level * BUCKETS + bucket];
        let next = std::mem::replace(head, slot);
        if next == NIL {
            self.occupied[level][bucket / 64] |= 1 << (bucket % 64);
        } else {
            self.links[next as usize].prev = slot;
        }
        let prev = FIRST | (level * BUCKETS + bucket) as u32;
        self.links[slot as usize] = SlotLinks { next, prev };
    }

    /// Returns the level, number and first tick of the earliest non-empty bucket at or after the
    /// given one.
    fn first_bucket_from(&self, level: usize, bucket: usize) -> Option<(usize, usize, u32)> {
        let mut from = bucket;
        for level in level..LEVELS {
            for word in from / 64..BUCKETS / 64 {
                let mask = if word == from / 64 { u64::MAX << (from % 64) } else { u64::MAX };
                let bits = self.occupied[level][word] & mask;
                if bits != 0 {
                    let bucket = word * 64 + bits.trailing_zeros() as usize;
                    return Some((level, bucket, self.start_of(level, bucket)));
                }
            }
            from = 0;
        }
        None
    }

    /// First tick of a bucket.
    fn start_of(&self, level: usize, bucket: usize) -> u32 {
        let shift = level as u32 * DIGIT_BITS;
        let higher_digits = u32::MAX.checked_shl(shift + DIGIT_BITS).unwrap_or(0);
        self.current_tick & higher_digits | (bucket as u32) << shift
    }
}

const fn tick_of(key: u64) -> u32 {
    (key >> TICK_BITS) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A wheel at key 0 with slot `i` armed at `keys[i]`.
    fn armed(keys: &[u64]) -> Wheel {
        let mut wheel = Wheel::new(0);
        for (slot, &key) in keys.iter().enumerate() {
            wheel.arm(slot as u32, key);
        }
        wheel
    }

    fn key_lookup(keys: &[u64]) -> impl Fn(u32) -> u64 + '_ {
        |slot| keys[slot as usize]
    }

    /// Returns keys on both sides of every power of two.
    fn edges() -> Vec<u64> {
        let powers = (0..40).map(|power| 1_u64 << power);
        let around = powers.flat_map(|power| [power - 1, power, power + 1]);
        around.chain([(1 << 40) - 1]).filter(|&key| key > 0 && key < 1 << 40).collect()
    }

    #[test]
    fn slots_become_due_in_key_order() {
        let keys = edges();
        let mut wheel = armed(&keys);
        wheel.check_invariants(key_lookup(&keys));
        let mut order: Vec<(u64, u32)> = (0..).zip(&keys).map(|(slot, &key)| (key, slot)).collect();
        order.sort_unstable();
        for (key, slot) in order {
            let reached = wheel.first_due().map(|due| due.0);
            assert_eq!(reached.or_else(|| wheel.lower_bound(1_000, key_lookup(&keys))), Some(key));
            wheel.advance(key, key_lookup(&keys));
            assert_eq!(wheel.first_due(), Some((key, slot)));
            assert_eq!(wheel.due_until(key).next(), Some((key, slot)));
            wheel.disarm(slot);
            wheel.check_invariants(key_lookup(&keys));
        }
        assert_eq!(wheel.len(), 0);
    }

    #[test]
    fn one_long_advance_makes_all_slots_due() {
        let keys = edges();
        let mut wheel = armed(&keys);
        assert_eq!(wheel.advance((1 << 40) - 1, key_lookup(&keys)), 0);
        wheel.check_invariants(key_lookup(&keys));
        assert!(wheel.due_until(u64::MAX).is_sorted());
        assert_eq!(wheel.due_until(u64::MAX).count(), keys.len());
    }

    #[test]
    fn the_lower_bound_is_exact_within_the_inspection_limit() {
        let keys = edges();
        let mut wheel = armed(&keys);
        for from in 0..40 {
            wheel.advance(1 << from, key_lookup(&keys));
            let ahead = keys.iter().copied().filter(|&key| tick_of(key) > wheel.current_tick).min();
            assert_eq!(wheel.lower_bound(1_000, key_lookup(&keys)), ahead);
            if let Some(bound) = wheel.lower_bound(0, key_lookup(&keys)) {
                assert!(ahead.is_some_and(|ahead| bound <= ahead));
            }
        }
    }

    #[test]
    fn renewed_slots_are_rearmed_and_counted() {
        let mut keys = vec![1_000, 1_000, 90_000, 90_000];
        let mut wheel = armed(&keys);
        keys[1] = 500_000;
        keys[3] = 90_001;
        assert_eq!(wheel.advance(1_000, key_lookup(&keys)), 1);
        assert_eq!(wheel.first_due(), Some((1_000, 0)));
        assert_eq!(wheel.due_until(u64::MAX).count(), 1);
        // A slot that was renewed within its bucket is not re-armed, but is due at its new key.
        assert_eq!(wheel.advance(90_001, key_lookup(&keys)), 0);
        assert_eq!(
            wheel.due_until(u64::MAX).collect::<Vec<_>>(),
            [(1_000, 0), (90_000, 2), (90_001, 3)]
        );
        wheel.check_invariants(key_lookup(&keys));
    }

    #[test]
    fn slots_can_be_disarmed_from_any_list_position() {
        for disarm_order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [1, 0, 2]] {
            let keys = [70_000; 3];
            let mut wheel = armed(&keys);
            for slot in disarm_order {
                wheel.disarm(slot);
                wheel.check_invariants(key_lookup(&keys));
                wheel.disarm(slot);
            }
            wheel.disarm(77);
            assert_eq!((wheel.len(), wheel.lower_bound(9, key_lookup(&keys))), (0, None));
        }
    }

    #[test]
    fn a_slot_that_is_armed_in_the_past_is_due_immediately() {
        let keys = [10, 5_000];
        let mut wheel = Wheel::new(0);
        wheel.advance(4_000, key_lookup(&keys));
        wheel.arm(0, 10);
        wheel.arm(1, 5_000);
        assert_eq!(wheel.first_due(), Some((10, 0)));
        wheel.advance(20, key_lookup(&keys));
        assert_eq!(wheel.due_until(u64::MAX).count(), 1, "a wheel never goes back");
        wheel.check_invariants(key_lookup(&keys));
    }

    #[test]
    #[should_panic(expected = "looked at too late")]
    fn the_invariant_check_detects_a_decreased_deadline() {
        armed(&[70_000]).check_invariants(|_| 5_000);
    }
}
