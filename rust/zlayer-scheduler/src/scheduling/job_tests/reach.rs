//! Tests that stops, endpoints and placement follow what nodes report about their private networks.

use zlayer_core::command::Command;
use zlayer_core::record::network_report::NetworkReport;
use zlayer_core::record::{Liveness, NodeId, Reason};
use zlayer_core::service::{Route, ServiceVerb, Spec};

use super::networks::{
    A, B, C, addresses, announce, cluster_at, map, member, mixed_cluster, publishing, resolve,
};
use super::rig::{Rig, quick_service};

/// A cluster whose workers load their maps, and ping their peers.
struct Site {
    rig: Rig,
    /// The node whose tunnel carries nothing.
    blocked: Option<NodeId>,
    /// The node that is in contact, but loads no further map.
    frozen: Option<NodeId>,
}

impl Site {
    /// Run `front` on node A, in the network `shop`.
    fn new() -> Self {
        let mut site = Self { rig: cluster_at(9), blocked: None, frozen: None };
        site.run("front", 1, member("shop", Some(A)));
        site
    }

    fn settle(&mut self) {
        for _ in 0..30 {
            for node in [A, B, C].into_iter().filter(|node| Some(*node) != self.frozen) {
                let map = map(&self.rig, node);
                let peers = map.peers.iter().filter_map(|peer| peer.id);
                let silent = peers.filter(|peer| [Some(node), Some(*peer)].contains(&self.blocked));
                let report = NetworkReport {
                    newest_fence: map.newest_fence.unwrap_or(0),
                    unconfirmed: Vec::new(),
                    silent: silent.chain(map.no_tunnel).collect(),
                };
                self.rig.network_reports.insert(node, report);
            }
            self.rig.tick();
        }
    }

    fn request(&mut self, name: &str, verb: ServiceVerb) {
        self.rig.request(name, verb).unwrap();
        self.settle();
    }

    fn run(&mut self, name: &str, replicas: u32, spec: Spec) {
        self.request(name, ServiceVerb::Apply { replicas: Some(replicas), spec: Box::new(spec) });
    }

    fn block(&mut self, node: Option<NodeId>) {
        self.blocked = node;
        self.settle();
    }

    fn kill_daemon(&mut self, node: NodeId) {
        self.rig.workers.remove(&node);
        self.rig.set_liveness(node, Liveness::Suspect, Reason::LeaseExpired);
    }

    fn cordon(&mut self, node_id: NodeId, cordoned: bool) {
        self.rig.commit(Command::SetCordoned { node_id, cordoned });
    }

    fn drain(&mut self, node_id: NodeId) {
        let reason = String::new();
        self.rig.commit(Command::SetDraining {
            node_id,
            draining: true,
            force: false,
            keep_serving: true,
            reason,
        });
        self.settle();
    }

    /// Return the version and the node of each replica of `web`.
    fn replicas(&self) -> Vec<(u64, NodeId)> {
        let replicas = self.rig.state.service("web").unwrap().replicas();
        replicas.map(|(_, replica)| (replica.version, replica.grant.node)).collect()
    }

    #[track_caller]
    fn assert_waits_for(&self, expected: &str) {
        let planner = &self.rig.planner;
        let wait = planner.memory("web").unwrap().network_wait().unwrap();
        let describe_after = |ms| wait.describe("web", &planner.fleet().names, wait.since.plus(ms));
        assert!(!describe_after(1_000).contains("resume"), "every change waits for a moment");
        let text = describe_after(10_000);
        assert!(text.contains(expected), "{text}");
        assert!(text.contains("`zlayerd service resume web --project default`"), "{text}");
    }
}

#[test]
fn a_release_waits_for_a_node_until_its_lease_has_expired_and_its_tunnel_is_silent() {
    let mut site = Site::new();
    site.run("web", 1, publishing(8080, Some(B)));
    let before = map(&site.rig, B).published.remove(0).targets;
    site.kill_daemon(A);
    site.request("web", ServiceVerb::Restart);
    site.block(Some(A));
    site.assert_waits_for("node worker-1000 to load the network map before web.0 stops");
    site.block(None);
    site.rig.lose(A);
    site.rig.fail_over(true);
    site.settle();
    site.rig.now += 3_600_000;
    site.settle();
    assert_eq!(site.replicas(), [(1, B), (2, B)]);
    assert_eq!(map(&site.rig, B).published[0].targets, before);
    site.block(Some(A));
    assert_eq!(site.replicas(), [(2, B)]);
}

#[test]
fn resume_overrides_one_change_and_a_rollback_needs_no_override() {
    let mut site = Site::new();
    site.run("web", 2, member("shop", Some(B)));
    site.kill_daemon(A);
    site.request("web", ServiceVerb::Restart);
    site.request("web", ServiceVerb::RollBack { to: Some(1) });
    assert_eq!(site.replicas(), [(1, B), (1, B)]);
    for verb in [ServiceVerb::Restart, ServiceVerb::Pause, ServiceVerb::Resume] {
        site.request("web", verb);
    }
    site.assert_waits_for("node worker-1000");
    site.request("web", ServiceVerb::Resume);
    assert_eq!(site.replicas(), [(3, B), (3, B)]);
    site.request("web", ServiceVerb::Restart);
    site.assert_waits_for("node worker-1000");
}

