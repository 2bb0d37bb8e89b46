//! Requests between the nodes in mode `static`: to the leader, and from the leader to all other
//! nodes.
//!
//! A node handles its own callers' requests if it leads, and otherwise forwards them to the node
//! that it considers the leader. A request from another node is never forwarded again, and a node
//! accepts desired state only from the node that it considers the leader.

#![warn(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceVerb;
use zlayer_raft::ProposeError;
use zlayer_requests::{
    AdminError, AdminRequest, AdminResponse, Effect, InStaticMode, Route, classify_command,
};
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::static_cluster::cluster::StaticCluster;
use zlayer_server_admin::static_cluster::copying::Answer;
use zlayer_server_admin::static_cluster::desired;

use super::handle::handle_request;
use super::static_reports;

/// Time to wait for an acting leader: less than a user would wait.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Delay before retrying at a node that does not lead. The next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Time limit for the leader's response.
const RESPONSE_LIMIT: Duration = Duration::from_secs(15);

/// Time limit for the leader's observations of nodes. It is short because listing nodes waits for
/// it, even while the leader is cut off.
const OBSERVED_LIMIT: Duration = Duration::from_millis(500);

/// Maximum number of outputs in the retained runs of a job. Nodes copy the job's whole record, with
/// their hashes, in one message.
const OUTPUTS_MAX: u32 = zlayer_scheduler::scheduling::STATIC_OUTPUTS_MAX;

