//! Requests between the nodes of a cluster without a vote: to the leader, and of the leader to all others.
//!
//! A node carries out what its operator asks if it leads, and passes it on to the leader that it sees if not. What another
//! node asks is never passed on, and a leader is obeyed only by those who see it as such.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zlayer_core::access::grant::Grant;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::desired::ItemKey;
use zlayer_core::events::incident::INCIDENTS_LEVEL;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceVerb;
use zlayer_core::state::desired_key_of;
use zlayer_raft::ProposeError;

use super::handle::handle_request;
use super::static_reports;
use crate::requests::{AdminError, AdminRequest, AdminResponse};
use crate::server::admin::state::Admin;
use crate::server::control_request::ControlRequest;
use crate::server::static_cluster::cluster::StaticCluster;
use crate::server::static_cluster::copying::Answer;
use crate::server::static_cluster::desired;

/// Time to wait for a leader that acts. Chosen: less than a user waits.
const LEADER_WAIT: Duration = Duration::from_secs(5);

/// Time between two tries with a node that does not lead. Chosen: the next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Time limit for the leader's answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// The same for what it observes of nodes. Chosen: a list of nodes waits for it, also while the leader is cut off.
const OBSERVED_LIMIT: Duration = Duration::from_millis(500);

/// Feature level from which nodes copy API tokens and secrets to each other.
const TOKENS_AND_SECRETS_FROM: FeatureLevel = 4;

/// Outputs in the kept runs of a job: nodes copy its whole record, with their hashes, in one message.
const OUTPUTS_MAX: u32 = zlayer_scheduler::scheduling::STATIC_OUTPUTS_MAX;

