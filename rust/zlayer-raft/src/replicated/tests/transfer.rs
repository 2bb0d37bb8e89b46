//! Tests of handing the leadership over to a server that is not ready for it.

use tokio::time::sleep;

use super::rig::{Cluster, PATIENCE, create_token};
use crate::{ControlLog, MembershipError, Timers};

/// Returns three servers with timeouts so long that no election starts on its own.
async fn patient() -> Cluster {
    let mut cluster = Cluster::empty();
    let election_min = PATIENCE;
    let election_max = 2 * PATIENCE;
    let propose = PATIENCE / 2;
    cluster.timers = Timers { election_min, election_max, propose, ..Timers::default() };
    cluster.formed(3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_server_that_is_down_is_refused_and_the_leader_goes_on() {
    let mut cluster = patient().await;
    let (id, leader) = cluster.leader().await;
    let term = leader.health().term;
    let to = id % 3 + 1;
    cluster.network.isolate(&[to], &cluster.ids());
    for (token, is_killed) in [(100, false), (101, true)] {
        if is_killed {
            cluster.kill(to);
        }
        let result = tokio::time::timeout(PATIENCE, leader.transfer_leadership(to)).await;
        assert!(
            matches!(result, Ok(Err(MembershipError::Unreachable { id, .. })) if id == to),
            "{result:?}"
        );
        leader.propose(create_token(token)).await.unwrap();
        assert_eq!(leader.health().term, term);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_commits_while_it_waits_for_its_successor() {
    let cluster = patient().await;
    let (id, leader) = cluster.leader().await;
    let to = id % 3 + 1;
    cluster.network.isolate(&[to], &cluster.ids());
    let transfer = tokio::spawn(leader.transfer_leadership(to));
    for token in 100..103 {
        sleep(cluster.timers.heartbeat).await;
        leader.propose(create_token(token)).await.unwrap();
    }
    cluster.network.heal();
    transfer.await.unwrap().unwrap();
    assert_eq!(cluster.leader().await.0, to);
}
