//! Forwards commands and admin requests to the leader, so that every server accepts them.
//!
//! A request that certainly had no effect is retried with the next leader. If it may have had an
//! effect, the caller is told that the outcome is unknown, unless the request is idempotent.
//!
//! Every write moves these futures, so those that a local write does not need are boxed.

#![warn(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use zlayer_core::command::batch::batches;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::feature_level::MAX;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_peers::PeerTransport;
use zlayer_raft::{MembershipError, ProposeError, Replicated, Target, TransportError};
use zlayer_requests::options::MemberOptions;
use zlayer_requests::{AdminError, AdminRequest, AdminResponse, Effect, Route};
use zlayer_server_admin::admin::health;
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::control_request::{ANNOUNCE_LIMIT, ControlRequest, decode_response};
use zlayer_server_admin::static_cluster::cluster::StaticCluster;

use super::handle::{handle_request, is_part_of_migration};
use super::{job_wait, service_watch, static_requests};

/// Time to wait for a leader: several elections, and less than a user would wait.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Delay before retrying at a server that no longer leads. The next leader is usually known by
/// then.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Time to wait for a former leader's response once another server leads. After an orderly transfer
/// the response comes much sooner, even on a busy machine.
const REPLACED_WAIT: Duration = Duration::from_millis(500);

/// Submits requests to the leader, here or on another server.
pub(crate) struct Forwarder {
    pub(crate) admin: Arc<Admin>,
    /// The Raft log and the transport to the other servers; `None` on a single server and in mode
    /// `static`.
    pub(crate) others: Option<(Arc<Replicated>, Arc<PeerTransport>)>,
    /// The other nodes, in mode `static`.
    pub(crate) static_cluster: Option<Arc<StaticCluster>>,
}

/// The result of sending a request to another server.
enum Forwarded {
    /// The server answered.
    Answered(Result<AdminResponse, AdminError>),
    /// The request did not reach the server.
    Undelivered(String),
    /// The request may have reached the server.
    Lost(String),
}

/// Announce this server's address to another server. Success shows only when that server connects.
pub(crate) async fn announce_address(
    transport: &PeerTransport,
    to: NodeId,
    addr: String,
    member: &MemberOptions,
) {
    let Ok(body) = serde_json::to_vec(&ControlRequest::Announce(member.clone())) else { return };
    let target = Target { id: to, addr };
    match timeout(ANNOUNCE_LIMIT, transport.forward(&target, Bytes::from(body))).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => {
            tracing::debug!(to, %error, "could not announce this server's address");
        }
        Err(_) => tracing::debug!(to, "could not announce this server's address in time"),
    }
}

impl Forwarder {
    async fn handle_here(&self, request: ControlRequest) -> Result<AdminResponse, AdminError> {
        let replicated = self.others.as_ref().map(|(replicated, _)| Arc::clone(replicated));
        handle_request(Arc::clone(&self.admin), replicated, request).await
    }

    /// Handle a request on the server that its route names, and wait for the response.
    pub(crate) async fn submit(
        &self,
        mut request: ControlRequest,
    ) -> Result<AdminResponse, AdminError> {
        let received = Instant::now();
        if let ControlRequest::Command(command) = &mut request {
            command.fit_locks_to_level(|| self.admin.common.state.with_state(State::feature_level));
        }
        if let ControlRequest::Admin(request) = &request {
            Box::pin(self.admin.artifacts.prepare(request)).await?;
        }
        if matches!(request, ControlRequest::Admin(AdminRequest::Health { .. })) {
            return health::fetch_or_assess(&self.admin, Box::pin(self.route(request))).await;
        }
        if let ControlRequest::Admin(AdminRequest::ServiceWatch(query)) = &mut request {
            let ask_leader = |request| self.route(ControlRequest::Admin(request));
            Box::pin(service_watch::catch_up(&self.admin.services, query, ask_leader)).await?;
        }
        let _job_wait = if let ControlRequest::Admin(AdminRequest::Job(query)) = &mut request
            && query.wait_ms > 0
        {
            Box::pin(job_wait::admit(&self.admin.services, query)).await
        } else {
            None
        };
        // Copying the artifacts of an apply may have taken a long time.
        if let Some(aged) = request.aged_by(received.elapsed()) {
            request = *aged;
        }
        self.route(request).await
    }

    /// Send a request along its route.
    async fn route(&self, request: ControlRequest) -> Result<AdminResponse, AdminError> {
        if let Some(cluster) = &self.static_cluster {
            return Box::pin(static_requests::submit(cluster, &self.admin, request)).await;
        }
        match request.policy().route {
            Route::Worker(_) => Box::pin(self.submit_to_any(request)).await,
            Route::Server(server) => Box::pin(self.submit_to(server, request)).await,
            Route::Local | Route::Leader | Route::RaftLeader | Route::Observer => {
                self.submit_to_leader(&request).await
            }
        }
    }

