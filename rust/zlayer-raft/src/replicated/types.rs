//! openraft's type parameters.

use std::fmt::Debug;

use openraft::RaftTypeConfig;
use openraft::impls::leader_id_adv::LeaderId as AdvLeaderId;
use openraft::raft::responder::Responder;
use zlayer_core::command::Outcome;

use crate::peer::Peer;
use crate::replicated::async_runtime::RaftTasks;
use crate::replicated::encoded_entry::EncodedEntry;

/// The type parameters of openraft. A leadership is identified by term and node, so that a term can have several
/// leaderships, one after another, and split votes are rare. Ordering and fencing must use both, never the term alone.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

impl RaftTypeConfig for Types {
    type D = EncodedEntry;
    type R = Outcome;
    type NodeId = u64;
    type Node = Peer;
    type Term = u64;
    type LeaderId = AdvLeaderId<u64, u64>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, Peer>;
    type Payload = Payload;
    type Entry = openraft::Entry<Self::LeaderId, Self::Payload>;
    type AsyncRuntime = RaftTasks;
    type Responder<T>
        = ProposalReply<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type RaftLeaderId = AdvLeaderId<u64, u64>;
pub(crate) type LogId = openraft::LogId<RaftLeaderId>;
pub(crate) type Vote = openraft::Vote<RaftLeaderId>;
pub(crate) type Payload = openraft::EntryPayload<EncodedEntry, Membership>;
pub(crate) type LogEntry = openraft::Entry<RaftLeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, Peer>;
pub(crate) type StoredMembership = openraft::StoredMembership<RaftLeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<RaftLeaderId, Membership>;

/// Creates a log id.
pub(crate) fn log_id(term: u64, node: u64, index: u64) -> LogId {
    LogId::new(RaftLeaderId { term, node_id: node }, index)
}

type Callback<T> = Box<dyn FnOnce(Option<T>) + Send>;

/// The callback for the result of a proposal. It gets `None` if openraft stopped without a result.
pub(crate) struct ProposalReply<T>(Option<Callback<T>>);

impl<T> ProposalReply<T> {
    pub(crate) fn new(callback: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self(Some(Box::new(callback)))
    }
}

impl<T: Send + 'static> Responder<Types, T> for ProposalReply<T> {
    fn on_complete(mut self, result: T) {
        if let Some(callback) = self.0.take() {
            callback(Some(result));
        }
    }
}

impl<T> Drop for ProposalReply<T> {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(None);
        }
    }
}
