//! Membership changes: forming the cluster, adding, promoting, removing and moving servers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{InitializeError, RaftError};
use openraft::{ChangeMembers, Precondition, ReadPolicy};
use tokio::time::{Instant, sleep, timeout};
use zlayer_core::feature_level::LevelRange;
use zlayer_core::record::FIRST_WORKER_ID;
use zlayer_core::state::State;

use crate::codec::decode_named;
use crate::peer::Peer;
use crate::replicated::engine::Engine;
use crate::replicated::membership::error::MembershipError;
use crate::replicated::rpc::messages::Hello;
use crate::replicated::rpc::transport::RequestKind;
use crate::replicated::types::RaftLeaderId;

/// Timeout of a Hello request.
const HELLO_WAIT: Duration = Duration::from_secs(2);

/// Maximum lag, in entries, of a learner that is promoted to a voter: less than a second of a busy log.
pub const VOTER_LAG_MAX: u64 = 64;

/// Maximum number of servers in a cluster. More would make every commit slower, and none more durable.
pub const SERVERS_MAX: usize = 7;

/// Timeout for committing a change of voters. It allows for several elections; after that the caller should hear what
/// is wrong.
const CHANGE_WAIT: Duration = Duration::from_secs(10);

/// Polling interval for the conditions that a change waits for.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) type Changed<T> = Result<T, MembershipError>;

impl Engine {
    /// Confirms that this server leads, and waits until all committed entries are applied. Returns its leadership.
    pub(super) async fn confirm_leadership(&self) -> Changed<RaftLeaderId> {
        let result = self.raft.get_read_linearizer(ReadPolicy::ReadIndex).await;
        let linearizer = result.map_err(MembershipError::from_read_error)?;
        let leader = *linearizer.read_log_id().committed_leader_id();
        linearizer
            .await_ready(&self.raft)
            .await
            .map_err(|error| MembershipError::stopped(&error))?;
        Ok(leader)
    }

    pub(super) async fn refresh_members(&self) -> Changed<()> {
        let refreshed = self.peer_client.membership.refresh(&self.raft).await;
        refreshed.map_err(|error| MembershipError::stopped(&error))
    }

    /// Makes one change, provided that this server still has the leadership under which it was
    /// prepared.
    async fn change(
        &self,
        leader: RaftLeaderId,
        change: ChangeMembers<u64, Peer>,
        retain: bool,
    ) -> Changed<()> {
        let same_leader = Precondition::CommittedLeaderId { committed_leader_id: leader };
        let change = self.raft.change_membership_if(change, retain, [same_leader]);
        match timeout(CHANGE_WAIT, change).await {
            // Refresh the view, so that the next read of the members sees the change.
            Ok(Ok(_)) => self.refresh_members().await,
            Ok(Err(error)) => Err(MembershipError::from_write_error(error)),
            Err(_) => {
                let voters = self.peer_client.membership.read().members.voters.clone();
                let silent = self.silent_among(&voters).await;
                let reason = format!(
                    "it is in the log and not committed, since too few servers answer: {silent:?} of {voters:?} are \
                     silent; the leader finishes it as soon as they answer again"
                );
                Err(MembershipError::Unknown { why: reason })
            }
        }
    }

    /// Checks that a server supports the active feature level.
    fn check_level(&self, id: u64, levels: LevelRange) -> Changed<()> {
        let level = self.state_machine.view.with_state(State::feature_level);
        if levels.contains(level) {
            Ok(())
        } else {
            Err(MembershipError::FeatureLevel { id, levels, level })
        }
    }

    pub(super) async fn hello(&self, id: u64, peer: &Peer) -> Changed<Hello> {
        let empty_body = |_: &mut _| Ok(());
        let read =
            |get: &mut crate::replicated::byte_codec::ByteReader<'_>| decode_named(get.bytes()?);
        let response = self
            .peer_client
            .request((id, peer), RequestKind::Hello, empty_body, read, HELLO_WAIT)
            .await;
        response.map_err(|error| MembershipError::from_peer_error(id, error))
    }

    /// Forms a cluster of these servers, which must all be running and new. A server that already
    /// has a log is rejected.
    pub(crate) async fn form(&self, addresses: BTreeMap<u64, (String, String)>) -> Changed<()> {
        let _changing = self.changing.lock().await;
        if !addresses.contains_key(&self.peer_client.id) {
            return Err(MembershipError::NotMember { id: self.peer_client.id });
        }
        let mut peers = BTreeMap::new();
        for (id, (raft_addr, api_addr)) in addresses {
            check_id(id)?;
            let mut peer = Peer { raft_addr, api_addr, store: self.peer_client.store };
            if id != self.peer_client.id {
                peer.store = 0;
                let hello = self.hello(id, &peer).await?;
                if hello.last.is_some() {
                    return Err(MembershipError::Elsewhere { id, voters: hello.voters });
                }
                self.check_level(id, hello.levels)?;
                peer.store = hello.store;
            }
            peers.insert(id, peer);
        }
        self.raft.initialize(peers).await.map_err(|error| match error {
            RaftError::APIError(InitializeError::NotAllowed(_)) => MembershipError::AlreadyFormed,
            RaftError::APIError(InitializeError::NotInMembers(error)) => {
                MembershipError::NotMember { id: error.node_id }
            }
            // A membership that contains this server has a quorum, and so is valid.
            RaftError::APIError(InitializeError::InvalidMembership(_)) | RaftError::Fatal(_) => {
                MembershipError::stopped(&error)
            }
        })
    }

