//! Carries out admin requests on this server. `relay::forward` finds the server that can.

use std::path::PathBuf;
use std::sync::Arc;

use zlayer_core::command::{Command, HeldLock, Outcome};
use zlayer_core::record::ServerRecord;
use zlayer_core::state::State;
use zlayer_raft::{ControlLog, MembershipError, ProposeError, Replicated, backup};

use super::members::{addresses, document, joining, local_document, transfer_to_any};
use super::state::Admin;
use super::{health, views};
use crate::answers::coordination::LocksRenewed;
use crate::answers::members::{Transferred, WallClock};
use crate::clock::Clock;
use crate::options::MemberOptions;
use crate::requests::{AdminError, AdminRequest, AdminResponse};
use crate::server::services::{
    application_queries, applications, drains, job_queries, news, node_replicas, queue_queries,
    scheduler, volume_queries,
};
use crate::server::session::claims::session_answers;
use crate::server::session::state::Sessions;
use crate::server::software::Software;

/// Carry out a request on this server, which is the leader if the request needs it.
#[expect(clippy::too_many_lines, reason = "one arm for each request")]
pub(crate) async fn handle_admin_request(
    admin: &Admin,
    replicated: Option<&Arc<Replicated>>,
    request: AdminRequest,
) -> Result<AdminResponse, AdminError> {
    let log = &admin.common.log;
    match request {
        AdminRequest::Barrier {} => {
            log.read_barrier().await?;
            return Ok(Outcome::Done.into());
        }
        AdminRequest::Snapshot { path } => return save_backup(log, path).await,
        AdminRequest::Clock {} => return Ok(AdminResponse::document(&wall_clock(admin))),
        AdminRequest::KeepCode(code) => {
            admin.sign_in_codes.keep(code, admin.common.clock.now());
            return Ok(Outcome::Done.into());
        }
        AdminRequest::TakeCode { hash, .. } => {
            let session = admin.sign_in_codes.take(&hash, admin.common.clock.now());
            return Ok(AdminResponse::document(&session));
        }
        AdminRequest::Health { project } => {
            return health::judge(admin, replicated.map(Arc::as_ref), project).await;
        }
        AdminRequest::Observed { ids } => {
            return Ok(AdminResponse::document(&views::observed(admin, &ids)));
        }
        AdminRequest::RenewLocks { items } => return renew(admin, &items).await,
        AdminRequest::ChangeService(request) => {
            return scheduler::change_service(&admin.services, request).await;
        }
        AdminRequest::Services(query) => return scheduler::services(&admin.services, query).await,
        AdminRequest::Service(query) => return scheduler::service(&admin.services, &query).await,
        AdminRequest::ChangeApplication(request) => {
            return applications::change(&admin.services, request).await;
        }
        AdminRequest::Applications(query) => {
            return application_queries::applications(&admin.services, query).await;
        }
        AdminRequest::Application(query) => {
            return application_queries::application(&admin.services, query).await;
        }
        AdminRequest::Sources(query) => {
            return Ok(application_queries::sources(&admin.common.state, &query));
        }
        AdminRequest::Queue(query) => return queue_queries::queue(&admin.services, query).await,
        AdminRequest::Usage(query) => return queue_queries::usage(&admin.services, query).await,
        AdminRequest::Volumes(query) => {
            return volume_queries::volumes(&admin.services, query).await;
        }
        AdminRequest::PreviewDrain(query) => return drains::preview(&admin.services, query).await,
        AdminRequest::Jobs(query) => return job_queries::jobs(&admin.services, query).await,
        AdminRequest::Job(query) => return job_queries::job(&admin.services, query).await,
        AdminRequest::ServiceNews(after) => {
            return news::service_news(&admin.services, after).await;
        }
        AdminRequest::SelectedNews(query) => {
            return news::selected_news(&admin.services, query).await;
        }
        AdminRequest::NodeReplicas(query) => {
            return node_replicas::from_planner(&admin.services, query).await;
        }
        AdminRequest::ReplicaCounts {} => {
            return Ok(AdminResponse::document(&views::replica_counts(admin)));
        }
        AdminRequest::ReadLogs(query) => {
            let Sessions { log_requests, registry, .. } = &*admin.sessions;
            let found = log_requests.ask(registry, &admin.common.limits, &query).await;
            return Ok(AdminResponse::document(&found));
        }
        AdminRequest::OpenStream(query) => {
            return Ok(AdminResponse::document(&admin.sessions.ask_for_stream(query)));
        }
        AdminRequest::ProbeSession { node_id } => {
            let answers = session_answers(&admin.sessions.registry, node_id).await;
            return Ok(AdminResponse::document(&answers));
        }
        AdminRequest::Members {} if replicated.is_none() => {
            return Ok(AdminResponse::document(&local_document(admin)));
        }
        _ => {}
    }
    let Some(replicated) = replicated else { return Err(AdminError::Alone) };
    match request {
        AdminRequest::Form { members } => replicated.form(addresses(members)),
        AdminRequest::Add(MemberOptions { id, raft_addr, api_addr }) => {
            // Raft knows no server that was removed before it became a member; the control state does.
            let is_removed = |server: &ServerRecord| server.removed;
            if log.state().with_state(|state| state.server(id).is_some_and(is_removed)) {
                return Err(MembershipError::Retired { id }.into());
            }
            replicated.add_learner(id, raft_addr, api_addr)
        }
        AdminRequest::Promote { ids } => replicated.promote(ids.into_iter().collect()),
        AdminRequest::Remove { id, even_without_quorum, even_with_volumes, actor } => {
            let check = |state: &State| state.check_no_volumes_on(id, "--abandon-volumes");
            if !even_with_volumes && let Err(refusal) = log.state().with_state(check) {
                return Ok(Outcome::Refused { refusal }.into());
            }
            remove(log, replicated, id, even_without_quorum, actor).await?;
            return Ok(Outcome::Done.into());
        }
        AdminRequest::Move(MemberOptions { id, raft_addr, api_addr }) => {
            replicated.move_member(id, raft_addr, api_addr)
        }
        AdminRequest::Transfer { to } => {
            let to = match to {
                Some(to) => replicated.transfer_leadership(to).await.map(|()| to)?,
                None => transfer_to_any(replicated).await?,
            };
            return Ok(AdminResponse::document(&Transferred { leader: to }));
        }
        AdminRequest::Members {} => {
            replicated.confirm_leader().await?;
            let mut members = document(admin, replicated);
            members.joining = Some(joining(admin, replicated));
            return Ok(AdminResponse::document(&members));
        }
        // Answered above, or by the store of artifacts.
        _ => return Ok(Outcome::Done.into()),
    }
    .await?;
    Ok(Outcome::Done.into())
}

