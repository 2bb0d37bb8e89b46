//! One example for each rule of placement.

use std::collections::BTreeMap;

use zlayer_core::record::Liveness;
use zlayer_core::resources::{Affinity, Demand, DeviceDemand, DeviceGrant, PortDemand};

use super::super::{Availability, Avoid, PlacementReason};
use super::{fleet, gpu, node, nodes_of, place};

fn device(thousandths: u32) -> Demand {
    let devices = vec![DeviceDemand { kind: "gpu".to_owned(), thousandths }];
    Demand { devices, ..Demand::default() }
}

fn ports(numbers: &[u16]) -> Demand {
    let ports = numbers.iter().enumerate();
    let ports =
        ports.map(|(index, port)| PortDemand { name: format!("p{index}"), port: *port }).collect();
    Demand { ports, ..Demand::default() }
}

#[test]
fn spread_fills_zones_evenly_and_then_nodes() {
    let zones = ["a", "a", "a", "b"];
    let nodes: Vec<_> = (1..).zip(zones).map(|(id, zone)| node(id, &[("zone", zone)])).collect();
    let mut fleet = fleet(&nodes);
    let demand = Demand { over: "zone".to_owned(), ..Demand::default() };
    assert_eq!(nodes_of(&place(&mut fleet, 1, &demand, 6)), [1, 4, 2, 4, 3, 4]);
    assert_eq!(nodes_of(&place(&mut fleet, 1, &demand, 2)), [1, 4], "it goes on where it was");
}

#[test]
fn attached_services_go_only_to_nodes_that_attached_them() {
    let mut nodes = [node(1, &[]), node(2, &[]), node(3, &[])];
    nodes[1].attached = vec!["embedder".to_owned(), "ranker".to_owned()];
    nodes[2].attached = vec!["ranker".to_owned()];
    let mut fleet = fleet(&nodes);
    let attached = Demand { attached: "embedder".to_owned(), ..Demand::default() };
    assert_eq!(nodes_of(&place(&mut fleet, 1, &attached, 2)), [2, 2]);
    assert_eq!(nodes_of(&place(&mut fleet, 2, &Demand::default(), 2)), [1, 1]);
    let texts = |demand| -> Vec<String> {
        let reasons = fleet.explain(1, demand, None, &BTreeMap::new());
        reasons.into_iter().map(|(_, reason)| reason.to_string()).collect()
    };
    let no_program = "attached: no program there asked for embedder";
    assert_eq!(texts(&attached), [no_program, "has room", no_program]);
    let alone = "attached: a program runs ranker there, and nothing else";
    assert_eq!(texts(&Demand::default())[2], alone);
}

#[test]
fn without_zones_the_least_loaded_node_is_taken() {
    let mut fleet = fleet(&[node(1, &[]), node(2, &[])]);
    let big = Demand { cpu_millicores: 2_000, ..Demand::default() };
    assert_eq!(nodes_of(&place(&mut fleet, 1, &big, 1)), [1]);
    let small = Demand { cpu_millicores: 100, ..Demand::default() };
    for service in 2..8 {
        assert_eq!(nodes_of(&place(&mut fleet, service, &small, 1)), [2]);
    }
}

#[test]
fn pack_fills_one_node_after_the_other() {
    let mut fleet = fleet(&[node(1, &[]), node(2, &[]), node(3, &[])]);
    let demand = Demand { cpu_millicores: 2_000, affinity: Affinity::Pack, ..Demand::default() };
    assert_eq!(nodes_of(&place(&mut fleet, 1, &demand, 5)), [1, 1, 2, 2, 3]);
}

#[test]
fn whole_devices_are_granted_by_id_and_shares_fill_one_device_first() {
    let mut nodes = [node(1, &[])];
    nodes[0].devices = vec![gpu("GPU-b"), gpu("GPU-a"), gpu("GPU-c")];
    let mut fleet = fleet(&nodes);
    let held = |grants: &[super::Allocation]| -> Vec<(String, u32)> {
        let devices = grants.iter().flat_map(|grant| grant.devices.clone());
        devices.map(|DeviceGrant { id, thousandths, .. }| (id, thousandths)).collect()
    };
    let shares = place(&mut fleet, 1, &device(400), 2);
    assert_eq!(held(&shares), [("GPU-a".to_owned(), 400), ("GPU-a".to_owned(), 400)]);
    let pair = place(&mut fleet, 2, &device(2_000), 2);
    assert_eq!(held(&pair), [("GPU-b".to_owned(), 1_000), ("GPU-c".to_owned(), 1_000)]);
    let reasons = fleet.explain(1, &device(400), None, &BTreeMap::new());
    assert_eq!(reasons[0].1.to_string(), "gpu: wants 0.4, free 0.2");
}

