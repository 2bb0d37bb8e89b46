//! Replicates desired state between the nodes in mode `static`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::timeout;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::desired::ItemKey;
use zlayer_core::record::NodeId;
use zlayer_core::state::{desired_key_of, other_changed_keys};
use zlayer_raft::{ProposeError, Target, TransportError};
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_server_sessions::common::Common;

use super::cluster::StaticCluster;
use super::desired;
use crate::control_request::{ControlRequest, decode_response};

/// Timeout for a node to adopt desired state. It allows for a slow disk; a slower node gets the
/// state with the next probe.
const COPY_LIMIT: Duration = Duration::from_secs(2);

/// Timeout for the response to a departure notice. A slower node notices the departure by its
/// probes.
const LEAVE_LIMIT: Duration = Duration::from_secs(1);

/// The response to a request between nodes.
pub type Answer = Result<AdminResponse, AdminError>;

/// Called after desired state was taken over from another node.
pub type OnAdopted = Arc<dyn Fn() + Send + Sync>;

/// Whether another node has confirmed the request.
fn is_done(answer: &Answer) -> bool {
    matches!(answer, Ok(AdminResponse::Outcome(Outcome::Done)))
}

impl StaticCluster {
    /// Mark a command as this node's own decision as the leader.
    pub fn decided(&self, common: &Common, command: Command) -> Command {
        let is_backed = self.observations.view().is_backed(common.clock.now());
        Command::ByLeader { leader: self.node_id, is_backed, command: Box::new(command) }
    }

    /// Copy every item that a command has changed to the other nodes, and return the ids of the
    /// nodes that did not get the main item. The main item is copied last, because a replica needs
    /// the record of its shared volume.
    pub async fn copy_changes(&self, common: &Common, command: &Command) -> Vec<NodeId> {
        for key in other_changed_keys(command) {
            self.copy_to_others(common, &key).await;
        }
        let Some(key) = desired_key_of(command) else { return Vec::new() };
        self.copy_to_others(common, &key).await
    }

    /// Copy the desired state of one service or node to all others; return the ids of those that do
    /// not have it. They get it when they answer their probes again.
    async fn copy_to_others(&self, common: &Common, key: &ItemKey) -> Vec<NodeId> {
        let Some(item) = common.state.with_state(|state| state.desired_item(key)) else {
            return Vec::new();
        };
        let request = ControlRequest::Adopt(vec![item]);
        let others = self.options.peers.iter().filter(|peer| peer.id != self.node_id);
        let copies = others.map(async |peer| {
            let now = common.clock.now();
            let within = self.options.threshold_ms;
            let is_heard = self.observations.view().has_responded_within(peer.id, now, within);
            let is_there = is_heard && is_done(&self.ask(peer.id, &request, COPY_LIMIT).await);
            (!is_there).then_some(peer.id)
        });
        join_all(copies).await.into_iter().flatten().collect()
    }

    /// Adopt the desired state that another node has and this one lacks. Then, if this node leads,
    /// send the other node what it lacks.
    ///
    /// # Errors
    /// A message for operators that says what failed.
    pub(super) async fn reconcile(
        &self,
        common: &Common,
        peer_id: NodeId,
        on_adopted: &OnAdopted,
    ) -> Result<(), String> {
        let known = loop {
            let lineages = common.state.with_state(|state| state.lineages().clone());
            let request = ControlRequest::ReadDesired(lineages.into_iter().collect());
            let answer = self.ask(peer_id, &request, COPY_LIMIT).await;
            let answer = desired::read(answer)?;
            if answer.items.is_empty() {
                break answer.lineages;
            }
            // Propose the items one by one: a single item fits into the size limit of a log entry.
            for item in answer.items {
                let adopted = common.log.propose(Command::Adopt { items: vec![item] }).await;
                if !matches!(adopted, Ok(Outcome::Done)) {
                    return Err(format!(
                        "the peer's desired state can't be applied here: {adopted:?}"
                    ));
                }
            }
            // The placements may have changed.
            on_adopted();
        };
        if self.leader(&common.state) == self.node_id {
            let known = known.into_iter().collect();
            let lacking: Vec<_> =
                common.state.with_state(|state| state.desired_state_missing_from(&known).collect());
            for item in lacking {
                let answer =
                    self.ask(peer_id, &ControlRequest::Adopt(vec![item]), COPY_LIMIT).await;
                // The peer accepts once it sees this node as the leader; the next probe retries.
                if matches!(answer, Err(AdminError::Log(ProposeError::NotLeader { .. }))) {
                    break;
                }
                if !is_done(&answer) {
                    return Err(format!("the peer did not accept the desired state: {answer:?}"));
                }
            }
        }
        Ok(())
    }

    /// Notify the other nodes that this process is stopping, so that the next node leads
    /// immediately. From now on this node is not ready. Returns whether any node has confirmed.
    pub async fn leave(&self) -> bool {
        self.departures.record_own();
        let request = ControlRequest::Leave(self.incarnation);
        let others = self.options.peers.iter().filter(|peer| peer.id != self.node_id);
        let confirmations =
            others.map(async |peer| is_done(&self.ask(peer.id, &request, LEAVE_LIMIT).await));
        join_all(confirmations).await.contains(&true)
    }

    /// Send a request to another node, and wait for its answer.
    ///
    /// # Errors
    /// The node can't be reached, or does not answer within `limit`.
    pub async fn ask(&self, id: NodeId, request: &ControlRequest, limit: Duration) -> Answer {
        let peer = self.options.peers.iter().find(|peer| peer.id == id);
        let (Some(peer), Some(transport)) = (peer, self.transport.get()) else {
            return Err(ProposeError::NoLeader.into());
        };
        let unknown = |reason: String| Err(ProposeError::Unknown { why: reason }.into());
        let body = match serde_json::to_vec(request) {
            Ok(body) => Bytes::from(body),
            Err(error) => return unknown(error.to_string()),
        };
        let target = Target { id, addr: peer.api_addr.clone() };
        match timeout(limit, transport.forward(&target, body)).await {
            Ok(Ok(answer)) => decode_response(&answer)
                .unwrap_or_else(|reason| unknown(format!("node {id}: {reason}"))),
            // The request was certainly not executed.
            Ok(Err(TransportError::Unreachable(_))) => Err(ProposeError::NoLeader.into()),
            Ok(Err(error)) => unknown(format!("node {id}: {error}")),
            Err(_) => unknown(format!("node {id} did not answer in time")),
        }
    }
}
