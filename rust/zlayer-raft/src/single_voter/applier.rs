//! Applies durable entries: updates the state, responds to the proposers, and starts snapshots.
//!
//! Runs on the thread that has synced the entry, one entry after another. A panic here ends the log with an error that names it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use zlayer_core::command::{Entry, Outcome};
use zlayer_core::state::State;

use crate::error::ProposeError;
use crate::snapshot_throttle::pause;
use crate::state_view::StateView;

/// Overhead of an entry in the log, in bytes: its length field, and a share of its batch's header.
const ENTRY_OVERHEAD: u64 = 32;

/// The log may grow by `1 / SNAPSHOT_SHARES` of the last snapshot before the next. Replaying that
/// much takes about as long as loading the snapshot, and guests wait for both when they take over.
const SNAPSHOT_SHARES: u64 = 4;

/// The applied state of a log, with the bookkeeping for snapshots.
pub(crate) struct Applier {
    pub(crate) state: Arc<StateView>,
    pub(crate) revision: watch::Sender<u64>,
    pub(crate) last_index: AtomicU64,
    /// Why applying failed; set when it panicked, since the state can't be trusted then.
    pub(crate) failed: OnceLock<String>,
    snapshot_bytes: u64,
    /// Size of the last snapshot.
    pub(crate) saved_bytes: AtomicU64,
    /// Bytes applied since the last snapshot was begun.
    unsaved_bytes: AtomicU64,
    /// Whether a snapshot is being saved. Cleared by the snapshot thread.
    is_saving: AtomicBool,
    /// Copies of the state for the snapshot thread; `None` once the applier was closed.
    copies: Mutex<Option<SyncSender<State>>>,
}

impl Applier {
    /// Creates the applier. Also returns the receiver of state copies, each to be saved as a
    /// snapshot.
    pub(crate) fn new(
        state: State,
        last_index: u64,
        saved_bytes: u64,
        unsaved_bytes: u64,
        snapshot_bytes: u64,
    ) -> (Self, Receiver<State>) {
        let (revision, _) = watch::channel(state.revision());
        let (copies, to_save) = sync_channel(1);
        let applier = Self {
            state: Arc::new(StateView::new(state)),
            revision,
            last_index: AtomicU64::new(last_index),
            failed: OnceLock::new(),
            snapshot_bytes,
            saved_bytes: AtomicU64::new(saved_bytes),
            unsaved_bytes: AtomicU64::new(unsaved_bytes),
            is_saving: AtomicBool::new(false),
            copies: Mutex::new(Some(copies)),
        };
        (applier, to_save)
    }

    /// Applies a durable entry, whose record had `bytes` bytes, and calls `answer` with the outcome.
    ///
    /// # Panics
    /// If applying panics. The failure is recorded and reported to the proposer first, and the panic stops the log.
    pub(crate) fn apply_and_answer(
        &self,
        index: u64,
        entry: &Entry,
        bytes: u64,
        answer: impl FnOnce(Result<Outcome, ProposeError>),
    ) {
        match catch_unwind(AssertUnwindSafe(|| self.apply(index, entry, bytes))) {
            Ok(outcome) => answer(Ok(outcome)),
            Err(panic) => {
                let error = self.failed.get_or_init(|| format!("applying entry {index} panicked"));
                answer(Err(ProposeError::stopped(error)));
                resume_unwind(panic);
            }
        }
    }

    fn apply(&self, index: u64, entry: &Entry, bytes: u64) -> Outcome {
        let migrates = self.state.is_migrated_by(&entry.command);
        let (outcome, revision) = self.state.apply(index, entry);
        self.last_index.store(index, Ordering::Release);
        self.revision.send_if_modified(|newest| {
            let is_newer = revision > *newest;
            *newest = revision;
            is_newer
        });
        let unsaved = self.unsaved_bytes.fetch_add(bytes + ENTRY_OVERHEAD, Ordering::Relaxed);
        if migrates || unsaved + bytes >= self.threshold() {
            self.begin_snapshot();
        }
        outcome
    }

    /// Returns the bytes of log after which the next snapshot is due.
    fn threshold(&self) -> u64 {
        self.snapshot_bytes.max(self.saved_bytes.load(Ordering::Relaxed) / SNAPSHOT_SHARES)
    }

    /// Passes a copy of the state to the snapshot thread, unless the previous copy is still being
    /// saved. The copy shares its records, so it takes milliseconds, while saving takes a second.
    fn begin_snapshot(&self) {
        if self.is_saving.swap(true, Ordering::AcqRel) {
            return;
        }
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        let copy = self.state.with_state(State::copy_to_save);
        let sent = self.copies().as_ref().is_some_and(|copies| copies.try_send(copy).is_ok());
        if !sent {
            self.end_snapshot();
        }
    }

    /// Returns whether a snapshot is being saved.
    pub(crate) fn is_saving(&self) -> bool {
        self.is_saving.load(Ordering::Acquire)
    }

    /// Pauses between two chunks of a snapshot, given the time that the last chunk took. This leaves the disk to the
    /// log.
    ///
    /// A closed applier finishes its snapshot without pauses. Otherwise a folder that only short programs open would
    /// never get one, and its log would grow without a limit.
    pub(crate) fn pace(&self, took: Duration) {
        if self.copies().is_some() {
            let unsaved = self.unsaved_bytes.load(Ordering::Relaxed);
            std::thread::sleep(pause(took, unsaved, self.threshold()));
        }
    }

    /// Ends a snapshot, whether it was saved or not.
    pub(crate) fn end_snapshot(&self) {
        self.is_saving.store(false, Ordering::Release);
    }

    /// Closes the channel of copies, so that the snapshot thread ends after the snapshot that it has begun.
    pub(crate) fn close(&self) {
        *self.copies() = None;
    }

    fn copies(&self) -> MutexGuard<'_, Option<SyncSender<State>>> {
        self.copies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
