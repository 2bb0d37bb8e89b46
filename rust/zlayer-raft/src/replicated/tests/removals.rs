//! Tests of removing each server while another is dead or cut off. The removal either completes or
//! is refused, and never blocks the cluster.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::rig::{Cluster, PATIENCE, POLL_INTERVAL};
use crate::{ControlLog, MembershipError};

/// How a server is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Dead,
    CutOff,
}

const FAULTS: [Fault; 2] = [Fault::Dead, Fault::CutOff];

impl Fault {
    fn inject(self, cluster: &mut Cluster, id: u64) {
        match self {
            Self::Dead => cluster.kill(id),
            Self::CutOff => cluster.network.isolate(&[id], &cluster.ids()),
        }
    }

    fn end(self, cluster: &mut Cluster, id: u64) {
        match self {
            Self::Dead => drop(cluster.restart(id)),
            Self::CutOff => cluster.network.heal(),
        }
    }
}

/// Asks the leader among `up` to remove a server, and retries while the leadership changes.
async fn remove(cluster: &Cluster, up: &[u64], id: u64) -> Result<(), MembershipError> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (leader, server) = cluster.leader_among(up).await;
        match server.remove(id).await {
            Err(
                MembershipError::NoLeader
                | MembershipError::NotLeader { .. }
                | MembershipError::InProgress,
            ) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            // A leader that removed itself may have lost the leadership before it can answer.
            Err(MembershipError::Unknown { .. }) if leader == id => return Ok(()),
            other => return other,
        }
    }
}

