//! Raft membership: forming the cluster, transferring the leadership, and listing the servers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use zlayer_raft::{ControlLog, LogHealth, MembershipError, PeerHealth, Replicated, Role};
use zlayer_requests::answers::members::{JoiningServer, Member, MemberRole, MembersView};
use zlayer_requests::options::MemberOptions;
use zlayer_scheduler::verdict::{Contact, ServerFacts, Verdict};
use zlayer_server_sessions::mode::{Probed, ProbedNode};
use zlayer_server_sessions::software::Software;

use super::state::Admin;

/// Interval between attempts to form the cluster. The other servers usually start within seconds.
const FORM_RETRY: Duration = Duration::from_millis(300);

/// Milliseconds without a response after which a server counts as down. It is then neither promoted
/// nor chosen as the successor.
const SILENT_MS_MAX: u64 = 5_000;

/// The `(raft_addr, api_addr)` of each server, by id.
pub(crate) fn addresses(members: Vec<MemberOptions>) -> BTreeMap<u64, (String, String)> {
    members.into_iter().map(|member| (member.id, (member.raft_addr, member.api_addr))).collect()
}

/// Form the cluster of the configured servers, once all of them are up. Does nothing if the cluster
/// already has members.
pub async fn form(replicated: Arc<Replicated>, members: Vec<MemberOptions>) {
    let addresses = addresses(members);
    let mut last_error = None;
    while replicated.members().peers.is_empty() {
        match replicated.form(addresses.clone()).await {
            Ok(()) => return tracing::info!(servers = addresses.len(), "the cluster is formed"),
            Err(MembershipError::AlreadyFormed | MembershipError::Stopped { .. }) => return,
            Err(error) => {
                if last_error.as_ref() != Some(&error) {
                    tracing::info!(%error, "the cluster is not formed yet");
                    last_error = Some(error);
                }
            }
        }
        tokio::time::sleep(FORM_RETRY).await;
    }
}

/// Transfer the leadership to the most up-to-date voter. Returns whether another server has become
/// the leader.
pub async fn hand_over(replicated: Arc<Replicated>, limit: Duration) -> bool {
    match timeout(limit, transfer_to_any(&replicated)).await {
        Ok(Ok(to)) => {
            tracing::info!(to, "the leadership was handed over");
            return true;
        }
        Ok(Err(MembershipError::NoLeader | MembershipError::LastVoter)) => {}
        Ok(Err(error)) => tracing::warn!(%error, "the leadership was not handed over"),
        Err(_) => tracing::warn!("the leadership was not handed over in time"),
    }
    false
}

/// Give up the leadership, and return the id of the new leader.
pub(crate) async fn transfer_to_any(replicated: &Replicated) -> Result<u64, MembershipError> {
    let health = replicated.health();
    let to = successor(&health)?;
    match replicated.transfer_leadership(to).await {
        // Another server won an election, which is just as good. Retrying there might transfer the
        // leadership back.
        Err(MembershipError::NotLeader { leader })
            if health.peers.iter().any(|peer| peer.id == leader) =>
        {
            Ok(leader)
        }
        result => result.map(|()| to),
    }
}

/// The voter to transfer the leadership to: of those that respond, the one with the smallest lag.
fn successor(health: &LogHealth) -> Result<u64, MembershipError> {
    if health.role != Role::Leader {
        return Err(MembershipError::NoLeader);
    }
    let voters = health.peers.iter().filter(|peer| peer.is_voter);
    // In an idle cluster, a voter that is down has no lag either.
    let successor =
        voters.min_by_key(|peer| (!is_responsive(peer), peer.lag, peer.silent_ms, peer.id));
    successor.map(|peer| peer.id).ok_or(MembershipError::LastVoter)
}

/// Whether a server has responded to the leader within [`SILENT_MS_MAX`].
pub fn is_responsive(peer: &PeerHealth) -> bool {
    peer.silent_ms.is_some_and(|silent| silent < SILENT_MS_MAX)
}

