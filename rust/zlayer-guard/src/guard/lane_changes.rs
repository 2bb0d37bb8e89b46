//! Changes of lanes that have not been sent to watchers yet.

use std::collections::BTreeSet;

/// The lanes that have changed, and when watchers are next notified.
#[derive(Debug, Default)]
pub(super) struct LaneChanges {
    pub(super) names: BTreeSet<String>,
    pub(super) due: Option<u64>,
}
