//! The state machine's shared part: applies committed entries and copies the state for snapshots.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use zlayer_core::command::Outcome;
use zlayer_core::feature_level::LevelRange;
use zlayer_core::state::State;

use crate::replicated::byte_codec::{ENTRY_HEADER, payload_len};
use crate::replicated::planted::{PlantedRaftBug, RaftBug};
use crate::replicated::storage::snapshot_contents::{AppliedMeta, SnapshotContents};
use crate::replicated::storage::snapshot_store::SnapshotStore;
use crate::replicated::types::{LogEntry, Payload, StoredMembership};
use crate::snapshot_throttle::pause;
use crate::spoken_levels::check_command_is_supported;
use crate::state_view::StateView;

/// A snapshot starts at the latest when `1 / KEPT_SHARES` of the log's memory limit has been
/// applied. Memory must hold the entries of two snapshots, those that arrive while one is saved,
/// and as many again in reserve.
const KEPT_SHARES: u64 = 4;

/// A copy of the applied state, to be saved as a snapshot.
pub(crate) struct StateCopy {
    pub(super) applied: AppliedMeta,
    state: State,
}

impl StateCopy {
    /// Saves the copy durably. Blocks.
    pub(crate) fn save(&self, state_machine: &StateMachineCore) -> io::Result<()> {
        let pace = |took| state_machine.pace(took);
        let saved = state_machine.snapshot_store.save_state(&self.applied, &self.state, &pace);
        saved.map_err(|error| io::Error::other(error.to_string()))
    }

    pub(crate) fn index(&self) -> u64 {
        self.applied.last.map_or(0, |last| last.index)
    }
}

/// Approximate size of a small job in a snapshot, in bytes.
const SERVICE_BYTES: u64 = 1_500;

/// Minimum number of removed services and jobs that triggers a snapshot.
const REMOVALS_MIN: u64 = 1_000;

fn is_half_gone(removed: u64, snapshot_bytes: impl FnOnce() -> u64) -> bool {
    removed >= REMOVALS_MIN && 2 * removed * SERVICE_BYTES >= snapshot_bytes()
}

/// The shared part of the state machine: the state, and the bookkeeping for applying and snapshots.
pub(crate) struct StateMachineCore {
    pub(super) cluster_id: String,
    pub(crate) view: Arc<StateView>,
    pub(crate) revision: watch::Sender<u64>,
    pub(crate) last_index: AtomicU64,
    /// Why applying failed: it panicked, or an entry can't be read. The state can't be trusted then.
    pub(crate) failed: OnceLock<String>,
    pub(crate) snapshot_store: Arc<SnapshotStore>,
    applied: Mutex<AppliedMeta>,
    planted: PlantedRaftBug,
    /// Feature levels that this server supports.
    levels: LevelRange,
    /// Bytes applied since the last snapshot was begun.
    unsaved_bytes: AtomicU64,
    /// Peak number of services and jobs since the last snapshot was begun.
    services_peak: AtomicU64,
    /// Bytes after which a snapshot is begun.
    snapshot_bytes: u64,
    /// Upper bound of the snapshot threshold in bytes, however large snapshots are.
    threshold_max: u64,
    is_saving: AtomicBool,
    copies: Mutex<Option<SyncSender<StateCopy>>>,
}

impl StateMachineCore {
    /// Creates the state machine. Also returns the receiver of state copies, each to be saved as a
    /// snapshot.
    pub(crate) fn new(
        contents: SnapshotContents,
        snapshot_store: Arc<SnapshotStore>,
        (snapshot_bytes, log_bytes_max): (u64, u64),
        planted: PlantedRaftBug,
        levels: LevelRange,
    ) -> (Self, Receiver<StateCopy>) {
        let SnapshotContents { applied, state } = contents;
        let (copies, to_save) = sync_channel(1);
        let state_machine = Self {
            cluster_id: state.cluster_id().to_owned(),
            revision: watch::channel(state.revision()).0,
            last_index: AtomicU64::new(applied.last.map_or(0, |last| last.index)),
            view: Arc::new(StateView::new(state)),
            failed: OnceLock::new(),
            snapshot_store,
            applied: Mutex::new(applied),
            planted,
            levels,
            unsaved_bytes: AtomicU64::new(0),
            services_peak: AtomicU64::new(0),
            snapshot_bytes,
            threshold_max: log_bytes_max / KEPT_SHARES,
            is_saving: AtomicBool::new(false),
            copies: Mutex::new(Some(copies)),
        };
        (state_machine, to_save)
    }

    pub(crate) fn applied(&self) -> MutexGuard<'_, AppliedMeta> {
        self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the server was a member once and was removed.
    pub(crate) fn is_retired(&self, id: u64) -> bool {
        self.applied().retired.contains(&id)
    }

