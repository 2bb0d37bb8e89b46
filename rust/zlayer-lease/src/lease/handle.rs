//! Handles of leases.

/// Upper limit of a table's capacity.
///
/// The timing wheel uses the top two bits of a slot number as flags.
pub const LEASES_MAX: u32 = 1 << 30;

/// Identifies a lease by its slot in the table and that slot's generation.
///
/// A generation has 24 bits and skips 0, so the handle 0 is never valid. It wraps after 16,777,215
/// leases in one slot, and a handle of exactly that age would match again. Free slots are reused in
/// FIFO order to make that rare.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseHandle {
    slot: u32,
    generation: u32,
}

impl LeaseHandle {
    pub(crate) const fn new(slot: u32, generation: u32) -> Self {
        Self { slot, generation }
    }

    /// Returns the slot. Slots are dense, start at 0, and are reused after their lease ends.
    #[must_use]
    pub const fn slot(self) -> u32 {
        self.slot
    }

    /// Returns the generation, which changes each time the slot is reused.
    #[must_use]
    pub const fn generation(self) -> u32 {
        self.generation
    }

    /// Returns `generation << 32 | slot`, the handle's representation in Python.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        (self.generation as u64) << 32 | self.slot as u64
    }

    /// The inverse of [`Self::as_u64`]. Any number is accepted; an invalid one gives a stale
    /// handle.
    #[must_use]
    pub const fn from_u64(handle: u64) -> Self {
        Self { slot: handle as u32, generation: (handle >> 32) as u32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_handle_round_trips_through_u64() {
        let handle = LeaseHandle::new(7, 3);
        assert_eq!(handle.as_u64(), 3 << 32 | 7);
        assert_eq!(LeaseHandle::from_u64(handle.as_u64()), handle);
        assert_eq!((handle.slot(), handle.generation()), (7, 3));
    }
}
