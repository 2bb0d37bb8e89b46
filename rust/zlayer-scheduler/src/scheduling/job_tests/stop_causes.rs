//! Tests that the cause of a stop reaches the worker, the events and the records of former
//! replicas.

use zlayer_core::command::Command;
use zlayer_core::events::record::EventKind;
use zlayer_core::job::JobVerb;
use zlayer_core::service::StopCause::{
    self, Cancelled, Drain, ForcedDrain, GangBroken, NodeLost, NodeRemoved,
};
use zlayer_core::service::{ServiceStep, ServiceVerb};

use super::rig::{Rig, array, gang, job, quick_service};

fn details(rig: &Rig) -> Vec<String> {
    let events = rig.state.events_after(0, usize::MAX).events.into_iter();
    events
        .filter(|event| event.kind == EventKind::ReplicasChanged)
        .map(|event| event.detail)
        .collect()
}

fn traced(rig: &Rig) -> Vec<Option<StopCause>> {
    rig.run("train").traces.iter().map(|trace| trace.stop_cause).collect()
}

fn training() -> Rig {
    let mut rig = Rig::new(&[1, 1], 60_000);
    rig.apply("train", job(1, gang(2)));
    rig.pass(200);
    rig
}

#[test]
fn equal_stop_causes_are_run_length_encoded() {
    let mut step = ServiceStep {
        stop: (1..=1_000).collect(),
        forget: vec![2_000, 2_001, 2_002],
        ..ServiceStep::default()
    };
    let causes = (1..=1_000).map(|fence| (fence, Drain)).chain([(2_001, NodeLost)]).collect();
    step.set_causes(&causes);
    assert_eq!(step.causes, [(Some(Drain), 1_000), (None, 1), (Some(NodeLost), 1)]);
    assert!(step.caused().eq(causes));
}

#[test]
fn each_member_of_a_gang_has_its_own_cause() {
    let mut rig = training();
    rig.drain(1_000, true, true);
    rig.tick();
    rig.fail_over(true);
    let assigned = rig.state.assignments(1_000).unwrap().items().next().unwrap();
    assert_eq!(assigned.stop_cause, Some(ForcedDrain));
    rig.pass(200);
    assert_eq!(traced(&rig), [Some(ForcedDrain), Some(GangBroken)]);
    assert_eq!(
        details(&rig),
        [
            "2 stopped; forced_drain: task 0 of run 1 on worker-1000; gang_broken: task 1 of run 1 on worker-1001"
        ]
    );
}

#[test]
fn lost_and_cancelled_tasks_have_causes() {
    let mut rig = training();
    rig.lose(1_000);
    rig.pass(600);
    assert_eq!(traced(&rig), [NodeLost, GangBroken].map(Some));
    let mut rig = training();
    rig.request_job("train", JobVerb::Cancel { run: None }).unwrap();
    rig.finish("train", 600);
    assert_eq!(traced(&rig), [Cancelled, Cancelled].map(Some));
    assert!(rig.state.service("train").unwrap().has_causes());
}

#[test]
fn tasks_that_finish_have_no_cause_and_no_event() {
    let mut rig = Rig::new(&[1], 20);
    rig.apply("train", job(1, array(3)));
    rig.finish("train", 1_000);
    assert_eq!((traced(&rig), details(&rig)), (vec![None], vec![]));
}

#[test]
fn in_mode_static_a_record_loses_its_causes_while_a_node_is_older() {
    let mut rig = Rig::new(&[1], 0);
    rig.roll_out("web", 1, quick_service(1));
    rig.commit(Command::RemoveNode { node_id: 1_000, force: false });
    assert_eq!(rig.state.service("web").unwrap().former[0].stop_cause, Some(NodeRemoved));
    let node_id = rig.add_node(1, Some(6));
    let command = Box::new(Command::SetCordoned { node_id, cordoned: false });
    rig.commit(Command::ByLeader { leader: 1, is_backed: true, command });
    rig.apply("train", job(0, array(1)));
    rig.pass(200);
    assert!(!rig.state.services_after("").any(|service| service.has_causes()));
}

#[test]
fn a_former_replica_and_its_event_say_why_it_ended() {
    type Act = fn(&mut Rig);
    let cases: [(&str, Act); 6] = [
        ("update", |rig| rig.apply("web", quick_service(2))),
        ("scale_down", |rig| rig.roll_out("web", 0, quick_service(1))),
        ("service_stopped", |rig| rig.request("web", ServiceVerb::Stop).unwrap()),
        ("drain", |rig| rig.drain(1_000, true, false)),
        ("forced_drain", |rig| rig.drain(1_000, true, true)),
        ("replaced", |rig| rig.lose(1_000)),
    ];
    for (name, act) in cases {
        let mut rig = Rig::new(&[4], 0);
        let mut spec = quick_service(1);
        if name == "replaced" {
            spec.disconnect.lost_after_ms = 200;
        }
        rig.roll_out("web", 1, spec);
        rig.add_node(4, Some(7));
        act(&mut rig);
        rig.pass(2_000);
        let former = &rig.state.service("web").unwrap().former[0];
        assert_eq!(former.stop_cause.map(StopCause::name), Some(name));
        assert_eq!(former.stop_cause, StopCause::from_name(name));
        let details = details(&rig);
        let explained = details.iter().filter_map(|detail| Some(detail.split_once("; ")?.1));
        assert_eq!(explained.collect::<Vec<_>>(), [format!("{name}: web.0 on worker-1000")]);
    }
}
