//! Lists the replicas of services and jobs on one node.

use std::sync::Arc;

use zlayer_core::access::scope::Scope;
use zlayer_core::service::ServiceRecord;
use zlayer_raft::StateView;
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::answers::service_watch::{ReplicaOnNode, ReplicasOnNode};
use zlayer_requests::{Handled, NodeReplicasQuery, Reply};

use super::leader_read::read_planner;
use super::state::Services;
use super::table::ReplicaSummary;
use super::{document, job_title};

/// List the replicas from the planner, on the leader.
pub(crate) async fn from_planner(
    services: &Arc<Services>,
    query: NodeReplicasQuery,
) -> Handled<ReplicasOnNode> {
    read_planner(services, None, move |planner, state, _| {
        let replicas = assigned(state, &query).into_iter().filter_map(|(service, slot, fence)| {
            let record =
                service.slots.get(&slot)?.replicas.iter().find(|record| record.fence == fence)?;
            let replica = document::replica(planner.fleet(), &service, slot, record, "", false);
            let lane = record.lane.as_ref();
            Some(ReplicaOnNode {
                title: job_title::of(&service, record.version),
                run: lane.map(|lane| lane.run),
                task: lane.and_then(|lane| lane.tasks.first()).map(|range| range.first),
                ..row(service.name.as_str().into(), fence, replica)
            })
        });
        Some(sorted(replicas.collect()))
    })
    .await
}

/// Return the service, the slot and the fence of each replica.
fn assigned(state: &StateView, query: &NodeReplicasQuery) -> Vec<(Arc<ServiceRecord>, u32, u64)> {
    let scope = Scope::new(query.project.as_deref());
    state.with_state(|state| {
        let items = state
            .assignments(query.node_id)
            .into_iter()
            .flat_map(|assignments| assignments.items());
        let replicas = items.filter_map(|item| {
            let service = state.service_by_id(item.service)?;
            scope.contains(&service.name).then(|| (Arc::clone(service), item.slot, item.fence))
        });
        replicas.collect()
    })
}

fn row(service: Arc<str>, fence: u64, replica: ReplicaSummary) -> ReplicaOnNode {
    let ReplicaSummary { slot, version, state, restarts, detail, .. } = replica;
    let (service, title, run, task) = (Qualified(service), None, None, None);
    ReplicaOnNode { service, fence, slot, version, state, restarts, detail, title, run, task }
}

fn sorted(mut items: Vec<ReplicaOnNode>) -> Reply<ReplicasOnNode> {
    items.sort_by(|a, b| (&a.service.0, a.slot, a.fence).cmp(&(&b.service.0, b.slot, b.fence)));
    Reply::new(&ReplicasOnNode { items })
}
