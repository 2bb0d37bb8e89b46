//! Tests of when a new leader is elected and when not: after the leader's process dies, its disk
//! stalls, or a server comes back.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::gated_fs::SnapshotGate;
use super::rig::{Cluster, PATIENCE, POLL_INTERVAL, create_token};
use crate::{ControlLog, RequestKind, Timers};

/// Returns three servers that wait at least `election_min` for a silent leader.
async fn patient(election_min: Duration) -> Cluster {
    let mut cluster = Cluster::empty();
    let election_max = election_min + Duration::from_secs(1);
    cluster.timers = Timers { election_min, election_max, ..Timers::default() };
    cluster.formed(3).await
}

/// Makes the leader open the append streams that the followers watch. It opens a stream for the
/// first entry after a follower has caught up.
async fn open_streams(cluster: &Cluster) {
    let deadline = Instant::now() + PATIENCE;
    while cluster.leader().await.1.health().peers.iter().any(|peer| peer.lag > 0) {
        assert!(Instant::now() < deadline, "they do not catch up: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    }
    cluster.token().await;
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_killed_is_replaced_without_a_timeout() {
    let timeout = PATIENCE;
    let mut cluster = patient(timeout).await;
    // Cover followers with the first and the second turn. Only one is a candidate at a time: on a
    // slow machine two can compete, and then the timeout decides.
    for next in [2, 3, 1] {
        open_streams(&cluster).await;
        let (killed, _) = cluster.leader().await;
        cluster.network.keep_elections_for(next);
        let began = Instant::now();
        cluster.kill(killed);
        assert_eq!(cluster.leader().await.0, next);
        assert!(began.elapsed() < timeout, "{:?}", began.elapsed());
        cluster.restart(killed);
    }
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_without_a_timeout_in_a_cluster_that_has_had_no_entry() {
    let mut cluster = patient(PATIENCE).await;
    let (killed, _) = cluster.leader().await;
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != killed).collect();
    cluster.converge().await;
    // A restart ends the stream of entries, and nothing opens another one.
    for id in &others {
        cluster.kill(*id);
        cluster.restart(*id);
        cluster.converge().await;
    }
    let deadline = Instant::now() + PATIENCE;
    while cluster.healths().values().any(|health| health.leader != Some(killed)) {
        assert!(Instant::now() < deadline, "they do not follow: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    }
    cluster.network.keep_elections_for(others[0]);
    let began = Instant::now();
    cluster.kill(killed);
    assert_eq!(cluster.leader().await.0, others[0]);
    assert!(began.elapsed() < PATIENCE, "{:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_leader_is_not_replaced_before_the_election_timeout() {
    let timeout = Duration::from_secs(2);
    let cluster = patient(timeout).await;
    let (silent, leader) = cluster.leader().await;
    let term = leader.health().term;
    let cut = Instant::now();
    cluster.network.isolate(&[silent], &cluster.ids());
    loop {
        // Read before the clock: after a stall of this task an election may be due.
        let healths = cluster.healths();
        if cut.elapsed() >= timeout / 2 {
            break;
        }
        for (id, health) in healths {
            assert_eq!(health.term, term, "server {id} stood for election");
        }
        sleep(Duration::from_millis(50)).await;
    }
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != silent).collect();
    cluster.leader_among(&others).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_stalls_hands_over_unless_all_disks_stall() {
    let disks: BTreeMap<_, _> = (1..=3).map(|id| (id, SnapshotGate::for_log())).collect();
    let mut cluster = Cluster::empty();
    // Use long timeouts, so that no election starts on its own.
    let election_min = PATIENCE;
    let election_max = PATIENCE + Duration::from_secs(1);
    let propose = PATIENCE;
    cluster.timers = Timers { election_min, election_max, propose, ..Timers::default() };
    let of_server = disks.clone();
    cluster.wrap_fs = Box::new(move |id, fs| of_server[&id].fs(fs));
    let cluster = cluster.formed(3).await;
    // A server knows its leader only once it has written the vote, so wait for that before stalling
    // the disks.
    cluster.token().await;
    cluster.converge().await;
    let (first, leader) = cluster.leader().await;
    let term = leader.health().term;

    // With all disks stalled, a write waits and the leader stays.
    disks.values().for_each(SnapshotGate::hold);
    let waits = leader.propose(create_token(100));
    sleep(Duration::from_secs(8)).await;
    for (id, health) in cluster.healths() {
        assert_eq!((health.leader, health.term), (Some(first), term), "as server {id} sees it");
    }
    disks.values().for_each(SnapshotGate::open);
    waits.await.unwrap();

    disks[&first].hold();
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != first).collect();
    let began = Instant::now();
    let waits = leader.propose(create_token(101));
    let (_, next) = cluster.leader_among(&others).await;
    assert!(began.elapsed() < PATIENCE / 2, "{:?}", began.elapsed());
    next.propose(create_token(102)).await.unwrap();
    disks[&first].open();
    // The other servers have committed the write, but its proposer may not have learned that.
    drop(waits);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_was_cut_off_comes_back_without_an_election() {
    let cluster = Cluster::calm().formed(3).await;
    let long = 5 * cluster.timers.election_max;
    for cuts_leader in [false, true, false, true] {
        let (leader, _) = cluster.leader().await;
        let follower = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        let cut = if cuts_leader { leader } else { follower };
        let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != cut).collect();
        cluster.network.isolate(&[cut], &cluster.ids());
        if cuts_leader {
            cluster.leader_among(&others).await;
        }
        // Meanwhile the isolated server requests votes several times, without success.
        sleep(long).await;
        let (leader, server) = cluster.leader_among(&others).await;
        let term = server.health().term;
        cluster.network.heal();
        cluster.converge().await;
        sleep(long).await;
        for (id, health) in cluster.healths() {
            assert_eq!(
                (health.leader, health.term),
                (Some(leader), term),
                "as server {id} sees it"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_sole_leader_still_commits_and_sends_heartbeats_to_a_new_server() {
    let mut cluster = Cluster::with_servers(1).await;
    let (_, leader) = cluster.leader().await;
    let idle = 3 * cluster.timers.election_max;
    sleep(idle).await;
    leader.propose(create_token(100)).await.unwrap();
    cluster.add(2).await.unwrap();
    sleep(idle).await;
    let before = cluster.network.calls(RequestKind::Append);
    let began = Instant::now();
    while cluster.network.calls(RequestKind::Append) < before + 5 {
        assert!(began.elapsed() < PATIENCE, "no heartbeats");
        sleep(cluster.timers.heartbeat).await;
    }
}
