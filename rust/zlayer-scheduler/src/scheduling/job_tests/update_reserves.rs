//! Tests that an update keeps the capacity that its successors and its rollback need.

use zlayer_core::rollout::{Order, Phase};
use zlayer_core::service::{ServiceVerb, Spec};

use super::rig::{Rig, array, job, quick_service};

const HOUR_MS: u64 = 3_600_000;

fn database(cores: u32, tag: &str) -> Spec {
    let mut spec = quick_service(cores);
    spec.update.order = Order::StopFirst;
    spec.update.healthy_for_ms = 5_000;
    spec.env.insert("TAG".into(), tag.into());
    spec
}

/// Run a database of 6 cores on a node of 10, with a waiting task of 6 cores.
fn database_and_waiting_task() -> Rig {
    let mut rig = Rig::new(&[10], HOUR_MS);
    rig.roll_out("db", 1, database(6, "first"));
    rig.pass(6_000);
    rig.apply("report", job(6, array(1)));
    rig.pass(400);
    rig
}

/// Return the phase of the database's rollout, and the versions of its replicas.
fn progress(rig: &Rig) -> (Phase, Vec<u64>) {
    let service = rig.state.service("db").unwrap();
    (service.rollout.phase, service.replicas().map(|(_, replica)| replica.version).collect())
}

#[test]
fn a_rollback_finds_the_capacity_that_the_smaller_version_left() {
    for fails_over in [false, true] {
        let mut rig = database_and_waiting_task();
        rig.apply("db", database(3, "second"));
        rig.pass(1_000);
        if fails_over {
            rig.fail_over(true);
        }
        rig.pass(3_000);
        assert_eq!(progress(&rig), (Phase::Rolling, vec![2]));
        assert!(rig.started("report").is_empty());
        rig.request("db", ServiceVerb::RollBack { to: None }).unwrap();
        rig.pass(10_000);
        assert_eq!(progress(&rig), (Phase::RolledBack, vec![1]));
    }
}

#[test]
fn a_version_that_fails_at_once_is_rolled_back_despite_a_waiting_task() {
    let mut rig = database_and_waiting_task();
    rig.apply("db", database(3, "broken"));
    rig.pass(10_000);
    assert_eq!(progress(&rig), (Phase::RolledBack, vec![1]));
}

#[test]
fn the_capacity_is_released_once_the_update_has_succeeded() {
    let mut rig = database_and_waiting_task();
    rig.apply("db", database(3, "second"));
    rig.pass(10_000);
    assert_eq!(progress(&rig), (Phase::Done, vec![2]));
    assert_eq!(rig.started("report"), [0]);
}

#[test]
fn a_larger_successor_keeps_its_place_while_its_predecessor_stops() {
    let mut rig = Rig::new(&[10], HOUR_MS);
    rig.roll_out("db", 1, database(4, "first"));
    rig.pass(6_000);
    rig.workers.get_mut(&1_000).unwrap().stop_ms = 3_000;
    rig.apply("db", database(8, "second"));
    rig.pass(200);
    rig.apply("report", job(4, array(1)));
    rig.roll_out("web", 1, quick_service(4));
    rig.pass(10_000);
    assert_eq!(progress(&rig), (Phase::Done, vec![2]));
}
