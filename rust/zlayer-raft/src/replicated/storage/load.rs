//! Loads a server's directory at startup. It may hold a replicated log, a single voter's log, or nothing.

use std::sync::Arc;

use zlayer_core::feature_level::LevelRange;
use zlayer_core::state::State;
use zlayer_wal::{LogDir, LogOwner, Snapshot, Snapshots, Wal};

use crate::codec::{self, SnapshotBody};
use crate::environment::Environment;
use crate::error::OpenError;
use crate::replicated::options::ReplicatedOptions;
use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::storage::begin::{LoadedLog, create_log, empty_snapshot, take_over};
use crate::replicated::storage::log_record::{self};
use crate::replicated::storage::memory_log::MemoryLog;
use crate::replicated::storage::single_voter_log::SingleVoterLog;
use crate::replicated::storage::snapshot_contents::{self, SnapshotContents};
use crate::replicated::storage::snapshot_store::{SnapshotStore, StoredSnapshot};
use crate::replicated::types::{Payload, log_id};
use crate::spoken_levels::check_state;

/// The newest snapshot, from either engine.
enum DecodedSnapshot {
    Nothing,
    SingleVoter { term: u64, state: State },
    Replicated(SnapshotContents),
}

fn decode_newest(
    snapshot: Option<&Snapshot>,
    cluster_id: &str,
    levels: LevelRange,
) -> Result<DecodedSnapshot, OpenError> {
    let Some(Snapshot { index, body, damaged }) = snapshot else {
        return Ok(DecodedSnapshot::Nothing);
    };
    for damaged in damaged {
        tracing::warn!(
            damaged,
            "a snapshot is damaged; using the previous snapshot and the log instead"
        );
    }
    let unreadable = |reason| OpenError::Snapshot { index: *index, why: reason };
    if body.first() == Some(&log_record::SINGLE_VOTER) {
        let SnapshotBody { term, state } = codec::decode_snapshot(body).map_err(unreadable)?;
        if state.cluster_id() != cluster_id || state.entry_index() != *index {
            return Err(unreadable("it has the state of a different log index or cluster".into()));
        }
        check_state(levels, &state).map_err(unreadable)?;
        return Ok(DecodedSnapshot::SingleVoter { term, state });
    }
    let contents = snapshot_contents::decode(body, cluster_id).map_err(unreadable)?;
    if contents.applied.last.is_none_or(|last| last.index != *index) {
        return Err(unreadable("it has the state of a different log index".into()));
    }
    check_state(levels, &contents.state).map_err(unreadable)?;
    Ok(DecodedSnapshot::Replicated(contents))
}

/// Checks that a server that supports `levels` can apply the log's entries.
fn check_entries(log: &MemoryLog, levels: LevelRange) -> Result<(), OpenError> {
    for entry in log.range(0..u64::MAX) {
        let Payload::Normal(command) = &entry.payload else { continue };
        let index = entry.log_id.index;
        command.check_level(levels).map_err(|reason| OpenError::Entry { index, why: reason })?;
    }
    Ok(())
}

