//! Writes of values that are proposed while the engine is busy.

use std::sync::{Arc, mpsc};

use futures_util::future::join_all;
use zlayer_core::command::{Command, Outcome, Refusal};
use zlayer_core::feature_level::MIN_RUNNING;
use zlayer_core::record::Value;
use zlayer_core::state::State;

use super::rig::{Cluster, create_token};
use crate::{ControlLog, Replicated};

const WRITES: u64 = 200;

/// Proposes writes while every thread of the engine is blocked, and checks their outcomes; every
/// second write is refused. Returns the number of entries that the writes used.
async fn write_while_busy(leader: &Arc<Replicated>, round: u64) -> u64 {
    let handle = &leader.engine_for_test().handle;
    let hold = |_| {
        let ((began, has_begun), (release, released)) = (mpsc::channel(), mpsc::channel::<()>());
        handle.spawn(async move { began.send(()).map(|()| released.recv()) });
        has_begun.recv().unwrap();
        release
    };
    let releases: Vec<_> = (0..handle.metrics().num_workers()).map(hold).collect();
    let (entry, index) =
        leader.state().with_state(|state| (state.entry_index(), state.applied_index()));
    let key = |number| format!("{round}/{}", number / 2);
    let put =
        |number| Command::Put { key: key(number), value: Value(vec![1]), if_revision: Some(0) };
    let writes: Vec<_> = (0..WRITES).map(|number| leader.propose(put(number))).collect();
    // A later command does not overtake the writes.
    let other = leader.propose(create_token(round));
    drop(releases);
    for (number, outcome) in (0..).zip(join_all(writes).await) {
        let revision = index + 1 + number / 2 * 2;
        let expected = match number % 2 {
            0 => Outcome::Written { revision },
            _ => Outcome::Refused {
                refusal: Refusal::RevisionMismatch { key: key(number), revision },
            },
        };
        assert_eq!(outcome, Ok(expected));
    }
    other.await.unwrap();
    leader.state().with_state(State::entry_index) - entry - 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_share_entries_and_keep_their_revisions_over_snapshots() {
    let mut cluster = Cluster::empty();
    cluster.snapshot_bytes = 4 << 10;
    cluster.timers.propose = super::rig::PATIENCE;
    let mut cluster = cluster.formed(1).await;
    cluster.write(&Command::RaiseFeatureLevel { to: MIN_RUNNING }).await;
    let (_, leader) = cluster.leader().await;
    for round in 2..5 {
        // The first write is sent alone, and the others fill one and a half entries.
        assert_eq!(write_while_busy(&leader, round).await, 3);
    }
    drop(leader);
    let before = cluster.converge().await;
    cluster.kill(1);
    cluster.restart(1);
    cluster.leader().await.1.read_barrier().await.unwrap();
    cluster.add(2).await.unwrap();
    assert_eq!(cluster.converge().await, before);
}
