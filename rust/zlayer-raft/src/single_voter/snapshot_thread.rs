//! The background thread that saves snapshots.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::Receiver;
use std::thread::{Builder, JoinHandle};

use zlayer_core::state::State;
use zlayer_wal::{Snapshots, Wal};

use crate::codec::write_snapshot;
use crate::single_voter::applier::Applier;

/// Counters of snapshots.
#[derive(Debug, Default)]
pub(crate) struct SnapshotCounts {
    pub(crate) saved: AtomicU64,
    pub(crate) failed: AtomicU64,
}

/// The state of the snapshot thread.
pub(crate) struct SnapshotThread {
    pub(crate) term: u64,
    pub(crate) snapshots: Snapshots,
    pub(crate) wal: Arc<Wal>,
    pub(crate) applier: Arc<Applier>,
    pub(crate) counts: Arc<SnapshotCounts>,
}

impl SnapshotThread {
    /// Starts the thread, which runs until the applier is closed.
    pub(crate) fn start(self, copies: Receiver<State>) -> io::Result<JoinHandle<()>> {
        Builder::new().name("zlayer-snapshot".into()).spawn(move || {
            while let Ok(state) = copies.recv() {
                self.save(&state);
                self.applier.end_snapshot();
            }
        })
    }

    /// Saves a snapshot, then purges the log that is no longer needed. A failure leaves the log and the older snapshots
    /// as they are; the next snapshot is tried after the next `snapshot_bytes` of log.
    fn save(&self, state: &State) {
        let index = state.entry_index();
        let pace = |took| {
            self.applier.pace(took);
            Ok(())
        };
        let saved = self.snapshots.save_with(index, &pace, |writer| {
            write_snapshot(writer, self.term, state).map_err(io::Error::other)
        });
        match saved {
            Ok(saved) => {
                self.counts.saved.fetch_add(1, Ordering::Relaxed);
                self.applier.saved_bytes.store(saved.bytes, Ordering::Relaxed);
                for complaint in &saved.warnings {
                    tracing::warn!(
                        complaint,
                        "an older snapshot is unusable or could not be removed"
                    );
                }
                self.wal.purge(saved.purge_to);
                tracing::info!(index, "snapshot saved");
            }
            Err(error) => {
                self.counts.failed.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(index, %error, "saving a snapshot failed; the log keeps growing");
            }
        }
    }
}