/// Opens and loads the directory. Creates a log if there is none.
pub(crate) fn load(
    options: &ReplicatedOptions,
    environment: &Environment,
    planted: PlantedRaftBug,
) -> Result<LoadedLog, OpenError> {
    let cluster_id = &options.cluster_id;
    let owner = LogOwner { cluster_id: cluster_id.clone(), node_id: options.node_id };
    let dir = LogDir::open(Arc::clone(&environment.fs), options.dir.clone(), owner)?;
    let snapshots = dir.snapshots();
    let newest = snapshots.newest()?;
    let bytes = newest.as_ref().map_or(0, |newest| newest.body.len() as u64);
    let decoded = decode_newest(newest.as_ref(), cluster_id, environment.levels)?;
    drop(newest);
    let mut single_voter = match &decoded {
        DecodedSnapshot::Nothing => {
            SingleVoterLog { state: State::new(cluster_id.clone()), term: 0, last: 0 }
        }
        DecodedSnapshot::SingleVoter { term, state } => {
            SingleVoterLog { state: state.clone(), term: *term, last: state.entry_index() }
        }
        // The directory holds a replicated log, or a crash has interrupted the conversion of a
        // single server's log into a replicated one.
        DecodedSnapshot::Replicated(SnapshotContents { applied, state }) => {
            let last = applied.last.unwrap_or_else(|| log_id(0, 0, 0));
            SingleVoterLog { state: state.clone(), term: last.leader_id.term, last: last.index }
        }
    };
    let mut log = MemoryLog::default();
    let mut first = None;
    let wal = dir.recover_whole(environment.limits, &mut |number, bytes| {
        first.get_or_insert(number);
        if bytes.first() != Some(&log_record::SINGLE_VOTER) {
            log.replay(number, bytes)
        } else if log.has_header() {
            Err("a single-server record follows those of a replicated log".into())
        } else {
            single_voter.replay(number, bytes, environment.levels)
        }
    })?;
    let wal = Arc::new(wal);
    if log.has_header() {
        log.check_no_gap().map_err(|reason| OpenError::Missing { why: reason })?;
        check_entries(&log, environment.levels)?;
        return load_replicated(
            options,
            wal,
            log,
            decoded,
            SnapshotSource { snapshots, bytes, planted },
        );
    }
    if log.len() > 0 || first.is_none() && wal.first_index() > 1 {
        let reason = format!(
            "the log begins at record {}, and what stood before it is nowhere: records are missing",
            first.unwrap_or(wal.first_index())
        );
        return Err(OpenError::Missing { why: reason });
    }
    if wal.first_index() != single_voter.last + 1 {
        let reason = format!(
            "the log ends at record {}, and the snapshot reaches {}: acknowledged records are missing",
            wal.first_index() - 1,
            single_voter.last
        );
        return Err(OpenError::Missing { why: reason });
    }
    if single_voter.last == 0 {
        return create_log(wal, options, snapshots, planted);
    }
    take_over(wal, single_voter, options, snapshots, planted)
}

/// The snapshots of the directory, and the length of the newest one.
struct SnapshotSource {
    snapshots: Snapshots,
    bytes: u64,
    planted: PlantedRaftBug,
}

/// Checks a replicated log against its newest snapshot.
fn load_replicated(
    options: &ReplicatedOptions,
    wal: Arc<Wal>,
    log: MemoryLog,
    decoded: DecodedSnapshot,
    SnapshotSource { snapshots, bytes, planted }: SnapshotSource,
) -> Result<LoadedLog, OpenError> {
    let contents = match decoded {
        DecodedSnapshot::Replicated(contents) => Some(contents),
        DecodedSnapshot::Nothing => None,
        DecodedSnapshot::SingleVoter { state, .. } => {
            let reason = "it is of a single voter, and the log went on from a later one".into();
            return Err(OpenError::Snapshot { index: state.entry_index(), why: reason });
        }
    };
    let snapshot_end = contents.as_ref().and_then(|contents| contents.applied.last);
    if log.header.purged.map(|id| id.index) > snapshot_end.map(|id| id.index) {
        let reason = format!(
            "the newest snapshot that is whole ends at {}, the log begins behind {}: what is between is missing",
            snapshot_end.map_or(0, |id| id.index),
            log.header.purged.map_or(0, |id| id.index),
        );
        return Err(OpenError::Missing { why: reason });
    }
    let stored = contents.as_ref().map(|contents| StoredSnapshot {
        meta: contents.applied.meta(),
        index: snapshot_end.map_or(0, |id| id.index),
        bytes,
        // The previous snapshot was not verified, so nothing is purged until the next one is saved.
        purge_to: 0,
    });
    let contents = contents.unwrap_or_else(|| empty_snapshot(&options.cluster_id));
    let snapshot_store = Arc::new(SnapshotStore::new(snapshots, stored, planted));
    Ok(LoadedLog { wal, log, contents, snapshot_store })
}