    /// Adds a new server as a learner.
    pub(crate) async fn add_learner(
        &self,
        id: u64,
        raft_addr: String,
        api_addr: String,
    ) -> Changed<()> {
        let _changing = self.changing.lock().await;
        check_id(id)?;
        let leader = self.confirm_leadership().await?;
        if self.state_machine.is_retired(id) {
            return Err(MembershipError::Retired { id });
        }
        self.refresh_members().await?;
        if let Some(member) = self.peer_client.membership.peer(id) {
            let is_same = member.raft_addr == raft_addr && member.api_addr == api_addr;
            let addr = member.raft_addr;
            return if is_same { Ok(()) } else { Err(MembershipError::AlreadyMember { id, addr }) };
        }
        if self.peer_client.membership.read().members.peers.len() >= SERVERS_MAX {
            return Err(MembershipError::TooMany { max: SERVERS_MAX });
        }
        let mut peer = Peer { raft_addr, api_addr, store: 0 };
        let hello = self.hello(id, &peer).await?;
        if hello.last.is_some() {
            return Err(MembershipError::Elsewhere { id, voters: hello.voters });
        }
        self.check_level(id, hello.levels)?;
        peer.store = hello.store;
        self.change(leader, ChangeMembers::AddNodes([(id, peer)].into()), true).await
    }

    /// Promotes learners to voters when they have caught up.
    pub(crate) async fn promote(&self, ids: BTreeSet<u64>) -> Changed<()> {
        let _changing = self.changing.lock().await;
        let leader = self.confirm_leadership().await?;
        self.refresh_members().await?;
        let members = self.peer_client.membership.read().members.clone();
        for id in &ids {
            if !members.peers.contains_key(id) {
                return Err(MembershipError::NotMember { id: *id });
            }
            if members.voters.contains(id) {
                return Err(MembershipError::NoLearner { id: *id });
            }
            self.await_caught_up(*id, None).await?;
        }
        self.check_quorum(&members.voters.union(&ids).copied().collect()).await?;
        self.change(leader, ChangeMembers::AddVoterIds(ids), true).await
    }

    /// Waits until a server has nearly the whole log, and the entry with the index `needed`.
    pub(super) async fn await_caught_up(&self, id: u64, needed: Option<u64>) -> Changed<()> {
        let deadline = Instant::now() + self.timers.snapshot;
        loop {
            let (matched, lag) = {
                let metrics = self.raft.metrics();
                let metrics = metrics.borrow_watched();
                let Some(replication) = &metrics.replication else {
                    return Err(MembershipError::not_leader(metrics.current_leader));
                };
                let matched = replication.get(&id).copied().flatten().map(|id| id.index);
                let last = metrics.last_log_index.map_or(0, |index| index + 1);
                (matched, last.saturating_sub(matched.map_or(0, |index| index + 1)))
            };
            if lag <= VOTER_LAG_MAX && matched >= needed {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(MembershipError::Behind { id, lag });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Removes a voter or learner permanently. The removal is rejected if too few servers would
    /// respond afterwards, unless `even_without_quorum` is set.
    pub(crate) async fn remove(&self, id: u64, even_without_quorum: bool) -> Changed<()> {
        let _changing = self.changing.lock().await;
        let leader = self.confirm_leadership().await?;
        self.refresh_members().await?;
        let members = self.peer_client.membership.read().members.clone();
        if !members.peers.contains_key(&id) {
            return Err(MembershipError::NotMember { id });
        }
        if !members.voters.contains(&id) {
            return self.change(leader, ChangeMembers::RemoveNodes([id].into()), true).await;
        }
        if members.voters.len() == 1 {
            return Err(MembershipError::LastVoter);
        }
        if !even_without_quorum {
            let after = members.voters.iter().copied().filter(|voter| *voter != id).collect();
            self.check_quorum(&after).await?;
        }
        self.change(leader, ChangeMembers::RemoveVoters([id].into()), false).await
    }

    /// Changes the addresses of a member.
    pub(crate) async fn move_to(
        &self,
        id: u64,
        raft_addr: String,
        api_addr: String,
    ) -> Changed<()> {
        let _changing = self.changing.lock().await;
        let leader = self.confirm_leadership().await?;
        let Some(member) = self.peer_client.membership.peer(id) else {
            return Err(MembershipError::NotMember { id });
        };
        let peer = Peer { raft_addr, api_addr, store: member.store };
        self.change(leader, ChangeMembers::SetNodes([(id, peer)].into()), true).await
    }
}

fn check_id(id: u64) -> Changed<()> {
    if (1..FIRST_WORKER_ID).contains(&id) {
        Ok(())
    } else {
        Err(MembershipError::NoServerId { id })
    }
}
