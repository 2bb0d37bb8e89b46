//! Sums up the capacity, reservations and measured use of the cluster and of nodes, on the leader.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use zlayer_core::access::scope::Scope;
use zlayer_core::names::qualified::project_of;
use zlayer_core::record::{NodeId, NodeRecord};
use zlayer_core::resources::{Allocation, Amounts, ServiceId, WHOLE_DEVICE};
use zlayer_core::state::State;
use zlayer_requests::answers::load::{
    ClusterLoad, NodeLoad, NodeLoads, ResourceLoad, TaskCounts, WorkOnNode,
};

use super::state::Admin;
use super::views::is_up;
use crate::services::{job_title, queue_queries};

/// Maximum number of nodes in a response, and of the services and jobs that are listed for a node.
const NODES_MAX: usize = 100;
const WORK_MAX: usize = 12;

/// Return the load of the cluster. This visits each node and each job, but no replica of a service.
pub(super) fn of_cluster(admin: &Admin) -> ClusterLoad {
    let mut resources = ResourceLoad::default();
    let (ids, tasks) = admin.common.state.with_state(|state| {
        let mut ids = Vec::new();
        for node in state.nodes().filter(|node| is_up(node) && node.inventory.is_some()) {
            resources.capacity.add(&capacity(node));
            ids.push(node.id);
        }
        for (_, held) in state.ledger().held() {
            resources.reserved.add(held);
        }
        (ids, task_counts(state))
    });
    for used in ids.into_iter().filter_map(|id| measured_use(admin, id)) {
        resources.used.get_or_insert_default().add(&used);
    }
    ClusterLoad { resources, tasks }
}

/// Return the load of these nodes. Unknown ids are skipped.
pub(super) fn of_nodes(admin: &Admin, scope: &Scope, ids: &[NodeId]) -> NodeLoads {
    let items = ids.iter().take(NODES_MAX).filter_map(|&id| {
        let used = measured_use(admin, id);
        admin.common.state.with_state(|state| {
            let node = state.node(id)?;
            let used = used.filter(|_| is_up(node));
            let mut resources =
                ResourceLoad { capacity: capacity(node), used, ..ResourceLoad::default() };
            let mut work = work_on(state, scope, id);
            for entry in &work {
                resources.reserved.add(&entry.reserved);
            }
            let work_omitted = keep_largest(&mut work);
            Some(NodeLoad { id, name: node.name.clone(), resources, work, work_omitted })
        })
    });
    NodeLoads { items: items.collect() }
}

fn capacity(node: &NodeRecord) -> Amounts {
    let mut amounts = Amounts::default();
    if let Some(inventory) = &node.inventory {
        amounts.cpu_millicores = inventory.cpu_millicores.into();
        amounts.memory_bytes = inventory.memory_bytes;
        for device in &inventory.devices {
            *amounts.devices.entry(device.kind.clone()).or_default() += u64::from(WHOLE_DEVICE);
        }
    }
    amounts
}

fn measured_use(admin: &Admin, id: NodeId) -> Option<Amounts> {
    admin.sessions.registry.observed(id).resources.map(|reported| Amounts {
        cpu_millicores: reported.cpu_millicores.into(),
        memory_bytes: reported.memory_bytes,
        devices: BTreeMap::new(),
    })
}

fn task_counts(state: &State) -> BTreeMap<String, TaskCounts> {
    let mut by_project: BTreeMap<String, TaskCounts> = BTreeMap::new();
    for service in state.services_after("") {
        let Some(job) = &service.job else { continue };
        for (number, run) in job.unfinished() {
            let (running, waiting) = queue_queries::running_and_waiting(service, number, run);
            let counts = by_project.entry(project_of(&service.name).to_owned()).or_default();
            counts.running += u64::from(running);
            counts.waiting += u64::from(waiting);
        }
    }
    by_project
}

/// Return what is assigned to a node, by name.
fn work_on(state: &State, scope: &Scope, node: NodeId) -> Vec<WorkOnNode> {
    let mut grants: BTreeMap<(ServiceId, u64), (&Allocation, u32)> = BTreeMap::new();
    for item in state.assignments(node).into_iter().flat_map(|assigned| assigned.items()) {
        grants.entry((item.service, item.version)).or_insert((&item.grant, 0)).1 += 1;
    }
    let mut by_name: BTreeMap<String, WorkOnNode> = BTreeMap::new();
    for ((id, version), (grant, count)) in grants {
        let Some(service) = state.service_by_id(id) else { continue };
        let work = by_name.entry(scope.holder(&service.name)).or_default();
        work.count += count;
        if let Ok(spec) = service.spec(version) {
            work.reserved.add(&Amounts::for_replicas(&spec.place.as_granted(grant), count));
        }
        if scope.contains(&service.name) {
            work.title = job_title::of(service, version);
        }
    }
    by_name.into_iter().map(|(name, work)| WorkOnNode { name, ..work }).collect()
}

/// Keep the work that reserves the most devices, then CPU, then memory; return the number of the entries that were dropped.
fn keep_largest(work: &mut Vec<WorkOnNode>) -> usize {
    work.sort_by_key(|WorkOnNode { reserved, count, .. }| {
        let devices: u64 = reserved.devices.values().sum();
        Reverse((devices, reserved.cpu_millicores, reserved.memory_bytes, *count))
    });
    let omitted = work.len().saturating_sub(WORK_MAX);
    work.truncate(WORK_MAX);
    omitted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowded_node_lists_its_largest_work_and_counts_the_rest() {
        let reserving = |cpu_millicores| WorkOnNode {
            reserved: Amounts { cpu_millicores, ..Amounts::default() },
            ..WorkOnNode::default()
        };
        let mut work: Vec<_> = (0..20).map(reserving).collect();
        work[0].reserved.devices.insert("gpu".to_owned(), 500);
        assert_eq!(keep_largest(&mut work), 8);
        let kept: Vec<_> = work.iter().map(|entry| entry.reserved.cpu_millicores).collect();
        assert_eq!(kept, [0, 19, 18, 17, 16, 15, 14, 13, 12, 11, 10, 9]);
    }
}