    /// Handle a request on a given server, which may be this one.
    pub(super) async fn submit_to(
        &self,
        server: NodeId,
        request: ControlRequest,
    ) -> Result<AdminResponse, AdminError> {
        if server == self.admin.common.node_id {
            return self.handle_here(request).await;
        }
        match self.send(server, &request).await {
            Forwarded::Answered(result) => result,
            Forwarded::Undelivered(reason) | Forwarded::Lost(reason) => {
                Err(ProposeError::Unknown { why: reason }.into())
            }
        }
    }

    /// Submit independent writes of values, and return their responses in order. They share
    /// log entries.
    pub(crate) async fn submit_writes(
        &self,
        writes: Vec<Command>,
    ) -> Vec<Result<AdminResponse, AdminError>> {
        if writes.len() == 1 || !self.admin.sessions.mode.has_common_log() {
            return self.submit_each(writes).await;
        }
        let responses =
            join_all(batches(writes).into_iter().map(|run| self.submit_batch(run))).await;
        responses.into_iter().flatten().collect()
    }

    async fn submit_each(&self, writes: Vec<Command>) -> Vec<Result<AdminResponse, AdminError>> {
        join_all(writes.into_iter().map(|write| self.submit(ControlRequest::Command(write)))).await
    }

    async fn submit_batch(&self, writes: Vec<Command>) -> Vec<Result<AdminResponse, AdminError>> {
        let count = writes.len();
        if count == 1 {
            return self.submit_each(writes).await;
        }
        let request = ControlRequest::Command(Command::Batch { writes });
        match (self.submit_to_leader(&request).await, request) {
            (Ok(AdminResponse::Outcome(Outcome::Batch { outcomes })), _) => {
                outcomes.into_iter().map(|outcome| Ok(outcome.into())).collect()
            }
            // The batch as a whole was refused.
            (
                Ok(AdminResponse::Outcome(Outcome::Refused { .. })),
                ControlRequest::Command(Command::Batch { writes }),
            ) => self.submit_each(writes).await,
            (failed, _) => vec![failed; count],
        }
    }

