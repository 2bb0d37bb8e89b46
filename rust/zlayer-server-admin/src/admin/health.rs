//! The cluster's health. The leader gathers the facts for the core's verdict, and the other servers
//! request it from the leader.

use std::time::Duration;

use tokio::time::timeout;
use zlayer_core::access::scope::Scope;
use zlayer_core::record::NodeId;
use zlayer_raft::{ProposeError, Replicated};
use zlayer_requests::{AdminError, AdminResponse, Handled, Reply};
use zlayer_scheduler::verdict::{
    ClusterFacts, ClusterHealth, Disk, NodeFacts, ServerFacts, Survey,
};

use super::members::{document, joining, local_document, local_facts, member_facts};
use super::state::Admin;
use super::views::observe;
use crate::services::scheduler::{leader_or_error, plan};

/// Time limit for the leader's verdict: longer than an election, and well within a Prometheus
/// scrape.
const RESPONSE_LIMIT: Duration = Duration::from_secs(3);

/// A verdict is cached for this multiple of the time that it took, which limits its cost to a tenth
/// of a core.
const CACHE_FACTOR: u64 = 9;

/// Maximum time for which a verdict is cached, in milliseconds.
const CACHE_MS_MAX: u64 = 2_000;

/// Verdicts are not cached with up to this many nodes and services, because they then take less
/// than a millisecond.
const UNCACHED_MAX: usize = 100;

/// Return the leader's verdict, which `request` fetches, or else this server's own assessment.
///
/// # Errors
/// The control log has stopped.
pub async fn fetch_or_assess(
    admin: &Admin,
    request: impl Future<Output = Result<AdminResponse, AdminError>>,
) -> Result<AdminResponse, AdminError> {
    let health = match timeout(RESPONSE_LIMIT, request).await {
        Ok(
            response @ (Ok(AdminResponse::Document(_))
            | Err(AdminError::Log(ProposeError::Stopped { .. }))),
        ) => {
            return response;
        }
        _ if has_leader(admin) => cluster_facts(admin, None).without_answer(),
        _ => cluster_facts(admin, None).without_leader(),
    };
    Ok(AdminResponse::document(&health))
}

/// Whether a server is known to act as the leader. In mode `static`, a leader that responds to
/// probes but returns no verdict does not count.
fn has_leader(admin: &Admin) -> bool {
    let leadership = *admin.services.leadership.borrow();
    let other = leadership.leader.filter(|id| *id != admin.common.node_id);
    let nodes = admin.sessions.mode.probed(&admin.common).map_or_default(|probed| probed.nodes);
    let is_idle = |id| nodes.iter().any(|node| node.id == id && node.is_healthy);
    leadership.own.is_some() || other.is_some_and(|id| !is_idle(id))
}

/// Compute the cluster's health, on the leader.
pub(super) async fn compute(
    admin: &Admin,
    replicated: Option<&Replicated>,
    project: Option<String>,
) -> Handled<ClusterHealth> {
    admin.common.log.confirm_leader().await?;
    let leader = leader_or_error(&admin.services)?;
    let mut cache = admin.last_health.lock().await;
    let start = admin.common.clock.now();
    cache.retain(|_, (cached_by, expires, _)| *cached_by == leader && start < *expires);
    if let Some((.., response)) = cache.get(&project) {
        return Ok(Reply::retyped(response.clone()));
    }
    let servers = servers(admin, replicated);
    let facts = cluster_facts(admin, replicated);
    let shared = admin.clone();
    let filter = project.clone();
    let surveyed = plan(&admin.services, move |services| {
        let survey = with_nodes(&shared, Survey::new(&servers));
        let common = &services.common;
        let now = common.clock.now();
        let filter = filter.as_deref();
        let mut health =
            services.planner.health(&common.state, leader, now, survey, &facts, filter);
        let listed = health.findings.iter().filter_map(|finding| finding.id);
        let full =
            listed.filter(|id| observe(&shared, *id).disk.is_some_and(Disk::is_full)).collect();
        common
            .state
            .with_state(|state| health.add_kept_files_advice(state, &Scope::new(filter), &full));
        Reply::<ClusterHealth>::new(&health).untyped()
    });
    let response = surveyed.await.map_err(|error| ProposeError::stopped(&error))?;
    let now = admin.common.clock.now();
    let cache_ms = (now.since(start) * CACHE_FACTOR).min(CACHE_MS_MAX);
    let is_large = admin.common.state.with_state(|state| {
        state.node_count() > UNCACHED_MAX || state.services_after("").nth(UNCACHED_MAX).is_some()
    });
    cache.extend(is_large.then(|| (project, (leader, now.plus(cache_ms), response.clone()))));
    Ok(Reply::retyped(response))
}

fn servers(admin: &Admin, replicated: Option<&Replicated>) -> Vec<ServerFacts> {
    let members = replicated.map_or_else(|| local_document(admin), |log| document(admin, log));
    if members.items.is_empty() {
        let id = admin.common.node_id;
        let name =
            admin.common.state.with_state(|state| state.node(id).map(|node| node.name.clone()));
        return vec![ServerFacts { name: name.unwrap_or_default(), ..local_facts(admin, id) }];
    }
    members.items.iter().map(|member| member_facts(member, admin, true)).collect()
}

/// Add all nodes to a survey. The state is not locked while the sessions are read.
fn with_nodes(admin: &Admin, mut survey: Survey) -> Survey {
    let state = &admin.common.state;
    let ids: Vec<NodeId> = state.with_state(|state| state.nodes().map(|node| node.id).collect());
    let observations: Vec<(NodeId, NodeFacts)> =
        ids.into_iter().map(|id| (id, observe(admin, id))).collect();
    state.with_state(|state| {
        for (id, facts) in observations {
            let Some(record) = state.node(id) else { continue };
            let replicas = if record.draining { state.replicas_left_on(id) } else { 0 };
            survey.node(record, &NodeFacts { replicas, ..facts });
        }
    });
    survey
}

/// This server's facts about the cluster as a whole. `replicated` is passed only on the leader.
fn cluster_facts(admin: &Admin, replicated: Option<&Replicated>) -> ClusterFacts {
    let probed = admin.sessions.mode.probed(&admin.common);
    let leaders =
        probed.iter().flat_map(|probed| probed.other_leaders.iter().chain([&probed.leader]));
    let joining = replicated.map_or_default(|log| joining(admin, log));
    ClusterFacts {
        is_expiry_held: admin.sessions.leases.engine.counts().expiry_held,
        leaders: leaders.copied().collect(),
        do_peers_differ: probed.is_some_and(|probed| probed.lists.is_some()),
        joining: joining.into_iter().map(|server| (server.id, server.raft_addr)).collect(),
    }
}
