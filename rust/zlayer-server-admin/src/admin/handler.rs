//! The handlers of admin requests. `relay::forward` brings each request to the server that its
//! route names.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use zlayer_core::access::scope::Scope;
use zlayer_core::command::{Command, HeldLock};
use zlayer_core::record::{NodeId, ServerRecord};
use zlayer_core::state::State;
use zlayer_net::clock::Clock;
use zlayer_raft::backup::{self, BackupHeader};
use zlayer_raft::{ControlLog, MembershipError, ProposeError, Replicated};
use zlayer_requests::answers::applications::{
    ApplicationChanged, ApplicationView, ApplicationsPage, SourcesPage,
};
use zlayer_requests::answers::artifacts::{ArtifactFile, ArtifactsInUse};
use zlayer_requests::answers::coordination::{LastRenewals, LocksRenewed};
use zlayer_requests::answers::disks::DisksView;
use zlayer_requests::answers::jobs::{JobView, JobsPage};
use zlayer_requests::answers::load::{ClusterLoad, NodeLoads};
use zlayer_requests::answers::logs::LogsPart;
use zlayer_requests::answers::members::{MembersView, Transferred, WallClock};
use zlayer_requests::answers::nodes::ObservedView;
use zlayer_requests::answers::queue::{QueueView, UsageReport};
use zlayer_requests::answers::service_watch::{ReplicasOnNode, SelectedNews, TablePage};
use zlayer_requests::answers::services::{ServiceChanged, ServiceView, ServicesPage};
use zlayer_requests::artifacts::ArtifactRequest;
use zlayer_requests::options::MemberOptions;
use zlayer_requests::{
    AccountingQuery, AdminError, AdminRequest, AdminResponse, ApplicationQuery, ApplicationsQuery,
    Done, Handled, Handlers, JobQuery, JobsQuery, LogsQuery, NodeReplicasQuery, QueueQuery, Reply,
    SelectedNewsQuery, ServiceQuery, ServiceRequest, ServiceWatchQuery, ServicesQuery, SignInCode,
    SourcesQuery, StreamQuery, VolumesQuery,
};
use zlayer_scheduler::scheduling::{ApplicationRequest, DrainPreview, DrainQuery};
use zlayer_scheduler::verdict::{BackupReport, ClusterHealth};
use zlayer_server_sessions::session::claims::is_session_responsive;
use zlayer_server_sessions::session::state::Sessions;
use zlayer_server_sessions::software::Software;

use super::members::{addresses, document, joining, local_document, transfer_to_any};
use super::state::Admin;
use super::{health, load, views};
use crate::services::leader_read::{read, read_planner};
use crate::services::{
    application_queries, applications, feed_polls, job_queries, node_replicas, queue_queries,
    scheduler, service_queries, volume_queries,
};

/// Handles admin requests on this server.
pub struct Handler {
    /// The state that requests read and change.
    pub admin: Arc<Admin>,
    /// The Raft log; `None` on a single server and in mode `static`.
    pub replicated: Option<Arc<Replicated>>,
}

impl Handler {
    /// Handle a request. The future is boxed, so that its code is compiled in this crate.
    pub fn handle(
        self,
        request: AdminRequest,
    ) -> BoxFuture<'static, Result<AdminResponse, AdminError>> {
        Box::pin(async move { request.dispatch(&self).await })
    }

    fn raft(&self) -> Result<&Arc<Replicated>, AdminError> {
        self.replicated.as_ref().ok_or(AdminError::Alone)
    }
}

impl Handlers for Handler {
    async fn form(&self, members: Vec<MemberOptions>) -> Handled<Done> {
        self.raft()?.form(addresses(members)).await?;
        Ok(Reply::DONE)
    }

    async fn add_server(&self, member: MemberOptions) -> Handled<Done> {
        let MemberOptions { id, raft_addr, api_addr } = member;
        let raft = self.raft()?;
        // Only the control state knows of a server that was removed before it became a Raft member.
        let is_removed = |server: &ServerRecord| server.removed;
        if self.admin.common.state.with_state(|state| state.server(id).is_some_and(is_removed)) {
            return Err(MembershipError::Retired { id }.into());
        }
        raft.add_learner(id, raft_addr, api_addr).await?;
        Ok(Reply::DONE)
    }

    async fn promote_servers(&self, ids: Vec<u64>) -> Handled<Done> {
        self.raft()?.promote(ids.into_iter().collect()).await?;
        Ok(Reply::DONE)
    }

