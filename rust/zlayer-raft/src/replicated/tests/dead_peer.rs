//! Tests of the cost of a dead peer to the other servers, and of how soon it is reached again.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::rig::{Cluster, PATIENCE, POLL_INTERVAL};
use crate::RequestKind;
use crate::replicated::rpc::retry::retry_delays;

/// Number of heartbeats during which attempts are counted. Each interval sends one to each of two
/// peers.
const HEARTBEATS: u64 = 60;

/// Returns the number of attempts to replicate from one server to another during `work`, and the
/// number of heartbeats in that time, which is at least [`HEARTBEATS`].
async fn attempts_during<T>(
    cluster: &Cluster,
    (from, to): (u64, u64),
    work: impl Future<Output = T>,
) -> (u64, u64) {
    let deadline = Instant::now() + PATIENCE;
    let heartbeats = cluster.network.calls(RequestKind::Append);
    let attempts = cluster.network.streams(from, to);
    work.await;
    while cluster.network.calls(RequestKind::Append) < heartbeats + HEARTBEATS {
        assert!(Instant::now() < deadline, "no heartbeats");
        sleep(POLL_INTERVAL).await;
    }
    (
        cluster.network.streams(from, to) - attempts,
        cluster.network.calls(RequestKind::Append) - heartbeats,
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_follower_is_tried_no_more_often_than_heartbeats_are_sent() {
    let mut cluster = Cluster::empty();
    // The leader must not change while attempts are counted, however slow the machine is.
    cluster.timers.election_max = Duration::from_secs(5);
    let mut cluster = cluster.formed(3).await;
    let token = cluster.token().await;
    cluster.converge().await;
    let (leader, _) = cluster.leader().await;
    let dead = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    cluster.kill(dead);
    // Simulate a dead process on a running machine: connections are refused, not lost.
    cluster.network.heal();
    // Commit an entry that the dead server misses.
    let path = (leader, dead);
    let streams = cluster.network.streams(leader, dead);
    cluster.enrol(token, 1).await;
    // The stream that was open may have to be given up first.
    let deadline = Instant::now() + PATIENCE;
    while cluster.network.streams(leader, dead) == streams {
        assert!(Instant::now() < deadline, "it is not tried again");
        sleep(POLL_INTERVAL).await;
    }
    let (attempts, heartbeats) = attempts_during(&cluster, path, async {}).await;
    assert!((1..=heartbeats).contains(&attempts), "{attempts} in {heartbeats} heartbeats");
    // New entries do not shorten the pause between attempts.
    let enrol_more = async {
        for key in 2..200 {
            cluster.enrol(token, key).await;
        }
    };
    let (attempts, heartbeats) = attempts_during(&cluster, path, enrol_more).await;
    assert!((1..=heartbeats).contains(&attempts), "{attempts} in {heartbeats} heartbeats");
    // After its restart, the server is reached again and catches up.
    cluster.restart(dead);
    cluster.converge().await;
}

#[test]
fn the_delay_between_attempts_stays_below_an_election_timeout_and_varies() {
    let max = crate::Timers::default().election_min;
    for _ in 0..100 {
        let delays: Vec<_> = retry_delays(max).take(20).collect();
        assert!(delays[0] < max / 4, "the first attempt comes soon: {:?}", delays[0]);
        assert!(delays.iter().all(|delay| !delay.is_zero() && *delay <= max), "{delays:?}");
        assert!(delays[10..].iter().all(|delay| *delay >= max / 2), "{delays:?}");
    }
    let (one, other): (Vec<_>, Vec<_>) =
        (retry_delays(max).take(20).collect(), retry_delays(max).take(20).collect());
    assert_ne!(one, other, "two servers must not retry in step");
}
