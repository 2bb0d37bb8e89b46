//! Announces the feature levels that this server supports. On the leader, raises the active level
//! once every member supports a higher one and the level is not on hold. A log below the lowest
//! level that servers run is migrated even then.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::{FeatureLevel, LevelRange, MIN_RUNNING};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_raft::Replicated;
use zlayer_requests::AdminResponse;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::common::Common;

use super::migration::{force_raise, wait_for_snapshot};
use crate::relay::forward::Forwarder;

/// Interval between checks, too short for an operator to notice.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Interval between checks during a migration, which delays the start of every new cluster.
const MIGRATION_INTERVAL: Duration = Duration::from_millis(25);

/// Time that a migration waits for all servers to announce their levels.
const MIGRATION_WAIT: Duration = Duration::from_secs(2);

/// The task that keeps the feature level in line with what the servers support.
pub(crate) struct LevelSync {
    pub(crate) common: Common,
    pub(crate) forwarder: Arc<Forwarder>,
    /// The other servers; `None` on a single server.
    pub(crate) replicated: Option<Arc<Replicated>>,
    /// Levels that this server supports.
    pub(crate) own_levels: LevelRange,
}

impl LevelSync {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        self.common.stopping.run_until_cancelled(self.sync()).await;
    }

    async fn sync(&self) {
        // The error that was logged last.
        let mut logged = String::new();
        let mut report = |checked: Result<(), String>| match checked {
            Ok(()) => logged.clear(),
            Err(reason) if reason != logged => {
                tracing::warn!(why = reason, "the feature level is not settled yet; retrying");
                logged = reason;
            }
            Err(_) => {}
        };
        if !self.common.migration.is_done() {
            self.migrate(&mut report).await;
        }
        let mut checks = self.common.checks.every(CHECK_INTERVAL);
        loop {
            checks.tick().await;
            report(self.check().await);
        }
    }

    /// Wait until the log has been migrated, and then let this server serve.
    async fn migrate(&self, mut report: impl FnMut(Result<(), String>)) {
        let needs_migration = || self.common.state.with_state(State::needs_migration);
        let mut leadership = self.common.log.leadership();
        let mut leader_since = None;
        while needs_migration() {
            let has_leader = leadership.borrow_and_update().leader.is_some();
            leader_since = has_leader.then(|| leader_since.unwrap_or_else(Instant::now));
            let is_overdue = leader_since.is_some_and(|since| since.elapsed() >= MIGRATION_WAIT);
            if has_leader {
                let checked = self.check().await;
                report(if is_overdue { self.force().await.and(checked) } else { checked });
            }
            if needs_migration() {
                let is_quick = has_leader && !is_overdue;
                let interval = if is_quick { MIGRATION_INTERVAL } else { CHECK_INTERVAL };
                let _ = timeout(interval, leadership.changed()).await;
            }
        }
        wait_for_snapshot(&*self.common.log).await;
        self.common.migration.finish();
    }

    /// On the leader, migrate in spite of a hold and of servers that are down or old.
    async fn force(&self) -> Result<(), String> {
        let Common { log, state, .. } = &self.common;
        let Some(replicated) = &self.replicated else { return Ok(()) };
        let leader = log.leadership().borrow().own;
        // A server that has just started may not have applied an earlier raise yet.
        log.read_barrier().await.map_err(|error| error.to_string())?;
        let voters = Vec::from_iter(replicated.members().voters);
        let (level, may_force) =
            state.with_state(|state| (state.feature_level(), state.may_force_migration(&voters)));
        match leader {
            _ if level >= MIN_RUNNING => Ok(()),
            Some(leader) if may_force => force_raise(&**log, leader, MIN_RUNNING).await,
            _ => Err(format!(
                "the data is at feature level {level}, and this version serves from level \
                 {MIN_RUNNING} on: start this version on all servers"
            )),
        }
    }

    async fn check(&self) -> Result<(), String> {
        if let Some(announcement) = self.announcement() {
            let submitted = self.forwarder.submit(ControlRequest::Command(announcement)).await;
            let answer = submitted.map_err(|error| error.to_string())?;
            if let AdminResponse::Outcome(Outcome::Refused { refusal }) = answer {
                return Err(refusal.to_string());
            }
        }
        let Some(leader) = self.common.log.leadership().borrow().own else { return Ok(()) };
        let Some(to) = self.next_level() else { return Ok(()) };
        let raise = Command::RaiseFeatureLevel { to };
        match self.common.log.propose_if_leader(leader, raise).await {
            Ok(Outcome::Refused { refusal }) => Err(refusal.to_string()),
            Ok(_) => {
                tracing::info!(
                    feature_level = to,
                    "raised the feature level: every server supports it"
                );
                Ok(())
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Return the command that records this server's supported levels, if it is a member and its
    /// record is out of date.
    fn announcement(&self) -> Option<Command> {
        let members = self.replicated.as_ref()?.members();
        let id = self.common.node_id;
        let member = members.peers.get(&id)?;
        let known =
            self.common.state.with_state(|state| state.server(id).map(|server| server.levels));
        (known != Some(self.own_levels)).then(|| Command::NoteServer {
            id,
            raft_addr: member.raft_addr.clone(),
            api_addr: member.api_addr.clone(),
            levels: Some(self.own_levels),
        })
    }

    /// The level that every server supports, if it is higher than the active one and may rise.
    fn next_level(&self) -> Option<FeatureLevel> {
        // Read this first: the log must not be called while the state is locked.
        let members = self.replicated.as_ref().map(|replicated| replicated.members().peers);
        self.common.state.with_state(|state| {
            let members = members.iter().flat_map(|peers| peers.keys().copied());
            if state.is_feature_level_held() {
                None
            } else {
                next_level(state, self.own_levels, members)
            }
        })
    }
}

fn next_level(
    state: &State,
    own_levels: LevelRange,
    members: impl Iterator<Item = NodeId>,
) -> Option<FeatureLevel> {
    // A member that is not recorded yet has announced nothing.
    let unrecorded =
        members.filter(|id| state.server(*id).is_none()).map(|_| LevelRange::UNANNOUNCED);
    let recorded = state.servers().filter(|server| !server.removed).map(|server| server.levels);
    let supported =
        recorded.chain(unrecorded).map(|levels| levels.max).fold(own_levels.max, u32::min);
    (supported > state.feature_level()).then_some(supported)
}

#[cfg(test)]
mod tests {
    use zlayer_core::command::Entry;
    use zlayer_core::time::UnixMs;

    use super::*;

    fn state(commands: Vec<Command>) -> State {
        let mut state = State::new("zl-test".into());
        for (index, command) in (1..).zip(commands) {
            state.apply(index, &Entry { stamp_ms: UnixMs(1), command });
        }
        state
    }

    fn note(id: NodeId, max: FeatureLevel) -> Command {
        let levels = Some(LevelRange { min: 1, max });
        Command::NoteServer { id, raft_addr: "a:1".into(), api_addr: String::new(), levels }
    }

    #[test]
    fn the_level_rises_to_the_highest_that_every_member_supports() {
        let own_levels = LevelRange { min: 1, max: 2 };
        let next = |state: &State, members: &[NodeId]| {
            next_level(state, own_levels, members.iter().copied())
        };
        let all = state(vec![note(1, 2), note(2, 3)]);
        assert_eq!(next(&all, &[1, 2]), Some(2));
        assert_eq!(next(&all, &[1, 2, 3]), None, "3 has said nothing yet");
        assert_eq!(next(&state(vec![note(1, 2), note(2, 1)]), &[1, 2]), None);
        let removed = vec![note(1, 2), note(2, 1), Command::RemoveServer { id: 2 }];
        assert_eq!(next(&state(removed), &[1]), Some(2));
        let raised = state(vec![Command::RaiseFeatureLevel { to: 2 }]);
        assert_eq!(next(&raised, &[]), None, "it is as high already");
        assert_eq!(next(&state(vec![]), &[]), Some(2), "a single server");
    }
}
