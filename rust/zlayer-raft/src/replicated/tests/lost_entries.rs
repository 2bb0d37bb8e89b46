//! Tests of a server whose disk lost entries that it had acknowledged.

use tokio::time::{Instant, sleep};

use super::rig::{Cluster, PATIENCE, POLL_INTERVAL, hash, stopped};
use crate::{ControlLog, Role};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_lost_acknowledged_entries_is_refused_with_a_reason() {
    let mut cluster = Cluster::steady().formed(3).await;
    let token = cluster.token().await;
    cluster.converge().await;
    let (leader, server) = cluster.leader().await;
    let victim = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    // Restore an old copy of the disk, as an operator might.
    let old = cluster.servers[&victim].fs.after_kill();
    let mut key = 0;
    for _ in 0..20 {
        key += 1;
        cluster.enrol(token, key).await;
    }
    cluster.converge().await;
    let elections = server.health().elections;
    cluster.kill(victim);
    cluster.servers.get_mut(&victim).unwrap().fs = old;
    let put_back = cluster.restart(victim);
    let deadline = Instant::now() + PATIENCE;
    let stopped = loop {
        if let Some(stopped) = put_back.health().stopped {
            break stopped;
        }
        assert!(Instant::now() < deadline, "not refused: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    };
    let expected = format!("server {victim} has lost entries that it acknowledged");
    assert!(stopped.starts_with(&expected), "{stopped}");
    assert!(stopped.contains("remove it, and join under a new id"), "{stopped}");
    assert_eq!(put_back.health().role, Role::Stopped);
    // The other servers continue, and report the reason.
    key += 1;
    cluster.enrol(token, key).await;
    let health = server.health();
    assert_eq!(health.elections, elections, "{health:?}");
    let refused = health.peers.iter().find(|peer| peer.id == victim).unwrap().refused.clone();
    assert!(refused.is_some_and(|refused| refused.starts_with(&expected)), "{:?}", health.peers);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_leader_also_refuses_a_server_that_lost_entries() {
    let mut cluster = Cluster::steady().formed(3).await;
    let token = cluster.token().await;
    cluster.converge().await;
    let (leader, server) = cluster.leader().await;
    let [next, victim] =
        cluster.ids().into_iter().filter(|id| *id != leader).collect::<Vec<_>>()[..]
    else {
        panic!("there are three servers");
    };
    let old = cluster.servers[&victim].fs.after_kill();
    for key in 1..=20 {
        cluster.enrol(token, key).await;
    }
    cluster.converge().await;
    let last = server.health().last_index;
    // The next leader was told what the victim has acknowledged.
    let deadline = Instant::now() + PATIENCE;
    let has_learned = |cluster: &Cluster| {
        let known = cluster.server(next);
        let known = known.engine_for_test().peer_client.acknowledged.committed();
        known.iter().any(|(id, index)| *id == victim && *index >= last)
    };
    while !has_learned(&cluster) {
        assert!(Instant::now() < deadline, "not told: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    }
    cluster.kill(victim);
    server.transfer_leadership(next).await.unwrap();
    cluster.leader_among(&[next]).await;
    cluster.servers.get_mut(&victim).unwrap().fs = old;
    let put_back = cluster.restart(victim);
    let expected = format!("server {victim} has lost entries that it acknowledged");
    let stopped = loop {
        if let Some(stopped) = put_back.health().stopped {
            break stopped;
        }
        let caught_up = put_back.health().last_index >= last;
        assert!(!caught_up, "it was taken back: {:?}", cluster.healths());
        assert!(Instant::now() < deadline, "not refused: {:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    };
    assert!(stopped.starts_with(&expected), "{stopped}");
    cluster.enrol(token, 21).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_keeps_committed_entries_that_its_leader_lacks_and_stops() {
    let mut cluster = Cluster::with_servers(3).await;
    let token = cluster.token().await;
    cluster.converge().await;
    let (keeper, _) = cluster.leader().await;
    let others: Vec<u64> = cluster.ids().into_iter().filter(|id| *id != keeper).collect();
    let [away, rewound] = others[..] else { panic!("there are three servers") };
    let old = cluster.servers[&rewound].fs.after_kill();
    cluster.kill(away);
    for key in 1..=20 {
        cluster.enrol(token, key).await;
    }
    let keeper_term = cluster.server(keeper).health().term;
    cluster.kill(keeper);
    cluster.kill(rewound);
    cluster.servers.get_mut(&rewound).unwrap().fs = old;
    cluster.restart(away);
    cluster.restart(rewound);
    // The new leader's term is above all that the keeper has seen, and its log is longer.
    for key in 21..=50 {
        cluster.enrol(token, key).await;
    }
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (leader, server) = cluster.leader_among(&others).await;
        if server.health().term > keeper_term + 1 {
            break;
        }
        // A spontaneous election may make the transfer fail, but it raises the term too.
        let moved = server.transfer_leadership(if leader == away { rewound } else { away }).await;
        assert!(Instant::now() < deadline, "the term does not rise: {moved:?}");
    }

    let reason = stopped(&cluster.restart(keeper)).await;
    assert!(reason.contains("leads without entries that were committed"), "{reason}");
    assert!(reason.contains("`zlayerd raft recover --from-copy` on this one"), "{reason}");
    cluster.enrol(token, 51).await;
    for id in cluster.ids() {
        cluster.kill(id);
    }
    let alone = cluster.restart(keeper);
    // The commit of the last entry is known only from the record after it.
    let nodes = alone.state().with_state(zlayer_core::state::State::node_count);
    assert!((19..=20).contains(&nodes), "{nodes} nodes, state {:x}", hash(&alone));
}
