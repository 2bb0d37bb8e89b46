//! Tests with servers at two feature levels: a rolling upgrade, a downgrade while the level is
//! held, and servers that are too old.

use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::feature_level::LevelRange;
use zlayer_core::project::ProjectRecord;
use zlayer_core::state::State;
use zlayer_core::time::UnixMs;

use super::rig::{Cluster, addresses, create_token, hash, stopped};
use crate::{ControlLog, MembershipError};

const OLD: LevelRange = LevelRange { min: 1, max: 1 };
const RAISE: Command = Command::RaiseFeatureLevel { to: 2 };

fn announce(id: u64, levels: LevelRange) -> Command {
    let (raft_addr, api_addr) = addresses(id);
    Command::NoteServer { id, raft_addr, api_addr, levels: Some(levels) }
}

fn correct() -> Command {
    Command::CorrectClock { to_ms: UnixMs(1) }
}

/// Starts three servers, of which those in `old` run the previous version.
async fn cluster_with_old(old: &[u64]) -> Cluster {
    let mut cluster = Cluster::steady();
    cluster.levels = old.iter().map(|id| (*id, OLD)).collect();
    cluster.formed(3).await
}

/// Restarts a server as a version that supports these levels.
async fn replace(cluster: &mut Cluster, id: u64, levels: LevelRange) {
    cluster.kill(id);
    cluster.levels.insert(id, levels);
    cluster.restart(id);
    cluster.write(&announce(id, levels)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_can_be_reverted_while_the_level_is_held() {
    let mut cluster = cluster_with_old(&[1, 2, 3]).await;
    for id in 1..=3 {
        assert_eq!(cluster.write(&announce(id, OLD)).await, Outcome::Done);
    }
    cluster.write(&Command::HoldFeatureLevel { held: true }).await;
    for id in 1..=3 {
        replace(&mut cluster, id, LevelRange::OWN).await;
        cluster.token().await;
        cluster.converge().await;
    }
    // While the level is held, every server supports level 2 but can still be downgraded.
    let held = Outcome::Refused { refusal: Refusal::FeatureLevelHeld { level: 1 } };
    assert_eq!(cluster.write(&RAISE).await, held);
    replace(&mut cluster, 2, OLD).await;
    cluster.token().await;
    cluster.converge().await;
    cluster.write(&Command::HoldFeatureLevel { held: false }).await;
    let waits = Refusal::FeatureLevelNotSpoken { id: 2, levels: OLD, level: 2 };
    assert_eq!(cluster.write(&RAISE).await, Outcome::Refused { refusal: waits });
    replace(&mut cluster, 2, LevelRange::OWN).await;
    assert_eq!(cluster.write(&RAISE).await, Outcome::Done);
    assert_eq!(cluster.write(&correct()).await, Outcome::Done);
    cluster.converge().await;
    // From here on a downgrade is impossible: the previous version refuses to start, and says why.
    // After a clean shutdown, the log records that the raise is committed.
    cluster.server(3).shutdown();
    cluster.kill(3);
    cluster.levels.insert(3, OLD);
    let error = cluster.try_start(3).err().map_or_default(|error| error.to_string());
    assert!(error.contains("feature level 2") && error.contains("supports level 1"), "{error}");
    cluster.levels.insert(3, LevelRange::OWN);
    cluster.restart(3);
    cluster.token().await;
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_above_the_level_does_not_enter_the_log() {
    let cluster = Cluster::with_servers(1).await;
    let (_, leader) = cluster.leader().await;
    cluster.token().await;
    let before = (hash(&leader), leader.health().log_index);
    let refusal =
        Refusal::FeatureLevelTooLow { command: "put_project".into(), needed: 10, level: 1 };
    let put = Command::PutProject {
        project: Box::new(ProjectRecord { trusted: true, ..ProjectRecord::new("lab") }),
        if_revision: None,
    };
    assert_eq!(leader.propose(put).await, Ok(Outcome::Refused { refusal }));
    let level = LevelRange::OWN.max + 1;
    let refusal = Refusal::FeatureLevelNotSpoken { id: 1, levels: LevelRange::OWN, level };
    let raise = Command::RaiseFeatureLevel { to: level };
    assert_eq!(leader.propose(raise).await, Ok(Outcome::Refused { refusal }));
    assert_eq!((hash(&leader), leader.health().log_index), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_that_does_not_support_the_level_cannot_join() {
    let mut cluster = Cluster::with_servers(1).await;
    assert_eq!(cluster.write(&RAISE).await, Outcome::Done);
    cluster.levels.insert(2, OLD);
    let refused = MembershipError::FeatureLevel { id: 2, levels: OLD, level: 2 };
    assert_eq!(cluster.add(2).await, Err(refused));
    assert_eq!(cluster.leader().await.1.members().peers.len(), 1);
    cluster.kill(2);
    cluster.levels.insert(2, LevelRange::OWN);
    cluster.restart(2);
    let (raft_addr, api_addr) = addresses(2);
    cluster.leader().await.1.add_learner(2, raft_addr, api_addr).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_missed_its_upgrade_stops_with_a_reason_and_changes_nothing() {
    let mut cluster = cluster_with_old(&[3]).await;
    cluster.token().await;
    // The servers' levels are not recorded here, so nothing blocks the raise.
    while cluster.leader().await.0 == 3 {
        let _ = cluster.server(3).transfer_leadership(1).await;
    }
    let before = cluster.converge().await;
    assert_eq!(cluster.write(&RAISE).await, Outcome::Done);
    let old = cluster.server(3);
    let reason = stopped(&old).await;
    assert!(reason.contains("the cluster has moved to feature level 2"), "{reason}");
    assert!(reason.contains("start a version that supports that level"), "{reason}");
    assert_eq!(hash(&old), before);
    assert_eq!(old.state().with_state(State::feature_level), 1);
    cluster.write(&create_token(50)).await;
    cluster.kill(3);
    cluster.levels.clear();
    cluster.restart(3);
    cluster.converge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_a_later_level_stops_an_older_server_with_a_reason() {
    let mut cluster = Cluster::empty();
    cluster.snapshot_bytes = 4 << 10;
    let mut cluster = cluster.formed(3).await;
    let token = cluster.token().await;
    cluster.converge().await;
    let (leader, _) = cluster.leader().await;
    let old = 1 + leader % 3;
    cluster.kill(old);
    assert_eq!(cluster.write(&RAISE).await, Outcome::Done);
    let mut key = 0;
    while cluster.leader().await.1.health().snapshots < 4 {
        key += 1;
        cluster.enrol(token, key).await;
    }
    cluster.levels.insert(old, OLD);
    let server = cluster.restart(old);
    let reason = stopped(&server).await;
    assert!(reason.contains("snapshot") && reason.contains("feature level 2"), "{reason}");
    let left = server.state().with_state(|state| (state.feature_level(), state.node_count()));
    assert_eq!(left, (1, 0), "nothing of the snapshot is there");
}
