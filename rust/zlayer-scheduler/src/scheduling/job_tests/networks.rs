//! Tests of private networks: addresses, the maps of nodes, and rejected declarations.

use std::collections::BTreeSet;

use core::net::Ipv4Addr;

use zlayer_core::command::{Command, Outcome};
use zlayer_core::events::record::EventKind;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::node::network_support::{Ipv4Text, NetworkSupport, NodeNetwork};
use zlayer_core::project::ProjectRecord;
use zlayer_core::record::NodeId;
use zlayer_core::resources::PortDemand;
use zlayer_core::service::{Network, PublishedPort, Route, ServiceVerb, Spec};

use super::releases::{SHOP, release, release_verb, request_app};
use super::rig::{Rig, array, gang, job, quick_service};
use crate::network_map::{Neighbourhood, NetworkMap};
use crate::scheduling::{ReplicaCause, ReplicaState};
use crate::verdict::{HealthState, ServiceFacts};

pub(super) const A: NodeId = 1_000;
pub(super) const B: NodeId = 1_001;
pub(super) const C: NodeId = 1_002;

pub(super) fn announce(rig: &mut Rig, node_id: NodeId, change: fn(&mut NodeNetwork)) {
    let support = NetworkSupport::Ready;
    let range = Ipv4Text([10, 199, 0, 0].into());
    let mut network = NodeNetwork { support, range, port: 3672, key: format!("{node_id:042}A=") };
    change(&mut network);
    let mut inventory = rig.state.node(node_id).unwrap().inventory.clone().unwrap();
    inventory.containers = ContainerSupport::Images;
    inventory.network = Some(Box::new(network));
    let inventory = Some(inventory);
    assert_eq!(rig.commit(Command::NoteInventory { node_id, inventory }), Outcome::Done);
}

fn cluster() -> Rig {
    cluster_at(9)
}

pub(super) fn cluster_at(level: FeatureLevel) -> Rig {
    mixed_cluster(level, level)
}

pub(super) fn mixed_cluster(level: FeatureLevel, worker_level: FeatureLevel) -> Rig {
    let mut rig = Rig::at_level(level, &[], 10_000);
    for _ in [A, B, C] {
        let node = rig.add_node(4, Some(worker_level));
        announce(&mut rig, node, |_| {});
    }
    let project = Box::new(ProjectRecord { user: Some("red".into()), ..ProjectRecord::new("red") });
    rig.commit(Command::PutProject { project, if_revision: None });
    rig.tick();
    rig
}

/// Declare a service that listens on port 80 in a network.
pub(super) fn member(network: &str, node: Option<NodeId>) -> Spec {
    let ports = vec![PortDemand { name: "http".into(), port: 80 }];
    let network = Network { names: vec![network.into()], ports, ..Network::default() };
    let mut spec = Spec { sandbox: true, network: Some(Box::new(network)), ..quick_service(0) };
    spec.place.node = node;
    spec
}

pub(super) fn publishing(port: u16, node: Option<NodeId>) -> Spec {
    let mut spec = member("shop", node);
    let published = PublishedPort { address: None, port, target: 80, udp: false };
    spec.network.as_mut().unwrap().publish.push(published);
    spec
}

fn aliased(network: &str, alias: &str) -> Spec {
    let mut spec = member(network, None);
    spec.network.as_mut().unwrap().aliases.push(alias.into());
    spec
}

fn on_host(port: u16) -> Spec {
    let mut spec = quick_service(0);
    spec.place.ports.push(PortDemand { name: "http".into(), port });
    spec
}

pub(super) fn map(rig: &Rig, node: NodeId) -> NetworkMap {
    let around = Neighbourhood::new(&rig.state, node);
    let fleet = rig.planner.fleet();
    let endpoints = |service| fleet.reachability.endpoints(service, &fleet.view);
    around.map(&around.services().flat_map(endpoints).collect())
}

