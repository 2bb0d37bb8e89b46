//! Tests that long-gone workers are removed, unless the time is uncertain or they may still run
//! replicas.

use zlayer_core::command::Command;
use zlayer_core::record::{Labels, Liveness, NodeId, Reason};
use zlayer_core::state::retention::{Moment, Overdue, Retention};
use zlayer_core::time::{MonoMs, UnixMs};

use super::rig::{Rig, array, job};

const HOUR: u64 = 3_600_000;
const DAY: u64 = 24 * HOUR;

/// Worker 1000 was lost with a task, 1001 was lost idle, 1002 has left and 1003 is ready; node 1 is
/// a server's, and has left.
fn fleet() -> Rig {
    let mut rig = Rig::new(&[1], DAY);
    rig.apply("work", job(1, array(1)));
    rig.pass(100);
    let [lost, left, _] = [0; 3].map(|_| rig.add_node(1, None));
    rig.commit(Command::JoinPeer { id: 1, name: "one".into(), labels: Labels::new() });
    rig.lose(1_000);
    rig.lose(lost);
    rig.set_liveness(left, Liveness::Left, Reason::Leaving);
    rig.set_liveness(1, Liveness::Left, Reason::Leaving);
    rig
}

/// Judge all nodes under a retention of 30 days, by a leader that was elected at `began`.
fn overdue(began: u64, moment: Moment) -> Vec<(NodeId, Overdue)> {
    let rig = fleet();
    let retention = Retention { keep_ms: 30 * DAY, began: (MonoMs(0), UnixMs(began)) };
    let judge = |id| Some((id, retention.decide_removal(&rig.state, id, moment)?));
    rig.state.nodes().filter_map(|node| judge(node.id)).collect()
}

fn after(led_ms: u64, time: u64) -> Moment {
    Moment { now: MonoMs(led_ms), time: UnixMs(time), is_in_doubt: false }
}

#[test]
fn long_gone_workers_are_removed_unless_their_replicas_may_run() {
    assert_eq!(overdue(0, after(29 * DAY, 29 * DAY)), []);
    assert_eq!(
        overdue(0, after(31 * DAY, 31 * DAY)),
        [(1_000, Overdue::MayRunReplicas), (1_001, Overdue::Remove), (1_002, Overdue::Remove)]
    );
}

#[test]
fn a_new_leader_waits_an_hour() {
    assert_eq!(overdue(90 * DAY, after(HOUR - 1, 90 * DAY + HOUR)), []);
    assert_eq!(overdue(90 * DAY, after(HOUR, 90 * DAY + HOUR)).len(), 3);
}

#[test]
fn nothing_is_removed_if_the_time_is_in_doubt_or_the_clock_jumped() {
    assert_eq!(overdue(0, Moment { is_in_doubt: true, ..after(31 * DAY, 31 * DAY) }), []);
    assert_eq!(overdue(0, after(2 * HOUR, 400 * DAY)), []);
}
