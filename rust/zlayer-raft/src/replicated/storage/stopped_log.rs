//! Reads a stopped server's log for disaster recovery.

use std::collections::BTreeMap;

use zlayer_core::state::State;

use crate::environment::Environment;
use crate::error::OpenError;
use crate::replicated::options::ReplicatedOptions;
use crate::replicated::planted::PlantedRaftBug;
use crate::replicated::storage::begin::LoadedLog;
use crate::replicated::storage::load::load;
use crate::replicated::types::{Membership, Payload};

/// The state and membership that result from a stopped server's log.
pub(crate) struct StoppedLog {
    /// The state after all entries, including uncommitted ones: without the other servers, it is unknown which were
    /// committed.
    pub(crate) state: State,
    /// The highest term in the log.
    pub(crate) term: u64,
    /// Raft address of each member of the newest membership, by id.
    pub(crate) members: BTreeMap<u64, String>,
}

/// Reads the log of a stopped server.
///
/// # Errors
/// [`OpenError`], also if a server has the directory open.
pub(crate) fn read_stopped(options: &ReplicatedOptions) -> Result<StoppedLog, OpenError> {
    let loaded = load(options, &Environment::default(), PlantedRaftBug::default())?;
    let LoadedLog { wal, log, contents, .. } = loaded;
    let mut state = contents.state;
    let mut members = addresses(contents.applied.members.membership());
    let mut term = log.header.vote.map_or(0, |vote| vote.leader_id.term);
    let next = contents.applied.last.map_or(0, |last| last.index + 1);
    for entry in log.range(next..u64::MAX) {
        term = term.max(entry.log_id.leader_id.term);
        match &entry.payload {
            Payload::Blank => {}
            Payload::Normal(command) => {
                let command = command.take().map_err(|reason| OpenError::Record { why: reason })?;
                state.apply(entry.log_id.index, &command);
            }
            Payload::Membership(membership) => members = addresses(membership),
        }
    }
    wal.stop();
    Ok(StoppedLog { state, term, members })
}

fn addresses(membership: &Membership) -> BTreeMap<u64, String> {
    membership.nodes().map(|(id, peer)| (*id, peer.raft_addr.clone())).collect()
}