/// Return the addresses of a service's replicas, as users are shown them.
pub(super) fn addresses(rig: &Rig, name: &str) -> Vec<Ipv4Addr> {
    let reachability = &rig.planner.fleet().reachability;
    let replicas = rig.state.service(name).unwrap().replicas();
    replicas.map(|(_, replica)| reachability.address_of(replica).parse().unwrap()).collect()
}

/// Return the address that a name resolves to on a node, and its targets.
pub(super) fn resolve(rig: &Rig, node: NodeId, name: &str) -> (Ipv4Addr, Vec<Ipv4Addr>) {
    let NetworkMap { networks, services, .. } = map(rig, node);
    let address = networks["shop"].names[name];
    (address, services.into_iter().find(|service| service.address == address).unwrap().targets)
}

fn peers(rig: &Rig, node: NodeId) -> Vec<NodeId> {
    map(rig, node).peers.iter().map(|peer| peer.key[..42].parse().unwrap()).collect()
}

#[test]
fn node_maps_only_its_own_networks_which_are_scoped_to_a_project() {
    let mut rig = cluster();
    for (name, network, node) in
        [("web", "shop", A), ("db", "shop", B), ("red..db", "shop", C), ("wiki", "wiki", B)]
    {
        rig.roll_out(name, 1, member(network, Some(node)));
    }
    let map_of_a = map(&rig, A);
    let members: BTreeSet<_> =
        ["web", "db"].iter().flat_map(|name| addresses(&rig, name)).collect();
    assert_eq!((map_of_a.networks.len(), &map_of_a.networks["shop"].members), (1, &members));
    assert_eq!(Vec::from_iter(map_of_a.peers[0].replicas.clone()), addresses(&rig, "db"));
    assert_eq!([A, B, C].map(|node| peers(&rig, node)), [vec![B], vec![A], vec![]]);
    rig.fail_over(true);
    rig.pass(400);
    assert_eq!(map(&rig, A), map_of_a);
    rig.request("web", ServiceVerb::Remove).unwrap();
    rig.pass(400);
    assert_eq!((map(&rig, A), peers(&rig, B)), (NetworkMap::default(), vec![]));
}

#[test]
fn service_address_survives_a_move_and_a_lost_node_without_restarts() {
    let mut rig = cluster();
    let web = Spec { needs: vec!["db".into()], ..member("shop", Some(A)) };
    release(&mut rig, &[("db", member("shop", Some(B))), ("web", web)]);
    let (address, before) = resolve(&rig, A, "db");
    rig.roll_out("db", 1, member("shop", Some(C)));
    assert_eq!(resolve(&rig, A, "db"), (address, addresses(&rig, "db")));
    assert_ne!(addresses(&rig, "db"), before);
    let web = rig.state.service("web").unwrap();
    assert_eq!((web.newest(), web.inputs(1).hosts(web.spec(1).unwrap()).len()), (1, 0));
    assert_eq!(
        web.inputs(1).variables(web.spec(1).unwrap()).into_values().collect::<Vec<_>>(),
        ["db", "80"]
    );
    rig.lose(C);
    assert_eq!(resolve(&rig, A, "db"), (address, addresses(&rig, "db")));
    assert!(map(&rig, A).lost.is_empty());
    assert!(map(&rig, A).peers[0].fences.is_empty());
}

#[test]
fn a_name_leads_to_starting_replicas_only_while_there_is_no_endpoint() {
    let mut rig = cluster();
    rig.apply("db", member("shop", Some(A)));
    let first = addresses(&rig, "db");
    assert_eq!(resolve(&rig, A, "db").1, first);
    rig.pass(400);
    rig.request("db", ServiceVerb::Scale { replicas: 2 }).unwrap();
    assert_eq!((addresses(&rig, "db").len(), resolve(&rig, A, "db").1), (2, first));
    rig.pass(400);
    assert_eq!(resolve(&rig, A, "db").1, addresses(&rig, "db"));
}

