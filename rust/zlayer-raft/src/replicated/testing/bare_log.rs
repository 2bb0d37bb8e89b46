//! A server's log without the Raft engine, for power-cut tests. It offers entries, votes,
//! truncations, snapshots and purges, as openraft would request them.

use std::collections::BTreeSet;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use zlayer_core::command::{Command, Entry};
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;
use zlayer_wal::Wal;

use crate::environment::Environment;
use crate::error::OpenError;
use crate::options::LogOptions;
use crate::replicated::encoded_entry::EncodedEntry;
use crate::replicated::options::{ReplicatedLimits, ReplicatedOptions, Timers};
use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::storage::begin::LoadedLog;
use crate::replicated::storage::load::load;
use crate::replicated::storage::log_store::LogStore;
use crate::replicated::storage::snapshot_contents::AppliedMeta;
use crate::replicated::storage::snapshot_store::SnapshotStore;
use crate::replicated::types::{LogEntry, LogId, Payload, StoredMembership, Types, Vote, log_id};

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BareEntry {
    /// Index, consecutive from 1.
    pub index: u64,
    /// Term of the leader that made it.
    pub term: u64,
    /// Command of the entry.
    pub command: Command,
}

/// A future that resolves when an append is durable, or has failed.
pub type Flushed = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

/// The log of a server without the engine. Calls must be awaited one at a time, as openraft does it, within a tokio
/// runtime with time.
pub struct BareLog {
    store: LogStore,
    snapshot_store: Arc<SnapshotStore>,
    wal: Arc<Wal>,
    cluster_id: String,
    node_id: u64,
}

fn failed(reason: &impl ToString) -> io::Error {
    io::Error::other(reason.to_string())
}

impl BareLog {
    /// Opens the log, creating it if there is none.
    ///
    /// # Errors
    /// [`OpenError`], naming the file and what is wrong with it.
    pub fn open(options: LogOptions, environment: &Environment) -> Result<Self, OpenError> {
        let LogOptions { dir, cluster_id, node_id, snapshot_bytes } = options;
        let options = ReplicatedOptions {
            dir,
            cluster_id: cluster_id.clone(),
            node_id,
            raft_addr: String::new(),
            api_addr: String::new(),
            snapshot_bytes,
            timers: Timers::default(),
            limits: ReplicatedLimits::default(),
        };
        let LoadedLog { wal, log, snapshot_store, .. } =
            load(&options, environment, PlantedRaftBug::default())?;
        let bytes = options.limits.message_bytes;
        let store = LogStore::new(Arc::clone(&wal), log, bytes);
        Ok(Self { store, snapshot_store, wal, cluster_id, node_id })
    }

    /// Returns the term of the vote; 0 if there is none.
    ///
    /// # Errors
    /// None in practice: the vote is in memory.
    pub async fn vote(&mut self) -> io::Result<u64> {
        Ok(self.store.read_vote().await?.map_or(0, |vote| vote.leader_id.term))
    }

    /// Returns the index of the last purged entry; 0 if none was purged.
    ///
    /// # Errors
    /// As [`BareLog::vote`].
    pub async fn purged(&mut self) -> io::Result<u64> {
        Ok(self.store.get_log_state().await?.last_purged_log_id.map_or(0, |id| id.index))
    }

    /// Returns all entries.
    ///
    /// # Errors
    /// If an entry is not a command.
    pub async fn entries(&mut self) -> io::Result<Vec<BareEntry>> {
        let all = self.store.try_get_log_entries(0..u64::MAX).await?;
        let read = |entry: LogEntry| {
            let LogId { leader_id, index } = entry.log_id;
            let Payload::Normal(command) = entry.payload else {
                return Err(failed(&format!("entry {index} is no command")));
            };
            let Entry { command, .. } = command.take().map_err(|reason| failed(&reason))?;
            Ok(BareEntry { index, term: leader_id.term, command })
        };
        all.into_iter().map(read).collect()
    }

    /// Appends entries after the last one.
    ///
    /// # Errors
    /// The error that ended the log.
    pub async fn append(&mut self, entries: Vec<BareEntry>) -> io::Result<Flushed> {
        let encode = |entry: BareEntry| {
            let BareEntry { index, term, command } = entry;
            let command = EncodedEntry::new(Entry { stamp_ms: UnixMs(index), command })?;
            let log_id = log_id(term, self.node_id, index);
            Ok(LogEntry { log_id, payload: Payload::Normal(command) })
        };
        let entries: Result<Vec<_>, String> = entries.into_iter().map(encode).collect();
        let entries = entries.map_err(|reason| failed(&reason))?;
        let (sender, flushed) = Types::oneshot();
        self.store.append(entries, IOFlushed::signal(sender)).await?;
        Ok(Box::pin(async { flushed.await.map_err(|_| failed(&"it was not told"))? }))
    }

    /// Saves a vote in a term; durable when it returns.
    ///
    /// # Errors
    /// As [`BareLog::append`].
    pub async fn save_vote(&mut self, term: u64) -> io::Result<()> {
        self.store.save_vote(&Vote::new(term, self.node_id)).await
    }

    /// Truncates the entries after `index`; durable when it returns.
    ///
    /// # Errors
    /// As [`BareLog::append`]; if there is no such entry.
    pub async fn truncate_after(&mut self, index: u64) -> io::Result<()> {
        let id = self.id_of(index).await?;
        self.store.truncate_after(Some(id)).await
    }

    /// Saves a snapshot of the entries up to `index`, durably. Returns the index up to which two snapshots cover the
    /// entries; 0 if there is only one. Blocks.
    ///
    /// # Errors
    /// Error of the disk; if there is no such entry.
    pub async fn save_snapshot(&mut self, index: u64) -> io::Result<u64> {
        let last = self.id_of(index).await?;
        self.store.save_committed(Some(last)).await?;
        let members = StoredMembership::default();
        let applied = AppliedMeta { last: Some(last), members, retired: BTreeSet::new() };
        let state = State::new(self.cluster_id.clone());
        let saved = self.snapshot_store.save_state(&applied, &state, &|_| Ok(()));
        saved.map_err(|error| failed(&error))?;
        Ok(self.snapshot_store.newest().map_or(0, |stored| stored.purge_to))
    }

    /// Purges the entries up to `index`, which two snapshots must cover. Durable when the next record is.
    ///
    /// # Errors
    /// As [`BareLog::append`]; if there is no such entry.
    pub async fn purge(&mut self, index: u64) -> io::Result<()> {
        let id = self.id_of(index).await?;
        self.store.purge(id).await
    }

    /// Flushes pending writes, and unlocks the directory.
    pub fn stop(&self) {
        self.wal.stop();
    }

    async fn id_of(&mut self, index: u64) -> io::Result<LogId> {
        let entries = self.store.try_get_log_entries(index..=index).await?;
        let entries = entries.first().map(|entry| entry.log_id);
        entries.ok_or_else(|| failed(&format!("there is no entry {index}")))
    }
}
