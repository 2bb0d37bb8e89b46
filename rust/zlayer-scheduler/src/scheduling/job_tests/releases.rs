//! Tests of applications: releases, their failures, rollbacks and removal.

use std::collections::BTreeSet;

use zlayer_core::access::api_token::{ApiScope, ApiSecret};
use zlayer_core::application::{
    ApplicationRecord, Failure, PARTS_MAX, RELEASES_KEPT, ReleaseState,
};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::{JobSpec, JobVerb, TaskEnd};
use zlayer_core::project::ProjectRecord;
use zlayer_core::record::Value;
use zlayer_core::record::secret::SealedSecret;
use zlayer_core::rollout::OnFailure;
use zlayer_core::service::{Artifact, Run, ServiceVerb, Spec, VersionNote, Volume};
use zlayer_core::time::{MonoMs, UnixMs};

use super::rig::{Rig, array, job};
use crate::scheduling::{ApplicationRequest, ApplicationVerb, Declaration, Undecided};
use crate::verdict::{HealthState, MemberFacts, ServiceFacts};

pub(super) const SHOP: &str = "shop";

fn tagged(mut spec: Spec, tag: &str, needs: &[&str]) -> Spec {
    spec.env.insert("TAG".into(), tag.into());
    spec.needs = needs.iter().map(|name| (*name).to_owned()).collect();
    spec
}

/// Declare a service. With the tag `broken`, its replicas end at once.
pub(super) fn service(tag: &str) -> Spec {
    let mut spec = Spec::new(Run::Exec(vec!["serve".into()]));
    spec.update.healthy_for_ms = 100;
    tagged(spec, tag, &[])
}

pub(super) fn cluster() -> Rig {
    let mut rig = Rig::new(&[], 200);
    rig.add_node(8, Some(6));
    rig.tick();
    rig
}

pub(super) fn request_app(rig: &mut Rig, name: &str, verb: ApplicationVerb) -> Result<(), String> {
    rig.commit_proposed();
    let name = name.to_owned();
    let actor = rig.caller.0.to_owned();
    let user = rig
        .state
        .api_tokens()
        .find(|token| token.name == actor)
        .and_then(|token| token.user.clone());
    let request = ApplicationRequest {
        name,
        verb,
        actor,
        user,
        is_admin: false,
        force: false,
        dry_run: false,
        submission: None,
    };
    let now = rig.follow();
    match rig.planner.decide_application(&rig.state, &request, now) {
        Ok(decision) => assert!(matches!(rig.commit(decision.command), Outcome::Written { .. })),
        Err(Undecided::Refused(refusal)) => return Err(refusal.to_string()),
        Err(Undecided::Busy) => panic!("busy"),
    }
    Ok(())
}

pub(super) fn release_verb(parts: &[(&str, Spec)], prune: bool) -> ApplicationVerb {
    let declare = |(name, spec): &(&str, Spec)| Declaration {
        name: (*name).to_owned(),
        replicas: None,
        spec: Box::new(spec.clone()),
    };
    let declarations = parts.iter().map(declare).collect();
    ApplicationVerb::Release { declarations, note: VersionNote::default(), prune }
}

pub(super) fn begin(rig: &mut Rig, parts: &[(&str, Spec)]) {
    request_app(rig, SHOP, release_verb(parts, true)).unwrap();
}

pub(super) fn release(rig: &mut Rig, parts: &[(&str, Spec)]) {
    begin(rig, parts);
    rig.pass(3_000);
}

fn release_both(rig: &mut Rig, api: &str, worker: &str) {
    release(rig, &[("api", service(api)), ("worker", service(worker))]);
}

fn roll_back(rig: &mut Rig, to: Option<u64>) -> Result<(), String> {
    request_app(rig, SHOP, ApplicationVerb::RollBack { to }).map(|()| rig.pass(3_000))
}

fn shop(rig: &Rig) -> &ApplicationRecord {
    rig.state.application(SHOP).unwrap()
}

pub(super) fn state(rig: &Rig) -> &ReleaseState {
    &shop(rig).newest().unwrap().state
}

