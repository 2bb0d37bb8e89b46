//! The migration: the raise that takes a log from an earlier feature level to one that servers run.
//!
//! A new log starts at the first level, so it is migrated too. The migration uses only commands of
//! that level, so the previous release can replay it.

use super::control_state::State;
use crate::command::Command;
use crate::level_range::{FeatureLevel, LevelRange, MIN, MIN_RUNNING};
use crate::record::{NodeId, ServerRecord};

/// Number of entries up to which a log at the first level counts as new.
const NEW_LOG_ENTRIES_MAX: u64 = 100;

impl State {
    /// Whether the feature level must rise before servers may serve this state.
    pub fn needs_migration(&self) -> bool {
        self.feature_level < MIN_RUNNING
    }

    /// Whether applying the command migrates existing data. A snapshot then follows, so that the
    /// earlier entries are never replayed again.
    pub fn is_migrated_by(&self, command: &Command) -> bool {
        self.needs_migration()
            && (self.feature_level > MIN || self.applied_index > NEW_LOG_ENTRIES_MAX)
            && self.level_raised_by(command) >= Some(MIN_RUNNING)
    }

    /// Whether a majority of the voters run a version that can't serve without the migration. The
    /// cluster then keeps its quorum even if the migration stops all other servers.
    pub fn may_force_migration(&self, voters: &[NodeId]) -> bool {
        let servers = voters.iter().filter_map(|id| self.server(*id));
        2 * servers.filter(|server| server.levels.max > MIN_RUNNING).count() > voters.len()
    }

    /// Return the commands that raise the level to `to`, in spite of a hold and of servers that
    /// have not announced that level.
    ///
    /// Such a server is recorded as supporting `to`, so it still blocks the next raise. If it comes
    /// back with an older version, it stops before it applies the raise. A hold continues at `to`.
    pub fn forced_raise(&self, to: FeatureLevel) -> Vec<Command> {
        let hold = |held| self.feature_level_held.then_some(Command::HoldFeatureLevel { held });
        let record_support = |server: &ServerRecord| Command::NoteServer {
            id: server.id,
            raft_addr: server.raft_addr.clone(),
            api_addr: server.api_addr.clone(),
            levels: Some(LevelRange { min: MIN, max: to }),
        };
        let behind = self.servers_below(to).filter_map(|(id, _)| self.server(id));
        behind
            .map(record_support)
            .chain(hold(false))
            .chain([Command::RaiseFeatureLevel { to }])
            .chain(hold(true))
            .collect()
    }
}
