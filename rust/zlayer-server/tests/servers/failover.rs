//! Death of a server: no live worker may become `Unreachable`.

use std::time::{Duration, Instant};

use zlayer_client::session::WorkerSession;
use zlayer_core::command::Outcome;

use crate::fleet::{Fleet, PATIENCE, session, until};

const WORKERS_EACH: usize = 20;

struct Crew {
    workers: Vec<(u64, usize, WorkerSession)>,
}

impl Crew {
    /// Start this many workers on each server, each of which may fail over to any server.
    fn start(fleet: &mut Fleet) -> Self {
        let jti = fleet.token();
        let mut workers = Vec::new();
        let mut leaves = Vec::new();
        for n in 0..3 * WORKERS_EACH {
            let (node, leaf) = fleet.enrol(&jti);
            leaves.push((node, leaf, n % 3));
        }
        for (node, leaf, _) in leaves {
            let worker = fleet.worker(node, &leaf, fleet.addresses_from(0));
            workers.push((node, worker));
        }
        fleet.pass_until("all are served", || {
            workers.iter().all(|(_, worker)| session(worker)["state"] == "connected")
        });
        // Find the server that each worker has chosen.
        let listens: Vec<_> = fleet.options.iter().map(|options| options.listen.clone()).collect();
        let placed = workers.into_iter().map(|(node, worker)| {
            let server = session(&worker)["server"].as_str().unwrap().to_owned();
            let at = listens.iter().position(|listen| *listen == server).unwrap();
            (node, at, worker)
        });
        let crew = Self { workers: placed.collect() };
        for at in 0..3 {
            assert!(crew.workers.iter().any(|(_, on, _)| *on == at), "each server has workers");
        }
        let leader = fleet.leader();
        fleet.pass_until("all are Ready", || {
            crew.workers.iter().all(|(node, ..)| fleet.state(leader, *node) == "Ready")
        });
        crew
    }

    fn wait_connected(&self, fleet: &Fleet) {
        fleet.pass_until("all are served", || {
            self.workers.iter().all(|(_, _, worker)| session(worker)["state"] == "connected")
        });
    }
}

#[test]
fn the_leaders_death_makes_no_worker_of_another_server_suspect() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let crew = Crew::start(&mut fleet);
    let dead = fleet.leader();
    let acks = |crew: &Crew| -> Vec<u64> {
        crew.workers.iter().map(|(_, _, w)| session(w)["acks"].as_u64().unwrap()).collect()
    };
    let before = acks(&crew);
    fleet.kill(dead);
    // Some workers report during the election. If it takes longer, the rest of it is not counted against their leases.
    let killed = fleet.clock();
    fleet.pass_without_leader_until("a second", || killed.now().0 >= 1_000);
    fleet.token(); // Writes flow again.
    // Wait until the new leader has acknowledged at least two heartbeats of each worker.
    fleet.pass_until("every worker is answered anew", || {
        crew.workers
            .iter()
            .zip(&before)
            .all(|((_, _, worker), before)| session(worker)["acks"].as_u64().unwrap() >= before + 3)
    });
    crew.wait_connected(&fleet);
    let leader = fleet.leader();
    for (node, at, worker) in &crew.workers {
        let story = fleet.event_kinds(leader, *node);
        assert!(!story.contains(&"unreachable".to_owned()), "{node}: {story:?}");
        if *at != dead {
            assert!(!story.contains(&"suspect".to_owned()), "{node} of {at}: {story:?}");
        }
        assert_eq!(session(worker)["lapses"], 0, "{node}");
        fleet.pass_until("Ready", || fleet.state(leader, *node) == "Ready");
    }
    // The old leader comes back as a follower, and serves.
    fleet.start(dead);
    until("caught up", || {
        fleet.status(dead)["consistency"] == "stale" && {
            let (mine, theirs) = (fleet.server(dead).revision(), fleet.server(leader).revision());
            mine == theirs
        }
    });
    let (node, _, _) = crew.workers[0];
    assert_eq!(fleet.state(dead, node), "Ready");
}

