//! Simulation of named volumes on machines that lose their disks. An operator removes, prunes and
//! re-enrols nodes, moves and imports volumes, and makes and restores backups. Moves and imports
//! can be interrupted or stall at any step.
//!
//! The invariants are checked against the actual contents of the disks:
//!
//! * `own_data`: a replica starts only on the data that its slot last wrote, or on data that a
//!   command has put in its place.
//! * `last_copy`: only a command that names the volume deletes the last copy of that data.
//! * `one_node`: all replicas with a shared volume are on its node.
//! * `removal`: a node with volumes is removed only by force.
//! * `told`: a service with a slot that waits for its data is not healthy, and its reason names the
//!   command that fixes it.
//! * `progress`: once the faults end, the operator's commands get every slot running.
//!
//! `machine` follows `zlayer_native/replicas/storage/volumes.py`, and `transfer` follows
//! `api/operations/volume_transfers.py`.

mod bug;
mod cluster;
mod machine;
mod operator;
mod transfer;
mod truth;

use super::failure::ServiceFailure;
use crate::rng::{SimRng, Stream};
pub use bug::VolumeBug;
use cluster::Cluster;
pub use cluster::VolumeSummary;

/// A cluster with one service that has named volumes. Every fourth seed has two services that share
/// a volume instead.
pub struct VolumeWorld {
    seed: u64,
    bug: Option<VolumeBug>,
}

impl VolumeWorld {
    /// Create the world for a seed.
    pub fn new(seed: u64) -> Self {
        Self { seed, bug: None }
    }

    /// Plant a bug. Bugs in the core need the feature `planted-bugs`.
    #[must_use]
    pub fn with_bug(self, bug: VolumeBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// Returns the first violated invariant, with the events that led to it.
    pub fn run(self) -> Result<VolumeSummary, Box<ServiceFailure>> {
        let mut cluster = Cluster::new(
            SimRng::new(self.seed, Stream::Scenario),
            self.bug,
            self.seed.is_multiple_of(4),
        );
        match operator::run(&mut cluster) {
            Ok(()) => Ok(cluster.summary),
            Err((invariant, message)) => {
                let seed = self.seed;
                let at = cluster.now;
                let before = cluster.facts;
                Err(Box::new(ServiceFailure {
                    world: "--volumes",
                    seed,
                    invariant,
                    at,
                    message,
                    before,
                }))
            }
        }
    }
}
