//! The engine of a cluster with one server, which needs no vote but its own.
//!
//! ```text
//! proposer's thread          log's thread                          snapshot's thread
//! stamp, encode ──> queue ──> write, sync ──> apply ──> answer
//!                                              └── copy ──────────> save, purge
//! ```
//!
//! Under a [`SyncInCaller`], the proposer's thread does the work of the log's thread if that is idle.

mod applier;
mod snapshot_thread;
#[cfg(test)]
mod tests;

use std::future::ready;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Instant;

use tokio::sync::{oneshot, watch};
use zlayer_core::command::{Command, Entry, Outcome, Refusal};
use zlayer_core::feature_level::LevelRange;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_wal::{AppendError, Latency, LogDir, LogOwner, Snapshots, Wal, WalError};

use crate::codec::{
    SingleVoterRecord, SnapshotBody, decode_record, decode_snapshot, encode_election, encode_entry,
};
use crate::control_log::{ControlLog, ProposeFuture};
use crate::environment::Environment;
use crate::error::{OpenError, ProposeError};
use crate::leadership::{LeaderId, Leadership};
use crate::log_health::{LogHealth, Role};
use crate::options::LogOptions;
use crate::single_voter::applier::Applier;
use crate::single_voter::snapshot_thread::{SnapshotCounts, SnapshotThread};
use crate::spoken_levels;
use crate::state_view::StateView;
use crate::sync_in_caller::SyncInCaller;

/// The control log of a cluster with one server. Dropping it shuts it down.
pub struct SingleVoter {
    wal: Arc<Wal>,
    applier: Arc<Applier>,
    clock: Arc<dyn Fn() -> UnixMs + Send + Sync>,
    id: LeaderId,
    leadership: watch::Sender<Leadership>,
    commit: Arc<Latency>,
    counts: Arc<SnapshotCounts>,
    saver: Mutex<Option<JoinHandle<()>>>,
    levels: LevelRange,
}

/// State that was read from the disk.
struct LoadedState {
    state: State,
    term: u64,
    /// Size of the newest snapshot.
    saved_bytes: u64,
    /// Bytes of the records that the newest snapshot does not cover.
    unsaved_bytes: u64,
}

impl SingleVoter {
    /// Opens the log on this machine, creating it if there is none, and applies its entries.
    ///
    /// # Errors
    /// [`OpenError`], naming the file and what is wrong with it. No thread is left running.
    pub fn open(options: LogOptions) -> Result<Self, OpenError> {
        Self::open_on(options, Environment::default())
    }

    /// Opens the log in an environment that the caller chooses.
    ///
    /// # Errors
    /// As [`SingleVoter::open`].
    pub fn open_on(options: LogOptions, environment: Environment) -> Result<Self, OpenError> {
        let LogOptions { dir, cluster_id, node_id, snapshot_bytes } = options;
        let owner = LogOwner { cluster_id: cluster_id.clone(), node_id };
        let dir = LogDir::open(environment.fs, dir, owner)?;
        let snapshots = dir.snapshots();
        let levels = environment.levels;
        let mut loaded = load_snapshot(&snapshots, cluster_id, levels)?;
        let wal =
            dir.recover(environment.limits, loaded.state.entry_index(), &mut |index, bytes| {
                loaded.replay(index, bytes, levels)
            })?;
        let term = loaded.term + 1;
        let index = elect(&wal, term)?;
        let LoadedState { state, saved_bytes, unsaved_bytes, .. } = loaded;
        let (applier, copies) =
            Applier::new(state, index, saved_bytes, unsaved_bytes, snapshot_bytes);
        let wal = Arc::new(wal);
        let applier = Arc::new(applier);
        let counts = Arc::new(SnapshotCounts::default());
        let saver = SnapshotThread {
            term,
            snapshots,
            wal: Arc::clone(&wal),
            applier: Arc::clone(&applier),
            counts: Arc::clone(&counts),
        };
        let saver = saver.start(copies).map_err(OpenError::Thread)?;
        tracing::info!(term, index, "the control log is open");
        let id = LeaderId { term, node: node_id };
        let leads = Leadership { term, leader: Some(node_id), own: Some(id) };
        Ok(Self {
            wal,
            applier,
            clock: environment.clock,
            id,
            leadership: watch::channel(leads).0,
            commit: Arc::default(),
            counts,
            saver: Mutex::new(Some(saver)),
            levels: environment.levels,
        })
    }

    /// Returns why the log stopped, if it did.
    fn failure(&self) -> Option<String> {
        let applying = self.applier.failed.get().cloned();
        applying.or_else(|| self.wal.failure().map(|error| error.to_string()))
    }
}

fn load_snapshot(
    snapshots: &Snapshots,
    cluster_id: String,
    levels: LevelRange,
) -> Result<LoadedState, OpenError> {
    let Some(snapshot) = snapshots.newest()? else {
        let state = State::new(cluster_id);
        return Ok(LoadedState { state, term: 0, saved_bytes: 0, unsaved_bytes: 0 });
    };
    for damaged in &snapshot.damaged {
        tracing::warn!(
            damaged,
            "a snapshot is damaged; using the previous snapshot and the log instead"
        );
    }
    let index = snapshot.index;
    let unreadable = |reason| OpenError::Snapshot { index, why: reason };
    let SnapshotBody { term, state } = decode_snapshot(&snapshot.body).map_err(unreadable)?;
    if state.entry_index() != index || state.cluster_id() != cluster_id {
        return Err(unreadable("it has the state of a different log index or cluster".into()));
    }
    spoken_levels::check_state(levels, &state).map_err(unreadable)?;
    Ok(LoadedState { state, term, saved_bytes: snapshot.body.len() as u64, unsaved_bytes: 0 })
}