#[test]
fn a_graceful_stop_of_the_leader_avoids_the_election_timeout() {
    const HEARTBEAT_MS: u64 = 10_000;
    // A follower notices the loss of its leader only after four missed heartbeats.
    let noticed = Duration::from_millis(4 * HEARTBEAT_MS);
    let mut fleet = Fleet::paused(3, HEARTBEAT_MS, 3).form();
    let crew = Crew::start(&mut fleet);
    let jti = fleet.token();
    let (leader, follower) = (fleet.leader(), fleet.follower());
    let redeem = |key: u64| crate::forwarding::redeem(&jti, key);
    let mut tickets: Vec<_> =
        (0..50).map(|key| fleet.submit(follower, redeem(10_000 + key))).collect();
    let began = Instant::now();
    assert!(fleet.server(leader).hand_over(PATIENCE));
    tickets.extend((50..100).map(|key| fleet.submit(follower, redeem(10_000 + key))));
    fleet.kill(leader);
    tickets.extend((100..150).map(|key| fleet.submit(follower, redeem(10_000 + key))));
    let answers = fleet.answers(follower, &tickets);
    let took = began.elapsed();
    assert!(took < noticed, "{took:?}");
    let all_new = |answer| matches!(answer, Ok(Outcome::Redeemed { .. }));
    assert!(answers.into_iter().all(all_new), "each command is done");
    crew.wait_connected(&fleet);
    let leader = fleet.leader();
    for (node, at, worker) in &crew.workers {
        fleet.pass_until("Ready", || fleet.state(leader, *node) == "Ready");
        let story = fleet.event_kinds(leader, *node);
        assert!(!story.contains(&"unreachable".to_owned()), "{node}: {story:?}");
        assert!(!story.contains(&"suspect".to_owned()), "{node} of {at}: {story:?}");
        assert_eq!(session(worker)["lapses"], 0, "{node}");
    }
}

#[test]
fn the_workers_of_a_dead_follower_move_to_other_servers() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let crew = Crew::start(&mut fleet);
    let dead = fleet.follower();
    fleet.kill(dead);
    crew.wait_connected(&fleet);
    let leader = fleet.leader();
    fleet.pass_until("Ready", || {
        crew.workers.iter().all(|(node, ..)| fleet.state(leader, *node) == "Ready")
    });
    for (node, at, _) in &crew.workers {
        let story = fleet.event_kinds(leader, *node);
        assert!(!story.contains(&"unreachable".to_owned()), "{node}: {story:?}");
        assert!(*at == dead || !story.contains(&"suspect".to_owned()), "{node}: {story:?}");
    }
    assert_eq!(
        fleet.admin_request(leader, zlayer_requests::AdminRequest::Barrier {}),
        Ok(Outcome::Done)
    );
}

/// One of three servers keeps a worker while the other two are down, until they are back.
fn alone(fleet: &mut Fleet, alone: usize) {
    let jti = fleet.token();
    let ((node, leaf), (lost, its)) = (fleet.enrol(&jti), fleet.enrol(&jti));
    let here = vec![fleet.options[alone].listen.clone()];
    let worker = fleet.worker(node, &leaf, here.clone());
    let other = fleet.worker(lost, &its, here);
    fleet.pass_until("Ready", || {
        fleet.state(alone, node) == "Ready" && fleet.state(alone, lost) == "Ready"
    });
    // Only the leader counts the two transitions, and it does so a moment after their commit.
    let before = 2 * fleet.metric(alone, "raft_leads");
    until("noted", || fleet.metric(alone, "transitions_total") == before);
    let others: Vec<_> = fleet.up().filter(|at| *at != alone).collect();
    for at in &others {
        fleet.kill(*at);
    }
    until("it leads no more", || fleet.metric(alone, "raft_leads") == 0);
    drop(other);
    // The worker gets no acks, so by its own clock the lease expires after 3 s of TTL and 3 s of
    // grace.
    fleet.pass_without_leader_until("its lease has ended", || {
        session(&worker)["lease_remaining_ms"].as_u64() == Some(0)
    });
    assert_eq!(fleet.state(alone, node), "Ready", "nobody decides here");
    assert_eq!(fleet.state(alone, lost), "Ready", "nor of one that is gone");
    assert_eq!(fleet.metric(alone, "transitions_total"), before);
    for at in others {
        fleet.start(at);
    }
    fleet.pass_until("served again", || session(&worker)["state"] == "connected");
    let leader = fleet.leader();
    fleet.pass_until("Ready", || fleet.state(leader, node) == "Ready");
    assert!(!fleet.event_kinds(leader, node).contains(&"unreachable".to_owned()));
    worker.stop();
}

#[test]
fn a_follower_without_a_quorum_grants_and_expires_no_leases() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let follower = fleet.follower();
    alone(&mut fleet, follower);
}

#[test]
fn a_leader_without_a_quorum_grants_and_expires_no_leases() {
    let mut fleet = Fleet::paused(3, 500, 3).form();
    let leader = fleet.leader();
    alone(&mut fleet, leader);
}
