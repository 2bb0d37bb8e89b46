//! Changes of lanes that have not been sent to watchers yet.

use std::collections::BTreeSet;

/// Lanes that have changed, and when watchers are told.
#[derive(Debug, Default)]
pub(super) struct LaneChanges {
    pub(super) names: BTreeSet<String>,
    pub(super) due: Option<u64>,
}
