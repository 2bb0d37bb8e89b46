//! Tests that a follower's late response confirms the leader only as of the request that it
//! answers.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::gated_fs::SnapshotGate;
use super::rig::{Cluster, PATIENCE, POLL_INTERVAL, create_token};
use crate::ControlLog;
use crate::replicated::testing::memory_network::LinkQuality;

/// Time for the leader to process a response. If a slow machine needs longer, the test may miss a
/// bug, but does not fail.
const MOMENT: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_to_older_entries_confirm_no_read() {
    let disks: BTreeMap<_, _> = (1..=3).map(|id| (id, SnapshotGate::for_log())).collect();
    let mut cluster = Cluster::steady();
    let gates = disks.clone();
    cluster.wrap_fs = Box::new(move |id, fs| gates[&id].fs(fs));
    let cluster = cluster.formed(3).await;
    let (id, leader) = cluster.leader().await;
    let followers: Vec<_> = cluster.ids().into_iter().filter(|other| *other != id).collect();

    // Both followers get an entry, and then nothing more. Their disks delay the answers.
    for follower in &followers {
        disks[follower].hold();
    }
    let write = leader.propose(create_token(1));
    let arrived = async {
        while followers.iter().any(|follower| disks[follower].waiting() == 0) {
            sleep(POLL_INTERVAL).await;
        }
    };
    let arrived = timeout(PATIENCE, arrived).await;
    for follower in &followers {
        cluster.network.set(id, *follower, LinkQuality { is_cut: true, ..LinkQuality::default() });
    }
    let read = tokio::spawn(leader.confirm_leader());

    // The first response commits the entry. The leader creates a request with the new commit
    // position before the second response arrives.
    for follower in &followers {
        sleep(MOMENT).await;
        disks[follower].open();
    }
    arrived.unwrap();
    write.await.unwrap();
    assert!(read.await.unwrap().is_err(), "no follower has heard the leader since the read began");
}
