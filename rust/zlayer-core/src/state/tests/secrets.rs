//! Secrets: which value a version gets, how long a value is kept, and what is refused.

use super::Log;
use crate::command::{Command, Outcome, Refusal};
use crate::record::Value;
use crate::record::secret::SealedSecret;
use crate::resources::Allocation;
use crate::service::{NewReplica, ReplicaFile, Run, ServiceStep, ServiceVerb, Spec};

fn id(number: u8) -> String {
    format!("{number:032x}")
}

fn put(number: u8, is_text: bool) -> Command {
    let value = SealedSecret {
        id: id(number),
        key_id: id(0),
        is_text,
        for_job: false,
        sealed: Value(vec![number]),
    };
    Command::PutSecret { name: "db".into(), value }
}

fn written(version: u64, changed: bool, restarted: &[&str]) -> Outcome {
    let restarted = restarted.iter().map(ToString::to_string).collect();
    Outcome::SecretWritten { version, changed, restarted, outdated: Vec::new() }
}

fn change(log: &Log, verb: Option<ServiceVerb>, step: ServiceStep) -> Command {
    let if_revision = log.state.service("web").map_or(0, |known| known.revision);
    Command::ChangeService { name: "web".into(), if_revision, verb, step: Box::new(step) }
}

fn declare(log: &Log, start: Vec<NewReplica>) -> Command {
    let mut spec = Spec::new(Run::Exec(vec!["true".into()]));
    spec.env_from_secret.insert("PASSWORD".into(), "db".into());
    let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
    change(log, Some(verb), ServiceStep { start, ..ServiceStep::default() })
}

/// Value 1 of the secret, and a service that uses it with the replica 1 on node 1000.
fn running() -> Log {
    let mut log = Log::at_level(4);
    log.token(1, 100);
    log.enrol(1, 1);
    assert_eq!(log.apply(put(1, true)), written(1, true, &[]));
    let grant = Allocation { node: 1_000, ports: Vec::new(), devices: Vec::new(), share: None };
    let command = declare(&log, vec![NewReplica { slot: 0, version: 1, grant }]);
    assert!(matches!(log.apply(command), Outcome::Written { .. }));
    log
}

fn kept(log: &Log) -> Vec<String> {
    log.state.secret("db").unwrap().values().map(|value| value.id.clone()).collect()
}

#[test]
fn an_old_value_is_kept_while_a_replica_uses_it_and_a_later_rollback_gets_the_new_one() {
    let mut log = running();
    assert_eq!(log.apply(put(1, true)), written(1, false, &[]));
    assert_eq!(log.apply(put(2, true)), written(2, true, &["web"]));
    assert_eq!(log.apply(put(3, true)), written(3, true, &["web"]));
    assert_eq!(kept(&log), [id(3), id(1)], "no replica ever had the second");
    assert_eq!(log.state.assigned_version(1_000, 1).unwrap().1.secrets["db"], id(1));
    assert!(log.state.assigned_version(1_001, 1).is_none());

    log.apply(change(&log, None, ServiceStep { forget: vec![1], ..ServiceStep::default() }));
    assert_eq!(kept(&log), [id(3)]);
    log.apply(change(&log, Some(ServiceVerb::RollBack { to: Some(1) }), ServiceStep::default()));
    assert_eq!(log.state.service("web").unwrap().versions[&1].secrets["db"], id(3));
}

#[test]
fn a_new_value_does_not_resume_a_paused_update() {
    let mut log = running();
    log.apply(put(2, true));
    log.apply(change(&log, Some(ServiceVerb::Pause), ServiceStep::default()));
    assert_eq!(log.apply(put(3, true)), written(3, true, &["web"]));
    assert!(log.state.service("web").unwrap().rollout.paused);
}

