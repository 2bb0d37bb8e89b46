//! The range of feature levels that a version supports.

use serde::{Deserialize, Serialize};

/// Number of a feature level: a version of the data that the cluster stores and exchanges.
pub type FeatureLevel = u32;

/// Lowest level whose data this version opens, and the level of a new log.
pub const MIN: FeatureLevel = 1;

/// Lowest level at which this version serves. Servers first raise a lower level.
pub const MIN_RUNNING: FeatureLevel = 9;

/// Highest level that this version supports.
pub const MAX: FeatureLevel = 10;

/// Feature level that is assumed for a worker that does not announce one.
pub const UNANNOUNCED_WORKER: FeatureLevel = 3;

/// The feature levels that a server supports, both ends included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct LevelRange {
    /// Lowest level.
    pub min: FeatureLevel,
    /// Highest level.
    pub max: FeatureLevel,
}

impl LevelRange {
    /// Levels whose data this version opens.
    pub const OWN: Self = Self { min: MIN, max: MAX };

    /// Levels of a server that has not announced any: the first one.
    pub const UNANNOUNCED: Self = Self { min: 1, max: 1 };

    /// Return whether the range includes `level`.
    pub fn contains(self, level: FeatureLevel) -> bool {
        (self.min..=self.max).contains(&level)
    }

    /// Return whether the range is non-empty and starts at 1 or above.
    pub fn is_valid(self) -> bool {
        1 <= self.min && self.min <= self.max
    }
}

impl Default for LevelRange {
    fn default() -> Self {
        Self::UNANNOUNCED
    }
}

impl std::fmt::Display for LevelRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.min == self.max {
            write!(f, "level {}", self.min)
        } else {
            write!(f, "levels {} to {}", self.min, self.max)
        }
    }
}
