//! Error of a membership change.

use std::collections::BTreeSet;

use openraft::errors::{ChangeMembershipError, ClientWriteError, LinearizableReadError, RaftError};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use zlayer_core::feature_level::{FeatureLevel, LevelRange};
use zlayer_core::record::FIRST_WORKER_ID;

use crate::replicated::leader_hint::leader_of;
use crate::replicated::membership_view::majority;
use crate::replicated::rpc::peer_client::PeerError;
use crate::replicated::rpc::refusal::PeerRefusal;
use crate::replicated::types::Types;

/// Error of a membership change. Sent between servers by the names of its variants.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
#[serde(rename_all = "snake_case")]
pub enum MembershipError {
    /// Another server leads; make the change there.
    #[error("this request needs the leader, which is server {leader}")]
    NotLeader {
        /// Id of the leader.
        leader: u64,
    },
    /// No server leads at the moment.
    #[error("there is currently no leader")]
    NoLeader,
    /// The cluster was formed already.
    #[error("the cluster has already been formed")]
    AlreadyFormed,
    /// The id is not that of a server: those are 1 to 999.
    #[error("{id} is not a valid server id; expected 1 to {}", FIRST_WORKER_ID - 1)]
    NoServerId {
        /// The id.
        id: u64,
    },
    /// A server with this id was removed; it must join under a new id.
    #[error("server {id} was removed; its id can't be reused")]
    Retired {
        /// Id of the server.
        id: u64,
    },
    /// A member has this id already, at another address.
    #[error("server {id} is already a member, at {addr}")]
    AlreadyMember {
        /// Id of the server.
        id: u64,
        /// Raft address of the member.
        addr: String,
    },
    /// The server is not a member.
    #[error("server {id} is not a member")]
    NotMember {
        /// Id of the server.
        id: u64,
    },
    /// The server is already a voter.
    #[error("server {id} is not a learner")]
    NoLearner {
        /// Id of the server.
        id: u64,
    },
    /// The server does not vote, so it can't lead.
    #[error("server {id} is not a voter")]
    NoVoter {
        /// Id of the server.
        id: u64,
    },
    /// The server is the last voter: none would be left to vote, or to lead.
    #[error("there is no other voting server")]
    LastVoter,
    /// Too few servers would respond after the change, so nothing was changed: neither the change
    /// nor any later entry could be committed.
    #[error(
        "the change would leave no quorum: of {} voters, {} must answer, and {} not; nothing was \
         changed",
        voters.len(), majority(voters.len()), format_silent(silent)
    )]
    TooFewAnswer {
        /// Ids of the voters after the change, or before it if too few of those respond.
        voters: BTreeSet<u64>,
        /// Ids of those voters that do not respond.
        silent: BTreeSet<u64>,
    },
    /// There is no leader, because too few voters respond.
    #[error(
        "there is no leader: a quorum of {} of {} servers must answer, and {} not",
        majority(voters.len()), voters.len(), format_silent(silent)
    )]
    NoQuorum {
        /// Ids of the voters.
        voters: BTreeSet<u64>,
        /// Ids of the voters that do not respond to the server that reports this error.
        silent: BTreeSet<u64>,
    },
    /// The cluster already has the maximum number of servers.
    #[error("the cluster already has the maximum of {max} servers")]
    TooMany {
        /// Maximum number of servers in a cluster.
        max: usize,
    },
    /// The server did not answer the Hello request.
    #[error("server {id} can't be reached: {why}")]
    Unreachable {
        /// Id of the server.
        id: u64,
        /// Why the server can't be reached.
        why: String,
    },
    /// The server rejects this server's requests.
    #[error("server {id} refused the request: {refusal}")]
    Refused {
        /// Id of the server.
        id: u64,
        /// Why the request was rejected.
        refusal: PeerRefusal,
    },
    /// The server's log belongs to a cluster with other members.
    #[error("server {id} already belongs to another cluster, with the voters {voters:?}")]
    Elsewhere {
        /// Id of the server.
        id: u64,
        /// Voters in the log of the server.
        voters: BTreeSet<u64>,
    },
    /// The server does not support the cluster's feature level.
    #[error(
        "server {id} supports feature {levels}, but the cluster is at level {level}: run a \
         version on it that supports that level"
    )]
    FeatureLevel {
        /// Id of the server.
        id: u64,
        /// Levels that the server supports.
        levels: LevelRange,
        /// The active level.
        level: FeatureLevel,
    },
    /// The server did not catch up in time.
    #[error("server {id} is {lag} entries behind")]
    Behind {
        /// Id of the server.
        id: u64,
        /// Number of entries by which the server lags.
        lag: u64,
    },
    /// Another change is in progress.
    #[error("another membership change is in progress")]
    InProgress,
    /// The change has started, but its outcome is unknown. The leader will finish it.
    #[error("the outcome of the change is unknown: {why}")]
    Unknown {
        /// Why the outcome is unknown.
        why: String,
    },
    /// The log has stopped.
    #[error("the control log has stopped: {error}")]
    Stopped {
        /// Why the log stopped.
        error: String,
    },
}

/// Formats the ids as "server 2 does" or "servers 2 and 4 do".
fn format_silent(silent: &BTreeSet<u64>) -> String {
    let ids: Vec<String> = silent.iter().map(u64::to_string).collect();
    match ids.split_last() {
        None => "some do".into(),
        Some((last, [])) => format!("server {last} does"),
        Some((last, others)) => format!("servers {} and {last} do", others.join(", ")),
    }
}

impl MembershipError {
    pub(crate) fn not_leader(leader: Option<u64>) -> Self {
        leader.map_or(Self::NoLeader, |leader| Self::NotLeader { leader })
    }

    pub(crate) fn stopped(error: &impl ToString) -> Self {
        Self::Stopped { error: error.to_string() }
    }

    pub(crate) fn from_peer_error(id: u64, error: PeerError) -> Self {
        match error {
            PeerError::Refused(refusal) => Self::Refused { id, refusal },
            error => Self::Unreachable { id, why: error.to_string() },
        }
    }

    pub(crate) fn from_read_error(error: RaftError<Types, LinearizableReadError<Types>>) -> Self {
        match error {
            RaftError::APIError(error) => Self::not_leader(leader_of(&error)),
            RaftError::Fatal(error) => Self::stopped(&error),
        }
    }

    pub(crate) fn from_write_error(error: RaftError<Types, ClientWriteError<Types>>) -> Self {
        let error = match error {
            RaftError::APIError(error) => error,
            RaftError::Fatal(error) => return Self::stopped(&error),
        };
        match error {
            ClientWriteError::ForwardToLeader(forward) => Self::not_leader(forward.leader_id),
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::LearnerNotFound(
                missing,
            )) => Self::NotMember { id: missing.node_id },
            ClientWriteError::ChangeMembershipError(ChangeMembershipError::EmptyMembership(_)) => {
                Self::LastVoter
            }
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => Self::InProgress,
            ClientWriteError::LogEntryDiscarded(_) => {
                Self::Unknown { why: "the leader has changed".into() }
            }
        }
    }
}