#[track_caller]
fn failure(app: &ApplicationRecord) -> &Failure {
    match &app.newest().unwrap().state {
        ReleaseState::Failed(failure) => failure,
        other => panic!("{other:?}"),
    }
}

/// Return the replicas of all services, such as `api=1 worker=1`.
pub(super) fn running(rig: &Rig) -> String {
    let services = rig.state.services_after("").filter(|service| service.job.is_none());
    let replicas = services.flat_map(|service| {
        let tag =
            |version| format!("{}={}", service.name, service.spec(version).unwrap().env["TAG"]);
        service.replicas().map(|(_, replica)| tag(replica.version)).collect::<BTreeSet<_>>()
    });
    replicas.collect::<Vec<_>>().join(" ")
}

fn health(rig: &Rig) -> HealthState {
    let facts = |name: &String| {
        let member = rig.state.member(shop(rig), name).map(|service| {
            (&**service, ServiceFacts::gather(&rig.planner, service, MonoMs(rig.now)).verdict())
        });
        MemberFacts::gather(shop(rig), name, member)
    };
    crate::verdict::judge_application(
        shop(rig),
        &shop(rig).members.keys().map(facts).collect::<Vec<_>>(),
    )
    .health
}

#[test]
fn failed_service_rolls_back_the_whole_release_through_an_election() {
    for election in 0..12 {
        let mut rig = cluster();
        release_both(&mut rig, "1", "1");
        assert_eq!((state(&rig), health(&rig)), (&ReleaseState::Succeeded, HealthState::Ok));
        let new = [("api", service("broken")), ("mail", service("2")), ("worker", service("2"))];
        begin(&mut rig, &new);
        (0..election).for_each(|_| rig.tick());
        rig.fail_over(election % 2 == 0);
        rig.pass(3_000);
        assert_eq!(running(&rig), "api=1 worker=1", "election {election}");
        assert!(rig.state.service("mail").is_none());
        let Failure { service, returned_to, stayed, .. } = failure(shop(&rig));
        assert_eq!((&**service, *returned_to, stayed.len()), ("api", Some(1), 0));
        assert_eq!(health(&rig), HealthState::Failed);
        assert_eq!(rig.state.check_contents(), Ok(()));
    }
}

#[test]
fn service_rolled_back_because_another_failed_is_healthy() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    release_both(&mut rig, "broken", "2");
    let health_of = |name| {
        let service = rig.state.service(name).unwrap();
        let mut facts = ServiceFacts::gather(&rig.planner, service, MonoMs(rig.now));
        let alone = facts.verdict().health;
        facts.excuse_application_rollback(&rig.state, service);
        (alone, facts.verdict().health)
    };
    assert_eq!(health_of("api"), (HealthState::Failed, HealthState::Failed));
    assert_eq!(health_of("worker"), (HealthState::Failed, HealthState::Ok));
}

#[test]
fn a_failed_first_release_stays_and_the_next_one_is_not_blocked() {
    let mut rig = cluster();
    release_both(&mut rig, "broken", "1");
    assert_eq!(failure(shop(&rig)).returned_to, None);
    assert!(running(&rig).contains("worker=1") && rig.state.service("api").is_some());
    assert!(roll_back(&mut rig, None).unwrap_err().contains("no release of shop has succeeded"));
    release_both(&mut rig, "2", "1");
    assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, "api=2 worker=1"));
}

#[test]
fn only_a_success_prunes_and_a_rollback_brings_back_what_was_pruned() {
    let mut rig = cluster();
    let artifact = Artifact { sha256: "a".repeat(64), size: 1, name: "a.tar".into(), url: None };
    let old = Spec { artifact: Some(artifact), ..service("1") };
    release(&mut rig, &[("api", service("1")), ("old", old)]);
    release(&mut rig, &[("api", service("broken"))]);
    assert_eq!(running(&rig), "api=1 old=1");
    release(&mut rig, &[("api", service("3")), ("new", service("3"))]);
    assert_eq!(running(&rig), "api=3 new=3");
    assert_eq!(shop(&rig).stored_artifacts().map(|(name, _)| name).collect::<Vec<_>>(), ["old"]);
    roll_back(&mut rig, None).unwrap();
    assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, "api=1 old=1"));
}