/// This server's wall clock, disk and software, and the servers that it reaches.
fn wall_clock(admin: &Admin) -> WallClock {
    let (common, id) = (&admin.common, admin.common.node_id);
    let Software { version, commit } = common.servers_software.of(id);
    let reach = common.reach().report(common.clock.now());
    WallClock { wall_ms: Clock::unix(), disk: common.disks.of(id), version, commit, reach }
}

/// Renew locks on the leader; answered once a quorum has confirmed the leader.
async fn renew(admin: &Admin, items: &[HeldLock]) -> Result<AdminResponse, AdminError> {
    let renewed = admin.common.state.with_state(|state| {
        admin.sessions.leases.locks.renew(items, state, admin.common.clock.now())
    });
    let Some(gone) = renewed else { return Err(ProposeError::NoLeader.into()) };
    admin.common.log.confirm_leader().await?;
    Ok(AdminResponse::document(&LocksRenewed { gone }))
}

/// Save a backup of a state that has applied everything acknowledged before the call.
async fn save_backup(
    log: &Arc<dyn ControlLog>,
    path: PathBuf,
) -> Result<AdminResponse, AdminError> {
    log.read_barrier().await?;
    let state = log.state();
    let saved = tokio::task::spawn_blocking(move || {
        let copy = state.with_state(State::clone);
        backup::save(&path, &copy, Clock::unix())
    });
    let failed = |why: String| AdminError::Backup { why };
    let header = saved.await.map_err(|error| failed(error.to_string()))?;
    let header = header.map_err(|error| failed(error.to_string()))?;
    Ok(AdminResponse::document(&header))
}

/// Remove a server from the membership, then record it: what is refused leaves nothing behind.
async fn remove(
    log: &Arc<dyn ControlLog>,
    replicated: &Replicated,
    id: u64,
    even_without_quorum: bool,
    actor: String,
) -> Result<(), AdminError> {
    let is_recorded = log.state().with_state(|state| state.server(id).is_some());
    let removed = if even_without_quorum {
        replicated.remove_even_without_quorum(id).await
    } else {
        replicated.remove(id).await
    };
    match removed {
        Ok(()) => {}
        // It enrolled and is no member yet, or it was removed before.
        Err(MembershipError::NotMember { .. }) if is_recorded => {}
        Err(error) => return Err(error.into()),
    }
    let command = Command::RemoveServer { id };
    let command =
        if actor.is_empty() { command } else { Command::By { actor, command: Box::new(command) } };
    match log.propose(command).await {
        // A leader that removed itself leads no more: the next one records it.
        Err(ProposeError::NotLeader { .. } | ProposeError::NoLeader) => Ok(()),
        recorded => Ok(recorded.map(drop)?),
    }
}
