//! Tests of found data: volume copies without a record in the log, after a restore, a new
//! enrolment, or a changed declaration.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::NodeId;
use zlayer_core::service::{DiskNote, DiskVolume, Run, ServiceVerb, Spec, Volume};
use zlayer_core::time::MonoMs;

use super::rig::Rig;
use crate::scheduling::Wanted;
use crate::verdict::{HealthState, ServiceFacts};

const AWAY: NodeId = 1_000;
const OTHER: NodeId = 1_001;

fn cluster() -> Rig {
    let mut rig = Rig::new(&[], 0);
    assert_eq!([rig.add_node(1, Some(7)), rig.add_node(1, Some(7))], [AWAY, OTHER]);
    rig.tick();
    rig
}

fn declare(name: &str, shared: bool) -> ServiceVerb {
    let mut spec = Spec::new(Run::Exec(vec!["database".into()]));
    spec.volumes.insert(name.into(), Volume { shared, ..Volume::default() });
    spec.update.healthy_for_ms = 0;
    ServiceVerb::Apply { replicas: Some(1), spec: Box::new(spec) }
}

fn copy(shared: bool) -> DiskVolume {
    let service = if shared { "_data" } else { "db" }.into();
    let name = "data".into();
    DiskVolume { service, slot: 0, name, id: 7, superseded_at: None, is_staged: false }
}

fn put_on_disk(rig: &mut Rig, node: NodeId, copies: &[DiskVolume]) {
    rig.workers.get_mut(&node).unwrap().volumes = copies.to_vec();
    rig.pass(500);
}

fn restore(rig: &mut Rig) {
    rig.state = rig.state.clone().resumed(1, rig.state.stamp()).unwrap();
    rig.entries = rig.state.applied_index();
    rig.fail_over(false);
}

/// Return why the slot waits after a change of leader; none if it runs.
fn wait(rig: &mut Rig) -> Option<String> {
    rig.fail_over(true);
    rig.pass(20_000);
    let service = rig.state.service("db").unwrap();
    let spec = service.spec(service.rollout.target()).unwrap();
    let wanted = Wanted { service, spec, slots: &[0], run: None, avoid: &[].into() };
    let is_empty = service.replicas().next().is_none();
    is_empty.then(|| rig.planner.fleet().shortage(&wanted).unwrap().to_string())
}

fn remove(rig: &mut Rig, node_id: NodeId, force: bool) -> Result<(), String> {
    match rig.commit(Command::RemoveNode { node_id, force }) {
        Outcome::Refused { refusal } => Err(refusal.to_string()),
        _ => Ok(()),
    }
}

#[test]
fn after_a_restore_no_volume_is_made_until_each_node_has_reported_or_is_removed() {
    for (shared, returns) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut rig = cluster();
        restore(&mut rig);
        rig.lose(AWAY);
        rig.request("db", declare("data", shared)).unwrap();
        let reason = wait(&mut rig).unwrap();
        assert!(
            reason.contains("restore") && reason.contains("`zlayerd node remove 1000`"),
            "{reason}"
        );
        assert!(rig.state.may_have_data(AWAY) && !rig.state.may_have_data(OTHER));
        if returns {
            rig.revive(AWAY);
        } else {
            remove(&mut rig, AWAY, false).unwrap();
        }
        assert_eq!(wait(&mut rig), None);
        assert!(rig.state.disk_records().is_empty());
    }
}

#[test]
fn a_node_that_has_reported_since_the_restore_is_not_awaited_again() {
    let mut rig = cluster();
    restore(&mut rig);
    rig.pass(500);
    rig.lose(AWAY);
    rig.fail_over(true);
    rig.request("db", declare("data", false)).unwrap();
    assert_eq!(wait(&mut rig), None);
}

#[test]
fn found_data_blocks_a_new_volume_and_node_removal_after_a_failover() {
    for shared in [false, true] {
        let mut rig = cluster();
        put_on_disk(&mut rig, AWAY, &[copy(shared)]);
        rig.lose(AWAY);
        rig.fail_over(true);
        rig.request("db", declare("data", shared)).unwrap();
        assert!(wait(&mut rig).unwrap().contains("data --node 1000"));
        assert!(remove(&mut rig, AWAY, false).unwrap_err().contains("found data"));
        remove(&mut rig, AWAY, true).unwrap();
        assert_eq!(wait(&mut rig), None);
    }
}

#[test]
fn found_data_follows_a_machine_that_enrols_again_and_ends_when_it_is_deleted() {
    let mut rig = cluster();
    put_on_disk(&mut rig, AWAY, &[copy(false)]);
    rig.lose(AWAY);
    rig.fail_over(true);
    put_on_disk(&mut rig, OTHER, &[copy(false)]);
    assert!(!rig.state.may_have_data(AWAY) && rig.state.may_have_data(OTHER));
    put_on_disk(&mut rig, OTHER, &[]);
    assert!(rig.state.disk_records().is_empty());
}

#[test]
fn found_data_degrades_a_service_unless_a_move_left_it_behind() {
    let health = |rig: &Rig| {
        let service = rig.state.service("db").unwrap();
        ServiceFacts::gather(&rig.planner, service, MonoMs(rig.now)).verdict().health
    };
    for shared in [false, true] {
        let mut rig = cluster();
        rig.lose(AWAY);
        rig.request("db", declare("data", shared)).unwrap();
        assert_eq!(wait(&mut rig), None);
        rig.revive(AWAY);
        let staged = DiskVolume { is_staged: true, ..copy(shared) };
        let superseded = DiskVolume { superseded_at: Some(0), ..copy(shared) };
        put_on_disk(&mut rig, AWAY, &[staged, superseded]);
        assert_eq!((health(&rig), rig.state.may_have_data(AWAY)), (HealthState::Ok, false));
        put_on_disk(&mut rig, AWAY, &[copy(shared)]);
        assert_eq!(health(&rig), HealthState::Degraded);
        let reason = rig.planner.fleet().volume_trouble(rig.state.service("db").unwrap()).unwrap();
        assert!(reason.to_string().contains("data --node 1000"), "{reason}");
        put_on_disk(&mut rig, AWAY, &[]);
        assert_eq!(health(&rig), HealthState::Ok);
    }
}

#[test]
fn the_records_of_a_disk_are_bounded_and_checked() {
    let mut rig = cluster();
    let copies: Vec<_> = (0..600).map(|slot| DiskVolume { slot, ..copy(false) }).collect();
    put_on_disk(&mut rig, AWAY, &copies);
    let entries = rig.entries;
    rig.pass(1_000);
    assert_eq!((rig.state.disk_records().on(AWAY).len(), rig.entries), (500, entries));
    let invalid = vec![DiskVolume { name: "../data".into(), ..copy(false) }];
    let disks = vec![DiskNote { node_id: OTHER, found: invalid, is_reported: true }];
    assert!(matches!(rig.commit(Command::NoteDisks { disks }), Outcome::Refused { .. }));
}
