//! Tests of how the log behaves while a snapshot is being saved.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::gated_fs::SnapshotGate;
use super::rig::{Cluster, PATIENCE, POLL_INTERVAL, redeem};
use crate::{ControlLog, ProposeError};

/// Time for which a snapshot is held back. It spans two of the supervisor's purge checks, each of
/// which reads the newest snapshot's metadata.
const HELD: Duration = Duration::from_millis(1_500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_and_heartbeats_go_on_while_snapshots_are_saved() {
    let gate = SnapshotGate::default();
    let mut cluster = Cluster::empty();
    cluster.snapshot_bytes = 4 << 10;
    cluster.wrap_fs = Box::new({
        let gate = gate.clone();
        move |_, fs| gate.fs(fs)
    });
    let cluster = cluster.formed(3).await;
    let token = cluster.token().await;
    let (_, leader) = cluster.leader().await;
    let elections = leader.health().elections;
    gate.hold();
    let mut key = 0;
    let deadline = Instant::now() + PATIENCE;
    while gate.waiting() < 3 {
        assert!(Instant::now() < deadline, "no snapshots: {:?}", cluster.healths());
        key += 1;
        leader.propose(redeem(token, key)).await.unwrap();
    }
    let held = Instant::now();
    while held.elapsed() < HELD {
        key += 1;
        leader.propose(redeem(token, key)).await.unwrap();
    }
    let health = leader.health();
    assert_eq!(health.elections, elections, "{health:?}");
    gate.open();
    while cluster.healths().values().any(|health| health.snapshots == 0) {
        assert!(Instant::now() < deadline, "not saved: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    }
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_read_in_pieces_while_it_is_sent() {
    let gate = SnapshotGate::default();
    let mut cluster = Cluster::empty();
    cluster.snapshot_bytes = 4 << 10;
    cluster.limits.piece_bytes = 1_000;
    cluster.wrap_fs = Box::new({
        let gate = gate.clone();
        move |_, fs| gate.fs(fs)
    });
    let mut cluster = cluster.formed(1).await;
    let token = cluster.token().await;
    let mut key = 0;
    let is_purged = |cluster: &Cluster| {
        let health = cluster.server(1).health();
        health.entries_kept < health.log_index
    };
    while !is_purged(&cluster) {
        key += 1;
        cluster.enrol(token, key).await;
    }
    assert_eq!(gate.read_whole(), 0);
    cluster.add(2).await.unwrap();
    cluster.converge().await;
    let pieces = cluster.network.calls(crate::RequestKind::Snapshot);
    assert!(pieces > 3, "it came in {pieces} pieces");
    assert_eq!(gate.read_whole(), 0);
}

/// Returns a cluster with a small log limit, in which the snapshots of the servers in `gated` are
/// behind the gate.
async fn small_cluster(gate: &SnapshotGate, gated: &'static [u64]) -> Cluster {
    let mut cluster = Cluster::steady();
    cluster.snapshot_bytes = 4 << 10;
    cluster.limits.log_bytes_max = LOG_BYTES_MAX;
    cluster.wrap_fs = Box::new({
        let gate = gate.clone();
        move |id, fs| if gated.contains(&id) { gate.fs(fs) } else { std::sync::Arc::new(fs) }
    });
    cluster.formed(3).await
}

const LOG_BYTES_MAX: u64 = 64 << 10;

/// Bytes by which a log may be longer than its limit: the message of entries that went beyond it.
const SLACK: u64 = 8 << 10;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_without_snapshots_fills_up_and_recovers_once_they_can_be_saved() {
    let gate = SnapshotGate::default();
    let cluster = small_cluster(&gate, &[1, 2, 3]).await;
    let token = cluster.token().await;
    gate.fail();
    let (_, leader) = cluster.leader().await;
    let mut key = 0;
    let full = loop {
        key += 1;
        match leader.propose(redeem(token, key)).await {
            Ok(_) => assert!(leader.health().bytes_kept <= LOG_BYTES_MAX + SLACK, "it grows on"),
            Err(error) => break error,
        }
    };
    assert!(matches!(full, ProposeError::LogFull { max: LOG_BYTES_MAX, .. }), "{full}");
    let health = leader.health();
    assert!(health.is_full && health.snapshots_failed > 0, "{health:?}");
    for health in cluster.healths().values() {
        assert!(health.bytes_kept <= LOG_BYTES_MAX + SLACK, "{health:?}");
    }
    gate.open();
    cluster.enrol(token, key).await;
    let deadline = Instant::now() + PATIENCE;
    while cluster.healths().values().any(|health| health.bytes_kept > LOG_BYTES_MAX / 2) {
        assert!(Instant::now() < deadline, "not purged: {:?}", cluster.healths());
        key += 1;
        cluster.enrol(token, key).await;
    }
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_can_not_save_is_full_and_catches_up_later() {
    let gate = SnapshotGate::default();
    let cluster = small_cluster(&gate, &[3]).await;
    let token = cluster.token().await;
    let (leader, _) = cluster.leader().await;
    if leader == 3 {
        cluster.server(3).transfer_leadership(1).await.unwrap();
    }
    gate.fail();
    let follower = cluster.server(3);
    let deadline = Instant::now() + PATIENCE;
    let mut key = 0;
    let refused = |cluster: &Cluster| {
        let mut peers = cluster.healths().into_values().flat_map(|health| health.peers);
        peers.any(|peer| peer.refused.is_some_and(|reason| reason.contains("log is full")))
    };
    while !refused(&cluster) {
        assert!(Instant::now() < deadline, "it is not full: {:?}", cluster.healths());
        key += 1;
        cluster.enrol(token, key).await;
        assert!(follower.health().bytes_kept <= LOG_BYTES_MAX + SLACK, "{:?}", follower.health());
    }
    gate.open();
    cluster.converge().await;
}