    /// Handle a request on the leader. If it certainly had no effect, retry with the next leader.
    async fn submit_to_leader(
        &self,
        request: &ControlRequest,
    ) -> Result<AdminResponse, AdminError> {
        let policy = request.policy();
        let is_handled_here = self.others.is_none() || policy.route == Route::Local;
        // Time spent in a former leader's queue does not count towards the wait for the next
        // leader.
        let mut deadline = (policy.effect != Effect::Queued).then(|| Instant::now() + LEADER_WAIT);
        // Once an attempt may have had an effect, the outcome stays unknown, even if a later
        // attempt finds no leader.
        let mut lost = None;
        let common = &self.admin.common;
        let mut leadership = if is_part_of_migration(request) {
            common.log.leadership()
        } else {
            common.leadership()
        };
        let began = Instant::now();
        loop {
            let aged = request.aged_by(began.elapsed());
            let request = aged.as_deref().unwrap_or(request);
            let leader = leadership.borrow_and_update().leader;
            let result = match leader {
                _ if is_handled_here => self.handle_here(request.clone()).await,
                Some(leader) if leader == self.admin.common.node_id => {
                    self.handle_here(request.clone()).await
                }
                Some(leader) => match Box::pin(self.send_to_leader(leader, request)).await {
                    Forwarded::Answered(result) => result,
                    Forwarded::Lost(reason) => Err(ProposeError::Unknown { why: reason }.into()),
                    Forwarded::Undelivered(reason) => {
                        if let Some(refusal) = self.refuse_if_too_new(request, &reason) {
                            return Ok(Outcome::Refused { refusal }.into());
                        }
                        tracing::debug!(leader, why = reason, "a request did not reach the leader");
                        Err(ProposeError::NoLeader.into())
                    }
                },
                None => Err(ProposeError::NoLeader.into()),
            };
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + LEADER_WAIT);
            let may_retry =
                is_not_leader(&result) || policy.effect.may_retry() && is_unknown(&result);
            if is_unknown(&result) {
                lost.get_or_insert_with(|| result.clone());
            }
            if !may_retry || Instant::now() >= deadline {
                return match lost {
                    _ if !is_not_leader(&result) => result,
                    Some(lost) => lost,
                    None if policy.effect.is_write() => {
                        Box::pin(self.explain_no_leader(result)).await
                    }
                    None => result,
                };
            }
            let retry_at = (Instant::now() + RETRY_INTERVAL).min(deadline);
            match leader {
                None => drop(timeout_at(deadline, leadership.changed()).await),
                Some(_) => drop(timeout_at(retry_at, leadership.changed()).await),
            }
        }
    }

    /// Return the refusal for a request that the leader could not read, because it runs an earlier
    /// release.
    fn refuse_if_too_new(&self, request: &ControlRequest, reason: &str) -> Option<Refusal> {
        // These texts come from serde.
        if !reason.starts_with("unknown variant") && !reason.starts_with("unknown field") {
            return None;
        }
        self.admin.common.state.with_state(|state| match request {
            ControlRequest::Command(command) => state.check_level(command).err(),
            ControlRequest::Admin(request) => {
                let level = state.feature_level();
                (level < MAX).then(|| request.too_new_for(level))
            }
            ControlRequest::Announce(_)
            | ControlRequest::WorkerReports(_)
            | ControlRequest::Adopt(_)
            | ControlRequest::ReadDesired(_)
            | ControlRequest::Leave(_) => None,
        })
    }

    /// Return the first response that is not null: try this server, and then all others
    /// concurrently.
    async fn submit_to_any(&self, request: ControlRequest) -> Result<AdminResponse, AdminError> {
        let null = AdminResponse::Document(serde_json::Value::Null);
        let local = self.handle_here(request.clone()).await?;
        let Some((replicated, _)) = &self.others else { return Ok(local) };
        if local != null {
            return Ok(local);
        }
        let others =
            replicated.members().peers.into_keys().filter(|id| *id != self.admin.common.node_id);
        let responses = join_all(others.map(|id| self.send(id, &request))).await;
        let first = responses.into_iter().find_map(|response| match response {
            Forwarded::Answered(Ok(document)) if document != null => Some(document),
            Forwarded::Answered(_) | Forwarded::Undelivered(_) | Forwarded::Lost(_) => None,
        });
        Ok(first.unwrap_or(null))
    }

    /// If there is no leader because the quorum is lost, replace the error with one that names the
    /// unreachable servers.
    async fn explain_no_leader(
        &self,
        result: Result<AdminResponse, AdminError>,
    ) -> Result<AdminResponse, AdminError> {
        let Some((replicated, _)) = &self.others else { return result };
        replicated.why_no_quorum().await.map_or(result, |reason| Err(reason.into()))
    }

    /// Send a request to the leader, and abandon it soon after another server becomes the leader.
    /// Otherwise the connection to an unresponsive leader would take seconds to fail.
    async fn send_to_leader(&self, leader: NodeId, request: &ControlRequest) -> Forwarded {
        let replaced = async {
            let mut leadership = self.admin.common.log.leadership();
            leadership.wait_for(|now| now.leader.is_some_and(|id| id != leader)).await.ok()?;
            sleep(REPLACED_WAIT).await;
            Some(())
        };
        // Such a request gets its response only after another server leads.
        let ends_leadership = request.policy().effect == Effect::EndsLeadership;
        tokio::select! {
            biased;
            forwarded = self.send(leader, request) => forwarded,
            Some(()) = replaced, if !ends_leadership => {
                Forwarded::Lost(format!("server {leader} did not answer, and no longer leads"))
            }
        }
    }

    async fn send(&self, leader: NodeId, request: &ControlRequest) -> Forwarded {
        let Some((replicated, transport)) = &self.others else {
            return Forwarded::Undelivered("there are no others".into());
        };
        let Some(addr) = replicated.members().peers.get(&leader).map(|peer| peer.raft_addr.clone())
        else {
            return Forwarded::Undelivered(format!("server {leader} is not a member"));
        };
        let body = match request.encode() {
            Ok(body) => Bytes::from(body),
            Err(reason) => return Forwarded::Undelivered(reason),
        };
        let target = Target { id: leader, addr };
        let sent = async {
            // Only commands share a call: a query may wait for a long time, and would delay the
            // other responses.
            if matches!(request, ControlRequest::Command(_)) {
                return transport.forward_command(&target, body).await;
            }
            let _permit = if request.policy().effect == Effect::Queued {
                Some(self.admin.services.forwarded.enter().await)
            } else {
                None
            };
            Box::pin(transport.forward(&target, body)).await
        };
        let response = match timeout(request.limit(), sent).await {
            Ok(Ok(response)) => response,
            Ok(Err(TransportError::Unreachable(reason))) => return Forwarded::Undelivered(reason),
            Ok(Err(error)) => return Forwarded::Lost(error.to_string()),
            Err(_) => return Forwarded::Lost(format!("server {leader} did not answer in time")),
        };
        match decode_response(&response) {
            Ok(result) => Forwarded::Answered(result),
            Err(reason) => Forwarded::Lost(format!("server {leader}: {reason}")),
        }
    }
}

/// Whether the request had no effect, because the server was not the leader.
pub(super) fn is_not_leader(result: &Result<AdminResponse, AdminError>) -> bool {
    matches!(
        result,
        Err(AdminError::Log(ProposeError::NotLeader { .. } | ProposeError::NoLeader)
            | AdminError::Members(MembershipError::NotLeader { .. } | MembershipError::NoLeader))
    )
}

/// Whether it is unknown if the request had an effect.
fn is_unknown(result: &Result<AdminResponse, AdminError>) -> bool {
    matches!(
        result,
        Err(AdminError::Log(ProposeError::Unknown { .. })
            | AdminError::Members(MembershipError::Unknown { .. }))
    )
}
