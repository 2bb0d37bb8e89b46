//! Options of the placement benchmark.

use serde::Deserialize;

use crate::error::LoadError;

/// Most nodes. Chosen: those of the largest control state.
const NODES_MAX: u32 = 100_000;

/// Most repeats of a pass. Chosen.
const REPEATS_MAX: u32 = 1_000;

/// How large a fleet is placed on, and how often.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PlacementOptions {
    /// Nodes of the fleet.
    pub nodes: u32,
    /// Passes of each shape.
    pub repeats: u32,
}

impl PlacementOptions {
    pub(super) fn check(&self) -> Result<(), LoadError> {
        range("nodes", self.nodes, NODES_MAX)?;
        range("repeats", self.repeats, REPEATS_MAX)
    }
}

fn range(field: &str, value: u32, max: u32) -> Result<(), LoadError> {
    if (1..=max).contains(&value) {
        return Ok(());
    }
    Err(LoadError::Options(format!("{field}: {value} is not within 1..={max}")))
}