/// Waits until a write succeeds on the leader among `up`.
async fn await_write(cluster: &Cluster, up: &[u64]) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (_, leader) = cluster.leader_among(up).await;
        match leader.confirm_leader().await {
            Ok(()) => return,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn without(ids: &[u64], gone: &[u64]) -> Vec<u64> {
    ids.iter().copied().filter(|id| !gone.contains(id)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_three_no_live_server_is_removed_while_another_is_lost() {
    let mut cluster = Cluster::with_servers(3).await;
    cluster.token().await;
    let all = cluster.ids();
    for fault in FAULTS {
        for lost in 1..=3 {
            fault.inject(&mut cluster, lost);
            let up = without(&all, &[lost]);
            for id in up.clone() {
                let refused = remove(&cluster, &up, id).await;
                let voters: BTreeSet<u64> = without(&all, &[id]).into_iter().collect();
                let silent = BTreeSet::from([lost]);
                let reason = MembershipError::TooFewAnswer { voters, silent };
                assert_eq!(refused, Err(reason.clone()), "remove {id}, {fault:?} {lost}");
                assert!(
                    reason.to_string().contains(&format!("server {lost} does not")),
                    "{reason}"
                );
                await_write(&cluster, &up).await;
                assert_eq!(cluster.leader_among(&up).await.1.members().voters.len(), 3);
            }
            fault.end(&mut cluster, lost);
            cluster.converge().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_three_the_lost_server_is_removed() {
    for fault in FAULTS {
        for lost in 1..=3 {
            let mut cluster = Cluster::with_servers(3).await;
            cluster.token().await;
            let up = without(&cluster.ids(), &[lost]);
            fault.inject(&mut cluster, lost);
            assert_eq!(remove(&cluster, &up, lost).await, Ok(()), "{fault:?} {lost}");
            await_write(&cluster, &up).await;
            let voters = cluster.leader_among(&up).await.1.members().voters;
            assert_eq!(voters, up.into_iter().collect(), "{fault:?} {lost}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_five_each_server_is_removed_while_another_is_lost() {
    for fault in FAULTS {
        for lost in 1..=5 {
            // Four clusters at a time.
            join_all((1..=5).filter(|id| *id != lost).map(|id| async move {
                let mut cluster = Cluster::with_servers(5).await;
                cluster.token().await;
                let up = without(&cluster.ids(), &[lost]);
                fault.inject(&mut cluster, lost);
                assert_eq!(
                    remove(&cluster, &up, id).await,
                    Ok(()),
                    "remove {id}, {fault:?} {lost}"
                );
                let left = without(&up, &[id]);
                await_write(&cluster, &left).await;
                let voters = cluster.leader_among(&left).await.1.members().voters;
                assert_eq!(voters.len(), 4, "remove {id}, {fault:?} {lost}");
                // The lost server is still a voter, so it can come back or be removed as well.
                assert_eq!(remove(&cluster, &left, lost).await, Ok(()), "then {lost}");
                await_write(&cluster, &left).await;
            }))
            .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_five_no_live_server_is_removed_while_two_are_lost() {
    let mut cluster = Cluster::with_servers(5).await;
    cluster.token().await;
    let lost = [2, 4];
    let up = without(&cluster.ids(), &lost);
    for id in lost {
        cluster.kill(id);
    }
    for id in up.clone() {
        let refused = remove(&cluster, &up, id).await;
        let is_refused = matches!(
            &refused,
            Err(MembershipError::TooFewAnswer { silent, .. }) if *silent == BTreeSet::from(lost)
        );
        assert!(is_refused, "{refused:?}");
    }
    // The lost servers can be removed one after the other.
    assert_eq!(remove(&cluster, &up, 2).await, Ok(()));
    assert_eq!(remove(&cluster, &up, 4).await, Ok(()));
    await_write(&cluster, &up).await;
    assert_eq!(cluster.leader_among(&up).await.1.members().voters, up.into_iter().collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forced_removal_finishes_when_the_lost_server_is_back() {
    let mut cluster = Cluster::with_servers(3).await;
    cluster.token().await;
    let (id, leader) = cluster.leader().await;
    let others = without(&cluster.ids(), &[id]);
    let lost = others[0];
    let gone = others[1];
    cluster.kill(lost);
    let begun = tokio::spawn(leader.remove_even_without_quorum(gone));
    // Nothing is committed from here on, until the lost server is back.
    let deadline = Instant::now() + PATIENCE;
    while !leader.members().is_changing {
        assert!(Instant::now() < deadline, "the change is not begun");
        sleep(POLL_INTERVAL).await;
    }
    cluster.restart(lost);
    let left = [id, lost];
    let deadline = Instant::now() + PATIENCE;
    while cluster.leader_among(&left).await.1.members().voters != left.into_iter().collect() {
        assert!(Instant::now() < deadline, "{:?}", cluster.healths());
        sleep(POLL_INTERVAL).await;
    }
    await_write(&cluster, &left).await;
    drop(begun);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_survivor_of_two_servers_names_the_missing_one() {
    let mut cluster = Cluster::with_servers(2).await;
    cluster.token().await;
    cluster.kill(2);
    let reason = cluster.server(1).why_no_quorum().await;
    let expected = MembershipError::NoQuorum { voters: [1, 2].into(), silent: [2].into() };
    assert_eq!(reason.as_ref(), Some(&expected));
    assert!(expected.to_string().contains("2 of 2 servers"), "{expected}");
    cluster.restart(2);
    cluster.leader().await;
    assert_eq!(cluster.server(1).why_no_quorum().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_server_does_not_say_that_the_others_have_no_quorum() {
    let mut cluster = Cluster::with_servers(3).await;
    // It misses its removal, so its own log still has it as a voter.
    cluster.kill(3);
    remove(&cluster, &[1, 2], 3).await.unwrap();
    cluster.converge().await;
    let removed = cluster.restart(3);
    let deadline = Instant::now() + PATIENCE;
    while !removed.health().is_retired {
        assert!(Instant::now() < deadline, "it is not told");
        removed.ask_members().await;
    }
    assert_eq!(removed.why_no_quorum().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_eighth_server_is_refused() {
    let mut cluster = Cluster::steady().formed(7).await;
    cluster.token().await;
    assert_eq!(cluster.add(8).await, Err(MembershipError::TooMany { max: 7 }));
}
