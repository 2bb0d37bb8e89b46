//! Assignment updates that servers send to a worker.

use super::item::Assignment;

/// Change of a node's assignments from one revision to another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// What changed since a revision.
    Delta {
        /// Revision that the worker must have before the update.
        from: u64,
        /// Revision that the worker has afterwards.
        to: u64,
        /// Replicas that are new or changed, in order of their fences.
        set: Vec<Assignment>,
        /// Fences of replicas that are no longer assigned.
        removed: Vec<u64>,
    },
    /// The complete set of assignments.
    Snapshot {
        /// Revision that the worker has afterwards.
        to: u64,
        /// All replicas, in order of their fences.
        set: Vec<Assignment>,
    },
}

impl Update {
    /// Revision that the worker has afterwards.
    pub fn to(&self) -> u64 {
        match self {
            Self::Delta { to, .. } | Self::Snapshot { to, .. } => *to,
        }
    }
}

/// An update that a worker cannot apply. The worker resumes from its current revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum UpdateError {
    /// An earlier update is missing.
    #[error("the update begins at revision {from}, but the worker is at revision {has}")]
    Gap {
        /// Revision at which the update starts.
        from: u64,
        /// The worker's current revision.
        has: u64,
    },
    /// The update is older than the worker's current revision.
    #[error("the update leads to revision {to}, but the worker is at revision {has}")]
    Old {
        /// Revision at which the update ends.
        to: u64,
        /// The worker's current revision.
        has: u64,
    },
}
