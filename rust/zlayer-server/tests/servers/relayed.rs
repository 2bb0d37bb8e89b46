//! Sessions on followers, relayed to the leader.

use std::time::Duration;

use zlayer_client::session::Resources;
use zlayer_core::command::{Command, Outcome};
use zlayer_net::refusal::SessionRefusal;

use crate::fleet::{Fleet, session, until};
use crate::raw_session::RawSession;

#[test]
fn three_servers_form_and_each_serves_a_worker_that_the_leader_knows() {
    let mut fleet = Fleet::paused(3, 1_000, 3).form();
    let jti = fleet.token();
    let leader = fleet.leader();
    for at in 0..3 {
        let (node, leaf) = fleet.enrol(&jti);
        // Give the worker only this server's address, so that no other server can answer it.
        let worker = fleet.worker(node, &leaf, vec![fleet.options[at].listen.clone()]);
        fleet.pass_until("Ready everywhere", || (0..3).all(|at| fleet.state(at, node) == "Ready"));
        fleet.pass_until("three beats", || session(&worker)["beats"].as_u64() >= Some(3));
        assert_eq!(session(&worker)["lapses"], 0);
        // Only the leader tracks heartbeats. It gets a worker's reports whichever server the worker
        // is connected to.
        worker.set_resources(Resources {
            cpu_millicores: 7,
            memory_bytes: 8,
            disk_bytes: 9,
            disk_free_bytes: 10,
        });
        let shown = || crate::fleet::json(&fleet.server(leader).node_json(node).unwrap());
        fleet.pass_until("its resources", || shown()["resources"]["memory_bytes"] == 8);
        assert_eq!(shown()["connected"], true);
        assert!(shown()["address"].as_str().unwrap().starts_with("127.0.0.1:"));
        assert!(worker.leave(Duration::from_secs(10)), "the goodbye is answered, at {at}");
        until("Left everywhere", || (0..3).all(|at| fleet.state(at, node) == "Left"));
        assert!(!fleet.event_kinds(leader, node).contains(&"suspect".to_owned()));
    }
}

#[test]
fn a_late_abandoned_session_does_not_stop_its_worker() {
    let mut fleet = Fleet::paused(3, 1_000, 3).form();
    let jti = fleet.token();
    let (node, leaf) = fleet.enrol(&jti);
    let worker = fleet.worker(node, &leaf, vec![fleet.options[fleet.leader()].listen.clone()]);
    fleet.pass_until("connected", || session(&worker)["state"] == "connected");
    // Simulate a session that a stalled follower announces late. It belongs to the same process,
    // and the leader regards it as the newer session.
    let mut late = RawSession::open(&fleet, fleet.follower(), &leaf);
    late.incarnation = node;
    late.send(false);
    late.next().unwrap();
    fleet.pass_until("a new session", || {
        let state = session(&worker);
        assert_ne!(state["state"], "refused", "{state}");
        state["state"] == "connected" && state["reconnects"].as_u64() > Some(0)
    });
}

#[test]
fn a_follower_reports_its_role_and_proposes_nothing() {
    let mut fleet = Fleet::steady(3);
    let (leader, follower) = (fleet.leader(), fleet.follower());
    // A follower learns the result of an election later than the winner does.
    until("it knows who leads", || {
        fleet.status(follower)["leader"] == fleet.options[leader].node_id
    });
    let status = fleet.status(follower);
    assert_eq!((&status["role"], &status["consistency"]), (&"follower".into(), &"stale".into()));
    assert_eq!(fleet.status(leader)["role"], "leader");
    let page = crate::fleet::json(
        &fleet.server(follower).tokens_json(&zlayer_requests::TokensQuery::default()),
    );
    assert_eq!(page["consistency"], "stale");
    let jti = fleet.token();
    let (node, leaf) = fleet.enrol(&jti);
    let worker = fleet.worker(node, &leaf, vec![fleet.options[follower].listen.clone()]);
    until("Ready", || fleet.state(follower, node) == "Ready");
    assert_eq!(fleet.metric(follower, "transitions_total"), 0, "the leader alone proposes");
    drop(worker);
    until("Suspect, although a follower noticed", || fleet.state(leader, node) == "Suspect");
    assert_eq!(fleet.metric(follower, "transitions_total"), 0);
    // A removal reaches the worker at a follower, too.
    let (node, leaf) = fleet.enrol(&jti);
    let worker = fleet.worker(node, &leaf, vec![fleet.options[follower].listen.clone()]);
    until("Ready", || fleet.state(follower, node) == "Ready");
    assert_eq!(fleet.propose(&Command::RemoveNode { node_id: node, force: false }), Outcome::Done);
    until("told", || session(&worker)["state"] == "removed");
}

#[test]
fn every_report_gets_its_own_ack_on_any_server() {
    let mut fleet = Fleet::steady(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    for at in [leader, follower] {
        let (_, leaf) = fleet.enrol(&jti);
        let mut worker = RawSession::open(&fleet, at, &leaf);
        for _ in 0..11 {
            worker.send(false);
        }
        for seq in 1..=11 {
            let ack = worker.next().unwrap().unwrap();
            assert_eq!((ack.seq, ack.grace_ms), (seq, 60_000));
            assert!((1..=ack.ttl_ms).contains(&ack.next_beat_in_ms), "{ack:?}");
        }
    }
}

#[test]
fn a_departure_is_acknowledged_with_the_lease_on_any_server() {
    let mut fleet = Fleet::steady(3);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    for at in [leader, follower] {
        for reports_before in [0, 1, 3] {
            let (node, leaf) = fleet.enrol(&jti);
            let mut worker = RawSession::open(&fleet, at, &leaf);
            for _ in 0..reports_before {
                worker.send(false);
            }
            worker.send(true);
            for seq in 1..=reports_before + 1 {
                let ack = worker.next().unwrap().unwrap();
                assert_eq!((ack.seq, ack.ttl_ms, ack.grace_ms), (seq, 600_000, 60_000));
                assert!((1..=ack.ttl_ms).contains(&ack.next_beat_in_ms), "{ack:?}");
            }
            assert_eq!(worker.next().unwrap(), None);
            until("Left", || fleet.state(at, node) == "Left");
        }
    }
}

#[test]
fn a_server_without_a_leader_ends_its_sessions_with_no_leader() {
    let mut fleet = Fleet::formed(3);
    let jti = fleet.token();
    let (_, leaf) = fleet.enrol(&jti);
    let last = fleet.follower();
    let mut worker = RawSession::open(&fleet, last, &leaf);
    worker.send(false);
    worker.next().unwrap().unwrap();
    for at in (0..3).filter(|at| *at != last) {
        fleet.kill(at);
    }
    let ended = worker.next().unwrap_err();
    assert_eq!(SessionRefusal::of(&ended), Some(SessionRefusal::NoLeader), "{ended:?}");
}
