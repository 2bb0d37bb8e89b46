//! Identifies outputs that no run can reference any more, so that their deletion need not wait for
//! `keep_unused`.
//!
//! An archive of outputs ends with the fence of its lane (`replicas/preparing/outputs.py`). So no
//! other lane has the same hash, and once that lane is gone, no outcome with this hash can still
//! arrive.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use zlayer_core::state::State;

/// Size of the trailer that follows the archive and contains the fence.
const TRAILER_BYTES: usize = 512;

/// The lanes that may still report an outcome.
#[derive(Default)]
pub(super) struct OpenLanes {
    present: BTreeSet<u64>,
    /// The newest fence in this server's state. A lane above it may exist without this server
    /// knowing yet.
    last_fence: u64,
}

impl OpenLanes {
    pub(super) fn from_state(state: &State) -> Self {
        let mut present = BTreeSet::new();
        for job in state.services_after("").filter(|service| service.job.is_some()) {
            present.extend(job.lanes().map(|(_, replica, _)| replica.fence));
        }
        Self { present, last_fence: state.last_fence() }
    }

    /// Whether a file contains the outputs of a lane that has ended; `None` if it is not an archive
    /// of outputs.
    pub(super) fn has_lane_ended(&self, path: &Path) -> Option<bool> {
        read_fence(path).map(|fence| fence <= self.last_fence && !self.present.contains(&fence))
    }
}

fn read_fence(path: &Path) -> Option<u64> {
    let (file, mut trailer) = (File::open(path).ok()?, [0; TRAILER_BYTES]);
    let offset = file.metadata().ok()?.len().checked_sub(TRAILER_BYTES as u64)?;
    file.read_exact_at(&mut trailer, offset).ok()?;
    let text = std::str::from_utf8(&trailer).ok()?.trim_end_matches('\0');
    text.strip_prefix("zlayer outputs of lane ")?.parse().ok()
}