/// Carry out a request of this node's operator or workers, here or on the leader.
pub(crate) async fn submit(
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    request: ControlRequest,
) -> Answer {
    if let Some(node) = request.worker().filter(|node| *node != cluster.node_id) {
        return cluster.ask(node, &request, ANSWER_LIMIT).await;
    }
    if let ControlRequest::Admin(AdminRequest::TakeCode { server, .. }) = request
        && server != cluster.node_id
    {
        return cluster.ask(server, &request, ANSWER_LIMIT).await;
    }
    if matches!(request, ControlRequest::Admin(AdminRequest::Observed { .. })) {
        // Only the leader knows of stalls. One of an earlier release refuses the question.
        let leader = cluster.leader(&admin.common.state);
        if leader != cluster.node_id && cluster.heard_level(leader) >= Some(INCIDENTS_LEVEL) {
            return cluster.ask(leader, &request, OBSERVED_LIMIT).await;
        }
    }
    if let ControlRequest::Command(command) = &request {
        if let Command::NoteServerSecret { hash, .. } = command {
            cluster.secrets.note(cluster.node_id, hash);
            return Ok(Outcome::Done.into());
        }
        if let Some(refusal) = refuse_first_of_level_4(cluster, admin, command) {
            return Ok(Outcome::Refused { refusal }.into());
        }
    }
    if let Some(refusal) = refuse(&request)
        .or_else(|| refuse_grants(&request))
        .or_else(|| refuse_job(cluster, &request))
    {
        return Ok(Outcome::Refused { refusal }.into());
    }
    if !needs_leader(&request) {
        return handle_request(Arc::clone(admin), None, request).await;
    }
    // The time in a former leader's queue does not count as a wait for the next one.
    let mut give_up = (!request.is_queued()).then(|| Instant::now() + LEADER_WAIT);
    let began = Instant::now();
    loop {
        let aged = request.aged_by(began.elapsed());
        let request = aged.as_deref().unwrap_or(&request);
        let leader = cluster.leader(&admin.common.state);
        let mut answer = submit_to(leader, cluster, admin, request).await;
        if is_undone(&answer) && is_awaited(request) {
            cluster.hurry();
            // This node has returned, and the others still follow the one that led meanwhile.
            if let Some(former) = cluster.rival().filter(|_| leader == cluster.node_id) {
                answer = submit_to(former, cluster, admin, request).await;
            }
        } else if let Err(AdminError::Log(ProposeError::NotLeader { leader })) = &answer
            && cluster.answers(*leader)
        {
            // The reports of this node's replicas should follow the leadership soon.
            cluster.hurry();
        }
        let give_up = *give_up.get_or_insert_with(|| Instant::now() + LEADER_WAIT);
        if !is_undone(&answer) || Instant::now() >= give_up {
            return answer;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Carry out a request on one node, which may be this one.
async fn submit_to(
    leader: NodeId,
    cluster: &Arc<StaticCluster>,
    admin: &Arc<Admin>,
    request: &ControlRequest,
) -> Answer {
    if leader == cluster.node_id {
        return lead(cluster, admin, request.clone()).await;
    }
    let mut request = request.clone();
    if let ControlRequest::Admin(AdminRequest::ChangeService(change)) = &mut request {
        // A guess at its level would drop optional keys from a version for life.
        change.suit_leader(cluster.heard_level(leader).ok_or(ProposeError::NoLeader)?);
        let _room = admin.services.forwarded.enter().await;
        return cluster.ask(leader, &request, request.limit()).await;
    }
    cluster.ask(leader, &static_reports::outgoing(&admin.common, request), ANSWER_LIMIT).await
}

/// Whether nothing was done, because the node did not act as the leader.
fn is_undone(answer: &Answer) -> bool {
    matches!(answer, Err(AdminError::Log(ProposeError::NoLeader | ProposeError::NotLeader { .. })))
}

/// Whether somebody waits for the answer: nodes send the other requests by themselves, again and again.
fn is_awaited(request: &ControlRequest) -> bool {
    !matches!(
        request,
        ControlRequest::WorkerReports(_)
            | ControlRequest::Admin(AdminRequest::ServiceNews(_) | AdminRequest::SelectedNews(_))
    )
}

/// Answer a request of another node.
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
            cluster.departures.note(from, incarnation);
            Ok(Outcome::Done.into())
        }
        ControlRequest::ReadDesired(known) => {
            let answer = admin.common.state.with_state(|state| desired::answer(state, known));
            Ok(AdminResponse::Document(serde_json::to_value(answer).unwrap_or_default()))
        }
        ControlRequest::Admin(
            AdminRequest::ReadLogs(_)
            | AdminRequest::OpenStream(_)
            | AdminRequest::TakeCode { .. }
            | AdminRequest::Observed { .. },
        ) => handle_request(Arc::clone(admin), None, request).await,
        _ if needs_leader(&request) && leader == cluster.node_id => {
            let is_awaited = is_awaited(&request);
            let answer =
                lead(cluster, admin, static_reports::incoming(&admin.common, request)).await;
            if is_awaited && is_undone(&answer) {
                cluster.hurry();
            }
            answer
        }
        _ => Err(ProposeError::NotLeader { leader }.into()),
    }
}

/// Whether the leader carries the request out: it is about services, or about where they may run.
fn needs_leader(request: &ControlRequest) -> bool {
    match request {
        ControlRequest::Command(command) => desired_key_of(command).is_some(),
        ControlRequest::Admin(request) => matches!(
            request,
            AdminRequest::ChangeService(_)
                | AdminRequest::Health { .. }
                | AdminRequest::Services(_)
                | AdminRequest::Service(_)
                | AdminRequest::Jobs(_)
                | AdminRequest::Queue(_)
                | AdminRequest::Usage(_)
                | AdminRequest::Volumes(_)
                | AdminRequest::PreviewDrain(_)
                | AdminRequest::Job(_)
                | AdminRequest::ServiceNews(_)
                | AdminRequest::SelectedNews(_)
                | AdminRequest::NodeReplicas(_)
        ),
        ControlRequest::WorkerReports(_) => true,
        ControlRequest::Announce(_)
        | ControlRequest::Adopt(_)
        | ControlRequest::ReadDesired(_)
        | ControlRequest::Leave(_) => false,
    }
}