#[test]
fn rollbacks_go_back_past_releases_that_changed_nothing_and_never_forward() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    release_both(&mut rig, "2", "1");
    release_both(&mut rig, "3", "1");
    roll_back(&mut rig, None).unwrap();
    roll_back(&mut rig, None).unwrap();
    assert_eq!(running(&rig), "api=1 worker=1");
    assert!(roll_back(&mut rig, None).unwrap_err().contains("no earlier release that differs"));
    assert!(roll_back(&mut rig, Some(1)).unwrap_err().contains("as in release 1 already"));
    // By now, both the service's versions and the retained releases are all newer than release 1.
    for _ in 0..=RELEASES_KEPT {
        begin(&mut rig, &[("api", service("4")), ("worker", service("1"))]);
        rig.pass(600);
        rig.request("api", ServiceVerb::Restart).unwrap();
        rig.pass(600);
    }
    assert_eq!(shop(&rig).releases.len(), RELEASES_KEPT);
    roll_back(&mut rig, None).unwrap();
    assert_eq!(running(&rig), "api=1 worker=1");
}

#[test]
fn rollback_after_a_failed_release_does_not_skip_the_good_release() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    release_both(&mut rig, "2", "2");
    release_both(&mut rig, "broken", "3");
    assert!(roll_back(&mut rig, None).unwrap_err().contains("has returned to release 2 already"));
    assert!(roll_back(&mut rig, Some(3)).unwrap_err().ends_with("`--to` takes 2, 1"));
    roll_back(&mut rig, Some(2)).unwrap();
    assert_eq!((&*running(&rig), health(&rig)), ("api=2 worker=2", HealthState::Ok));
}

#[test]
fn a_release_that_supersedes_another_returns_to_what_was_before_both() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    begin(&mut rig, &[("mail", service("2")), ("worker", service("2")), ("api", service("1"))]);
    rig.tick();
    release(&mut rig, &[("api", service("broken")), ("worker", service("2"))]);
    assert_eq!(shop(&rig).release(2).unwrap().state, ReleaseState::Superseded);
    assert_eq!(running(&rig), "api=1 worker=1");
}

#[test]
fn failed_migration_fails_the_release_and_rollbacks_run_no_jobs() {
    let mut rig = cluster();
    let hourly = serde_json::from_str(r#"{"cron": "@hourly"}"#).unwrap();
    let parts = |tag| {
        let report = job(1, JobSpec { schedule: Some(Clone::clone(&hourly)), ..array(1) });
        [
            ("migrate", tagged(job(1, array(1)), tag, &[])),
            ("api", tagged(service(tag), tag, &["migrate"])),
            ("worker", service(tag)),
            ("report", tagged(report, tag, &[])),
        ]
    };
    let report = |rig: &Rig| {
        let job = rig.state.service("report").unwrap();
        job.spec(job.declared()).unwrap().env["TAG"].clone()
    };
    release(&mut rig, &parts("1"));
    rig.program = Box::new(|_| (200, TaskEnd::Exit(1)));
    release(&mut rig, &parts("2"));
    assert_eq!(failure(shop(&rig)).why, "api was not started: run 2 of migrate failed");
    assert_eq!((&*running(&rig), &*report(&rig)), ("api=1 worker=1", "1"));
    // The version that waited is withdrawn, so it does not start by itself.
    rig.program = Box::new(|_| (200, TaskEnd::Succeeded));
    rig.request_job("migrate", JobVerb::Retry { run: None }).unwrap();
    rig.pass(2_000);
    assert_eq!(running(&rig), "api=1 worker=1");
    release(&mut rig, &parts("2"));
    assert_eq!((&*running(&rig), &*report(&rig)), ("api=2 worker=2", "2"));
    let starts = rig.starts.len();
    roll_back(&mut rig, None).unwrap();
    assert_eq!((&*running(&rig), &*report(&rig)), ("api=1 worker=1", "1"));
    assert_eq!((rig.starts.len(), rig.job("migrate").last_run), (starts, 2));
}

#[test]
fn reapplying_the_same_files_retries_a_failed_migration() {
    let mut rig = cluster();
    let parts = [("migrate", job(1, array(1))), ("api", tagged(service("1"), "1", &["migrate"]))];
    rig.program = Box::new(|_| (200, TaskEnd::Exit(1)));
    release(&mut rig, &parts);
    assert_eq!((&*failure(shop(&rig)).service, &*running(&rig)), ("api", ""));
    rig.program = Box::new(|_| (200, TaskEnd::Succeeded));
    release(&mut rig, &parts);
    assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Succeeded, "api=1"));
}