    pub(super) fn apply(&self, entry: &LogEntry) -> Result<Outcome, String> {
        let index = entry.log_id.index;
        let mut migrates = false;
        let outcome = match &entry.payload {
            Payload::Blank => Outcome::Done,
            Payload::Normal(command) => {
                let command = command.take()?;
                // The command's own level was checked on arrival. The level that it raises the cluster to depends on
                // the state.
                if command.command.raises_to().is_some() {
                    let levels = self.levels;
                    self.view.with_state(|state| {
                        check_command_is_supported(levels, state, &command.command)
                    })?;
                }
                migrates = self.view.is_migrated_by(&command.command);
                let (outcome, revision) = self.view.apply(index, &command);
                self.publish_revision(revision);
                outcome
            }
            Payload::Membership(membership) => {
                let mut applied = self.applied();
                let removed: Vec<u64> = applied
                    .members
                    .nodes()
                    .map(|(id, _)| *id)
                    .filter(|id| membership.get_node(id).is_none())
                    .collect();
                applied.retired.extend(removed);
                applied.members = StoredMembership::new(Some(entry.log_id), membership.clone());
                Outcome::Done
            }
        };
        self.applied().last = Some(entry.log_id);
        self.last_index.store(index, Ordering::Release);
        let bytes = (payload_len(entry) + ENTRY_HEADER) as u64;
        let unsaved = self.unsaved_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if migrates || unsaved >= self.threshold() || self.has_shrunk() {
            self.begin_snapshot();
        }
        Ok(outcome)
    }

    /// Returns whether so many services and jobs were removed that a snapshot would be about half as long as the last
    /// one. A snapshot is then cheap, and allows purging the log that was kept for the larger state.
    fn has_shrunk(&self) -> bool {
        let count = self.view.with_state(State::service_count) as u64;
        let removed = self.services_peak.fetch_max(count, Ordering::Relaxed).saturating_sub(count);
        is_half_gone(removed, || self.snapshot_store.newest().map_or(0, |newest| newest.bytes))
    }

    /// Returns the number of applied bytes that triggers a snapshot. Large snapshots are taken less
    /// often, so that they make up at most half of all disk writes, unless the in-memory log would
    /// then grow too large.
    fn threshold(&self) -> u64 {
        let newest = self.snapshot_store.newest().map_or(0, |newest| newest.bytes);
        self.snapshot_bytes.max((2 * newest).min(self.threshold_max))
    }

    fn publish_revision(&self, revision: u64) {
        self.revision.send_if_modified(|newest| {
            let is_newer = revision > *newest;
            *newest = revision;
            is_newer
        });
    }

    /// Passes a copy of the state to the snapshot thread, unless the previous copy is still being
    /// saved.
    fn begin_snapshot(&self) {
        if self.is_saving.swap(true, Ordering::AcqRel) {
            return;
        }
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        self.services_peak.store(0, Ordering::Relaxed);
        let copy = self.copy();
        let copies = self.copies();
        if copies.as_ref().is_none_or(|copies| copies.try_send(copy).is_err()) {
            self.end_snapshot();
        }
    }

    /// Returns whether a snapshot is being saved, or saved again after it failed.
    pub(crate) fn is_saving(&self) -> bool {
        self.is_saving.load(Ordering::Acquire)
    }

    /// Ends a snapshot, whether it was saved or not.
    pub(crate) fn end_snapshot(&self) {
        self.is_saving.store(false, Ordering::Release);
    }

    /// Pauses between two chunks of a snapshot that is being saved or read, given the time that the last chunk took.
    /// This leaves the disk to the log, unless so much was applied meanwhile that the next snapshot is due.
    ///
    /// # Errors
    /// If the state machine was closed, so that the snapshot is no longer needed.
    pub(super) fn pace(&self, took: Duration) -> io::Result<()> {
        if self.is_closed() {
            return Err(io::Error::other("the log is being closed"));
        }
        let unsaved = self.unsaved_bytes.load(Ordering::Relaxed);
        std::thread::sleep(pause(took, unsaved, self.threshold()));
        Ok(())
    }

    /// Returns whether the state machine was closed.
    pub(super) fn is_closed(&self) -> bool {
        self.copies().is_none()
    }

    fn copies(&self) -> MutexGuard<'_, Option<SyncSender<StateCopy>>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the channel of copies, so that the snapshot thread ends.
    pub(crate) fn close(&self) {
        *self.copies() = None;
    }

    /// Copies the state. Only the applying task may call this, so that the state and its metadata are consistent.
    pub(super) fn copy(&self) -> StateCopy {
        let mut applied = self.applied().clone();
        if self.planted.has(RaftBug::SnapshotWithoutMembers) {
            applied.members = StoredMembership::default();
        }
        StateCopy { applied, state: self.view.with_state(State::copy_to_save) }
    }

    /// Replaces the applied state by a snapshot.
    pub(super) fn replace(&self, SnapshotContents { applied, state }: SnapshotContents) {
        let revision = state.revision();
        let index = applied.last.map_or(0, |last| last.index);
        self.view.replace(state);
        *self.applied() = applied;
        self.last_index.store(index, Ordering::Release);
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        self.publish_revision(revision);
    }
}

#[cfg(test)]
mod tests {
    use super::is_half_gone;

    #[test]
    fn removals_trigger_a_snapshot_only_if_they_are_many_and_half_of_the_state() {
        assert!(is_half_gone(10_000, || 30_000_000));
        assert!(!is_half_gone(9_000, || 30_000_000));
        assert!(!is_half_gone(999, || 0));
    }
}