    /// The membership changes before the removal is recorded, so a rejected removal leaves no
    /// record.
    async fn remove_server(
        &self,
        id: u64,
        even_without_quorum: bool,
        even_with_volumes: bool,
        actor: String,
    ) -> Handled<Done> {
        let raft = self.raft()?;
        let common = &self.admin.common;
        let check_volumes = |state: &State| state.check_no_volumes_on(id, "--abandon-volumes");
        if !even_with_volumes && let Err(refusal) = common.state.with_state(check_volumes) {
            return Ok(Reply::refused(refusal));
        }
        let is_recorded = common.state.with_state(|state| state.server(id).is_some());
        let removed = if even_without_quorum {
            raft.remove_even_without_quorum(id).await
        } else {
            raft.remove(id).await
        };
        match removed {
            Ok(()) => {}
            // The server has enrolled and is not a member yet, or was removed before.
            Err(MembershipError::NotMember { .. }) if is_recorded => {}
            Err(error) => return Err(error.into()),
        }
        let mut command = Command::RemoveServer { id };
        if !actor.is_empty() {
            command = Command::By { actor, command: Box::new(command) };
        }
        match common.log.propose(command).await {
            // A leader that removed itself can't record that. The next leader does.
            Ok(_) | Err(ProposeError::NotLeader { .. } | ProposeError::NoLeader) => Ok(Reply::DONE),
            Err(error) => Err(error.into()),
        }
    }

    async fn move_server(&self, member: MemberOptions) -> Handled<Done> {
        self.raft()?.move_member(member.id, member.raft_addr, member.api_addr).await?;
        Ok(Reply::DONE)
    }

    async fn transfer_leadership(&self, to: Option<u64>) -> Handled<Transferred> {
        let raft = self.raft()?;
        let leader = match to {
            Some(to) => raft.transfer_leadership(to).await.map(|()| to)?,
            None => transfer_to_any(raft).await?,
        };
        Ok(Reply::new(&Transferred { leader }))
    }

    async fn barrier(&self) -> Handled<Done> {
        self.admin.common.log.read_barrier().await?;
        Ok(Reply::DONE)
    }

    async fn members(&self) -> Handled<MembersView> {
        let Some(raft) = &self.replicated else {
            return Ok(Reply::new(&local_document(&self.admin)));
        };
        raft.confirm_leader().await?;
        let mut members = document(&self.admin, raft);
        members.joining = Some(joining(&self.admin, raft));
        Ok(Reply::new(&members))
    }

    async fn clock(&self) -> Handled<WallClock> {
        let common = &self.admin.common;
        let Software { version, commit } = common.servers_software.get(common.node_id);
        let reach = common.reach().report(common.clock.now());
        let disk = common.disks.get(common.node_id);
        let backups = common.backups.get(common.node_id);
        Ok(Reply::new(&WallClock { wall_ms: Clock::unix(), disk, version, commit, reach, backups }))
    }

    async fn snapshot(&self, path: PathBuf) -> Handled<BackupHeader> {
        let log = &self.admin.common.log;
        log.read_barrier().await?;
        let state = log.state();
        let saved = tokio::task::spawn_blocking(move || {
            let copy = state.with_state(State::clone);
            backup::save(&path, &copy, Clock::unix())
        });
        let failed = |reason: String| AdminError::Backup { why: reason };
        let header = saved.await.map_err(|error| failed(error.to_string()))?;
        Ok(Reply::new(&header.map_err(|error| failed(error.to_string()))?))
    }

    async fn report_backups(&self, report: BackupReport) -> Handled<Done> {
        let common = &self.admin.common;
        common.backups.record(common.node_id, Some(report));
        Ok(Reply::DONE)
    }

    async fn health(&self, project: Option<String>) -> Handled<ClusterHealth> {
        health::compute(&self.admin, self.replicated.as_deref(), project).await
    }

    async fn observed(&self, ids: Vec<u64>) -> Handled<BTreeMap<String, ObservedView>> {
        Ok(Reply::new(&views::observed(&self.admin, &ids)))
    }

    async fn preview_drain(&self, query: DrainQuery) -> Handled<DrainPreview> {
        // Placing many replicas takes time, so the preview reads a copy of the state and does not
        // hold up the log.
        read_planner(&self.admin.services, None, move |planner, state, now| {
            let preview = planner.preview_drain(&state.with_state(State::clone), &query, now);
            Some(preview.map_or_else(Reply::refused, |preview| Reply::new(&preview)))
        })
        .await
    }

    async fn check_drain(&self, node_id: u64) -> Handled<Done> {
        read_planner(&self.admin.services, None, move |planner, state, _| {
            let checked = state.with_state(|state| planner.fleet().check_drain(state, node_id));
            Some(checked.map_or_else(Reply::refused, |()| Reply::DONE))
        })
        .await
    }

    async fn node_replicas(&self, query: NodeReplicasQuery) -> Handled<ReplicasOnNode> {
        node_replicas::from_planner(&self.admin.services, query).await
    }

    async fn cluster_load(&self) -> Handled<ClusterLoad> {
        let admin = Arc::clone(&self.admin);
        read(&self.admin.services, move |_, _, _| Reply::new(&load::of_cluster(&admin))).await
    }