#[test]
fn rollback_uses_the_newest_secret() {
    let put = |rig: &mut Rig, number: u8| {
        let id = format!("{number:032x}");
        let key_id = "0".repeat(32);
        let sealed = Value(vec![number]);
        let value = SealedSecret { id, key_id, is_text: true, for_job: false, sealed };
        rig.commit(Command::PutSecret { name: "db".into(), value });
    };
    let worker = |tag, healthy_for_ms| {
        let mut spec = service(tag);
        spec.env_from_secret.insert("PASSWORD".into(), "db".into());
        spec.update.healthy_for_ms = healthy_for_ms;
        spec
    };
    let value = |rig: &Rig| {
        let worker = rig.state.service("worker").unwrap();
        let values =
            worker.replicas().map(|(_, replica)| &worker.versions[&replica.version].secrets["db"]);
        values.map(|id| id.trim_start_matches('0')).collect::<String>()
    };
    let mut rig = cluster();
    put(&mut rig, 1);
    release(&mut rig, &[("api", service("1")), ("worker", worker("1", 100))]);
    // The old replica still runs when the release fails.
    begin(&mut rig, &[("api", service("broken")), ("worker", worker("2", 60_000))]);
    put(&mut rig, 2);
    rig.pass(3_000);
    assert_eq!((&*running(&rig), &*value(&rig)), ("api=1 worker=1", "2"));
    release(&mut rig, &[("api", service("3")), ("worker", worker("3", 100))]);
    put(&mut rig, 3);
    rig.pass(1_000);
    roll_back(&mut rig, None).unwrap();
    assert_eq!((&*running(&rig), &*value(&rig)), ("api=1 worker=1", "3"));
}

#[test]
fn manual_changes_survive_a_failed_release() {
    let mut rig = cluster();
    rig.apply("db", service("0"));
    release_both(&mut rig, "1", "1");
    rig.apply("worker", service("fix"));
    rig.request("worker", ServiceVerb::Scale { replicas: 2 }).unwrap();
    rig.pass(2_000);
    begin(&mut rig, &[("api", service("broken")), ("worker", service("2")), ("db", service("2"))]);
    let late = ServiceVerb::Apply { replicas: None, spec: Box::new(service("late")) };
    for verb in [late, ServiceVerb::Remove] {
        assert!(
            rig.request("worker", verb).unwrap_err().contains("release 2 of application shop is")
        );
    }
    rig.pass(3_000);
    assert_eq!(running(&rig), "api=1 db=0 worker=fix");
    assert_eq!(rig.state.service("worker").unwrap().wanted, 2);
}

#[test]
fn manual_rollback_of_a_service_rolls_back_its_release() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    let mut slow = service("2");
    slow.update.healthy_for_ms = 60_000;
    release(&mut rig, &[("api", slow), ("worker", service("2"))]);
    assert_eq!(health(&rig), HealthState::Updating);
    rig.request("api", ServiceVerb::RollBack { to: None }).unwrap();
    rig.pass(2_000);
    assert_eq!(running(&rig), "api=1 worker=1");
}

#[test]
fn service_with_on_failure_hold_is_not_rolled_back_and_is_reported() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    let mut held = service("broken");
    held.update.on_failure = OnFailure::Hold;
    release(&mut rig, &[("api", held), ("worker", service("2"))]);
    assert!(
        failure(shop(&rig))
            .reason()
            .ends_with("api did not return: update.on_failure: it is `hold`")
    );
    assert!(running(&rig).ends_with("worker=1"));
    roll_back(&mut rig, None).unwrap();
    assert_eq!((&*running(&rig), health(&rig)), ("api=1 worker=1", HealthState::Ok));
}