#[test]
fn published_port_switches_to_a_new_version_once_it_is_healthy() {
    let mut rig = cluster();
    let mut spec = publishing(8080, None);
    spec.update.healthy_for_ms = 200;
    rig.roll_out("web", 1, spec);
    let old = addresses(&rig, "web")[0];
    rig.request("web", ServiceVerb::Restart).unwrap();
    let new = addresses(&rig, "web")[1];
    let mut seen = Vec::new();
    for _ in 0..50 {
        rig.tick();
        let [target] = &map(&rig, A).published[0].targets[..] else { panic!("not one target") };
        seen.push(target.address);
    }
    assert_eq!(seen[9], old);
    seen.dedup();
    assert_eq!(seen, [old, new]);
}

#[test]
fn a_published_port_stays_on_a_node_that_has_no_room_for_two() {
    let mut rig = cluster();
    let mut spec = publishing(8080, None);
    spec.place.cpu_millicores = 3_000;
    rig.roll_out("web", 1, spec);
    rig.request("web", ServiceVerb::Restart).unwrap();
    rig.pass(1_000);
    let replicas = rig.state.service("web").unwrap().replicas();
    let placed: Vec<_> =
        replicas.map(|(_, replica)| (replica.version, replica.grant.node)).collect();
    assert_eq!(placed, [(2, A)]);
}

#[test]
fn a_version_that_cannot_publish_neither_closes_nor_moves_the_port() {
    let mut rig = cluster();
    let mut spec = publishing(8080, None);
    rig.roll_out("web", 1, spec.clone());
    let before = map(&rig, A).published.remove(0);
    spec.network.as_mut().unwrap().publish[0].address = Some(Ipv4Text([192, 0, 2, 9].into()));
    spec.update.healthy_within_ms = 2_000;
    rig.apply("web", spec);
    for _ in 0..200 {
        rig.commit_proposed();
        let mut report = rig.report_of(A);
        let now = rig.follow();
        report.unpack();
        for new in report.replicas.iter_mut().filter(|status| status.fence > before.fences[0]) {
            new.state = ReplicaState::Ended;
            new.cause = Some(ReplicaCause::Unsupported);
        }
        rig.planner.take_reports(&rig.state, now, &[(A, report)]);
        assert_eq!(map(&rig, A).published[0], before);
        assert!([B, C].iter().all(|node| map(&rig, *node).replicas.is_empty()));
        rig.tick();
    }
    assert_eq!(rig.state.service("web").unwrap().rollout.target(), 1);
}

#[test]
fn connections_leave_a_lost_node_if_the_service_has_another() {
    let mut rig = cluster();
    rig.roll_out("db", 2, member("shop", None));
    let [kept, lost] = [A, B].map(|node| map(&rig, node).replicas[0].address);
    rig.lose(B);
    assert_eq!((resolve(&rig, A, "db").1, map(&rig, A).lost), (vec![kept], vec![lost]));
}

#[test]
fn dependant_outside_the_network_gets_the_published_address() {
    for (address, host) in [(None, "10.0.0.1"), (Some(Ipv4Text(Ipv4Addr::LOCALHOST)), "127.0.0.1")]
    {
        let mut rig = cluster();
        let mut db = publishing(8080, Some(A));
        db.network.as_mut().unwrap().publish[0].address = address;
        release(&mut rig, &[("db", db), ("web", Spec { needs: vec!["db".into()], ..on_host(0) })]);
        let web = rig.state.service("web").unwrap();
        let variables = web.inputs(1).variables(web.spec(1).unwrap());
        assert_eq!(variables.into_values().collect::<Vec<_>>(), [host, "8080"]);
    }
}

#[test]
fn a_service_publishes_the_port_that_it_had_on_the_host() {
    let mut rig = cluster();
    rig.roll_out("web", 1, on_host(8080));
    rig.apply("web", publishing(8080, None));
    let state =
        |rig: &Rig| map(rig, A).published.pop().map(|port| (port.is_inherited, port.targets.len()));
    assert_eq!(state(&rig), Some((true, 0)));
    rig.pass(400);
    assert_eq!(state(&rig), Some((false, 1)));
}