/// The members, as JSON.
pub fn members_json(admin: &Admin, replicated: Option<&Arc<Replicated>>) -> Vec<u8> {
    let document = replicated.map_or_else(|| local_document(admin), |log| document(admin, log));
    serde_json::to_vec(&document).unwrap_or_default()
}

/// The members in mode `static`, which are the nodes that probe each other. The list is empty on a
/// single server.
pub(crate) fn local_document(admin: &Admin) -> MembersView {
    let Some(Probed { leader, nodes, peers, lists, .. }) =
        admin.sessions.mode.probed(&admin.common)
    else {
        return MembersView {
            items: Vec::new(),
            is_changing: false,
            peer_lists: None,
            leader: None,
            term: 0,
            joining: None,
            retired: Vec::new(),
        };
    };
    let mut others = peers.into_iter();
    let item = |ProbedNode { id, api_addr, sight, .. }| {
        let peer_health = if id == admin.common.node_id { None } else { others.next() };
        let (silent_ms, refused) =
            peer_health.map_or((Some(0), None), |peer| (peer.silent_ms, peer.refused));
        let Software { version, commit } = admin.common.servers_software.get(id);
        let member = Member {
            id,
            version,
            commit,
            name: admin
                .common
                .state
                .with_state(|state| state.node(id).map(|node| node.name.clone()))
                .unwrap_or_default(),
            raft_addr: api_addr.clone(),
            api_addr,
            worker_addr: String::new(),
            voter: false,
            role: if id == leader { MemberRole::Leader } else { MemberRole::Node },
            matched: None,
            lag: None,
            silent_ms,
            refused,
            view: sight,
            unreached_by: Vec::new(),
            verdict: Verdict::ok(),
            can_lead: false,
        };
        with_verdict(member, admin, true)
    };
    let items = nodes.into_iter().map(item).collect();
    let is_changing = lists.is_some();
    MembersView {
        items,
        is_changing,
        peer_lists: lists,
        leader: Some(leader),
        term: 0,
        joining: None,
        retired: Vec::new(),
    }
}

/// Return the facts for this server's verdict. `is_observed` is true on the server that
/// monitors the others.
pub(super) fn member_facts(member: &Member, admin: &Admin, is_observed: bool) -> ServerFacts {
    let contact = match (&member.refused, member.silent_ms) {
        _ if !is_observed => Contact::NoLeader,
        _ if member.id == admin.common.node_id => Contact::Heard(0),
        (Some(reason), _) => Contact::Refused(reason.clone()),
        (None, silent_ms) => silent_ms.map_or(Contact::Never, Contact::Heard),
    };
    let name = member.name.clone();
    let lag = member.lag.unwrap_or(0);
    ServerFacts { name, is_voter: member.voter, contact, lag, ..local_facts(admin, member.id) }
}

fn with_verdict(member: Member, admin: &Admin, is_observed: bool) -> Member {
    let facts = member_facts(&member, admin, is_observed);
    let can_lead = facts.can_lead() && member.role != MemberRole::Leader;
    Member { verdict: facts.verdict(), can_lead, ..member }
}

/// The facts about a server that every server knows, with defaults for those that only the leader
/// observes.
pub(super) fn local_facts(admin: &Admin, id: u64) -> ServerFacts {
    ServerFacts {
        id,
        name: String::new(),
        is_voter: true,
        contact: Contact::Heard(0),
        lag: 0,
        is_clock_wrong: admin.common.cluster_clock.is_wrong(id),
        is_log_full: id == admin.common.node_id && admin.common.log.health().is_full,
        disk: admin.common.disks.get(id),
        backups: admin.common.backups.get(id),
        unreached_by: admin.common.reach().unreached_by(id),
    }
}