#[test]
fn stopped_or_removed_member_degrades_the_app_and_a_reused_name_is_no_member() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    for verb in [ServiceVerb::Stop, ServiceVerb::Remove] {
        rig.request("worker", verb).unwrap();
        rig.pass(1_000);
        assert_eq!(health(&rig), HealthState::Degraded);
    }
    rig.apply("worker", service("other"));
    request_app(&mut rig, SHOP, ApplicationVerb::Remove).unwrap();
    rig.pass(1_000);
    assert_eq!(running(&rig), "worker=other");
    assert_eq!(
        request_app(&mut rig, SHOP, ApplicationVerb::Remove).unwrap_err(),
        "there is no application shop"
    );
}

#[test]
fn bad_input_changes_nothing() {
    let mut rig = cluster();
    release(&mut rig, &[("db", service("1")), ("api", tagged(service("1"), "1", &["db"]))]);
    let mut secret = service("2");
    for (variable, name) in [("KEY", "none"), ("SAME", "none"), ("TOKEN", "ci"), ("USER", "a")] {
        secret.env_from_secret.insert(variable.into(), name.into());
    }
    let new = |name| (name, service("2"));
    let needy = ("api", tagged(service("2"), "2", &["db"]));
    let names: Vec<String> = (0..=PARTS_MAX).map(|number| format!("s{number}")).collect();
    let cases = [
        ("blog", vec![new("blog"), new("api")], "api belongs to application shop"),
        (
            SHOP,
            vec![new("db"), ("api", secret.clone())],
            "api: env_from_secret.KEY: there is no secret",
        ),
        (SHOP, vec![("api", secret), new("db")], "first; also missing: a, ci"),
        (SHOP, vec![needy], "db would be removed, but api needs it"),
        (SHOP, vec![new("db"), new("db")], "db is declared twice"),
        (SHOP, vec![], "1 to 100 services and jobs"),
        (SHOP, names.iter().map(|name| (&**name, service("2"))).collect(), "got 101"),
        (SHOP, vec![new("red..db")], "name: 1 to 63"),
        ("a b", vec![new("x")], "name: 1 to 63"),
    ];
    for (app, parts, expected) in cases {
        rig.commit_proposed();
        let hash = rig.state.hash();
        let refusal = request_app(&mut rig, app, release_verb(&parts, true)).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
        assert_eq!(rig.state.hash(), hash);
    }
}

#[test]
fn project_settings_block_old_releases_and_applications_block_project_removal() {
    let mut rig = cluster();
    let put = |rig: &mut Rig, user: &str| {
        let project = ProjectRecord { user: Some(user.into()), ..ProjectRecord::new("red") };
        rig.commit(Command::PutProject { project: Box::new(project), if_revision: None });
    };
    put(&mut rig, "old");
    for tag in ["1", "2"] {
        request_app(&mut rig, "red..shop", release_verb(&[("api", service(tag))], false)).unwrap();
        rig.pass(1_000);
    }
    put(&mut rig, "new");
    let refusal =
        request_app(&mut rig, "red..shop", ApplicationVerb::RollBack { to: None }).unwrap_err();
    assert!(refusal.contains("the settings of red have changed"), "{refusal}");
    assert_eq!(running(&rig), "red..api=2");
    rig.request("red..api", ServiceVerb::Remove).unwrap();
    rig.pass(1_000);
    let Outcome::Refused { refusal } = rig.commit(Command::RemoveProject { name: "red".into() })
    else {
        panic!("removed with its application");
    };
    assert!(refusal.to_string().contains("applications (shop)"));
}

