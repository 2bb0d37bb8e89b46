//! The rule that keeps one project from using up a store that all projects share.
//!
//! Any project may fill a store up to its limit. Beyond the limit is a reserve. A project may grow
//! into the reserve only while its own total stays at or below the space that remains free. So a
//! project that has filled the store gets none of the reserve, and no other project gets more than
//! half of what is left.

use super::legacy_rules::LegacyRule;
use crate::command::Refusal;
use crate::level_range::FeatureLevel;

/// A store's reserve is its limit divided by this number.
const RESERVE_SHARE: usize = 4;

/// Return the most that a store with this limit can hold.
pub(super) const fn with_reserve(limit: usize) -> usize {
    limit + limit / RESERVE_SHARE
}

/// Return the most bytes that one project may keep on a disk, given the bytes that it holds there
/// and the bytes that are free.
pub const fn share_of_disk(held: u64, free: u64) -> u64 {
    let available = held.saturating_add(free);
    available - available / (RESERVE_SHARE as u64 + 1)
}

/// A store that all projects share.
#[derive(Debug, Clone, Copy)]
pub struct SharedStore {
    /// The name of the counted resource, for refusals.
    pub what: &'static str,
    /// The store's capacity without the reserve.
    pub limit: usize,
    /// The amount that all projects use together.
    pub used: usize,
}

impl SharedStore {
    /// Check that a project may add `growth` at this active level. `held` has the size of each thing that the project already
    /// has in the store, and is read only beyond the limit.
    ///
    /// # Errors
    /// [`Refusal::LimitReached`].
    pub fn admit(
        self,
        level: FeatureLevel,
        growth: usize,
        held: impl IntoIterator<Item = usize>,
    ) -> Result<(), Refusal> {
        let Self { what, limit, used } = self;
        let fits_reserve = || {
            let mut taken = [used + growth, growth].into_iter().chain(held);
            taken.try_fold(with_reserve(limit), usize::checked_sub).is_some()
        };
        let has_reserve = !LegacyRule::NoReserves.applies_at(level);
        if growth == 0 || used + growth <= limit || has_reserve && fits_reserve() {
            return Ok(());
        }
        Err(Refusal::LimitReached { what: what.into(), limit: limit as u64 })
    }
}
