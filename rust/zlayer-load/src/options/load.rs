//! All loads that a run can have.

use serde::Deserialize;

use super::placement::PlacementOptions;
use super::swarm::SwarmOptions;
use super::watches::WatchOptions;
use crate::error::LoadError;

/// Options of a run, by kind of load.
#[derive(Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Options {
    /// Workers of a zlayer cluster: enrol, connect, beat.
    EnrollAndRun(Box<SwarmOptions>),
    /// Placement of replicas, in the core alone.
    Placement(PlacementOptions),
    /// Workers of a zlayer cluster that watch values and nodes while these change.
    Watches(WatchOptions),
}

impl Options {
    /// Reads and checks the document.
    ///
    /// # Errors
    /// [`LoadError::Options`] that names the field.
    pub fn from_json(json: &[u8]) -> Result<Self, LoadError> {
        let options: Self =
            serde_json::from_slice(json).map_err(|error| LoadError::Options(error.to_string()))?;
        match &options {
            Self::EnrollAndRun(swarm) => swarm.check()?,
            Self::Placement(placement) => placement.check()?,
            Self::Watches(watches) => watches.check()?,
        }
        Ok(options)
    }
}
