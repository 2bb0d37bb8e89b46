#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::{Kind, Run, ServiceError, ServiceRecord, Spec, VERSIONS_KEPT, VersionRecord};
use crate::resources::{Allocation, Demand, PortDemand};
use crate::rollout::{Order, Phase, UpdatePolicy};
use crate::time::UnixMs;

fn spec() -> Spec {
    Spec::new(Run::Exec(vec!["python".to_owned(), "-m".to_owned(), "http.server".to_owned()]))
}

fn version(spec: Spec) -> VersionRecord {
    VersionRecord::new(spec, UnixMs(1), "ada")
}

fn numbered(number: u32) -> VersionRecord {
    version(Spec { env: BTreeMap::from([("N".to_owned(), number.to_string())]), ..spec() })
}

fn service(wanted: u32) -> ServiceRecord {
    ServiceRecord::new(7, "web", wanted, version(spec())).unwrap()
}

fn grant() -> Allocation {
    Allocation { node: 1_000, ports: Vec::new(), devices: Vec::new(), share: None }
}

#[test]
fn an_invalid_spec_is_rejected_with_the_name_of_its_field() {
    let fixed = Demand {
        ports: vec![
            PortDemand { name: "a".to_owned(), port: 80 },
            PortDemand { name: "a".to_owned(), port: 81 },
        ],
        ..Demand::default()
    };
    for (spec, field) in [
        (Spec { run: Run::Exec(vec![]), ..spec() }, "run.exec"),
        (Spec { run: Run::Exec(vec!["a\0b".to_owned()]), ..spec() }, "run.exec"),
        (Spec { run: Run::Python("shop.mail".to_owned()), ..spec() }, "run.python"),
        (Spec { run: Run::Python("shop..mail:main".to_owned()), ..spec() }, "run.python"),
        (Spec { run: Run::Attached, user: Some("ada".to_owned()), ..spec() }, "user"),
        (Spec { run: Run::Attached, stop_signal: 2, ..spec() }, "stop_signal"),
        (Spec { env: BTreeMap::from([("A=B".to_owned(), String::new())]), ..spec() }, "env"),
        (
            Spec { update: UpdatePolicy { parallel: 0, ..UpdatePolicy::default() }, ..spec() },
            "update.parallel",
        ),
        (Spec { singleton: true, kind: Kind::PerNode, ..spec() }, "singleton"),
        (Spec { place: fixed, ..spec() }, "place.ports[1].name"),
    ] {
        let error = spec.check().unwrap_err();
        assert!(error.to_string().starts_with(&format!("{field}: ")), "{error}");
        let before = service(1);
        let mut after = before.clone();
        assert_eq!(after.update(version(spec)), Err(error));
        assert_eq!(after, before, "nothing has changed");
    }
}

#[test]
fn an_attached_service_is_placed_by_its_name() {
    let attached = |name: &str| {
        let mut spec = Spec::new(Run::Attached);
        spec.place.attached = name.to_owned();
        version(spec)
    };
    let mut service = ServiceRecord::new(7, "web", 1, attached("")).unwrap();
    assert_eq!(service.spec(1).unwrap().place.attached, "web");
    // The version is unchanged when the spec is declared again, whatever `place.attached` contains.
    assert_eq!(service.update(attached("web")), Ok(1));
    assert_eq!(service.update(attached("other")), Ok(1));
    assert_eq!(service.update(version(spec())), Ok(2));
    assert_eq!(service.spec(2).unwrap().place.attached, "");
}

