//! Table tests of the rules for verdicts. The simulator checks how the facts are gathered.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

use serde_json::json;
use zlayer_core::job::RunState;
use zlayer_core::node::machine::{Machine, OtherMachine, Standing};
use zlayer_core::record::{Liveness, NodeRecord};
use zlayer_core::resources::{Demand, DeviceDemand, PortDemand};
use zlayer_core::rollout::{HoldReason, Phase};
use zlayer_core::service::Intent;
use zlayer_core::time::UnixMs;

use super::HealthState::{Degraded, Down, Failed, Ok, Stopped, Unknown, Updating};
use super::*;
use crate::placement::{Fleet, Node};

const FULL: Option<Disk> = Some(Disk { used_bytes: 100 << 30, free_bytes: 3 << 20 });

/// A service that wants three replicas, of which this many serve.
fn service(phase: Phase, serving: usize) -> ServiceFacts {
    ServiceFacts {
        intent: Intent::Run,
        phase,
        paused: false,
        abandoned: matches!(phase, Phase::RollingBack | Phase::RolledBack).then_some(2),
        waiting: None,
        parallel: 1,
        wanted: 3,
        serving,
        surplus: 0,
        unsure: 0,
        fresh: 0,
        broken: 0,
        pending: 0,
        never_fits: false,
        other_data_on: None,
        running: 3,
        failing: None,
        crashing: None,
        repairing: 0,
        repair_failure: None,
        cut_off: None,
        waits_for_network: false,
        overdue: None,
        moved_port: None,
        unheard: None,
        done_in_ms: None,
    }
}

fn node(id: u64, liveness: Liveness) -> NodeRecord {
    let record = json!({
        "id": id, "name": format!("w{id}"), "liveness": liveness, "reason": "connection_lost", "since_ms": 0,
        "enrolled_ms": 0, "draining": false, "labels": {}, "profile": {}, "token_jti": "", "certificates": [],
        "epoch": 0, "incarnation": 0, "ttl_ms": 0,
        "inventory": {
            "os": "linux", "arch": "x86_64", "cpu_millicores": 4_000, "memory_bytes": 1_000,
            "devices": [{"kind": "gpu", "id": "a"}, {"kind": "gpu", "id": "b"}], "ports": {"first": 1, "last": 9},
        },
    });
    serde_json::from_value(record).unwrap()
}

fn server(id: u64, contact: Contact) -> ServerFacts {
    let name = String::new();
    let disk = None;
    let is_clock_wrong = false;
    let is_log_full = false;
    ServerFacts {
        id,
        name,
        is_voter: true,
        contact,
        lag: 0,
        is_clock_wrong,
        is_log_full,
        disk,
        unreached_by: Vec::new(),
        backups: None,
    }
}

#[expect(clippy::unnecessary_wraps, reason = "the fields of a job are options")]
fn run(number: u64, state: RunState) -> Option<RunFacts> {
    let failed = u32::from(state == RunState::Failed);
    Some(RunFacts { number, state, count: 1, failed, unsure: 0, never_fits: false, hold_up: None })
}

const CONNECTED: NodeFacts =
    NodeFacts { connected: Some(true), disk: None, stall: None, replicas: 0 };

