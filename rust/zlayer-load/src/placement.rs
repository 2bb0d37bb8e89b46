//! Placement on a large fleet: full passes by shape, and single changes on the full fleet. In the core alone, on one thread.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::PortRange;
use zlayer_core::record::{Labels, Liveness, NodeId};
use zlayer_core::resources::{Allocation, Demand, PortDemand, ServiceId};
use zlayer_scheduler::placement::{Availability, Fleet, Node};

use crate::clock::thread_cpu_ms;
use crate::options::PlacementOptions;

/// Replicas of each pass: as many services as replicas of each.
const SHAPES: [(&str, u32, u32); 3] =
    [("1x100000", 1, 100_000), ("1000x100", 1_000, 100), ("100000x1", 100_000, 1)];

/// Nodes that are lost at once.
const LOST_AT_ONCE: usize = 1_000;

/// Services that are asked for their reasons.
const EXPLAINED: u32 = 1_000;

/// What a run measured. All times are CPU time of the one thread.
#[derive(Debug, Serialize)]
pub(crate) struct PlacementReport {
    nodes: u32,
    classes: u32,
    repeats: u32,
    shapes: BTreeMap<&'static str, ShapeReport>,
    /// One more replica of one service, on the fleet of 1,000 services.
    one_change_p50_ms: f64,
    one_change_p99_ms: f64,
    /// One node lost, its replicas placed elsewhere.
    one_node_lost_p50_ms: f64,
    one_node_lost_p99_ms: f64,
    /// Nodes lost at once, their replicas placed elsewhere.
    nodes_lost_at_once_ms: f64,
    replicas_lost_at_once: usize,
    replicas_moved: usize,
    /// One reason for each node, for one service.
    explain_ms: f64,
}

#[derive(Debug, Serialize)]
struct ShapeReport {
    /// Median of all repeats.
    ms: f64,
    best_ms: f64,
    placed: usize,
}

/// Grants of one service.
struct Service {
    id: ServiceId,
    demand: Demand,
    grants: Vec<Allocation>,
}

/// Measure placement on a fleet that is made from the options.
pub(crate) fn measure(options: &PlacementOptions) -> PlacementReport {
    let (nodes, repeats) = (options.nodes, options.repeats.max(1));
    let mut shapes = BTreeMap::new();
    for (name, services, replicas) in SHAPES {
        let mut times = Vec::new();
        let mut placed = 0;
        for _ in 0..repeats {
            let mut fleet = new_fleet(nodes);
            let demands: Vec<Demand> = (0..services).map(|n| demand(n, services)).collect();
            let begin = thread_cpu_ms();
            let grants: Vec<Vec<Allocation>> = (1..)
                .zip(&demands)
                .map(|(id, demand)| fleet.place(id, demand, replicas, &BTreeMap::new()))
                .collect();
            times.push(since(begin));
            placed = grants.iter().map(Vec::len).sum();
        }
        times.sort_by(f64::total_cmp);
        let report = ShapeReport { ms: at(&times, 50), best_ms: times[0], placed };
        shapes.insert(name, report);
    }
    let (mut fleet, mut services) = full_fleet(nodes);
    let changes = one_change(&mut fleet, &mut services);
    let lost = one_node_lost(&mut fleet, &mut services, nodes);
    let explain_ms = explain(&fleet);
    let (nodes_lost_at_once_ms, replicas_lost_at_once, replicas_moved) =
        many_lost(&mut fleet, &mut services, nodes);
    PlacementReport {
        nodes,
        classes: (0..nodes).map(labels).collect::<BTreeSet<_>>().len() as u32,
        repeats,
        shapes,
        one_change_p50_ms: at(&changes, 50),
        one_change_p99_ms: at(&changes, 99),
        one_node_lost_p50_ms: at(&lost, 50),
        one_node_lost_p99_ms: at(&lost, 99),
        nodes_lost_at_once_ms,
        replicas_lost_at_once,
        replicas_moved,
        explain_ms,
    }
}

/// Five zones and four kinds of machines, in turn.
fn labels(number: u32) -> Labels {
    let machine = ["a100", "h100", "l4", "none"][(number / 5 % 4) as usize];
    Labels::from([
        ("zone".to_owned(), format!("eu-{}", number % 5)),
        ("gpu".to_owned(), machine.to_owned()),
    ])
}

fn new_fleet(nodes: u32) -> Fleet {
    let mut fleet = Fleet::default();
    for number in 0..nodes {
        fleet.set_node(&Node {
            id: 1_000 + NodeId::from(number),
            availability: Availability::Available,
            os: "linux".to_owned(),
            arch: "x86_64".to_owned(),
            labels: labels(number),
            cpu_millicores: 32_000,
            memory_bytes: 128 << 30,
            devices: Vec::new(),
            ports: PortRange { first: 20_000, last: 20_999 },
            attached: Vec::new(),
            containers: ContainerSupport::NoCrun,
            network: NetworkSupport::NotRoot,
            feature_level: 3,
        });
    }
    fleet
}

