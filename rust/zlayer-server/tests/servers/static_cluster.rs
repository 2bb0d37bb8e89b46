//! Tests of mode `static`, with nodes that probe each other over links that can be cut
//! individually.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};
use zlayer_core::command::Command;
use zlayer_core::feature_level::MIN_RUNNING;
use zlayer_core::record::Inventory;
use zlayer_core::resources::Affinity;
use zlayer_core::service::ServiceVerb;
use zlayer_raft::ProposeError;
use zlayer_requests::{
    AdminError, AdminRequest, AdminResponse, JobQuery, ServiceQuery, ServiceRequest,
};

use crate::fleet::{PATIENCE, json};
use crate::services::{ask, spec};
use crate::static_nodes::{Nodes, apply};

#[test]
fn the_lowest_node_that_is_alive_leads() {
    let mut nodes = Nodes::start(3);
    for id in 1..=3 {
        nodes.pass_until("everybody is known", || nodes.all_ready(id));
    }
    nodes.await_leaders(&[1, 1, 1]);
    nodes.pass_until("its name", || json(&nodes.node(3).node_json(2).unwrap())["name"] == "host-2");
    assert_eq!(json(&nodes.node(3).node_json(2).unwrap())["labels"]["rack"], "r2");

    nodes.kill(1);
    nodes.pass_until("it is noticed at once", || nodes.state(2, 1) == "Suspect");
    nodes.await_leaders(&[0, 2, 2]);
    assert_eq!(nodes.state(3, 1), "Unreachable");
    let metrics = json(&nodes.node(2).metrics_json());
    assert_eq!(metrics["raft_leads"], 1);

    nodes.restart(1);
    nodes.await_leaders(&[1, 1, 1]);
    nodes.pass_until("it knows everybody again", || nodes.all_ready(1));
}

#[test]
fn a_node_that_is_down_since_an_earlier_release_counts_as_supporting_level_9() {
    let mut nodes = Nodes::start(2);
    nodes.pass_until("everybody is known", || nodes.all_ready(1));
    nodes.kill(2);
    let level = |nodes: &Nodes| {
        json(&nodes.node(1).node_json(2).unwrap())["inventory"]["feature_level"].clone()
    };
    let inventory = Some(Inventory { feature_level: Some(6), ..Inventory::default() });
    nodes.node(1).submit(u64::MAX, Command::NoteInventory { node_id: 2, inventory });
    nodes.pass_until("the earlier level is recorded", || level(&nodes) == 6);
    nodes.kill(1);
    nodes.restart(1);
    nodes.pass_until("the level is raised", || level(&nodes) == MIN_RUNNING);
}

#[test]
fn a_stopping_node_announces_it_and_the_next_node_leads_immediately() {
    // Use a threshold so long that no node times out during this test.
    let mut nodes = Nodes::start_with(3, |options| options.threshold_ms = 600_000);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    assert!(nodes.node(1).hand_over(PATIENCE));
    nodes.await_leaders(&[0, 2, 2]);
    assert_eq!(nodes.state(2, 1), "Left");
    nodes.change(3, apply(2)).unwrap();
    nodes.kill(1);
    nodes.restart(1);
    nodes.await_leaders(&[1, 1, 1]);
    assert_eq!(nodes.wanted(1), 2);
}

#[test]
fn a_job_keeps_its_optional_keys_at_a_node_that_has_not_yet_heard_its_leader() {
    let mut nodes = Nodes::start_with(2, |options| options.threshold_ms = 600_000);
    nodes.pass_until("everybody is known", || (1..=2).all(|id| nodes.all_ready(id)));
    nodes.change(2, apply(1)).unwrap();
    nodes.kill(2);
    nodes.cut(1, 2, true);
    nodes.restart(2);
    let mut job = spec("train");
    job.job = Some(Box::default());
    job.place.affinity = Affinity::Auto;
    let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(job) };
    let AdminRequest::ChangeService(change) = ask(verb) else { unreachable!() };
    let apply = AdminRequest::ChangeService(ServiceRequest { name: "train".into(), ..change });
    nodes.node(2).admin_request(2, apply);
    nodes.pass_until("a probe has failed", || nodes.is_silent(2, 1));
    nodes.cut(1, 2, false);
    nodes.pass_until("an answer", || {
        nodes.node(2).drain(usize::MAX).iter().any(|done| done.ticket == 2)
    });
    let query = AdminRequest::Job(JobQuery { name: "train".into(), ..JobQuery::default() });
    assert_eq!(nodes.ask(1, query).unwrap()["spec"]["place"]["affinity"], "auto");
}