#[test]
fn service_health_follows_from_its_facts() {
    use Phase::{Done, RolledBack, Rolling, RollingBack};
    let held = Phase::Held(HoldReason::Policy);
    for (facts, health, alarm) in [
        (service(Done, 3), Ok, false),
        (ServiceFacts { wanted: 0, ..service(Done, 0) }, Ok, false),
        (service(Done, 2), Degraded, true),
        (service(Done, 0), Down, true),
        (ServiceFacts { surplus: 3, ..service(Done, 0) }, Degraded, true),
        // A first rollout and a scale-up, while replicas start and after they fail.
        (ServiceFacts { fresh: 3, ..service(Rolling, 0) }, Updating, false),
        (ServiceFacts { fresh: 2, broken: 1, ..service(Rolling, 0) }, Down, true),
        (ServiceFacts { fresh: 2, ..service(Done, 1) }, Updating, false),
        (ServiceFacts { fresh: 1, broken: 1, ..service(Done, 1) }, Degraded, true),
        // An update may stop up to `parallel` replicas, but never all.
        (service(Rolling, 3), Updating, false),
        (service(Rolling, 2), Updating, false),
        (service(RollingBack, 2), Updating, false),
        (service(Rolling, 1), Degraded, true),
        (ServiceFacts { parallel: 3, ..service(Rolling, 0) }, Down, true),
        (ServiceFacts { broken: 1, ..service(Rolling, 2) }, Degraded, true),
        (ServiceFacts { paused: true, ..service(Rolling, 2) }, Degraded, true),
        (service(held, 3), Failed, true),
        (ServiceFacts { fresh: 3, ..service(held, 0) }, Down, true),
        (service(RolledBack, 3), Failed, false),
        (service(RolledBack, 2), Degraded, true),
        (ServiceFacts { pending: 3, ..service(Rolling, 0) }, Down, true),
        (ServiceFacts { pending: 1, ..service(Rolling, 3) }, Degraded, true),
        (ServiceFacts { wanted: 0, pending: 1, ..service(Done, 0) }, Down, true),
        (ServiceFacts { unsure: 3, ..service(Done, 0) }, Unknown, true),
        (ServiceFacts { unsure: 1, ..service(RolledBack, 2) }, Unknown, true),
        (ServiceFacts { unsure: 1, broken: 1, ..service(Done, 1) }, Degraded, true),
        (ServiceFacts { intent: Intent::Stop, ..service(held, 0) }, Stopped, false),
    ] {
        let verdict = facts.verdict();
        assert_eq!((verdict.health, verdict.alarm), (health, alarm), "{facts:?}");
        assert_eq!(verdict.reason.is_empty(), health == Ok, "{facts:?}");
    }
}

#[test]
fn job_health_follows_from_its_runs() {
    use RunState::{Cancelled, Queued, Running, Succeeded};
    let failed = run(1, RunState::Failed);
    let once = JobFacts::default();
    let scheduled = JobFacts { is_scheduled: true, ..once };
    let too_large = run(1, Queued).map(|run| RunFacts { never_fits: true, ..run });
    let unheard = run(1, Running).map(|run| RunFacts { unsure: 1, ..run });
    for (facts, health, alarm) in [
        (scheduled, Ok, false),
        (JobFacts { current: failed, last: failed, ..once }, Failed, false),
        (JobFacts { current: failed, last: failed, ..scheduled }, Failed, true),
        (JobFacts { current: run(2, Running), last: failed, ..scheduled }, Failed, true),
        (JobFacts { current: run(2, Cancelled), last: failed, ..scheduled }, Failed, true),
        (JobFacts { current: run(2, Running), last: failed, ..once }, Ok, false),
        (JobFacts { current: run(2, Cancelled), last: run(1, Succeeded), ..scheduled }, Ok, false),
        (JobFacts { current: run(1, Cancelled), ..once }, Stopped, false),
        (JobFacts { lapse: Some("missed"), ..scheduled }, Degraded, true),
        (JobFacts { current: too_large, ..once }, Down, true),
        (JobFacts { current: too_large, is_temporary: true, ..once }, Down, false),
        (JobFacts { current: unheard, ..once }, Unknown, false),
        (JobFacts { last: failed, is_removing: true, ..scheduled }, Stopped, false),
    ] {
        let (verdict, _) = facts.verdict();
        assert_eq!((verdict.health, verdict.alarm), (health, alarm), "{facts:?}");
    }
}