#[test]
fn device_that_disappears_is_not_granted_and_keeps_its_grants() {
    let mut nodes = [node(1, &[])];
    nodes[0].devices = vec![gpu("a"), gpu("b")];
    let mut fleet = fleet(&nodes);
    let first = place(&mut fleet, 1, &device(1_000), 1);
    assert_eq!(first[0].devices[0].id, "a");
    nodes[0].devices = vec![];
    fleet.set_node(&nodes[0]);
    assert!(place(&mut fleet, 1, &device(100), 1).is_empty());
    nodes[0].devices = vec![gpu("a"), gpu("b")];
    fleet.set_node(&nodes[0]);
    assert_eq!(place(&mut fleet, 1, &device(1_000), 2)[0].devices[0].id, "b");
}

#[test]
fn fixed_port_is_exclusive_and_released_range_port_is_reused_last() {
    let mut fleet = fleet(&[node(1, &[])]);
    assert_eq!(place(&mut fleet, 1, &ports(&[80, 20_001, 0]), 2).len(), 1);
    let reasons = fleet.explain(1, &ports(&[80]), None, &BTreeMap::new());
    assert_eq!(reasons, [(1, PlacementReason::Port { port: 80 })]);
    let taken = place(&mut fleet, 2, &ports(&[0]), 1);
    assert_eq!(taken[0].ports, [20_002]);
    assert!(fleet.release(2, &ports(&[0]), &taken[0]));
    let taken = place(&mut fleet, 2, &ports(&[0]), 9);
    assert_eq!(
        taken.iter().map(|grant| grant.ports[0]).collect::<Vec<_>>(),
        [20_003, 20_004, 20_005, 20_006, 20_007, 20_008, 20_009, 20_002]
    );
    let reasons = fleet.explain(2, &ports(&[0]), None, &BTreeMap::new());
    assert_eq!(reasons, [(1, PlacementReason::PortRange { wants: 1, free: 0 })]);
}

#[test]
fn limits_of_nodes_and_zones_hold() {
    let zones = ["a", "a", "b"];
    let nodes: Vec<_> = (1..).zip(zones).map(|(id, zone)| node(id, &[("zone", zone)])).collect();
    let mut fleet = fleet(&nodes);
    let demand =
        Demand { over: "zone".to_owned(), max_per_node: 2, max_per_zone: 3, ..Demand::default() };
    assert_eq!(nodes_of(&place(&mut fleet, 1, &demand, 9)), [1, 3, 2, 3, 1]);
    let reasons = fleet.explain(1, &demand, None, &BTreeMap::new());
    assert_eq!(
        reasons,
        [
            (1, PlacementReason::MaxPerNode { max: 2 }),
            (2, PlacementReason::MaxPerZone { zone: "a".to_owned(), max: 3 }),
            (3, PlacementReason::MaxPerNode { max: 2 }),
        ]
    );
}

#[test]
fn nodes_with_failures_come_last_and_excluded_ones_not_at_all() {
    let mut fleet = fleet(&[node(1, &[]), node(2, &[]), node(3, &[])]);
    let avoid = BTreeMap::from([
        (1, Avoid { failures: 1, retry_in_ms: 0 }),
        (2, Avoid { failures: 5, retry_in_ms: 59_001 }),
    ]);
    let demand = Demand { max_per_node: 1, ..Demand::default() };
    assert_eq!(nodes_of(&fleet.place(1, &demand, 3, &avoid)), [3, 1]);
    let reasons = fleet.explain(1, &demand, None, &avoid);
    assert_eq!(reasons[1].1.to_string(), "recently failed: 5 times, tried again in 60 s");
}

