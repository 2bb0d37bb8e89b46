//! Named volumes on machines whose disks are lost, under an operator who removes, prunes, enrols again, moves, imports, backs up
//! and restores. Moves and imports are cut or stall at any step.
//!
//! Invariants, judged by what is really on the disks:
//!
//! * `own_data`: a replica starts only on what its slot wrote last, or on what a command has put in its place.
//! * `last_copy`: nothing deletes the last copy of that, but a command that names the volume.
//! * `one_node`: all replicas with a shared volume are on its node.
//! * `removal`: a node with volumes is removed only by force.
//! * `told`: a service with a slot that waits for its data is not well, and its reason names a volume.
//! * `progress`: once the faults end, the operator's verbs get every slot running.
//!
//! `machine` follows `zlayer_native/replicas/storage/volumes.py`, and `transfer` follows `api/operations/volume_transfers.py`.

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

/// A cluster with one service that has named volumes; with every fourth seed, with two services that share one.
pub struct VolumeWorld {
    seed: u64,
    bug: Option<VolumeBug>,
}

impl VolumeWorld {
    /// Make the world of a seed.
    pub fn new(seed: u64) -> Self {
        Self { seed, bug: None }
    }

    /// Plant a bug. Those of the core need the feature `planted-bugs`.
    #[must_use]
    pub fn with_bug(self, bug: VolumeBug) -> Self {
        Self { bug: Some(bug), ..self }
    }

    /// Run the world to its end.
    ///
    /// # Errors
    /// The first invariant that is broken, with what led to it.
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