#[test]
fn node_health_follows_from_its_facts() {
    let ready = node(1, Liveness::Ready);
    let draining = NodeRecord { draining: true, ..ready.clone() };
    let small = Some(Disk { used_bytes: 50 << 20, free_bytes: 10 << 20 });
    for (record, facts, health, alarm) in [
        (&ready, CONNECTED, Ok, false),
        (&ready, NodeFacts::default(), Unknown, true),
        (&ready, NodeFacts { connected: Some(false), ..CONNECTED }, Unknown, true),
        (&ready, NodeFacts { disk: FULL, ..CONNECTED }, Degraded, true),
        (&ready, NodeFacts { disk: small, ..CONNECTED }, Ok, false),
        (&draining, NodeFacts { replicas: 1, ..CONNECTED }, Updating, false),
        (&draining, CONNECTED, Stopped, false),
        (&node(1, Liveness::Suspect), CONNECTED, Degraded, true),
        (&node(1, Liveness::Unreachable), CONNECTED, Down, true),
        (&node(1, Liveness::Left), NodeFacts::default(), Stopped, false),
    ] {
        let verdict = facts.verdict(record);
        assert_eq!((verdict.health, verdict.alarm), (health, alarm), "{facts:?} {record:?}");
    }
}

#[test]
fn disputed_node_is_an_alarm_that_names_the_refused_machine() {
    let machine = Machine { id: 2, boot: 2, folder: 1, address: 2 };
    let refused = OtherMachine { machine, address: "::2".into(), standing: Standing::Disputed };
    let record = NodeRecord { other_machine: Some(refused.into()), ..node(1, Liveness::Ready) };
    let verdict = CONNECTED.verdict(&record);
    assert!(verdict.alarm && verdict.reason.contains("::2"), "{verdict:?}");
}

#[test]
fn server_health_and_failure_tolerance_follow_from_contact_and_faults() {
    let heard = || server(3, Contact::Heard(90));
    for (third, health, can_lose, reason) in [
        (heard(), Ok, 1, ""),
        (server(3, Contact::Never), Down, 0, "server 3 does not answer"),
        (server(3, Contact::Heard(2_500)), Down, 0, "server 3 does not answer"),
        (server(3, Contact::Refused("no".into())), Down, 0, "server 3 does not answer"),
        (ServerFacts { disk: FULL, ..heard() }, Degraded, 1, "the disk of server 3 is full"),
        (
            ServerFacts { unreached_by: vec![2], ..heard() },
            Degraded,
            1,
            "server 2 can't reach server 3",
        ),
        (ServerFacts { lag: 50_000, ..heard() }, Degraded, 1, "server 3 is behind"),
        (
            ServerFacts { is_clock_wrong: true, ..heard() },
            Degraded,
            1,
            "the clock of server 3 is wrong",
        ),
    ] {
        assert_eq!((third.verdict().health, third.can_lead()), (health, health != Down));
        let servers = [server(1, Contact::Heard(0)), server(2, Contact::Heard(9)), third];
        let cluster = Survey::new(&servers).finish(&ClusterFacts::default());
        assert_eq!((cluster.can_lose, cluster.verdict.reason.as_str()), (Some(can_lose), reason));
    }
    assert_eq!(server(1, Contact::NoLeader).verdict().health, Unknown);
}

#[test]
fn failing_backups_of_one_server_degrade_the_cluster_and_no_other_fault_hides_them() {
    let scheduled = |id, newest_ms, error: Option<&str>| {
        let report =
            BackupReport { newest_ms: Some(UnixMs(newest_ms)), error: error.map(Into::into) };
        ServerFacts { backups: Some(report), ..server(id, Contact::Heard(0)) }
    };
    let judge = |servers: &[ServerFacts]| Survey::new(servers).finish(&ClusterFacts::default());
    assert_eq!(judge(&[server(1, Contact::Heard(0))]).backups, None);
    assert_eq!(judge(&[scheduled(1, 5, None)]).verdict.health, Ok);

    let failing = scheduled(3, 7, Some("no space"));
    let cluster = judge(&[scheduled(1, 5, None), scheduled(2, 9, None), failing.clone()]);
    assert_eq!(cluster.verdict.health, Degraded);
    assert_eq!(cluster.alarms, ["the backups of server 3 fail"]);
    let summary =
        BackupSummary { newest_ms: Some(UnixMs(9)), newest_on: Some(2), failing: vec![3] };
    assert_eq!(cluster.backups, Some(summary));
    assert_eq!(
        ServerFacts { is_clock_wrong: true, ..failing }.verdict().reason,
        "its clock is wrong; its backups fail: no space"
    );
}