#[test]
fn unavailable_or_mismatched_nodes_get_no_replicas() {
    let states =
        [Availability::NotReady(Liveness::Suspect), Availability::Draining, Availability::Cordoned];
    let mut nodes: Vec<_> = (1..5).map(|id| node(id, &[])).collect();
    for (node, state) in nodes.iter_mut().zip(states) {
        node.availability = state;
    }
    let mut fleet = fleet(&nodes);
    let demand = Demand { arch: "aarch64".to_owned(), ..Demand::default() };
    assert!(place(&mut fleet, 1, &demand, 1).is_empty());
    let reasons = fleet.explain(1, &demand, None, &BTreeMap::new());
    let texts: Vec<_> = reasons.iter().map(|(_, reason)| reason.to_string()).collect();
    assert_eq!(
        texts,
        ["not ready: Suspect", "draining", "cordoned", "arch: wants aarch64, has x86_64"]
    );
    assert_eq!(nodes_of(&place(&mut fleet, 1, &Demand::default(), 2)), [4, 4]);
    fleet.set_availability(1, Availability::Available);
    assert_eq!(nodes_of(&place(&mut fleet, 1, &Demand::default(), 1)), [1]);
}

#[test]
fn a_pinned_slot_waits_for_its_node() {
    let mut fleet = fleet(&[node(1, &[]), node(2, &[])]);
    let demand = Demand { affinity: Affinity::Pin, ..Demand::default() };
    fleet.set_availability(2, Availability::NotReady(Liveness::Unreachable));
    let refused = fleet.place_on(1, &demand, 2, &BTreeMap::new());
    assert_eq!(refused, Err(PlacementReason::NotReady { state: Liveness::Unreachable }));
    let reasons = fleet.explain(1, &demand, Some(2), &BTreeMap::new());
    assert_eq!(reasons[0], (1, PlacementReason::Pinned { to: 2 }));
    fleet.set_availability(2, Availability::Available);
    assert_eq!(fleet.place_on(1, &demand, 2, &BTreeMap::new()).map(|grant| grant.node), Ok(2));
}

#[test]
fn reasons_show_human_readable_amounts() {
    let mut fleet = fleet(&[node(1, &[("zone", "a")])]);
    let reason =
        |demand: &Demand| fleet.explain(1, demand, None, &BTreeMap::new()).remove(0).1.to_string();
    let cpu = Demand { cpu_millicores: 4_250, ..Demand::default() };
    assert_eq!(reason(&cpu), "cpu: wants 4.25, free 4");
    let memory = Demand { memory_bytes: 10 << 30, ..Demand::default() };
    assert_eq!(reason(&memory), "memory: wants 10 GiB, free 8 GiB");
    let label = Demand { selector: "zone in (b,c)".parse().unwrap(), ..Demand::default() };
    assert_eq!(reason(&label), "label: wants zone in (b,c), has a");
    let label = Demand { selector: "disk=ssd".parse().unwrap(), ..Demand::default() };
    assert_eq!(reason(&label), "label: wants disk=ssd, has none");
    let small = Demand { memory_bytes: 3_300_000_000, ..Demand::default() };
    place(&mut fleet, 1, &small, 2);
    let more = fleet.explain(1, &small, None, &BTreeMap::new()).remove(0).1;
    assert_eq!(more.to_string(), "memory: wants 3 GiB, free 1.8 GiB");
}

#[test]
fn invalid_demand_is_rejected_with_its_field_name() {
    let two = |first: &str, second: &str| {
        let ports = [first, second].map(|name| PortDemand { name: name.to_owned(), port: 80 });
        Demand { ports: ports.to_vec(), ..Demand::default() }
    };
    let over = |over: &str, max_per_zone| Demand {
        over: over.to_owned(),
        max_per_zone,
        ..Demand::default()
    };
    for (demand, message) in [
        (two("http", "http"), "ports[1].name: a name that is given once"),
        (two("http", "api"), "ports[1].port: 80 is given twice"),
        (device(0), "devices[0].thousandths: 1 to 999 thousandths"),
        (device(1_500), "got 1500 thousandths"),
        (over("", 2), "max_per_zone: needs `over`"),
        (over("a b", 0), "over: the key of a label"),
    ] {
        let error = demand.check().unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn labels_that_change_move_a_node_between_classes() {
    let mut fleet = fleet(&[node(1, &[]), node(2, &[])]);
    let demand = Demand { selector: "n=last".parse().unwrap(), ..Demand::default() };
    for n in 0..500 {
        fleet.set_node(&node(1, &[("n", &n.to_string())]));
        assert!(place(&mut fleet, 1, &demand, 1).is_empty());
    }
    fleet.set_node(&node(1, &[("n", "last")]));
    assert_eq!(nodes_of(&place(&mut fleet, 1, &demand, 1)), [1]);
    assert!(fleet.classes.len() < 100, "classes without members are dropped");
}
