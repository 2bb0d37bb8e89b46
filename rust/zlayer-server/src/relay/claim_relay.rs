//! Decides which machine may use a node's identity, by the rules of [`zlayer_core::node::machine`],
//! and records the result in the log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::command::Command;
use zlayer_core::node::machine::{ClaimStep, HolderSession, judge_claim};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::{AdminRequest, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::session::claims::{BEAT_LIMIT, Claim, Ruling};

use super::forward::Forwarder;

/// Time after which a worker is told to retry. It is shorter than the worker's own time limit for a
/// hello.
const RULING_LIMIT: Duration = Duration::from_secs(4);

/// Delay before repeating a step that made no progress.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The task that decides on claims.
pub(crate) struct ClaimRelay {
    pub(crate) forwarder: Arc<Forwarder>,
}

impl ClaimRelay {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        self.forwarder.admin.common.stopping.run_until_cancelled(self.serve()).await;
    }

    async fn serve(&self) {
        let sessions = &self.forwarder.admin.sessions;
        let mut judging = FuturesUnordered::new();
        loop {
            tokio::select! {
                claims = sessions.claims.take() => {
                    for (claim, reply) in claims {
                        judging.push(self.answer(claim, reply));
                    }
                }
                Some(()) = judging.next() => {}
            }
        }
    }

    /// Propose a command. The next step of the judgement shows whether it was applied.
    async fn propose(&self, command: Command) {
        let _ = Box::pin(self.forwarder.submit(ControlRequest::Command(command))).await;
    }

    /// Decide on a claim, unless its connection closes first.
    async fn answer(&self, claim: Claim, mut reply: oneshot::Sender<Ruling>) {
        let node_id = claim.node_id;
        let mut session = HolderSession::Unasked;
        let judged = tokio::select! {
            () = reply.closed() => return,
            judged = timeout(RULING_LIMIT, self.judge(claim, &mut session)) => judged,
        };
        let ruling = judged.unwrap_or_else(|_| {
            Err(if session == HolderSession::Unasked {
                SessionRefusal::NoLeader.with_text("no leader has recorded this machine yet")
            } else {
                let text = format!("node {node_id} may still run on another machine");
                SessionRefusal::InDoubt.with_text(text)
            })
        });
        // Fails only if the connection has just ended.
        let _ = reply.send(ruling);
    }

    /// Repeat the steps of `judge_claim` until the claim is admitted or refused. `session` holds
    /// the result of the last probe of the node's current worker.
    async fn judge(&self, claim: Claim, session: &mut HolderSession) -> Ruling {
        let Claim { node_id, incarnation, machine, address } = claim;
        let sessions = &self.forwarder.admin.sessions;
        let mut last_step = None;
        loop {
            sessions.freshness.confirm().await;
            let judged = sessions.common.state.with_state(|state| {
                let node = state.node(node_id)?;
                let is_held = node.liveness == Liveness::Ready && node.incarnation != incarnation;
                let holder_session = if is_held { *session } else { HolderSession::Gone };
                let step = judge_claim(
                    machine,
                    node.machine,
                    node.other_machine.as_deref(),
                    holder_session,
                );
                Some((step, node.epoch, node.machine))
            });
            // An unknown node is admitted here, because the leader rejects its session.
            let Some((step, epoch, holder)) = judged else { return Ok(()) };
            if last_step.replace(step) == Some(step) {
                last_step = None;
                sleep(RETRY_INTERVAL).await;
                continue;
            }
            match step {
                ClaimStep::Admit => return Ok(()),
                ClaimStep::Refuse => {
                    let choose = Advice::new(AdviceVerb::NodeChooseRefused, node_id);
                    return Err(SessionRefusal::Copied.with_text(format!(
                        "another machine is node {node_id} (if that one is the copy, run {choose})"
                    )));
                }
                ClaimStep::Record => {
                    self.propose(Command::ClaimNode { node_id, epoch, holder, machine }).await;
                }
                ClaimStep::Dispute => {
                    let address = address.to_string();
                    self.propose(Command::RefuseMachine { node_id, machine, address }).await;
                }
                ClaimStep::Ask => {
                    let probed = timeout(BEAT_LIMIT, self.probe_holder(node_id)).await;
                    *session = probed.unwrap_or(HolderSession::Silent);
                }
            }
        }
    }

    /// Have every server ask the node's current worker for a heartbeat. A server that is down does
    /// not delay the others.
    async fn probe_holder(&self, node_id: NodeId) -> HolderSession {
        let servers: Vec<NodeId> = match &self.forwarder.others {
            Some((replicated, _)) => replicated.members().peers.into_keys().collect(),
            None => vec![self.forwarder.admin.common.node_id],
        };
        let mut responses = FuturesUnordered::new();
        for server in servers {
            let request = ControlRequest::Admin(AdminRequest::ProbeSession { node_id });
            responses.push(self.forwarder.submit_to(server, request));
        }
        while let Some(response) = responses.next().await {
            if response == Ok(AdminResponse::document(&true)) {
                return HolderSession::Answers;
            }
        }
        HolderSession::Silent
    }
}
