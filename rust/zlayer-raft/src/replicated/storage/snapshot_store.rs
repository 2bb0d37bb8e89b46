//! The snapshots on a server's disk, and handles of snapshots for openraft.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use zlayer_core::state::State;
use zlayer_wal::{Pace, Saved, SnapshotReader, Snapshots, WalError};

use crate::replicated::planted::{PlantedRaftBug, RaftBug};
use crate::replicated::storage::snapshot_contents::{self, AppliedMeta, SnapshotContents};
use crate::replicated::types::SnapshotMeta;

/// The snapshots on this disk.
pub(crate) struct SnapshotStore {
    snapshots: Snapshots,
    /// Serialises the writing of snapshots. It is separate from `newest`, which is read for every applied entry.
    saving: Mutex<()>,
    newest: Mutex<Option<StoredSnapshot>>,
    planted: PlantedRaftBug,
    pub(crate) saved: AtomicU64,
    pub(crate) failed: AtomicU64,
}

/// A snapshot that is on the disk.
#[derive(Debug, Clone)]
pub(crate) struct StoredSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) index: u64,
    pub(crate) bytes: u64,
    /// Entries up to this index are covered by two snapshots.
    pub(crate) purge_to: u64,
}

impl SnapshotStore {
    pub(crate) fn new(
        snapshots: Snapshots,
        newest: Option<StoredSnapshot>,
        planted: PlantedRaftBug,
    ) -> Self {
        Self {
            snapshots,
            saving: Mutex::default(),
            newest: Mutex::new(newest),
            planted,
            saved: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<StoredSnapshot>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn newest(&self) -> Option<StoredSnapshot> {
        self.lock().clone()
    }

    /// Saves a snapshot of a state durably. Blocks; otherwise as [`SnapshotStore::save`].
    pub(crate) fn save_state(
        &self,
        applied: &AppliedMeta,
        state: &State,
        pace: &Pace<'_>,
    ) -> Result<(), WalError> {
        self.save(applied.meta(), pace, |writer| {
            snapshot_contents::write(writer, applied, state).map_err(io::Error::other)
        })
    }

    /// Saves a snapshot durably, blocking until done. `write` produces the body, and `pace` is called between chunks.
    /// An existing newer snapshot remains the newest.
    pub(crate) fn save(
        &self,
        meta: SnapshotMeta,
        pace: &Pace<'_>,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), WalError> {
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let _saving = self.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let mut purge_to = index;
        let mut length = 0;
        if !self.planted.has(RaftBug::SnapshotNotSaved) {
            (purge_to, length) = match self.snapshots.save_with(index, pace, write) {
                Ok(Saved { bytes, purge_to, warnings }) => {
                    for complaint in warnings {
                        tracing::warn!(
                            complaint,
                            "an older snapshot is unusable or could not be removed"
                        );
                    }
                    (purge_to, bytes)
                }
                Err(error) => {
                    self.failed.fetch_add(1, Ordering::Relaxed);
                    return Err(error);
                }
            };
        }
        if self.planted.has(RaftBug::PurgeToNewest) {
            purge_to = index;
        }
        self.saved.fetch_add(1, Ordering::Relaxed);
        let mut newest = self.lock();
        if newest.as_ref().is_none_or(|newest| newest.index <= index) {
            *newest = Some(StoredSnapshot { meta, index, bytes: length, purge_to });
        }
        Ok(())
    }
}

/// A snapshot that was received from a peer.
pub(crate) struct ReceivedSnapshot {
    body: Bytes,
    /// The decoded contents, until they are installed.
    contents: Mutex<Option<SnapshotContents>>,
}

/// The bytes of a snapshot, or their place on the disk.
#[derive(Clone)]
pub(crate) enum SnapshotHandle {
    /// On this disk.
    OnDisk { snapshot_store: Arc<SnapshotStore>, index: u64 },
    /// Received from a peer, and checked.
    Received(Arc<ReceivedSnapshot>),
}

impl SnapshotHandle {
    /// Returns the handle of a snapshot that was received and decoded.
    pub(crate) fn received(body: Bytes, contents: SnapshotContents) -> Self {
        Self::Received(Arc::new(ReceivedSnapshot { body, contents: Mutex::new(Some(contents)) }))
    }

    /// Reads and decodes the snapshot, unless that was done when it was received. Blocks.
    pub(crate) fn take(&self, cluster_id: &str) -> io::Result<(Bytes, SnapshotContents)> {
        let (body, decoded) = match self {
            Self::OnDisk { snapshot_store, index } => {
                (snapshot_store.snapshots.load(*index).map_err(io::Error::other)?.into(), None)
            }
            Self::Received(received) => {
                let mut contents = received.contents.lock().unwrap_or_else(PoisonError::into_inner);
                (received.body.clone(), contents.take())
            }
        };
        let contents = match decoded {
            Some(contents) => contents,
            None => snapshot_contents::decode(&body, cluster_id).map_err(io::Error::other)?,
        };
        Ok((body, contents))
    }

    /// Opens the snapshot for reading in chunks. Blocks.
    pub(crate) fn open(&self) -> io::Result<SnapshotPieces> {
        match self {
            Self::OnDisk { snapshot_store, index } => {
                let reader = snapshot_store.snapshots.open(*index).map_err(io::Error::other)?;
                Ok(SnapshotPieces::OnDisk(reader))
            }
            Self::Received(received) => Ok(SnapshotPieces::Received(received.body.clone())),
        }
    }
}

/// A snapshot that is open for reading in chunks.
pub(crate) enum SnapshotPieces {
    /// On this disk.
    OnDisk(SnapshotReader),
    /// Received from a peer.
    Received(Bytes),
}

impl SnapshotPieces {
    /// Returns the body's length in bytes, and its crc32c.
    pub(crate) fn length_and_crc(&self) -> (u64, u32) {
        match self {
            Self::OnDisk(reader) => (reader.length(), reader.crc()),
            Self::Received(bytes) => (bytes.len() as u64, crc32c::crc32c(bytes)),
        }
    }

    /// Reads `len` bytes at an offset, or fewer at the end. Blocks.
    pub(crate) fn read_at(&self, offset: u64, len: usize) -> io::Result<Bytes> {
        match self {
            Self::OnDisk(reader) => {
                reader.read_at(offset, len).map(Bytes::from).map_err(io::Error::other)
            }
            Self::Received(bytes) => {
                let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
                Ok(bytes.slice(start..start.saturating_add(len).min(bytes.len())))
            }
        }
    }
}