impl LoadedState {
    fn replay(&mut self, index: u64, bytes: &[u8], levels: LevelRange) -> Result<(), String> {
        match decode_record(bytes)? {
            SingleVoterRecord::Entry(entry) => {
                spoken_levels::check_command_is_supported(levels, &self.state, &entry.command)?;
                self.state.apply(index, &entry);
            }
            SingleVoterRecord::Elected { term } => self.term = self.term.max(term),
        }
        self.unsaved_bytes += bytes.len() as u64;
        Ok(())
    }
}

/// Durably begins a new term; a single voter needs no election. Returns the index of the record.
fn elect(wal: &Wal, term: u64) -> Result<u64, OpenError> {
    let (elected, result) = mpsc::channel();
    let record = encode_election(term).map_err(|reason| OpenError::Record { why: reason })?;
    let appended = wal.append(record, move |result| {
        // The receiver below waits for this result, so the send does not fail.
        let _ = elected.send(result);
    });
    let failure = || wal.failure().unwrap_or(WalError::ShutDown);
    appended.map_err(|_| failure())?;
    Ok(result.recv().map_err(|_| failure())??)
}

fn answered<T: Send + 'static>(result: Result<T, ProposeError>) -> ProposeFuture<T> {
    Box::pin(ready(result))
}

/// Returns the outcome of a command that does not enter the log.
fn refused(reason: String) -> ProposeFuture<Outcome> {
    let field = "command".into();
    answered(Ok(Outcome::Refused { refusal: Refusal::Invalid { field, why: reason } }))
}

impl ControlLog for SingleVoter {
    fn propose(&self, command: Command) -> ProposeFuture<Outcome> {
        let view = &self.applier.state;
        if let Some(refusal) = spoken_levels::refuse(self.levels, self.id.node, view, &command) {
            return answered(Ok(Outcome::Refused { refusal }));
        }
        let entry = Entry { stamp_ms: (self.clock)(), command };
        let record = match encode_entry(&entry) {
            Ok(record) => record,
            Err(reason) => return refused(reason),
        };
        let bytes = record.len() as u64;
        let (answer, outcome) = oneshot::channel();
        let began = Instant::now();
        let commit = Arc::clone(&self.commit);
        let applier = Arc::clone(&self.applier);
        let done = move |result: Result<u64, WalError>| {
            // The proposer may have gone; the command is committed regardless.
            let answer = |result| {
                commit.add(began.elapsed());
                drop(answer.send(result));
            };
            match result {
                Ok(index) => applier.apply_and_answer(index, &entry, bytes, answer),
                Err(error) => answer(Err(ProposeError::stopped(&error))),
            }
        };
        let appended = if SyncInCaller::take() {
            self.wal.append_in_caller(record, done)
        } else {
            self.wal.append(record, done)
        };
        match appended {
            Ok(()) => Box::pin(async {
                let lost = |_| Err(ProposeError::stopped(&"nobody answered"));
                outcome.await.unwrap_or_else(lost)
            }),
            Err(AppendError::Overloaded { .. }) => answered(Err(ProposeError::Overloaded)),
            Err(AppendError::Stopped(error)) => answered(Err(ProposeError::stopped(&error))),
            Err(error @ AppendError::TooLarge { .. }) => refused(error.to_string()),
        }
    }

    fn propose_if_leader(&self, leader: LeaderId, command: Command) -> ProposeFuture<Outcome> {
        if leader != self.id {
            return answered(Err(ProposeError::NotLeader { leader: self.id.node }));
        }
        self.propose(command)
    }

    fn state(&self) -> Arc<StateView> {
        Arc::clone(&self.applier.state)
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.applier.revision.subscribe()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    fn read_barrier(&self) -> ProposeFuture<()> {
        self.confirm_leader()
    }

    fn is_always_current(&self) -> bool {
        self.failure().is_none()
    }

    fn confirm_leader(&self) -> ProposeFuture<()> {
        // No other server can lead, and every acknowledged write has already been applied.
        answered(match self.failure() {
            None => Ok(()),
            Some(error) => Err(ProposeError::stopped(&error)),
        })
    }

    fn health(&self) -> LogHealth {
        let stats = self.wal.stats();
        let stopped = self.failure();
        let last_index = self.applier.last_index.load(Ordering::Acquire);
        LogHealth {
            role: if stopped.is_some() { Role::Stopped } else { Role::Leader },
            leader: stopped.is_none().then_some(self.id.node),
            stopped,
            term: self.id.term,
            last_index,
            log_index: last_index,
            commit_index: last_index,
            appended: stats.appended,
            commit: self.commit.histogram(),
            commit_p50_us: self.commit.quantile_us(50),
            commit_p99_us: self.commit.quantile_us(99),
            records_waiting: stats.waiting,
            log_bytes: stats.log_bytes,
            purges_failed: stats.purges_failed,
            fsync: stats.fsync,
            fsync_p50_us: stats.fsync_p50_us,
            fsync_p99_us: stats.fsync_p99_us,
            is_saving: self.applier.is_saving(),
            snapshots: self.counts.saved.load(Ordering::Relaxed),
            snapshots_failed: self.counts.failed.load(Ordering::Relaxed),
            ..LogHealth::default()
        }
    }

    fn shutdown(&self) {
        self.leadership.send_replace(Leadership { term: self.id.term, leader: None, own: None });
        self.applier.close();
        let mut saver = self.saver.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(saver) = saver.take() {
            // A panic in that thread only stopped the snapshots, so it is ignored.
            let _ = saver.join();
        }
        self.wal.stop(); // Last, because a snapshot needs the directory's lock, and purges the log.
    }
}

impl Drop for SingleVoter {
    fn drop(&mut self) {
        self.shutdown();
    }
}