    async fn node_loads(&self, ids: Vec<u64>, project: Option<String>) -> Handled<NodeLoads> {
        let admin = Arc::clone(&self.admin);
        read(&self.admin.services, move |_, _, _| {
            Reply::new(&load::of_nodes(&admin, &Scope::new(project.as_deref()), &ids))
        })
        .await
    }

    async fn replica_counts(&self) -> Handled<Vec<(NodeId, usize)>> {
        Ok(Reply::new(&views::replica_counts(&self.admin)))
    }

    async fn probe_session(&self, node_id: u64) -> Handled<bool> {
        Ok(Reply::new(&is_session_responsive(&self.admin.sessions.registry, node_id).await))
    }

    async fn volumes(&self, query: VolumesQuery) -> Handled<DisksView<'static>> {
        volume_queries::volumes(&self.admin.services, query).await
    }

    async fn change_service(&self, request: ServiceRequest) -> Handled<ServiceChanged> {
        scheduler::change_service(&self.admin.services, request).await
    }

    async fn services(&self, query: ServicesQuery) -> Handled<ServicesPage> {
        service_queries::services(&self.admin.services, query).await
    }

    async fn service(&self, query: ServiceQuery) -> Handled<ServiceView> {
        service_queries::service(&self.admin.services, &query).await
    }

    async fn jobs(&self, query: JobsQuery) -> Handled<JobsPage> {
        job_queries::jobs(&self.admin.services, query).await
    }

    async fn job(&self, query: JobQuery) -> Handled<JobView> {
        job_queries::job(&self.admin.services, query).await
    }

    async fn queue(&self, query: QueueQuery) -> Handled<QueueView> {
        queue_queries::queue(&self.admin.services, query).await
    }

    async fn usage(&self, query: AccountingQuery) -> Handled<UsageReport> {
        queue_queries::usage(&self.admin.services, query).await
    }

    async fn read_logs(&self, query: LogsQuery) -> Handled<Option<LogsPart>> {
        let Sessions { log_requests, registry, .. } = &*self.admin.sessions;
        Ok(Reply::new(&log_requests.ask(registry, &self.admin.common.limits, &query).await))
    }

    async fn open_stream(&self, query: StreamQuery) -> Handled<Option<bool>> {
        Ok(Reply::new(&self.admin.sessions.ask_for_stream(query)))
    }

    async fn watch_services(&self, query: ServiceWatchQuery) -> Handled<TablePage> {
        feed_polls::service_watch(&self.admin.services, &query).await
    }

    async fn selected_news(&self, query: SelectedNewsQuery) -> Handled<SelectedNews> {
        feed_polls::selected_news(&self.admin.services, query).await
    }

    async fn change_application(&self, request: ApplicationRequest) -> Handled<ApplicationChanged> {
        applications::change(&self.admin.services, request).await
    }

    async fn applications(&self, query: ApplicationsQuery) -> Handled<ApplicationsPage> {
        application_queries::applications(&self.admin.services, query).await
    }

    async fn application(&self, query: ApplicationQuery) -> Handled<ApplicationView> {
        application_queries::application(&self.admin.services, query).await
    }

    async fn sources(&self, query: SourcesQuery) -> Handled<SourcesPage> {
        Ok(Reply::new(&application_queries::sources(&self.admin.common.state, &query)))
    }

    async fn artifact(&self, request: ArtifactRequest) -> Handled<ArtifactFile> {
        Ok(Reply::new(&self.admin.artifacts.handle(request).await?))
    }

    async fn artifacts(&self) -> Handled<ArtifactsInUse> {
        Ok(Reply::new(&self.admin.artifacts.list_in_use().await?))
    }

    /// The response waits until a quorum has confirmed the leader.
    async fn renew_locks(&self, items: Vec<HeldLock>) -> Handled<LocksRenewed> {
        let Admin { common, sessions, .. } = &*self.admin;
        let renew = |state: &State| sessions.leases.locks.renew(&items, state, common.clock.now());
        let gone = common.state.with_state(renew).ok_or(ProposeError::NoLeader)?;
        common.log.confirm_leader().await?;
        Ok(Reply::new(&LocksRenewed { gone }))
    }

    async fn last_renewals(&self, _server: u64) -> Handled<Option<LastRenewals>> {
        Ok(Reply::new(&self.admin.sessions.leases.locks.last_renewals()))
    }

    async fn keep_code(&self, code: SignInCode) -> Handled<Done> {
        self.admin.sign_in_codes.keep(code, self.admin.common.clock.now());
        Ok(Reply::DONE)
    }

    async fn take_code(&self, _server: u64, hash: String) -> Handled<Option<String>> {
        Ok(Reply::new(&self.admin.sign_in_codes.take(&hash, self.admin.common.clock.now())))
    }
}