#[test]
fn older_workers_and_other_networks_hold_up_nothing() {
    for (worker_level, network) in [(7, "shop"), (8, "wiki")] {
        let mut site = Site { rig: mixed_cluster(9, worker_level), blocked: None, frozen: None };
        site.run("front", 1, member(network, Some(A)));
        site.run("web", 1, member("shop", Some(B)));
        site.kill_daemon(A);
        site.request("web", ServiceVerb::Restart);
        assert_eq!(site.replicas(), [(2, B)]);
    }
}

#[test]
fn scaling_waits_for_a_node_whose_daemon_is_down() {
    let mut site = Site::new();
    site.run("web", 2, member("shop", Some(B)));
    let known = addresses(&site.rig, "web");
    site.kill_daemon(A);
    site.request("web", ServiceVerb::Scale { replicas: 3 });
    assert_eq!(resolve(&site.rig, B, "web").1, known);
    site.request("web", ServiceVerb::Scale { replicas: 1 });
    assert_eq!(addresses(&site.rig, "web"), known);
    site.request("web", ServiceVerb::Stop);
    assert_eq!(site.replicas(), []);
}

#[test]
fn a_drain_waits_for_a_tunnel_that_is_blocked_or_cannot_be_made() {
    for has_key in [true, false] {
        let mut site = Site::new();
        site.cordon(A, true);
        site.run("web", 1, member("shop", None));
        if has_key {
            site.block(Some(C));
        } else {
            announce(&mut site.rig, C, |network| network.key.clear());
        }
        site.drain(B);
        assert_eq!(site.replicas(), [(1, B), (1, C)]);
        site.assert_waits_for("the tunnel between nodes worker-1000 and worker-1002");
        site.cordon(A, false);
        site.drain(C);
        assert_eq!(site.replicas(), [(1, A)]);
    }
}

#[test]
fn a_replica_behind_a_dead_tunnel_keeps_running_and_can_be_drained_away() {
    let mut site = Site::new();
    site.cordon(A, true);
    site.run("web", 1, member("shop", None));
    site.block(Some(B));
    assert_eq!(site.replicas(), [(1, B)]);
    site.drain(B);
    assert_eq!(site.replicas(), [(1, C)]);
}

#[test]
fn a_replica_that_stops_first_checks_only_the_tunnels() {
    let mut site = Site::new();
    site.cordon(A, true);
    site.run("web", 1, Spec { singleton: true, ..member("shop", None) });
    site.run("cache", 1, member("shop", Some(C)));
    site.block(Some(C));
    site.request("web", ServiceVerb::Restart);
    site.assert_waits_for("the tunnel between nodes worker-1002 and worker-1001");
    site.drain(B);
    site.assert_waits_for("the tunnel between nodes worker-1000 and worker-1002");
    assert_eq!(site.replicas(), [(1, B)]);
    site.kill_daemon(A);
    site.block(None);
    assert_eq!(site.replicas(), [(2, C)]);
}

#[test]
fn new_replicas_avoid_the_node_that_is_cut_off() {
    let mut site = Site::new();
    site.run("cache", 3, member("shop", None));
    site.block(Some(B));
    site.run("web", 4, member("shop", None));
    let count = |node| site.replicas().iter().filter(|replica| **replica == (1, node)).count();
    assert_eq!([A, B, C].map(count), [2, 0, 2]);
}

#[test]
fn an_ingress_counts_as_a_client_unless_it_is_another_projects() {
    for (name, endpoints, replicas) in [("ingress", 1, 3), ("red..ingress", 2, 2)] {
        let mut site = Site::new();
        let mut ingress = quick_service(0);
        let poll = "http://127.0.0.1:1/api/v1/discovery/traefik";
        ingress.env.insert("TRAEFIK_PROVIDERS_HTTP_ENDPOINT".into(), poll.into());
        ingress.place.node = Some(C);
        site.run(name, 1, ingress);
        site.cordon(C, true);
        let hosts = vec!["shop.test".into()];
        let route = Route { hosts, path: "/".into(), port: "http".into(), middlewares: vec![] };
        site.run("web", 2, Spec { route: Some(Box::new(route)), ..member("shop", None) });
        site.block(Some(B));
        assert_eq!(resolve(&site.rig, A, "web").1.len(), endpoints);
        site.block(None);
        site.kill_daemon(C);
        site.request("web", ServiceVerb::Restart);
        assert_eq!(site.replicas().len(), replicas);
    }
}

#[test]
fn a_single_replica_that_stops_first_prefers_a_node_whose_tunnels_work() {
    let mut site = Site::new();
    site.run("web", 1, Spec { singleton: true, ..member("shop", None) });
    assert_eq!(site.replicas(), [(1, B)]);
    site.block(Some(C));
    site.drain(B);
    assert_eq!(site.replicas(), [(1, A)]);
}