#[test]
fn changes_that_would_leave_a_service_without_its_secret_are_refused() {
    let refusal = |outcome| match outcome {
        Outcome::Refused { refusal } => refusal,
        other => panic!("{other:?}"),
    };
    let mut log = Log::at_level(4);
    let missing = refusal(log.apply(declare(&log, Vec::new())));
    assert!(missing.to_string().starts_with("env_from_secret.PASSWORD: there is no secret db"));

    let mut log = running();
    let remove = || Command::RemoveSecret { name: "db".into() };
    let in_use = Refusal::SecretInUse { name: "db".into(), services: "web".into() };
    assert_eq!(refusal(log.apply(remove())), in_use);
    assert!(refusal(log.apply(put(2, false))).to_string().contains("variable PASSWORD"));
    let step = ServiceStep { forget: vec![1], ..ServiceStep::default() };
    log.apply(change(&log, Some(ServiceVerb::Remove), step));
    assert_eq!(log.apply(remove()), Outcome::Done);
}

#[test]
fn in_static_mode_a_new_value_is_copied_with_the_versions_that_it_created() {
    let mut leader = Log::at_level(4);
    let mut other = Log::at_level(4);
    let mut decide = |make: &dyn Fn(&Log) -> Command| {
        let command = Box::new(make(&leader));
        leader.apply(Command::ByLeader { leader: 1, is_backed: true, command });
        let items = leader.state.desired_state_missing_from(other.state.lineages()).collect();
        other.apply(Command::Adopt { items });
    };
    decide(&|_| put(1, true));
    decide(&|log| declare(log, Vec::new()));
    decide(&|_| put(2, true));
    assert_eq!(other.state.secret("db").unwrap().value.id, id(2));
    assert_eq!(other.state.service("web").unwrap().versions[&2].secrets["db"], id(2));
}

#[test]
fn a_worker_gets_the_certificates_of_the_next_version_and_none_of_its_other_secrets() {
    for is_certificate in [false, true] {
        let mut log = Log::at_level(6);
        log.token(1, 100);
        log.enrol(1, 1);
        log.apply(put(1, true));
        let mut spec = Spec::new(Run::Exec(vec!["true".into()]));
        spec.files.insert("tls.pem".into(), ReplicaFile::Secret("db".into()));
        spec.certificates.extend(is_certificate.then(|| ("tls.pem".into(), "tls.pem".into())));
        let grant = Allocation { node: 1_000, ports: Vec::new(), devices: Vec::new(), share: None };
        let start = vec![NewReplica { slot: 0, version: 1, grant }];
        let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
        log.apply(change(&log, Some(verb), ServiceStep { start, ..ServiceStep::default() }));
        assert_eq!(log.apply(put(2, true)), written(2, true, &["web"]));
        let next = log.state.successor_with_secret(1_000, 1, "db");
        assert_eq!(
            next.map(|version| version.secrets["db"].clone()),
            is_certificate.then(|| id(2))
        );
        assert!(log.state.successor_with_secret(1_000, 1, "other").is_none());
    }
}

#[test]
fn several_secrets_change_together_or_not_at_all_and_make_one_version() {
    let put_both = |number: u8, is_text: bool| {
        let value = |is_text| {
            let sealed = Value(vec![number]);
            SealedSecret { id: id(number), key_id: id(0), is_text, for_job: false, sealed }
        };
        let values = [("cert".into(), value(true)), ("key".into(), value(is_text))].into();
        Command::PutSecrets { values }
    };
    let mut log = Log::at_level(6);
    log.apply(put_both(1, true));
    let mut spec = Spec::new(Run::Exec(vec!["true".into()]));
    spec.env_from_secret = [("CERT".into(), "cert".into()), ("KEY".into(), "key".into())].into();
    let verb = ServiceVerb::Apply { replicas: None, spec: Box::new(spec) };
    let command = change(&log, Some(verb), ServiceStep::default());
    log.apply(command);
    let refused = log.apply(put_both(2, false));
    assert!(format!("{refused:?}").contains("values.key"), "{refused:?}");
    assert!(log.state.secrets().all(|secret| secret.version == 1));
    let written = Outcome::SecretsWritten {
        versions: [("cert".into(), 2), ("key".into(), 2)].into(),
        changed: vec!["cert".into(), "key".into()],
        restarted: vec!["web".into()],
        outdated: Vec::new(),
    };
    assert_eq!(log.apply(put_both(2, true)), written);
    let web = log.state.service("web").unwrap();
    assert_eq!(web.newest(), 2);
    assert!(web.versions[&2].secrets.values().eq([&id(2), &id(2)]));
}