/// Zone spread, two resources and a port; of several services, each has its own amounts and one selector of six.
fn demand(number: u32, services: u32) -> Demand {
    let selectors = ["", "gpu", "gpu=a100", "zone in (eu-1,eu-2)", "gpu!=none", "!spot"];
    let selector = if services == 1 { "" } else { selectors[number as usize % selectors.len()] };
    Demand {
        os: "linux".to_owned(),
        selector: selector.parse().unwrap_or_default(),
        cpu_millicores: 100 * (1 + number % 7),
        memory_bytes: (1 + u64::from(number % 5)) << 28,
        ports: vec![PortDemand { name: "http".to_owned(), port: 0 }],
        over: "zone".to_owned(),
        ..Demand::default()
    }
}

/// The fleet with 1,000 services of 100.
fn full_fleet(nodes: u32) -> (Fleet, Vec<Service>) {
    let mut fleet = new_fleet(nodes);
    let (_, services, replicas) = SHAPES[1];
    let services = (0..services)
        .map(|number| {
            let (id, demand) = (ServiceId::from(number) + 1, demand(number, services));
            let grants = fleet.place(id, &demand, replicas, &BTreeMap::new());
            Service { id, demand, grants }
        })
        .collect();
    (fleet, services)
}

fn one_change(fleet: &mut Fleet, services: &mut [Service]) -> Vec<f64> {
    let mut times = Vec::new();
    for service in services {
        let begin = thread_cpu_ms();
        let grants = fleet.place(service.id, &service.demand, 1, &BTreeMap::new());
        times.push(since(begin));
        service.grants.extend(grants);
    }
    times.sort_by(f64::total_cmp);
    times
}

/// Each of some nodes is lost and comes back empty.
fn one_node_lost(fleet: &mut Fleet, services: &mut [Service], nodes: u32) -> Vec<f64> {
    let mut times = Vec::new();
    for number in (0..nodes).step_by((nodes as usize / 200).max(1)) {
        let id = 1_000 + NodeId::from(number);
        let begin = thread_cpu_ms();
        fleet.set_availability(id, Availability::NotReady(Liveness::Unreachable));
        let moved = move_from(fleet, services, &BTreeSet::from([id]));
        times.push(since(begin) - moved.lookup_ms);
        fleet.set_availability(id, Availability::Available);
    }
    times.sort_by(f64::total_cmp);
    times
}

struct Moved {
    lost: usize,
    placed: usize,
    /// Time to find the grants in this benchmark's own list, which a control state has by node.
    lookup_ms: f64,
}

fn move_from(fleet: &mut Fleet, services: &mut [Service], from: &BTreeSet<NodeId>) -> Moved {
    let mut moved = Moved { lost: 0, placed: 0, lookup_ms: 0.0 };
    let begin = thread_cpu_ms();
    let mut affected: Vec<(&mut Service, Vec<Allocation>)> = Vec::new();
    for service in services {
        let lost: Vec<Allocation> =
            service.grants.extract_if(.., |grant| from.contains(&grant.node)).collect();
        if !lost.is_empty() {
            affected.push((service, lost));
        }
    }
    moved.lookup_ms = since(begin);
    for (service, lost) in affected {
        for grant in &lost {
            fleet.release(service.id, &service.demand, grant);
        }
        let wanted = lost.len() as u32;
        let grants = fleet.place(service.id, &service.demand, wanted, &BTreeMap::new());
        moved.lost += lost.len();
        moved.placed += grants.len();
        service.grants.extend(grants);
    }
    moved
}

fn many_lost(fleet: &mut Fleet, services: &mut [Service], nodes: u32) -> (f64, usize, usize) {
    let step = (nodes as usize / LOST_AT_ONCE).max(1);
    let ids: BTreeSet<NodeId> =
        (0..nodes).step_by(step).map(|number| 1_000 + NodeId::from(number)).collect();
    let begin = thread_cpu_ms();
    for id in &ids {
        fleet.set_availability(*id, Availability::NotReady(Liveness::Unreachable));
    }
    let moved = move_from(fleet, services, &ids);
    (since(begin) - moved.lookup_ms, moved.lost, moved.placed)
}

/// Mean time to give the reason of each node for a service that fits nowhere.
fn explain(fleet: &Fleet) -> f64 {
    let wanted = Demand { memory_bytes: 1 << 40, ..demand(3, 2) };
    let begin = thread_cpu_ms();
    let mut reasons = 0;
    for number in 0..EXPLAINED / 100 {
        let id = 1_000_000 + ServiceId::from(number);
        reasons += fleet.explain(id, &wanted, None, &BTreeMap::new()).len();
    }
    assert_eq!(reasons, fleet.len() * EXPLAINED as usize / 100);
    since(begin) / f64::from(EXPLAINED / 100)
}

fn since(begin: f64) -> f64 {
    thread_cpu_ms() - begin
}

/// A percentile of sorted times.
fn at(sorted: &[f64], percent: usize) -> f64 {
    sorted
        .get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1)))
        .copied()
        .unwrap_or(0.0)
}