/// The servers that have enrolled, but that the leader has not reached and added yet.
pub(super) fn joining(admin: &Admin, replicated: &Replicated) -> Vec<JoiningServer> {
    let members = replicated.members().peers;
    admin.common.state.with_state(|state| {
        let servers = state.servers().filter(|server| {
            !server.removed && server.certificate.is_some() && !members.contains_key(&server.id)
        });
        servers
            .map(|server| JoiningServer { id: server.id, raft_addr: server.raft_addr.clone() })
            .collect()
    })
}

/// A member's role, as the other servers see it.
fn role(votes: bool, leads: bool) -> MemberRole {
    match (votes, leads) {
        (_, true) => MemberRole::Leader,
        (true, false) => MemberRole::Voter,
        (false, false) => MemberRole::Learner,
    }
}

/// The Raft members. On the leader, each has its lag and the time since its last response.
pub(crate) fn document(admin: &Admin, replicated: &Replicated) -> MembersView {
    let members = replicated.members();
    let health = replicated.health();
    let recorded: BTreeMap<u64, (String, String)> = admin.common.state.with_state(|state| {
        let servers = state.servers();
        servers
            .map(|server| (server.id, (server.name.clone(), server.worker_addr.clone())))
            .collect()
    });
    let items: Vec<_> = members
        .peers
        .iter()
        .map(|(id, peer)| {
            let progress = health.peers.iter().find(|progress| progress.id == *id);
            let unreached_by = admin.common.reach().unreached_by(*id);
            let votes = members.voters.contains(id);
            let (name, worker_addr) = recorded.get(id).cloned().unwrap_or_default();
            let Software { version, commit } = admin.common.servers_software.get(*id);
            let member = Member {
                id: *id,
                version,
                commit,
                name,
                raft_addr: peer.raft_addr.clone(),
                api_addr: peer.api_addr.clone(),
                worker_addr,
                voter: votes,
                role: role(votes, health.leader == Some(*id)),
                matched: progress.map(|progress| progress.matched),
                lag: progress.map(|progress| progress.lag),
                silent_ms: progress.and_then(|progress| progress.silent_ms),
                refused: progress.and_then(|progress| progress.refused.clone()),
                view: None,
                unreached_by,
                verdict: Verdict::ok(),
                can_lead: false,
            };
            with_verdict(member, admin, health.role == Role::Leader)
        })
        .collect();
    MembersView {
        items,
        is_changing: members.is_changing,
        peer_lists: None,
        leader: health.leader,
        term: health.term,
        joining: None,
        retired: admin.common.state.with_state(|state| {
            state.servers().filter(|server| server.removed).map(|server| server.id).collect()
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zlayer_raft::Peer;

    fn peer(id: u64, lag: u64, silent_ms: Option<u64>) -> PeerHealth {
        let peer = Peer { raft_addr: String::new(), api_addr: String::new(), store: 1 };
        PeerHealth { id, peer, is_voter: true, matched: 9, lag, silent_ms, refused: None }
    }

    fn leader(peers: Vec<PeerHealth>) -> LogHealth {
        LogHealth { role: Role::Leader, peers, ..LogHealth::default() }
    }

    #[test]
    fn the_successor_responds_and_has_the_smallest_lag() {
        let learner = PeerHealth { is_voter: false, ..peer(5, 0, Some(1)) };
        let near = peer(3, 4, Some(20));
        let others = vec![peer(2, 0, Some(60_000)), near, peer(4, 9, Some(1)), learner.clone()];
        assert_eq!(
            successor(&leader(others)),
            Ok(3),
            "a server that is down has no lag, but can't lead"
        );
        assert_eq!(successor(&leader(vec![peer(2, 0, None), peer(3, 7, Some(1))])), Ok(3));
        assert_eq!(successor(&leader(vec![peer(3, 0, Some(9)), peer(2, 0, Some(9))])), Ok(2));
        assert_eq!(successor(&leader(vec![learner])), Err(MembershipError::LastVoter));
        assert_eq!(successor(&LogHealth::default()), Err(MembershipError::NoLeader));
    }
}
