//! Creates a replicated log, either empty or by converting a single voter's log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::state::State;
use zlayer_wal::{Snapshots, Wal, WalError};

use crate::error::OpenError;
use crate::peer::Peer;
use crate::replicated::options::ReplicatedOptions;
use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::storage::log_record::{self, LogHeader};
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::storage::single_voter_log::SingleVoterLog;
use crate::replicated::storage::snapshot_contents::{AppliedMeta, SnapshotContents};
use crate::replicated::storage::snapshot_store::SnapshotStore;
use crate::replicated::types::{Membership, StoredMembership, Vote, log_id};

/// An open log, with the entries and the snapshot that were loaded.
pub(crate) struct LoadedLog {
    pub(crate) wal: Arc<Wal>,
    pub(crate) log: MemoryLog,
    pub(crate) contents: SnapshotContents,
    pub(crate) snapshot_store: Arc<SnapshotStore>,
}

pub(super) fn empty_snapshot(cluster_id: &str) -> SnapshotContents {
    SnapshotContents { applied: AppliedMeta::default(), state: State::new(cluster_id.to_owned()) }
}

/// Creates an empty log.
pub(super) fn create_log(
    wal: Arc<Wal>,
    options: &ReplicatedOptions,
    snapshots: Snapshots,
    planted: PlantedRaftBug,
) -> Result<LoadedLog, OpenError> {
    let header = LogHeader { store: random_store_id()?, vote: None, purged: None };
    let mut log = MemoryLog::default();
    write_first_header(&wal, &mut log, header)?;
    let snapshot_store = Arc::new(SnapshotStore::new(snapshots, None, planted));
    Ok(LoadedLog { wal, log, contents: empty_snapshot(&options.cluster_id), snapshot_store })
}

/// Converts a single voter's log into that of a one-server cluster, keeping its indexes. Saves a snapshot of the state,
/// then writes a header that continues from it. After a crash between the two steps, the conversion is repeated.
pub(super) fn take_over(
    wal: Arc<Wal>,
    single: SingleVoterLog,
    options: &ReplicatedOptions,
    snapshots: Snapshots,
    planted: PlantedRaftBug,
) -> Result<LoadedLog, OpenError> {
    let SingleVoterLog { state, term, last } = single;
    let store = random_store_id()?;
    let node = options.node_id;
    let last = log_id(term.max(1), node, last);
    let peer =
        Peer { raft_addr: options.raft_addr.clone(), api_addr: options.api_addr.clone(), store };
    let members = Membership::new(vec![[node].into()], BTreeMap::from([(node, peer)]))
        .map_err(|error| OpenError::Engine { why: error.to_string() })?;
    let applied = AppliedMeta {
        last: Some(last),
        members: StoredMembership::new(Some(last), members),
        retired: BTreeSet::new(),
    };
    let snapshot_store = Arc::new(SnapshotStore::new(snapshots, None, planted));
    snapshot_store.save_state(&applied, &state, &|_| Ok(()))?;
    let vote = Vote::new_committed(last.leader_id.term, node);
    let mut log = MemoryLog::default();
    log.committed = Some(last);
    log.purge(last).map_err(|reason| OpenError::Record { why: reason })?;
    write_first_header(&wal, &mut log, LogHeader { store, vote: Some(vote), purged: Some(last) })?;
    wal.purge(log.last_obsolete_record());
    tracing::info!(index = last.index, "converted the single-voter log to a replicated log");
    Ok(LoadedLog { wal, log, contents: SnapshotContents { applied, state }, snapshot_store })
}

/// Writes the first header of a log, durably.
fn write_first_header(wal: &Wal, log: &mut MemoryLog, header: LogHeader) -> Result<(), OpenError> {
    log.header = header;
    let record = log_record::encode_header(&log.header, log.committed.as_ref());
    log.set_header_record(append_durably(wal, record)?);
    Ok(())
}

/// Appends a record and waits until it is durable. Returns its number.
fn append_durably(wal: &Wal, record: Vec<u8>) -> Result<u64, WalError> {
    let (done, written) = std::sync::mpsc::channel();
    let appended = wal.append(record, move |result| {
        // This can't fail, because the receiver below waits for the result.
        let _ = done.send(result);
    });
    let failure = || wal.failure().unwrap_or(WalError::ShutDown);
    appended.map_err(|_| failure())?;
    written.recv().map_err(|_| failure())?
}

/// Returns a random id for this disk. It is never 0, which means unknown.
fn random_store_id() -> Result<u64, OpenError> {
    let number = getrandom::u64()
        .map_err(|error| OpenError::Engine { why: format!("no random number: {error}") })?;
    Ok(number.max(1))
}