/// Handle a request from this node's callers or workers, here or on the leader.
pub(crate) async fn submit(
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    request: ControlRequest,
) -> Answer {
    let policy = request.policy();
    match policy.route {
        Route::Worker(node) | Route::Server(node) if node != cluster.node_id => {
            return cluster.ask(node, &request, RESPONSE_LIMIT).await;
        }
        Route::Observer => {
            // Only the leader knows of stalls.
            let leader = cluster.leader(&admin.common.state);
            if leader != cluster.node_id && cluster.probed_feature_level(leader).is_some() {
                return cluster.ask(leader, &request, OBSERVED_LIMIT).await;
            }
        }
        Route::Worker(_) | Route::Server(_) | Route::Local | Route::Leader | Route::RaftLeader => {}
    }
    if let ControlRequest::Command(Command::NoteServerSecret { hash, .. }) = &request {
        cluster.secrets.record(cluster.node_id, hash);
        return Ok(Outcome::Done.into());
    }
    if let Some(refusal) = refuse(&request)
        .or_else(|| refuse_grants(&request))
        .or_else(|| refuse_job(cluster, &request))
    {
        return Ok(Outcome::Refused { refusal }.into());
    }
    if policy.route != Route::Leader {
        return handle_request(Arc::clone(admin), None, request).await;
    }
    // Time spent in a former leader's queue does not count towards the wait for the next leader.
    let mut deadline = (policy.effect != Effect::Queued).then(|| Instant::now() + LEADER_WAIT);
    let began = Instant::now();
    loop {
        let aged = request.aged_by(began.elapsed());
        let request = aged.as_deref().unwrap_or(&request);
        let leader = cluster.leader(&admin.common.state);
        let mut answer = submit_to(leader, cluster, admin, request).await;
        if is_not_leader(&answer) && policy.effect != Effect::Background {
            cluster.hurry();
            // This node has come back, but the others still follow the node that led in its
            // absence.
            if let Some(former) = cluster.rival().filter(|_| leader == cluster.node_id) {
                answer = submit_to(former, cluster, admin, request).await;
            }
        } else if let Err(AdminError::Log(ProposeError::NotLeader { leader })) = &answer
            && cluster.is_healthy(*leader)
        {
            // Probe soon, so that this node's replica reports find the new leader.
            cluster.hurry();
        }
        let deadline = *deadline.get_or_insert_with(|| Instant::now() + LEADER_WAIT);
        if !is_not_leader(&answer) || Instant::now() >= deadline {
            return answer;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Handle a request on a given node, which may be this one.
async fn submit_to(
    leader: NodeId,
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    request: &ControlRequest,
) -> Answer {
    if leader == cluster.node_id {
        return handle_as_leader(cluster, admin, request.clone()).await;
    }
    if let ControlRequest::Admin(request) = request
        && let Some(level) = cluster.probed_feature_level(leader)
        && level < request.policy().since
    {
        return Ok(Outcome::Refused { refusal: request.too_new_for(level) }.into());
    }
    if matches!(request, ControlRequest::Admin(AdminRequest::ChangeService(_))) {
        // Until the leader has answered a probe, it may be down.
        cluster.probed_feature_level(leader).ok_or(ProposeError::NoLeader)?;
        let _permit = admin.services.forwarded.enter().await;
        return cluster.ask(leader, request, request.limit()).await;
    }
    let request = static_reports::outgoing(&admin.common, request.clone());
    cluster.ask(leader, &request, RESPONSE_LIMIT).await
}

/// Whether the request had no effect, because the node did not act as the leader.
fn is_not_leader(answer: &Answer) -> bool {
    matches!(answer, Err(AdminError::Log(ProposeError::NoLeader | ProposeError::NotLeader { .. })))
}

/// Handle a request from another node.
pub(super) async fn answer(
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    from: NodeId,
    request: ControlRequest,
) -> Answer {
    let leader = cluster.leader(&admin.common.state);
    match request {
        ControlRequest::Adopt(items) if leader == from => {
            Ok(admin.common.log.propose(Command::Adopt { items }).await?.into())
        }
        ControlRequest::Adopt(_) => Err(ProposeError::NotLeader { leader }.into()),
        ControlRequest::Leave(incarnation) => {
            cluster.departures.record(from, incarnation);
            Ok(Outcome::Done.into())
        }
        ControlRequest::ReadDesired(known) => {
            let answer = admin.common.state.with_state(|state| desired::answer(state, known));
            Ok(AdminResponse::Document(serde_json::to_value(answer).unwrap_or_default()))
        }
        ControlRequest::Admin(_)
        | ControlRequest::Command(_)
        | ControlRequest::WorkerReports(_)
        | ControlRequest::Announce(_) => {
            let policy = request.policy();
            match policy.route {
                Route::Worker(_) | Route::Server(_) | Route::Observer => {
                    handle_request(Arc::clone(admin), None, request).await
                }
                Route::Leader if leader == cluster.node_id => {
                    let request = static_reports::incoming(&admin.common, request);
                    let answer = handle_as_leader(cluster, admin, request).await;
                    if policy.effect != Effect::Background && is_not_leader(&answer) {
                        cluster.hurry();
                    }
                    answer
                }
                Route::Leader | Route::RaftLeader | Route::Local => {
                    Err(ProposeError::NotLeader { leader }.into())
                }
            }
        }
    }
}

/// Refuse a command that this mode does not have.
fn refuse(request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Command(command) = request else { return None };
    match classify_command(command).1 {
        InStaticMode::Supported => None,
        InStaticMode::NeedsConsensus(feature) => {
            let reason =
                format!("mode static has no {feature}, which need consensus: use mode raft");
            Some(Refusal::Invalid { field: "mode".into(), why: reason })
        }
        InStaticMode::Configured(field) => {
            let reason =
                "mode static has this in its configuration: change cluster.peers on every node";
            Some(Refusal::Invalid { field: field.into(), why: reason.into() })
        }
    }
}

/// Refuse a service that grants its replicas a feature that this mode does not have.
fn refuse_grants(request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Admin(AdminRequest::ChangeService(change)) = request else { return None };
    let ServiceVerb::Apply { spec, .. } = &change.verb else { return None };
    let grant = spec.allow.iter().find(|grant| {
        !matches!(grant, Grant::ReadNodes | Grant::ReadServices | Grant::ReadEvents)
    })?;
    let reason = format!(
        "mode static has no values, locks or elections, which need a vote: remove {grant}, or use mode raft"
    );
    Some(Refusal::Invalid { field: "allow".into(), why: reason })
}

/// Refuse a job whose record is too large to copy, or that both sides of a network partition could
/// start.
fn refuse_job(cluster: &StaticCluster, request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Admin(AdminRequest::ChangeService(change)) = request else { return None };
    let ServiceVerb::Apply { spec, .. } = &change.verb else { return None };
    let job = spec.job.as_deref()?;
    if job.count.saturating_mul(job.keep_runs).saturating_mul(job.archives_per_task()) > OUTPUTS_MAX
    {
        let reason = format!(
            "in mode static, count times keep_runs is at most {OUTPUTS_MAX} for a job with outputs or a checkpoint, and half of that with both"
        );
        return Some(Refusal::Invalid { field: "job.count".into(), why: reason });
    }
    let field = [("job.schedule", job.schedule.is_some()), ("job.gang", job.gang)];
    let (field, _) = field.into_iter().find(|(_, is_set)| *is_set)?;
    let majority = cluster.options.peers.len() / 2 + 1;
    (cluster.options.act_with < majority).then(|| {
        let reason = format!(
            "in mode static, each part of a cut network would start it: set cluster.act_with to `majority` ({majority}) on every node, or use mode raft"
        );
        Refusal::Invalid { field: field.into(), why: reason }
    })
}

/// Handle a request as the leader.
async fn handle_as_leader(
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    request: ControlRequest,
) -> Answer {
    let ControlRequest::Command(command) = request else {
        return handle_request(Arc::clone(admin), None, request).await;
    };
    if admin.services.leadership.borrow().own.is_none() {
        return Err(ProposeError::NoLeader.into());
    }
    let outcome = admin.common.log.propose(cluster.decided(&admin.common, command.clone())).await?;
    cluster.copy_changes(&admin.common, &command).await;
    Ok(outcome.into())
}