#[test]
fn a_stop_waits_until_every_node_has_withdrawn_the_replica() {
    let mut site = Site::new();
    site.run("web", 2, member("shop", Some(B)));
    let both = addresses(&site.rig, "web");
    site.frozen = Some(A);
    site.request("web", ServiceVerb::Scale { replicas: 1 });
    site.assert_waits_for("node worker-1000 to load the network map before web.1 stops");
    assert_eq!(resolve(&site.rig, A, "web").1, both[..1]);
    assert_eq!(map(&site.rig, A).networks["shop"].tasks["web"], both[..1]);
    site.rig.fail_over(true);
    site.settle();
    assert_eq!(addresses(&site.rig, "web"), both);

    site.request("web", ServiceVerb::Scale { replicas: 2 });
    assert_eq!(resolve(&site.rig, A, "web").1, both);
    site.frozen = None;
    site.request("web", ServiceVerb::Scale { replicas: 1 });
    assert_eq!(addresses(&site.rig, "web"), both[..1]);
}

/// Run a singleton on node B. Node C is outside the network, and the only other place for it.
fn site_with_singleton() -> Site {
    let mut site = Site::new();
    site.cordon(A, true);
    site.run("web", 1, Spec { singleton: true, ..member("shop", None) });
    assert_eq!(site.replicas(), [(1, B)]);
    site
}

#[test]
fn a_node_outside_the_network_gets_a_tunnel_before_a_replica_stops_to_move_there() {
    let mut site = site_with_singleton();
    site.block(Some(C));
    site.drain(B);
    site.assert_waits_for("the tunnel between nodes worker-1000 and worker-1002");
    assert_eq!(site.replicas(), [(1, B)]);
    let outside = map(&site.rig, C);
    assert_eq!(outside.peers.iter().filter_map(|peer| peer.id).collect::<Vec<_>>(), [A, B]);
    assert!(outside.networks.is_empty() && outside.services.is_empty());
    assert!(
        map(&site.rig, A).peers.iter().all(|peer| peer.id != Some(C) || peer.fences.is_empty())
    );
    site.block(None);
    assert_eq!(site.replicas(), [(1, C)]);
    assert!(!site.rig.state.is_destination(C));
}

#[test]
fn a_replica_that_stops_first_reserves_the_node_whose_tunnels_work() {
    let mut site = Site::new();
    let mut spec = Spec { singleton: true, ..member("shop", None) };
    spec.place.cpu_millicores = 1_000;
    let mut filler = quick_service(2);
    filler.place.node = Some(A);
    site.run("filler", 1, filler);
    site.cordon(C, true);
    site.run("web", 1, spec);
    assert_eq!(site.replicas(), [(1, B)]);
    site.cordon(C, false);
    site.block(Some(C));
    site.rig.workers.get_mut(&B).unwrap().stop_ms = 5_000;
    site.drain(B);
    let has_reservation = |node| site.rig.planner.fleet().fleet.reserved_on(node).count() > 0;
    assert_eq!([A, C].map(has_reservation), [true, false]);
}

#[test]
fn a_move_to_a_node_outside_the_network_waits_for_a_client_that_has_no_tunnel_to_it() {
    let mut site = site_with_singleton();
    site.frozen = Some(A);
    site.drain(B);
    site.assert_waits_for("the tunnel between nodes worker-1000 and worker-1002");
    site.kill_daemon(A);
    site.settle();
    site.assert_waits_for("node worker-1000 to load the network map");
    assert_eq!(site.replicas(), [(1, B)]);
    site.request("web", ServiceVerb::Resume);
    assert_eq!(site.replicas(), [(1, C)]);
}

#[test]
fn a_worker_is_told_when_its_node_becomes_a_destination_and_when_that_ends() {
    for verb in [ServiceVerb::Stop, ServiceVerb::Remove] {
        let mut site = site_with_singleton();
        let told = |site: &Site| {
            let state = &site.rig.state;
            (state.is_destination(C), state.assignments(C).map(|assigned| assigned.revision()))
        };
        assert_eq!(told(&site), (false, None));
        site.block(Some(C));
        site.drain(B);
        let (is_destination, first_revision) = told(&site);
        assert!(is_destination && first_revision.is_some());
        site.request("web", verb);
        let (is_destination, revision) = told(&site);
        assert!(!is_destination && revision > first_revision);
        assert_eq!(map(&site.rig, C).node, None);
    }
}

#[test]
fn a_replica_that_stops_first_moves_untested_to_an_older_worker() {
    let mut site = site_with_singleton();
    let mut inventory = site.rig.state.node(C).unwrap().inventory.clone().unwrap();
    inventory.feature_level = Some(7);
    site.rig.commit(Command::NoteInventory { node_id: C, inventory: Some(inventory) });
    site.block(Some(C));
    site.drain(B);
    assert_eq!(site.replicas(), [(1, C)]);
}
