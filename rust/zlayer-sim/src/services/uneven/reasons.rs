//! Scenario in which services and jobs fill a heterogeneous fleet. The reason why each is pending
//! is checked against the machines.
//!
//! * `obstacle`: work that fits nowhere names a node, and that node actually lacks the stated
//!   resource.
//! * `nearest`: if a node could run it when empty, such a node is named.
//! * `holders`: the reason names exactly the workloads that hold the missing resource on that node.
//! * `same_words`: while nothing changes, the reason stays as it was at submission, even under a
//!   new leader.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::Device;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::resources::{Demand, DeviceDemand, PortDemand};
use zlayer_core::service::{Run, ServiceRecord, Spec};
use zlayer_core::state::State;
use zlayer_scheduler::placement::PlacementReason;
use zlayer_scheduler::scheduling::{Obstacle, Wanted};

use super::cluster::{Checked, Cluster};
use crate::rng::SimRng;
use crate::services::host;

/// Millicores, bytes of memory, thousandths of GPUs, and port 80.
type Amounts = [u64; 4];

/// Fill the fleet of a seed; return the number of reasons that were checked.
pub(super) fn run(cluster: &mut Cluster) -> Checked<u64> {
    for _ in 0..cluster.rng.between(2, 5) {
        let rng = &mut cluster.rng;
        let gpu = |number| Device { kind: "gpu".to_owned(), id: format!("{number}") };
        let inventory = Inventory {
            cpu_millicores: 2_000 * rng.between(1, 4) as u32,
            memory_bytes: rng.between(2, 8) << 30,
            devices: (0..rng.below(3)).map(gpu).collect(),
            ..host::inventory()
        };
        cluster.add_node(inventory);
    }
    let mut checked = 0;
    for number in 0..12 {
        let name = format!("work-{number}");
        let spec = draw(&mut cluster.rng);
        let replicas = (!spec.is_job()).then(|| cluster.rng.between(1, 3) as u32);
        let decision = cluster.declare(&name, spec, replicas)?;
        let submitted = nearest(cluster, &decision.service);
        cluster.commit(&decision)?;
        let starts = cluster.starts;
        let others_before = replicas_of_others(cluster.journal.state(), &name);
        let is_elected = cluster.rng.once_in(2);
        if is_elected {
            cluster.elect();
        }
        (0..5).try_for_each(|_| cluster.step())?;
        let state = cluster.journal.state();
        // The nodes that are reserved for a large run can change under a new leader, or after a
        // service has taken their capacity. Work that was waiting for those nodes then starts.
        let has_changed = is_elected && cluster.starts > starts
            || replicas_of_others(state, &name) > others_before;
        for service in state.services_after("") {
            if service.slots.len() < service.wanted.max(1) as usize {
                let obstacle = nearest(cluster, service);
                check(state, service, obstacle.as_ref())?;
                checked += 1;
                if service.name == name && !has_changed && obstacle != submitted {
                    return Err(("same_words", format!("{submitted:?} has become {obstacle:?}")));
                }
            }
        }
    }
    Ok(checked)
}

fn replicas_of_others(state: &State, except: &str) -> usize {
    let others = state.services_after("").filter(|service| service.name != except);
    others.map(|service| service.replicas().count()).sum()
}

fn draw(rng: &mut SimRng) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["work".to_owned()]));
    spec.job = rng.once_in(2).then(Box::default);
    let place = &mut spec.place;
    place.cpu_millicores = if rng.once_in(2) { 1_000 * rng.between(1, 5) as u32 } else { 0 };
    place.memory_bytes = if rng.once_in(2) { rng.between(1, 5) << 30 } else { 0 };
    let gpus =
        DeviceDemand { kind: "gpu".to_owned(), thousandths: 1_000 * rng.between(1, 2) as u32 };
    place.devices.extend(rng.once_in(3).then_some(gpus));
    place.ports.extend(rng.once_in(4).then(|| PortDemand { name: "http".to_owned(), port: 80 }));
    spec
}

/// Return the obstacle that the planner reports for a pending service.
fn nearest(cluster: &Cluster, service: &ServiceRecord) -> Option<Obstacle> {
    let spec = service.spec(1).ok()?;
    let run = service.job.as_ref().map(|job| job.last_run);
    let wanted = Wanted { service, spec, slots: &[], run, avoid: &BTreeMap::new() };
    cluster.planner.fleet().shortage(&wanted)?.nearest
}

fn amounts(demand: &Demand) -> Amounts {
    let gpus = demand.devices.iter().map(|device| u64::from(device.thousandths)).sum();
    [demand.cpu_millicores.into(), demand.memory_bytes, gpus, demand.ports.len() as u64]
}

fn capacity(state: &State, node: NodeId) -> Amounts {
    let inventory = state.node(node).and_then(|record| record.inventory.as_ref());
    inventory.map_or([0; 4], |inventory| {
        [
            inventory.cpu_millicores.into(),
            inventory.memory_bytes,
            1_000 * inventory.devices.len() as u64,
            1,
        ]
    })
}

/// How much of one resource each replica on a node holds, with the name of its service.
fn held(state: &State, node: NodeId, resource: usize) -> Vec<(&str, u64)> {
    let assignments = state.assignments(node).into_iter().flat_map(|assigned| assigned.items());
    let services = assignments.filter_map(|assignment| state.service_by_id(assignment.service));
    let held = services.filter_map(|service| {
        Some((&*service.name, amounts(&service.spec(1).ok()?.place)[resource]))
    });
    held.filter(|(_, amount)| *amount > 0).collect()
}

fn check(state: &State, service: &ServiceRecord, obstacle: Option<&Obstacle>) -> Checked {
    let demand = service.spec(1).map_or_default(|spec| amounts(&spec.place));
    let free = |node, resource: usize| {
        capacity(state, node)[resource]
            - held(state, node, resource).iter().map(|(_, amount)| amount).sum::<u64>()
    };
    let could_fit = |node| {
        (0..demand.len()).all(|resource| demand[resource] <= capacity(state, node)[resource])
    };
    let violation = |invariant| Err((invariant, format!("{} says {obstacle:?}", service.name)));
    let Some(Obstacle { miss, holders, .. }) = obstacle else {
        // The free capacity is reserved for work that is ahead in the queue.
        let has_room = state.nodes().any(|node| {
            (0..demand.len()).all(|resource| demand[resource] <= free(node.id, resource))
        });
        return if has_room { Ok(()) } else { violation("obstacle") };
    };
    let (resource, reported) = match miss.reason {
        PlacementReason::Cpu { free, .. } => (0, free.into()),
        PlacementReason::Memory { free, .. } => (1, free),
        PlacementReason::Device { free, .. } => (2, free.into()),
        PlacementReason::Port { port: 80 } => (3, 0),
        _ => return violation("obstacle"),
    };
    let available = if miss.is_too_small {
        capacity(state, miss.node)[resource]
    } else {
        free(miss.node, resource)
    };
    if available >= demand[resource]
        || reported != available
        || miss.is_too_small == could_fit(miss.node)
    {
        return violation("obstacle");
    }
    if !could_fit(miss.node) && state.nodes().any(|node| could_fit(node.id)) {
        return violation("nearest");
    }
    let real = held(state, miss.node, resource).into_iter().filter(|_| !miss.is_too_small);
    let real: BTreeSet<&str> = real.map(|(name, _)| name).collect();
    if real != holders.iter().map(String::as_str).collect() {
        return violation("holders");
    }
    Ok(())
}
