//! Handles of leases.

/// Most leases that one table can hold, whatever capacity it is asked for: 2^30.
///
/// Chosen: the links of the wheel keep two bits of a slot number for themselves.
pub const LEASES_MAX: u32 = 1 << 30;

/// Handle of one lease: its slot, and which of the slot's leases it is.
///
/// A slot's generation has 24 bits and skips 0. After 16,777,215 leases in one slot it starts over,
/// and a handle of exactly that age would be taken for the present one. Vacated slots wait in a
/// queue, so that reuse is spread over all of them. A handle made from 0 is never valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseHandle {
    slot: u32,
    generation: u32,
}

impl LeaseHandle {
    pub(crate) const fn new(slot: u32, generation: u32) -> Self {
        Self { slot, generation }
    }

    /// Return the slot: dense, from 0, below the table's capacity; reused after the lease ends.
    #[must_use]
    pub const fn slot(self) -> u32 {
        self.slot
    }

    /// Return the generation: which of the slot's leases this is.
    #[must_use]
    pub const fn generation(self) -> u32 {
        self.generation
    }

    /// Return `generation << 32 | slot`, the form of a handle in other languages.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        (self.generation as u64) << 32 | self.slot as u64
    }

    /// Make a handle from [`Self::as_u64`]. Any number is accepted; one that names no lease is stale.
    #[must_use]
    pub const fn from_u64(handle: u64) -> Self {
        Self { slot: handle as u32, generation: (handle >> 32) as u32 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handles_cross_as_one_number() {
        let handle = LeaseHandle::new(7, 3);
        assert_eq!(handle.as_u64(), 3 << 32 | 7);
        assert_eq!(LeaseHandle::from_u64(handle.as_u64()), handle);
        assert_eq!((handle.slot(), handle.generation()), (7, 3));
    }
}
