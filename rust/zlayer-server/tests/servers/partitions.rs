//! Partitions between servers whose workers still reach all of them.

use zlayer_client::session::WorkerSession;
use zlayer_core::command::Outcome;
use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::AdminRequest;

use crate::fleet::{Fleet, json, session, until};
use crate::proxy::Proxy;
use crate::raw_session::RawSession;

/// Three servers that have formed a cluster, and the proxy in front of each one's port for servers, by position.
fn formed_of(mut fleet: Fleet) -> (Fleet, Vec<Proxy>) {
    let proxies: Vec<_> =
        (0..3).map(|at| Proxy::new(fleet.server(at).raft_addr().unwrap())).collect();
    let members = (0..3).map(|at| {
        let mut member = fleet.member(at);
        member.raft_addr = proxies[at].address.to_string();
        member
    });
    let members = members.collect();
    assert_eq!(fleet.admin_request(0, AdminRequest::Form { members }), Ok(Outcome::Done));
    fleet.leader();
    (fleet, proxies)
}

/// A worker that connects to this server first, and may fail over to any other.
fn worker(fleet: &mut Fleet, at: usize) -> (u64, WorkerSession) {
    let jti = fleet.token();
    loop {
        // A new node each time: the changes of one that keeps reconnecting are damped, and recorded only as time passes.
        let (node, leaf) = fleet.enrol(&jti);
        let worker = fleet.worker(node, &leaf, fleet.addresses_from(at));
        fleet.pass_until("served", || session(&worker)["state"] == "connected");
        if session(&worker)["server"] == fleet.options[at].listen {
            return (node, worker);
        }
    }
}

#[test]
fn workers_of_a_server_that_the_leader_cannot_reach_go_to_another() {
    // The isolated server keeps asking for votes. With the default timers, it would get a vote
    // whenever this process stalls for 350 ms. Slower timers detect the partition later, so the
    // lease is longer too.
    let (mut fleet, proxies) = formed_of(Fleet::paused(3, 400, 6));
    let cut_off = fleet.follower();
    let (node, worker) = worker(&mut fleet, cut_off);
    let term = fleet.status(fleet.leader())["term"].clone();
    proxies[cut_off].cut(true);
    fleet.pass_until("elsewhere", || {
        let state = session(&worker);
        state["state"] == "connected" && state["server"] != fleet.options[cut_off].listen
    });
    let leader = fleet.leader();
    assert_ne!(leader, cut_off);
    fleet.pass_until("Ready", || fleet.state(leader, node) == "Ready");
    assert!(!fleet.event_kinds(leader, node).contains(&"unreachable".to_owned()));
    assert_eq!(session(&worker)["lapses"], 0);
    assert_eq!(fleet.metric(cut_off, "transitions_total"), 0);
    proxies[cut_off].cut(false);
    until("it follows again", || fleet.status(cut_off)["leader"].is_u64());
    assert_eq!(fleet.status(leader)["term"], term, "nobody was deposed by it");
}

#[test]
fn a_full_partition_stops_all_decisions_until_it_heals() {
    let (mut fleet, proxies) = formed_of(Fleet::paused(3, 400, 3));
    let old = fleet.leader();
    let (node, worker) = worker(&mut fleet, old);
    fleet.pass_until("Ready everywhere", || fleet.up().all(|at| fleet.state(at, node) == "Ready"));
    let before = fleet.event_kinds(old, node);
    for proxy in &proxies {
        proxy.cut(true);
    }
    until("nobody leads", || fleet.up().all(|at| fleet.metric(at, "raft_leads") == 0));
    fleet.pass_without_leader_until("its lease has ended", || {
        session(&worker)["lease_remaining_ms"].as_u64() == Some(0)
    });
    for at in fleet.up() {
        assert_eq!(fleet.event_kinds(at, node), before, "nothing was decided at {at}");
    }
    for proxy in &proxies {
        proxy.cut(false);
    }
    fleet.pass_until("served again", || session(&worker)["state"] == "connected");
    let leader = fleet.leader();
    fleet.pass_until("Ready", || fleet.state(leader, node) == "Ready");
    assert!(!fleet.event_kinds(leader, node).contains(&"unreachable".to_owned()));
    fleet.token();
}

#[test]
fn a_departure_that_a_dead_leader_did_not_commit_is_acknowledged_by_the_next() {
    // The heartbeat is slow enough for a busy machine, and fast enough for an election to end
    // before workers are told to try other servers.
    let (mut fleet, proxies) = formed_of(Fleet::beating(3, 400));
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let (node, leaf) = fleet.enrol(&jti);
    let mut worker = RawSession::open(&fleet, follower, &leaf);
    worker.send(false);
    assert_eq!(worker.next().unwrap().unwrap().seq, 1);
    // The worker's departure reaches the leader, but the leader can't replicate it.
    let others = (0..3).filter(|at| *at != leader);
    others.clone().for_each(|at| proxies[at].cut(true));
    worker.send(true);
    until("it has lost its quorum", || fleet.metric(leader, "raft_leads") == 0);
    fleet.kill(leader);
    others.for_each(|at| proxies[at].cut(false));
    let mut answer = worker.next();
    until("an answer", || {
        let Err(refused) = &answer else { return true };
        // If the election is slow, the worker is told to retry.
        assert_eq!(SessionRefusal::of(refused), Some(SessionRefusal::NoLeader), "{refused:?}");
        answer = RawSession::try_open(&fleet, follower, &leaf).and_then(|again| {
            worker = again;
            worker.send(true);
            worker.next()
        });
        false
    });
    assert!(answer.unwrap().is_some());
    assert_eq!(worker.next().unwrap(), None);
    until("Left", || fleet.up().all(|at| fleet.state(at, node) == "Left"));
}

#[test]
fn a_new_leader_counts_the_lost_server_in_the_reconnect_spread() {
    let mut fleet = Fleet::steady(3);
    let jti = fleet.token();
    let leaves: Vec<_> = (0..6).map(|_| fleet.enrol(&jti).1).collect();
    // A server counts only once the cluster has recorded where workers reach it.
    until("all servers are advertised", || {
        let members = json(&fleet.server(fleet.leader()).members_json());
        members["items"].as_array().unwrap().iter().all(|one| one["worker_addr"] != "")
    });
    fleet.kill(fleet.leader());
    until("an answer", || {
        let answer =
            RawSession::try_open(&fleet, fleet.leader(), &leaves[0]).and_then(|mut one| {
                one.send(false);
                one.next()
            });
        // Each server has two workers and accepts 500 reconnects per second, which gives 4 ms.
        answer.is_ok_and(|ack| ack.is_some_and(|ack| ack.reconnect_spread_ms == 4))
    });
}