#[test]
fn concurrent_changes_succeed_even_while_the_leader_changes() {
    let mut nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    let change = |replicas| {
        AdminRequest::ChangeService(ServiceRequest {
            name: "web".into(),
            verb: ServiceVerb::Scale { replicas },
            if_revision: None,
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            actor: "ada".into(),
            submission: None,
        })
    };
    for ticket in 1..=25 {
        for at in [2, 3] {
            nodes.node(at).admin_request(ticket, change(10 * ticket as u32 + at as u32));
        }
    }
    let (mut done, mut unknown) = (0, 0);
    let mut collect = |nodes: &Nodes| {
        for answer in [2, 3].iter().flat_map(|at| nodes.node(*at).drain(usize::MAX)) {
            match answer.result {
                Ok(AdminResponse::Document(_)) => done += 1,
                // The leader stopped during the request, so the change may or may not have been
                // made.
                Err(AdminError::Log(ProposeError::Unknown { .. } | ProposeError::NoLeader)) => {
                    unknown += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        (done, done + unknown)
    };
    nodes.pass_until("the first change is made", || collect(&nodes).0 > 0);
    assert!(nodes.node(1).hand_over(PATIENCE));
    nodes.kill(1);
    nodes.pass_until("every answer", || collect(&nodes).1 == 50);
    nodes.await_leaders(&[0, 2, 2]);
    // Further changes still work, so no permit has leaked, and both nodes agree.
    nodes.change(3, ServiceVerb::ScaleBy { by: 1 }).unwrap();
    assert_eq!(nodes.wanted(2), nodes.wanted(3));
}

#[test]
fn each_partition_has_its_own_leader_and_reports_the_split() {
    let nodes = Nodes::start(3);
    nodes.await_leaders(&[1, 1, 1]);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.cut(1, 3, true);
    nodes.await_leaders(&[1, 1, 2]);
    // Node 2 still reaches both other nodes, and sees that they disagree.
    nodes.pass_until("it is told", || nodes.status(2)["other_leaders"] == json!([2]));
    nodes.pass_until("it is an event", || nodes.events(2, "split_brain") == 1);
    nodes.cut(2, 3, true);
    nodes.await_leaders(&[1, 1, 3]);
    nodes.pass_until("nobody hears 3", || nodes.status(2)["other_leaders"] == json!([]));
    nodes.cut(1, 3, false);
    nodes.cut(2, 3, false);
    nodes.await_leaders(&[1, 1, 1]);
}

#[test]
fn the_leaders_decisions_reach_every_node_and_survive_its_death() {
    let mut nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    let answer = nodes.change(3, apply(2)).unwrap();
    assert_eq!((&answer["wanted"], &answer["partial"]), (&2.into(), &Value::Null));
    nodes.kill(1);
    nodes.await_leaders(&[0, 2, 2]);
    // The service is available immediately, and can be changed through any node.
    assert_eq!(nodes.wanted(3), 2);
    let answer = nodes.change(3, ServiceVerb::Scale { replicas: 5 }).unwrap();
    assert_eq!(answer["partial"], json!([1]), "it is told who lacks it");
    nodes.restart(1);
    nodes.await_leaders(&[1, 1, 1]);
    nodes.pass_until("it has caught up before it leads", || nodes.wanted(1) == 5);
    nodes.change(2, ServiceVerb::Scale { replicas: 6 }).unwrap();
    assert_eq!(nodes.wanted(3), 6);
}

#[test]
fn one_cut_link_does_not_create_a_second_acting_leader() {
    let nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(2)).unwrap();
    nodes.cut(1, 3, true);
    nodes.await_leaders(&[1, 1, 2]);
    // Node 3 regards node 2 as the leader. But node 2 follows node 1, and so rejects the change.
    let refused = nodes.change(3, ServiceVerb::Scale { replicas: 9 }).unwrap_err();
    assert_eq!(refused.to_string(), "this request needs the leader, which is server 1");
    nodes.change(2, ServiceVerb::Scale { replicas: 3 }).unwrap();
    nodes.cut(1, 3, false);
    nodes.await_leaders(&[1, 1, 1]);
    nodes.pass_until("it has it too", || {
        nodes.events(3, "replicas_changed") >= nodes.events(2, "replicas_changed")
    });
    assert_eq!(nodes.events(1, "conflict"), 0);
}

#[test]
fn conflicting_changes_of_two_partitions_resolve_identically_on_all_nodes() {
    let nodes = Nodes::start(2);
    nodes.pass_until("everybody is known", || (1..=2).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(2)).unwrap();
    nodes.cut(1, 2, true);
    nodes.await_leaders(&[1, 2]);
    nodes.change(1, ServiceVerb::Scale { replicas: 3 }).unwrap();
    for replicas in [4, 5] {
        nodes.change(2, ServiceVerb::Scale { replicas }).unwrap();
    }
    nodes.cut(1, 2, false);
    nodes.await_leaders(&[1, 1]);
    nodes.pass_until("it is said", || nodes.events(1, "conflict") == 1);
    assert_eq!((nodes.wanted(1), nodes.wanted(2)), (5, 5));
}

#[test]
fn two_halves_both_accept_changes_and_the_half_with_more_changes_wins() {
    let nodes = Nodes::start(4);
    nodes.pass_until("everybody is known", || (1..=4).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.split(&[&[1, 2], &[3, 4]]);
    nodes.await_leaders(&[1, 1, 3, 3]);
    let answer = nodes.change(2, ServiceVerb::Scale { replicas: 2 }).unwrap();
    assert_eq!(answer["partial"], json!([3, 4]), "it is told who lacks it");
    for replicas in [3, 4] {
        let answer = nodes.change(4, ServiceVerb::Scale { replicas }).unwrap();
        assert_eq!(answer["partial"], json!([1, 2]));
    }
    assert_eq!((nodes.wanted(1), nodes.wanted(3)), (2, 4));
    nodes.split(&[&[1, 2, 3, 4]]);
    nodes.await_leaders(&[1, 1, 1, 1]);
    nodes.pass_until("it is said", || nodes.events(1, "conflict") == 1);
    nodes.await_wanted(4);
}

#[test]
fn the_leader_reports_a_superseded_change_even_if_partitions_merged_elsewhere() {
    let nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.split(&[&[1, 2], &[3]]);
    nodes.await_leaders(&[1, 1, 3]);
    nodes.change(1, ServiceVerb::Scale { replicas: 2 }).unwrap();
    nodes.change(3, ServiceVerb::Scale { replicas: 3 }).unwrap();
    nodes.cut(2, 3, false);
    nodes.pass_until("it is said", || nodes.events(1, "conflict") == 1);
    let query = ServiceQuery { name: "web".into(), why: false };
    let service = nodes.ask(1, AdminRequest::Service(query)).unwrap();
    assert_eq!((&service["wanted"], &service["superseded"]["wanted"]), (&2.into(), &3.into()));
}

#[test]
fn a_change_right_after_a_partition_heals_is_kept() {
    let nodes = Nodes::start_with(2, |options| options.interval_ms = 900);
    nodes.pass_until("everybody is known", || (1..=2).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.cut(1, 2, true);
    nodes.await_leaders(&[1, 2]);
    for replicas in 2..5 {
        nodes.change(2, ServiceVerb::Scale { replicas }).unwrap();
    }
    nodes.cut(1, 2, false);
    // Node 2 follows node 1, which may not have noticed node 2's return yet.
    nodes.await_leaders(&[1, 1]);
    nodes.change(2, ServiceVerb::Scale { replicas: 7 }).unwrap();
    nodes.await_wanted(7);
}

#[test]
fn two_halves_accept_no_changes_if_a_majority_is_required() {
    let nodes = Nodes::start_with(4, |options| options.act_with = 3);
    nodes.pass_until("everybody is known", || (1..=4).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.split(&[&[1, 2], &[3, 4]]);
    nodes.await_leaders(&[1, 1, 3, 3]);
    std::thread::scope(|threads| {
        let nodes = &nodes;
        // Retry, because a leader still counts the other nodes for a moment after they have
        // declared it failed.
        let refuses = |at| nodes.change(at, ServiceVerb::Scale { replicas: 9 }).is_err();
        for at in [1, 3] {
            threads.spawn(move || nodes.pass_until("a half acts no more", || refuses(at)));
        }
    });
    nodes.split(&[&[1, 2, 3, 4]]);
    nodes.await_leaders(&[1, 1, 1, 1]);
    nodes.pass_until("it acts again", || {
        nodes.change(4, ServiceVerb::Scale { replicas: 2 }).is_ok()
    });
}

#[test]
fn conflicting_changes_of_three_partitions_resolve_identically_on_all_nodes() {
    let nodes = Nodes::start(4);
    nodes.pass_until("everybody is known", || (1..=4).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.split(&[&[1, 2], &[3], &[4]]);
    nodes.await_leaders(&[1, 1, 3, 4]);
    // Each partition makes one change, and none has a majority, so the leader with the highest id
    // wins.
    for (at, replicas) in [(2, 2), (3, 3), (4, 4)] {
        nodes.change(at, ServiceVerb::Scale { replicas }).unwrap();
    }
    nodes.split(&[&[1, 2, 3, 4]]);
    nodes.await_leaders(&[1, 1, 1, 1]);
    nodes.await_wanted(4);
}

#[test]
fn a_node_that_cannot_reach_the_leader_makes_no_changes() {
    let nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.links[2][0].cut(true);
    nodes.await_leaders(&[1, 1, 2]);
    assert!(nodes.change(3, ServiceVerb::Scale { replicas: 9 }).is_err());
    let answer = nodes.change(1, ServiceVerb::Scale { replicas: 2 }).unwrap();
    assert_eq!(answer["partial"], json!([3]), "it obeys nobody whom it does not see");
    nodes.links[2][0].cut(false);
    nodes.await_leaders(&[1, 1, 1]);
    nodes.await_wanted(2);
    assert_eq!(nodes.events(1, "conflict"), 0);
}

#[test]
fn a_node_that_the_leader_does_not_reach_still_follows_it() {
    let nodes = Nodes::start(3);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    nodes.links[0][2].cut(true);
    nodes.pass_until("1 has lost it", || nodes.state(1, 3) == "Unreachable");
    nodes.await_leaders(&[1, 1, 1]);
    let answer = nodes.change(3, ServiceVerb::Scale { replicas: 2 }).unwrap();
    assert_eq!(answer["partial"], json!([3]), "its own change comes later");
    nodes.links[0][2].cut(false);
    nodes.pass_until("1 has it back", || nodes.state(1, 3) == "Ready");
    nodes.await_wanted(2);
    assert_eq!(nodes.events(1, "conflict"), 0);
}

#[test]
fn a_link_failure_shorter_than_the_threshold_keeps_the_leader() {
    let nodes = Nodes::start_with(3, |options| options.threshold_ms = 60_000);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(1, apply(1)).unwrap();
    for replicas in 2..6 {
        let known = nodes.events(3, "replicas_changed");
        nodes.cut(1, 3, true);
        nodes.pass_until("it is noticed", || nodes.is_silent(1, 3) && nodes.is_silent(3, 1));
        let answer = nodes.change(2, ServiceVerb::Scale { replicas }).unwrap();
        assert_eq!(answer["partial"], json!([3]));
        nodes.cut(1, 3, false);
        nodes.pass_until("it is over", || !nodes.is_silent(1, 3) && !nodes.is_silent(3, 1));
        nodes.pass_until("it has it", || nodes.events(3, "replicas_changed") > known);
        nodes.await_leaders(&[1, 1, 1]);
    }
    for at in 1..=3 {
        assert_eq!((nodes.events(at, "unreachable"), nodes.events(at, "conflict")), (0, 0));
    }
}

#[test]
fn a_node_that_answers_for_less_than_an_interval_does_not_lead_again() {
    const INTERVAL_MS: u64 = 2_000;
    let nodes = Nodes::start_with(2, |options| {
        (options.interval_ms, options.threshold_ms) = (INTERVAL_MS, 6_000);
    });
    nodes.pass_until("everybody is known", || (1..=2).all(|id| nodes.all_ready(id)));
    nodes.cut(1, 2, true);
    nodes.await_leaders(&[1, 2]);
    let mut times = 0;
    nodes.pass_until("it did so twice", || {
        let opened = nodes.time.clock();
        nodes.cut(1, 2, false);
        nodes.pass_until("it answers", || !nodes.is_silent(2, 1));
        nodes.cut(1, 2, true);
        // On a busy machine, the link may have been open for longer than a probe interval.
        let is_short = opened.now().0 < INTERVAL_MS;
        nodes.pass_until("it is gone again", || nodes.is_silent(2, 1));
        assert!(!is_short || nodes.status(2)["leader"] == 2);
        times += usize::from(is_short);
        times == 2
    });
}

#[test]
fn hanging_nodes_do_not_delay_other_probes() {
    const PROBES: usize = 20;
    // Each probe of a silent node takes a second or more. If probes ran sequentially, this many
    // would exceed the test's timeout.
    let mut nodes = Nodes::prepare(6);
    for silent in 2..=5 {
        nodes.links[0][silent - 1].cut(true);
        nodes.links[5][silent - 1].cut(true);
    }
    nodes.restart(1);
    nodes.restart(6);
    for (one, other) in [(1, 6), (6, 1)] {
        nodes.pass_until("they know each other", || nodes.state(one, other as u64) == "Ready");
        let link = &nodes.links[one - 1][other - 1];
        let before = link.answers();
        nodes.pass_until("it is probed on", || link.answers() >= before + PROBES);
    }
    for peer in nodes.status(1)["peers"].as_array().unwrap() {
        assert_eq!(peer["refused"].is_null(), peer["id"] == 6, "{peer}");
    }
    nodes.await_leaders(&[1, 0, 0, 0, 0, 1]);
    nodes.kill(1);
    nodes.await_leaders(&[0, 0, 0, 0, 0, 6]);
}

#[test]
fn a_partition_that_is_too_small_accepts_no_changes() {
    let nodes = Nodes::start_with(3, |options| options.act_with = 2);
    nodes.pass_until("everybody is known", || (1..=3).all(|id| nodes.all_ready(id)));
    nodes.change(3, apply(1)).unwrap();
    nodes.cut(1, 3, true);
    nodes.cut(2, 3, true);
    nodes.await_leaders(&[1, 1, 3]);
    assert!(nodes.change(3, ServiceVerb::Scale { replicas: 9 }).is_err());
    nodes.change(2, ServiceVerb::Scale { replicas: 4 }).unwrap();
}

#[test]
fn nodes_with_the_same_ids_but_different_list_hashes_share_a_leader() {
    let mut nodes = Nodes::prepare(2);
    if let Some(others) = &mut nodes.options[1].static_cluster {
        others.peers_hash = "another".into();
    }
    (1..=2).for_each(|id| nodes.restart(id));
    nodes.pass_until("they count each other", || (1..=2).all(|id| nodes.all_ready(id)));
    nodes.await_leaders(&[1, 1]);
    let members = nodes.ask(1, AdminRequest::Members {}).unwrap();
    assert_eq!(members["peer_lists"]["different"], serde_json::json!([2]));
    nodes.change(2, apply(1)).unwrap();
}

#[test]
fn unauthenticated_callers_see_only_that_a_node_is_up() {
    let nodes = Nodes::start(1);
    let ask = |line: &str| {
        let mut socket = TcpStream::connect(nodes.node(1).raft_addr().unwrap()).unwrap();
        // In one write: the node may answer and close after the first piece.
        socket.write_all(format!("{line} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes()).unwrap();
        let mut answer = String::new();
        socket.read_to_string(&mut answer).unwrap();
        answer
    };
    let healthy = ask("GET /health");
    assert!(healthy.starts_with("HTTP/1.1 200"), "{healthy}");
    assert!(healthy.ends_with("\r\n\r\n{\"status\":\"ok\"}"), "{healthy}");
    assert!(ask("POST /health").starts_with("HTTP/1.1 405"));
    assert!(ask("GET /api/v1/status").starts_with("HTTP/1.1 404"));
}