#[test]
fn only_alarms_affect_cluster_health_and_unknown_parts_make_it_unknown() {
    let failed = run(1, RunState::Failed);
    let one_off = JobFacts { is_temporary: true, current: failed, ..JobFacts::default() };
    let health = |last: &ServiceFacts| {
        let mut survey = Survey::new(&[]);
        survey.job("run-1", &one_off);
        survey.service("web", &service(Phase::RolledBack, 3));
        survey.service("db", last);
        survey.finish(&ClusterFacts::default())
    };
    let well = health(&service(Phase::Done, 3));
    assert_eq!((well.verdict, well.findings.len()), (Verdict::ok(), 1));
    let unsure = ServiceFacts { unsure: 1, ..service(Phase::Done, 2) };
    assert_eq!(health(&unsure).verdict.health, Unknown);
    let down = health(&service(Phase::Done, 0));
    assert_eq!(down.verdict, Verdict::alarm(Degraded, "service db is down (0 of 3 ready)"));
    assert_eq!(down.findings[0].name, "db");
    assert_eq!(ClusterFacts::default().without_leader().verdict.health, Down);
}

#[test]
fn a_large_cluster_lists_the_worst_and_counts_the_rest() {
    let mut survey = Survey::new(&[]);
    let suspect = node(1, Liveness::Suspect);
    let lost = node(2, Liveness::Unreachable);
    (0..10_000).for_each(|_| survey.node(&suspect, &CONNECTED));
    survey.node(&lost, &CONNECTED);
    (0..3_000).for_each(|index| survey.service(&format!("s{index}"), &service(Phase::Done, 1)));
    survey.service("worst", &service(Phase::Done, 0));
    let health = survey.finish(&ClusterFacts::default());
    assert_eq!(health.findings.len(), 10);
    assert_eq!([&health.findings[0].name, &health.findings[1].name], ["w2", "worst"]);
    assert_eq!(health.omitted.values().collect::<Vec<_>>(), [&9_996, &2_996]);
    assert_eq!(health.alarms[..2], ["10000 Suspect", "1 Unreachable"]);
    assert_eq!(
        health.alarms.last().unwrap(),
        "2996 more in `zlayerd service ls --project default`"
    );
    assert_eq!(health.verdict.advice[0].verb, zlayer_core::advice::AdviceVerb::ServiceLs);
}

#[test]
fn could_ever_hold_agrees_with_placement_on_empty_nodes() {
    let gpu = |thousandths| vec![DeviceDemand { kind: "gpu".into(), thousandths }];
    let port = |port| vec![PortDemand { name: "a".into(), port }];
    let base = Demand::default;
    for demand in [
        Demand { cpu_millicores: 1_500, ..base() },
        Demand { memory_bytes: 1_001, ..base() },
        Demand { devices: gpu(300), ..base() },
        Demand { devices: gpu(2_000), ..base() },
        Demand { devices: gpu(3_000), ..base() },
        Demand { ports: port(80), ..base() },
        Demand { ports: port(0), ..base() },
        Demand { max_per_node: 2, ..base() },
        Demand { max_per_zone: 5, ..base() },
        Demand { os: "darwin".into(), ..base() },
    ] {
        let mut fleet = Fleet::default();
        (1..=3)
            .for_each(|id| fleet.set_node(&Node::from_record(&node(id, Liveness::Ready), false)));
        let placed = fleet.place(1, &demand, 100, &std::collections::BTreeMap::new()).len() as u32;
        assert!(fleet.could_ever_hold(&demand, placed), "{placed} of {demand:?}");
        assert!(!fleet.could_ever_hold(&demand, placed + 1), "{placed} of {demand:?}");
    }
}