#[test]
fn unknown_keys_and_kinds_are_rejected() {
    let read = |json: &str| serde_json::from_str::<Spec>(json);
    let spec =
        read(r#"{"run": {"python": "shop.mail:main"}, "place": {"selector": "gpu"}}"#).unwrap();
    assert_eq!(spec.place.selector.to_string(), "gpu");
    assert!(spec.check().is_ok());
    let error = read(r#"{"run": {"python": "a:b"}, "replica": 2}"#).unwrap_err().to_string();
    assert!(error.contains("unknown field `replica`"), "{error}");
    let error = read(r#"{"run": {"python": "a:b"}, "kind": "batch"}"#).unwrap_err().to_string();
    assert!(
        error.contains("unknown variant `batch`, expected one of `service`, `per_node`, `job`"),
        "{error}"
    );
    let error = read(r#"{"run": {"python": "a:b"}, "place": {"selector": "a=="}}"#)
        .unwrap_err()
        .to_string();
    assert!(error.contains("selector 'a==': character 3"), "{error}");
}

#[test]
fn start_first_becomes_stop_first_where_two_replicas_would_collide() {
    let ports = vec![PortDemand { name: "http".to_owned(), port: 80 }];
    let fixed = Spec { place: Demand { ports, ..Demand::default() }, ..spec() };
    assert_eq!(fixed.order(), (Order::StopFirst, Some("a fixed port can't be used twice")));
    let singleton = Spec { singleton: true, ..spec() };
    assert_eq!(singleton.order(), (Order::StopFirst, Some("a singleton never runs twice")));
    assert_eq!(spec().order(), (Order::StartFirst, None));
}

#[test]
fn fences_grow_and_slots_are_bounded() {
    let mut web = service(2);
    web.start(0, 1, 10, grant()).unwrap();
    let old = web.start(1, 1, 10, grant()).unwrap_err();
    assert_eq!(old, ServiceError::OldFence { fence: 10, highest: 10 });
    web.start(0, 1, 11, grant()).unwrap();
    assert_eq!(web.start(0, 1, 12, grant()), Err(ServiceError::SlotFull { slot: 0 }));
    assert_eq!(web.start(2, 1, 12, grant()), Err(ServiceError::NoSlot { slot: 2, wanted: 2 }));
    let unknown = web.start(1, 9, 12, grant()).unwrap_err();
    assert_eq!(unknown.to_string(), "there is no version 9; available versions: 1");
    web.stop(10).unwrap();
    assert_eq!(web.ended(10).unwrap().fence, 10);
    assert_eq!(web.ended(10), Err(ServiceError::NoReplica { fence: 10 }));
    assert_eq!(
        web.start(1, 1, 10, grant()).unwrap_err(),
        ServiceError::OldFence { fence: 10, highest: 11 }
    );
}

#[test]
fn a_singleton_has_one_replica_at_a_time() {
    let singleton = version(Spec { singleton: true, ..spec() });
    assert!(ServiceRecord::new(1, "db", 2, singleton.clone()).is_err());
    let mut db = ServiceRecord::new(1, "db", 1, singleton).unwrap();
    db.start(0, 1, 5, grant()).unwrap();
    db.stop(5).unwrap();
    assert_eq!(db.start(0, 1, 6, grant()), Err(ServiceError::SlotFull { slot: 0 }));
    db.ended(5).unwrap();
    db.start(0, 1, 6, grant()).unwrap();
}

#[test]
fn a_rollout_falls_back_to_the_last_fully_rolled_out_version() {
    let mut web = service(1);
    assert_eq!(web.update(version(spec())), Ok(1), "nothing new");
    assert_eq!(web.update(numbered(2)), Ok(2));
    assert_eq!(web.rollout.from, None, "the first version never ran everywhere");
    web.rollout.phase = Phase::Done;
    assert_eq!(web.update(numbered(3)), Ok(3));
    assert_eq!(web.update(numbered(4)), Ok(4));
    assert_eq!(web.rollout.from, Some(2));
    web.return_to(2).unwrap();
    assert_eq!((web.rollout.from, web.rollout.to), (None, 2));
    let unknown = web.return_to(9).unwrap_err();
    assert_eq!(unknown.to_string(), "there is no version 9; available versions: 1, 2, 3, 4");
}

#[test]
fn scaling_down_leaves_the_stops_to_the_planner() {
    let mut web = service(3);
    for slot in 0..3 {
        web.start(slot, 1, 10 + u64::from(slot), grant()).unwrap();
    }
    web.scale(1).unwrap();
    assert_eq!(web.replicas().filter(|(_, replica)| !replica.stopping).count(), 3);
    assert!(web.scale(100_001).is_err());
}

#[derive(Debug, Clone)]
enum Op {
    Update(u32),
    Done,
    Return(u64),
    Scale(u32),
    Start { slot: u32, version: u64, fence: u64 },
    Stop(u64),
    Ended(u64),
}

fn an_op() -> impl Strategy<Value = Op> {
    prop_oneof![
        (0..6_u32).prop_map(Op::Update),
        Just(Op::Done),
        (0..30_u64).prop_map(Op::Return),
        (0..5_u32).prop_map(Op::Scale),
        (0..5_u32, 0..30_u64, 0..99_u64).prop_map(|(slot, version, fence)| Op::Start {
            slot,
            version,
            fence
        }),
        (0..99_u64).prop_map(Op::Stop),
        (0..99_u64).prop_map(Op::Ended),
    ]
}

proptest! {
    #[test]
    fn invariants_hold_over_any_history(ops in vec(an_op(), 0..120)) {
        let mut web = service(3);
        for op in ops {
            let before = web.clone();
            let refused = match op {
                Op::Update(number) => web.update(numbered(number)).is_err(),
                Op::Done => {
                    web.rollout.phase = Phase::Done;
                    false
                }
                Op::Return(version) => web.return_to(version).is_err(),
                Op::Scale(wanted) => web.scale(wanted).is_err(),
                Op::Start { slot, version, fence } => {
                    let version = 1 + version % web.newest();
                    let fence = web.highest_fence.saturating_add(fence).saturating_sub(3);
                    web.start(slot, version, fence, grant()).is_err()
                }
                Op::Stop(fence) => web.stop(fence).is_err(),
                Op::Ended(fence) => web.ended(fence).is_err(),
            };
            prop_assert!(!refused || web == before);
            prop_assert!(web.highest_fence >= before.highest_fence);
            prop_assert_eq!(web.check_invariants(), Ok(()));
            prop_assert!(web.versions.len() <= VERSIONS_KEPT + 2 + 2 * web.slots.len());
            let json = serde_json::to_string(&web).unwrap();
            let parsed: ServiceRecord = serde_json::from_str(&json).unwrap();
            prop_assert_eq!(parsed, web.clone());
        }
    }
}
