//! Keeps the Raft membership in sync with the servers in the control state. An enrolled server is
//! added as a learner, and promoted to a voter once it has caught up. A removed server is removed
//! from Raft, along with its node if it has one. This runs on the leader, which also finishes the
//! changes that an earlier leader started.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::{NodeId, ServerRecord};
use zlayer_core::state::State;
use zlayer_raft::{ControlLog, LogHealth, Members, MembershipError, Replicated, VOTER_LAG_MAX};
use zlayer_server_admin::admin::members::is_responsive;
use zlayer_server_sessions::session::state::Sessions;

/// Interval between checks, too short for an operator to notice.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Wait after the first failure with a server; doubles up to [`RETRY_MAX`].
const RETRY_FIRST: Duration = Duration::from_millis(500);

/// Maximum retry delay for a server. A server that starts late is found soon, and one that never
/// starts costs little.
const RETRY_MAX: Duration = Duration::from_secs(15);

/// The change of membership that one server needs.
#[derive(Debug, Clone, PartialEq, Eq)]
enum MembershipStep {
    /// Record a member that the control state does not know, or knows with other addresses.
    Note { raft_addr: String, api_addr: String },
    /// Add an enrolled server as a learner.
    Add { raft_addr: String, api_addr: String },
    /// Promote an enrolled learner to a voter.
    Promote,
    /// Remove a member that was removed from the control state.
    Remove,
    /// Record a removal that the previous leader made but did not get to record.
    Record,
    /// Remove the node of a server that was removed.
    RemoveNode,
}

impl MembershipStep {
    /// The log message for the completed step.
    fn log_message(&self) -> &'static str {
        match self {
            Self::Note { .. } => "recorded the server's addresses",
            Self::Add { .. } => "the server was added as a learner",
            Self::Promote => "the server was promoted to voter",
            Self::Remove => "the server was removed",
            Self::Record => "recorded the removal of the server",
            Self::RemoveNode => "removed the node of the removed server",
        }
    }
}

/// When to try a server again, after a failure.
struct RetryState {
    until: Instant,
    next: Duration,
    last_error: String,
}

/// The task that keeps the membership in line with the control state.
pub(crate) struct MembershipSync {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) replicated: Arc<Replicated>,
}