#[test]
fn ingress_reaches_routed_ports_or_reports_a_fault() {
    let mut rig = cluster();
    let mut ingress = quick_service(0);
    let poll = "http://127.0.0.1:1/api/v1/discovery/traefik";
    ingress.env.insert("TRAEFIK_PROVIDERS_HTTP_ENDPOINT".into(), poll.into());
    ingress.place.node = Some(C);
    rig.roll_out("ingress", 1, ingress.clone());
    assert!(!serde_json::to_string(&rig.state).unwrap().contains("address_book"));
    rig.roll_out("db", 1, member("shop", Some(B)));
    assert_eq!(map(&rig, C), NetworkMap::default());
    let hosts = vec!["shop.test".into()];
    let port = "http".into();
    let route = Some(Box::new(Route { hosts, path: "/".into(), port, middlewares: vec![] }));
    rig.roll_out("web", 1, Spec { route, ..member("shop", Some(A)) });
    assert_eq!([A, B, C].map(|node| peers(&rig, node)), [vec![B, C], vec![A], vec![A]]);
    let NetworkMap { routed, networks, .. } = map(&rig, C);
    assert_eq!((routed.len(), routed[0].port, networks.len()), (1, 80, 0));
    announce(&mut rig, C, |network| network.support = NetworkSupport::NotRoot);
    assert!([A, C].iter().all(|node| map(&rig, *node).faults[0].1.contains("root")));
    rig.request("ingress", ServiceVerb::Remove).unwrap();
    rig.roll_out("red..ingress", 1, ingress);
    assert_eq!([A, C].map(|node| map(&rig, node).faults.len()), [0, 1]);
}

#[test]
fn unsupported_node_gets_no_replica_and_mismatched_node_gets_no_tunnel() {
    let mut rig = cluster();
    announce(&mut rig, C, |network| network.support = NetworkSupport::NoTools);
    rig.roll_out("web", 3, member("shop", None));
    assert_eq!((addresses(&rig, "web").len(), map(&rig, C)), (3, NetworkMap::default()));
    announce(&mut rig, B, |network| network.key.clear());
    assert!(peers(&rig, A).is_empty() && map(&rig, A).faults[0].1.contains("wireguard-tools"));
    assert_eq!(resolve(&rig, A, "web").1.len(), map(&rig, A).replicas.len());
    announce(&mut rig, B, |network| network.range = Ipv4Text([10, 7, 0, 0].into()));
    assert!(peers(&rig, A).is_empty() && map(&rig, A).faults[0].1.contains("network.range"));
}

#[test]
fn a_reported_fault_degrades_the_service_and_stops_nothing() {
    let mut rig = cluster();
    rig.roll_out("web", 1, member("shop", Some(A)));
    for (cause, health) in
        [(Some(ReplicaCause::Network), HealthState::Degraded), (None, HealthState::Ok)]
    {
        let mut report = rig.report_of(A);
        let now = rig.follow();
        report.unpack();
        report.replicas[0].cause = cause;
        rig.planner.take_reports(&rig.state, now, &[(A, report)]);
        let facts = ServiceFacts::gather(&rig.planner, rig.state.service("web").unwrap(), now);
        assert_eq!((facts.verdict().health, facts.serving), (health, 1));
    }
}

#[test]
fn task_joins_a_network_without_getting_a_name() {
    let mut rig = cluster();
    rig.roll_out("db", 1, member("shop", Some(A)));
    rig.apply("migrate", Spec { job: job(0, array(1)).job, ..member("shop", Some(B)) });
    rig.pass(100);
    let network = &map(&rig, B).networks["shop"];
    assert_eq!((network.members.len(), network.names.len(), peers(&rig, A)), (2, 1, vec![B]));
}