#[test]
fn no_member_rolls_back_to_what_ran_as_another_account() {
    let mut rig = cluster();
    let project = Box::new(ProjectRecord::new("red"));
    rig.commit(Command::PutProject { project, if_revision: None });
    for (name, part) in [("ada", "old"), ("bob", "new")] {
        rig.commit(Command::CreateApiToken {
            name: name.into(),
            scope: ApiScope::Operate,
            grants: Vec::new(),
            project: Some("red".into()),
            user: Some(format!("u-{name}")),
            secret: ApiSecret { hash: format!("{:064x}", rig.entries), expires_ms: None },
        });
        rig.caller = (name, false);
        request_app(&mut rig, "red..shop", release_verb(&[(part, service("1"))], true)).unwrap();
        rig.pass(1_000);
    }
    let back = || ApplicationVerb::RollBack { to: None };
    let refusal = request_app(&mut rig, "red..shop", back()).unwrap_err();
    assert!(refusal.contains("old runs as the account u-ada"), "{refusal}");
    rig.caller = ("ada", false);
    request_app(&mut rig, "red..shop", back()).unwrap();
    rig.pass(1_000);
    assert_eq!(running(&rig), "red..old=1");
}

#[test]
fn no_rollback_takes_a_shared_volume_from_another_account() {
    let sharing = |user: &str| {
        let mut spec = Spec { user: Some(user.into()), ..service("1") };
        spec.volumes.insert("media".into(), Volume { shared: true, ..Volume::default() });
        spec
    };
    let mut rig = cluster();
    release(&mut rig, &[("api", sharing("ada"))]);
    release(&mut rig, &[("api", service("2"))]);
    rig.apply("gallery", sharing("bob"));
    rig.pass(1_000);
    let refusal = roll_back(&mut rig, None).unwrap_err();
    assert!(refusal.contains("api: volumes.media: gallery has it as the account bob"), "{refusal}");
    assert_eq!(running(&rig), "api=2 gallery=1");
}

#[test]
fn source_file_is_stored_on_the_service_and_not_on_its_versions() {
    let mut rig = cluster();
    let note = VersionNote { source: "1a/web.yaml".into(), ..VersionNote::default() };
    rig.apply("web", service("1"));
    rig.apply("web", Spec { note: Some(Box::new(note.clone())), ..service("1") });
    rig.apply("new", Spec { note: Some(Box::new(note)), ..service("1") });
    for name in ["web", "new"] {
        let record = rig.state.service(name).unwrap();
        assert_eq!(
            (&*record.source, record.newest(), &record.versions[&1].note),
            ("1a/web.yaml", 1, &None)
        );
    }
}

#[test]
fn a_restore_skips_the_numbers_that_lost_releases_may_have_had() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    rig.state = rig.state.clone().resumed(1, UnixMs(rig.now)).unwrap();
    rig.entries = rig.state.entry_index();
    rig.fail_over(false);
    rig.pass(3_000);
    release_both(&mut rig, "2", "1");
    release_both(&mut rig, "3", "1");
    let numbers: Vec<u64> = shop(&rig).releases.iter().map(|release| release.number).collect();
    assert_eq!(numbers, [1, 1_000_002, 1_000_003]);
}

#[test]
fn release_that_scales_up_from_zero_succeeds_only_if_its_replicas_are_healthy() {
    for (tag, succeeds) in [("1", true), ("broken", false)] {
        let mut rig = cluster();
        for replicas in [Some(0), Some(2)] {
            let declarations =
                vec![Declaration { name: "api".into(), replicas, spec: Box::new(service(tag)) }];
            let note = VersionNote::default();
            request_app(
                &mut rig,
                SHOP,
                ApplicationVerb::Release { declarations, note, prune: false },
            )
            .unwrap();
            rig.pass(3_000);
        }
        assert_eq!(state(&rig) == &ReleaseState::Succeeded, succeeds, "{:?}", state(&rig));
        assert_eq!(rig.state.service("api").unwrap().wanted, if succeeds { 2 } else { 0 });
    }
}

#[test]
fn stopping_a_service_does_not_make_its_release_succeed() {
    let mut rig = cluster();
    release_both(&mut rig, "1", "1");
    begin(&mut rig, &[("api", service("broken"))]);
    rig.request("api", ServiceVerb::Stop).unwrap();
    rig.pass(3_000);
    assert_eq!((state(&rig), &*running(&rig)), (&ReleaseState::Rolling, "worker=1"));
    rig.request("api", ServiceVerb::Start).unwrap();
    rig.pass(3_000);
    assert_eq!((failure(shop(&rig)).returned_to, &*running(&rig)), (Some(1), "api=1 worker=1"));
}