impl MembershipSync {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.sessions.common.stopping.clone();
        let mut checks = self.sessions.common.checks.every(CHECK_INTERVAL);
        let mut retries: HashMap<NodeId, RetryState> = HashMap::new();
        loop {
            tokio::select! {
                () = stopping.cancelled() => return,
                () = checks.tick() => {}
            }
            if !self.sessions.leases.engine.is_leader() {
                retries.clear();
                continue;
            }
            let health = self.replicated.health();
            let was_removed = |id| self.replicated.was_removed(id);
            let mut due = steps(&self.replicated.members(), &self.records(), was_removed);
            let left_over = self.sessions.common.state.with_state(nodes_of_removed_servers);
            due.extend(left_over.into_iter().map(|id| (id, MembershipStep::RemoveNode)));
            for (id, step) in due {
                // Checked each time rather than awaited: Raft admits one change of members at a
                // time.
                if step == MembershipStep::Promote && !is_caught_up(&health, id) {
                    continue;
                }
                if retries.get(&id).is_some_and(|retry| Instant::now() < retry.until) {
                    continue;
                }
                let applied = tokio::select! {
                    () = stopping.cancelled() => return,
                    applied = self.apply(id, step.clone()) => applied,
                };
                match applied {
                    Ok(()) => {
                        tracing::info!(server = id, "{}", step.log_message());
                        retries.remove(&id);
                        let voters = self.replicated.members().voters.len();
                        if step == MembershipStep::Promote && voters.is_multiple_of(2) {
                            tracing::warn!(
                                voters,
                                "an even number of servers tolerates no more failures than one \
                                 server fewer; add or remove a server"
                            );
                        }
                    }
                    Err(reason) => defer(&mut retries, id, &step, reason),
                }
            }
        }
    }

    async fn propose(&self, command: Command) -> Result<(), String> {
        match self.sessions.common.log.propose(command).await {
            Ok(Outcome::Refused { refusal }) => Err(refusal.to_string()),
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    fn records(&self) -> BTreeMap<NodeId, ServerRecord> {
        self.sessions
            .common
            .state
            .with_state(|state| state.servers().map(|server| (server.id, server.clone())).collect())
    }

    async fn apply(&self, id: NodeId, step: MembershipStep) -> Result<(), String> {
        let done: Result<(), MembershipError> = match step {
            MembershipStep::Note { raft_addr, api_addr } => {
                return self
                    .propose(Command::NoteServer { id, raft_addr, api_addr, levels: None })
                    .await;
            }
            MembershipStep::Record => return self.propose(Command::RemoveServer { id }).await,
            MembershipStep::RemoveNode => {
                return self.propose(Command::RemoveNode { node_id: id, force: false }).await;
            }
            MembershipStep::Add { raft_addr, api_addr } => {
                self.replicated.add_learner(id, raft_addr, api_addr).await
            }
            MembershipStep::Promote => self.replicated.promote([id].into()).await,
            MembershipStep::Remove => self.replicated.remove(id).await,
        };
        done.map_err(|error| error.to_string())
    }
}

fn defer(
    retries: &mut HashMap<NodeId, RetryState>,
    id: NodeId,
    step: &MembershipStep,
    reason: String,
) {
    let retry = retries.entry(id).or_insert_with(|| RetryState {
        until: Instant::now(),
        next: RETRY_FIRST,
        last_error: String::new(),
    });
    if retry.last_error != reason {
        tracing::warn!(
            server = id,
            ?step,
            why = reason,
            "a membership change is not finished yet; retrying"
        );
        retry.last_error = reason;
    }
    retry.until = Instant::now() + retry.next;
    retry.next = (retry.next * 2).min(RETRY_MAX);
}

/// Whether a server responds and has nearly all of the log.
fn is_caught_up(health: &LogHealth, id: NodeId) -> bool {
    health
        .peers
        .iter()
        .filter(|peer| peer.id == id)
        .any(|peer| is_responsive(peer) && peer.matched > 0 && peer.lag <= VOTER_LAG_MAX)
}

/// The nodes of removed servers that can be removed too. A node with a singleton stays until the
/// singleton has moved by its `disconnect` policy: the server may be cut off, and not know of its
/// removal.
fn nodes_of_removed_servers(state: &State) -> Vec<NodeId> {
    let has_singleton = |id: NodeId| {
        state.assignments(id).into_iter().flat_map(|assigned| assigned.items()).any(|item| {
            let service = state.service_by_id(item.service);
            service
                .is_some_and(|service| service.spec(item.version).is_ok_and(|spec| spec.singleton))
        })
    };
    let removed = state.servers().filter(|server| server.removed).map(|server| server.id);
    removed.filter(|id| state.node(*id).is_some() && !has_singleton(*id)).collect()
}

/// The changes that are due, by server id.
fn steps(
    members: &Members,
    records: &BTreeMap<NodeId, ServerRecord>,
    was_removed: impl Fn(NodeId) -> bool,
) -> Vec<(NodeId, MembershipStep)> {
    let mut steps = Vec::new();
    for (id, peer) in &members.peers {
        let raft_addr = peer.raft_addr.clone();
        let api_addr = peer.api_addr.clone();
        let is_noted = |known: &ServerRecord| {
            known.removed || known.raft_addr == raft_addr && known.api_addr == api_addr
        };
        if !records.get(id).is_some_and(is_noted) {
            steps.push((*id, MembershipStep::Note { raft_addr, api_addr }));
        }
    }
    for (id, record) in records {
        // A member without a certificate was added by an operator, who also promotes it.
        let enrolled = record.certificate.is_some();
        match members.peers.contains_key(id) {
            true if record.removed => steps.push((*id, MembershipStep::Remove)),
            true if enrolled && !members.voters.contains(id) => {
                steps.push((*id, MembershipStep::Promote));
            }
            false if !record.removed && was_removed(*id) => {
                steps.push((*id, MembershipStep::Record));
            }
            false if enrolled => {
                let raft_addr = record.raft_addr.clone();
                let api_addr = record.api_addr.clone();
                steps.push((*id, MembershipStep::Add { raft_addr, api_addr }));
            }
            true | false => {}
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;
    use zlayer_core::feature_level::LevelRange;
    use zlayer_core::record::CertificateRecord;
    use zlayer_core::time::UnixMs;
    use zlayer_raft::Peer;

    fn record(id: NodeId, enrolled: bool, removed: bool) -> (NodeId, ServerRecord) {
        let certificate = CertificateRecord {
            serial: "1".into(),
            key_hash: String::new(),
            not_after_ms: UnixMs(1),
        };
        let record = ServerRecord {
            id,
            name: String::new(),
            raft_addr: format!("h{id}:1"),
            api_addr: format!("h{id}:2"),
            worker_addr: String::new(),
            worker_fallback_addr: String::new(),
            token_jti: String::new(),
            certificate: (enrolled && !removed).then_some(certificate),
            enrolled_ms: UnixMs(0),
            removed,
            levels: LevelRange::OWN,
            secret_hash: String::new(),
        };
        (id, record)
    }

    fn members(ids: &[NodeId], voters: &[NodeId]) -> Members {
        let peer =
            |id| Peer { raft_addr: format!("h{id}:1"), api_addr: format!("h{id}:2"), store: 1 };
        Members {
            voters: voters.iter().copied().collect(),
            peers: ids.iter().map(|id| (*id, peer(*id))).collect(),
            is_changing: false,
        }
    }

    #[test]
    fn adds_promotes_and_removes_servers() {
        let raft_addr = "h2:1".to_owned();
        let api_addr = "h2:2".to_owned();
        let add = MembershipStep::Add { raft_addr, api_addr };
        let records = |all: &[(NodeId, ServerRecord)]| all.iter().cloned().collect();
        let known = [record(1, false, false), record(2, true, false)];
        assert_eq!(steps(&members(&[1], &[1]), &records(&known), |_| false), [(2, add)]);
        assert_eq!(
            steps(&members(&[1, 2], &[1]), &records(&known), |_| false),
            [(2, MembershipStep::Promote)]
        );
        assert_eq!(steps(&members(&[1, 2], &[1, 2]), &records(&known), |_| false), []);
        let gone = [record(1, false, false), record(2, true, true)];
        assert_eq!(
            steps(&members(&[1, 2], &[1, 2]), &records(&gone), |_| false),
            [(2, MembershipStep::Remove)]
        );
        assert_eq!(steps(&members(&[1], &[1]), &records(&gone), |_| false), []);
        // A learner that was added manually is not promoted.
        let learner = [record(1, false, false), record(3, false, false)];
        assert_eq!(steps(&members(&[1, 3], &[1]), &records(&learner), |_| false), []);
    }

    #[test]
    fn records_new_and_changed_member_addresses() {
        let raft_addr = "h1:1".to_owned();
        let api_addr = "h1:2".to_owned();
        let note = MembershipStep::Note { raft_addr, api_addr };
        assert_eq!(steps(&members(&[1], &[1]), &BTreeMap::new(), |_| false), [(1, note.clone())]);
        let mut elsewhere = record(1, false, false);
        elsewhere.1.raft_addr = "before:1".into();
        assert_eq!(
            steps(&members(&[1], &[1]), &BTreeMap::from([elsewhere]), |_| false),
            [(1, note)]
        );
    }
}