#[test]
fn conflicting_ports_and_names_are_rejected_without_changes() {
    let mut rig = cluster();
    rig.apply("web", publishing(8080, Some(A)));
    rig.apply("db", aliased("shop", "store"));
    rig.apply("plain", on_host(9000));
    let before = rig.state.hash();
    for (name, replicas, spec, expected) in vec![
        ("new", None, publishing(8080, None), "publish: port 8080 is taken by web"),
        ("red..new", None, publishing(8080, Some(A)), "taken by project default"),
        ("new", None, publishing(9000, None), "taken by plain"),
        ("new", None, on_host(8080), "ports: port 8080 is taken by web"),
        ("red..new", None, publishing(443, None), "privileged"),
        ("new", None, aliased("shop", "Store"), "aliases: Store is a name of service db"),
        ("store", None, member("shop", None), "name: store is a name of service db"),
        ("new", None, aliased("shop", "a\n1.2.3.4 b"), "aliases"),
        ("new", None, member("a; flush ruleset", None), "network"),
        ("new", None, Spec { sandbox: false, ..member("shop", None) }, "needs a container"),
        ("new", None, Spec { job: job(0, gang(2)).job, ..member("shop", None) }, "gang"),
        ("new", Some(30_000), member("shop", None), "is full"),
    ] {
        let error =
            rig.request(name, ServiceVerb::Apply { replicas, spec: Box::new(spec) }).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(
        rig.request("db", ServiceVerb::Scale { replicas: 30_000 }).unwrap_err().contains("is full")
    );
    let twins = [("left", publishing(81, None)), ("right", publishing(81, None))];
    assert!(
        request_app(&mut rig, SHOP, release_verb(&twins, false)).unwrap_err().contains("taken")
    );
    assert_eq!(rig.state.hash(), before);
    rig.apply("elsewhere", publishing(8080, Some(B)));
    rig.apply("apart", aliased("wiki", "store"));
    rig.apply("red..db", aliased("shop", "store"));
}

#[test]
fn a_service_that_is_created_again_gets_its_old_address_from_level_8() {
    for level in [7, 8] {
        let mut rig = cluster_at(level);
        rig.roll_out("db", 1, member("shop", Some(A)));
        let (before, _) = resolve(&rig, A, "db");
        rig.request("db", ServiceVerb::Remove).unwrap();
        rig.roll_out("other", 1, member("shop", Some(A)));
        assert_eq!(serde_json::to_string(&rig.state).unwrap().contains("released"), level == 8);
        rig.fail_over(true);
        rig.tick();
        release(&mut rig, &[("db", member("shop", Some(A)))]);
        assert_eq!(resolve(&rig, A, "db").0 == before, level == 8);
    }
}

#[test]
fn a_moved_port_is_an_event_and_a_notice_until_it_is_back_or_applied() {
    for (level, singleton) in [(7, false), (8, false), (8, true)] {
        let mut rig = cluster_at(level);
        let spec = Spec { singleton, ..publishing(8080, None) };
        rig.roll_out("web", 1, spec.clone());
        let reason_after_drain = |rig: &mut Rig, node| {
            rig.drain(node, true, false);
            rig.pass(600);
            rig.drain(node, false, false);
            let now = rig.follow();
            let verdict =
                ServiceFacts::gather(&rig.planner, rig.state.service("web").unwrap(), now)
                    .verdict();
            assert_eq!(verdict.health, HealthState::Ok);
            verdict.reason
        };
        let notice = "published port 8080 moved from node worker-1000 to node worker-1001";
        assert_eq!(reason_after_drain(&mut rig, A).starts_with(notice), level == 8);
        assert_eq!(reason_after_drain(&mut rig, B), "", "the port is back");
        reason_after_drain(&mut rig, A);
        rig.request("web", ServiceVerb::Restart).unwrap();
        assert_eq!(reason_after_drain(&mut rig, C).starts_with(notice), level == 8);
        rig.apply("web", spec);
        assert_eq!(reason_after_drain(&mut rig, C), "");
        let moves = rig.events("web").into_iter().filter(|kind| *kind == EventKind::PortMoved);
        assert_eq!(moves.count(), if level == 8 { 3 } else { 0 });
    }
}