/// Refuse what the configuration alone says: which nodes there are, and their labels.
fn refuse(request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Command(command) = request else { return None };
    let command = if let Command::By { command, .. } = command { command } else { command };
    let field = match command {
        Command::RemoveNode { .. } => "node_id",
        Command::SetLabels { .. } => "labels",
        Command::Put { .. }
        | Command::Delete { .. }
        | Command::Transact { .. }
        | Command::Batch { .. } => {
            return Some(no_vote("values"));
        }
        Command::AcquireLock { .. } | Command::ReleaseLocks { .. } => {
            return Some(no_vote("locks"));
        }
        Command::PutProject { .. } => return Some(no_vote("projects")),
        Command::StartCaRotation { .. } => return Some(no_vote("rotation of the CA")),
        _ => return None,
    };
    let why =
        "mode static has this in its configuration: change cluster.peers on every node".into();
    Some(Refusal::Invalid { field: field.into(), why })
}

/// Refuse the cluster's first API token or secret until every node is known to read it: an older node could not read any desired state.
fn refuse_first_of_level_4(
    cluster: &StaticCluster,
    admin: &Admin,
    command: &Command,
) -> Option<Refusal> {
    let is_new_kind = |key: &ItemKey| matches!(key, ItemKey::ApiToken(_) | ItemKey::Secret(_));
    desired_key_of(command).filter(is_new_kind)?;
    if admin.common.state.with_state(|state| state.lineages().keys().any(is_new_kind)) {
        return None;
    }
    let id = cluster.node_below(TOKENS_AND_SECRETS_FROM)?;
    let why = format!(
        "node {id} has not answered yet, or is too old for API tokens and secrets: start or upgrade it first"
    );
    Some(Refusal::Invalid { field: "mode".into(), why })
}

/// Refuse a service that allows its replicas something that this mode does not have.
fn refuse_grants(request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Admin(AdminRequest::ChangeService(change)) = request else { return None };
    let ServiceVerb::Apply { spec, .. } = &change.verb else { return None };
    let grant = spec.allow.iter().find(|grant| {
        !matches!(grant, Grant::ReadNodes | Grant::ReadServices | Grant::ReadEvents)
    })?;
    let why = format!(
        "mode static has no values, locks or elections, which need a vote: remove {grant}, or use mode raft"
    );
    Some(Refusal::Invalid { field: "allow".into(), why })
}

/// Refuse a job that two parts of a cut network must not both start.
fn refuse_job(cluster: &StaticCluster, request: &ControlRequest) -> Option<Refusal> {
    let ControlRequest::Admin(AdminRequest::ChangeService(change)) = request else { return None };
    let ServiceVerb::Apply { spec, .. } = &change.verb else { return None };
    let job = spec.job.as_deref()?;
    if job.count.saturating_mul(job.keep_runs).saturating_mul(job.archives_per_task()) > OUTPUTS_MAX
    {
        let why = format!(
            "in mode static, count times keep_runs is at most {OUTPUTS_MAX} for a job with outputs or a checkpoint, and half of that with both"
        );
        return Some(Refusal::Invalid { field: "job.count".into(), why });
    }
    let field = [("job.schedule", job.schedule.is_some()), ("job.gang", job.gang)];
    let (field, _) = field.into_iter().find(|(_, is_set)| *is_set)?;
    let majority = cluster.options.peers.len() / 2 + 1;
    (cluster.options.act_with < majority).then(|| {
        let why = format!(
            "in mode static, each part of a cut network would start it: set cluster.act_with to `majority` ({majority}) on every node, or use mode raft"
        );
        Refusal::Invalid { field: field.into(), why }
    })
}

/// Refuse what two parts of a cut network would each grant.
fn no_vote(what: &str) -> Refusal {
    let why = format!("mode static has no {what}, which need consensus: use mode raft");
    Refusal::Invalid { field: "mode".into(), why }
}

/// Carry out a request as the leader.
async fn lead(cluster: &Arc<StaticCluster>, admin: &Arc<Admin>, request: ControlRequest) -> Answer {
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
