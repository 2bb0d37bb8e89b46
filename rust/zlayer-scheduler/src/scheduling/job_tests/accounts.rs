//! Tests of project members whose tokens have their own accounts.

use zlayer_core::access::api_token::{ApiScope, ApiSecret};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::{JobSpec, JobVerb, RunState};
use zlayer_core::project::{Member, ProjectRecord};
use zlayer_core::schedule::Schedule;
use zlayer_core::service::{ServiceVerb, Spec, Volume};

use super::rig::{Rig, array, job};

const ADA: Member<'_> = Member { name: "ada", user: Some("u-ada") };
const BOB: Member<'_> = Member { name: "bob", user: Some("u-bob") };

fn create(rig: &mut Rig, name: &str, user: &str, project: Option<&str>) -> Outcome {
    let secret = ApiSecret { hash: format!("{:064x}", rig.entries), expires_ms: None };
    let name = name.into();
    let user = Some(user.into());
    let project = project.map(str::to_owned);
    let scope = ApiScope::Operate;
    let grants = Vec::new();
    rig.commit(Command::CreateApiToken { name, scope, grants, project, user, secret })
}

fn lab(task_ms: u64) -> Rig {
    let mut rig = Rig::new(&[], task_ms);
    rig.add_node(4, Some(6));
    let project = Box::new(ProjectRecord { user: Some("lab".into()), ..ProjectRecord::new("lab") });
    rig.commit(Command::PutProject { project, if_revision: None });
    for Member { name, user } in [ADA, BOB] {
        assert_eq!(create(&mut rig, name, user.unwrap(), Some("lab")), Outcome::Done);
    }
    rig.tick();
    rig
}

fn account(rig: &Rig, name: &str) -> (String, String) {
    let service = rig.state.service(name).unwrap();
    let spec = service.spec(service.newest()).unwrap();
    (spec.owner.clone(), spec.user.clone().unwrap())
}

fn apply(spec: Spec) -> ServiceVerb {
    ServiceVerb::Apply { replicas: None, spec: Box::new(spec) }
}

#[test]
fn each_version_runs_as_its_author_whatever_the_spec_claims() {
    let mut rig = lab(20);
    let claimed = Spec { owner: "ada".into(), ..job(1, array(1)) };
    for (caller, owner, user) in
        [("ada", "ada", "u-ada"), ("bob", "bob", "u-bob"), ("eve", "", "lab")]
    {
        rig.caller = (caller, false);
        rig.apply("lab..train", claimed.clone());
        assert_eq!(account(&rig, "lab..train"), (owner.into(), user.into()));
        rig.finish("lab..train", 1_000);
    }
    rig.caller = ("bob", false);
    let result = rig.request("lab..train", apply(Spec { user: Some("u-ada".into()), ..claimed }));
    assert_eq!(result.unwrap_err(), "user: the work of token bob runs as u-bob: leave it out");
}

#[test]
fn cluster_wide_token_cannot_have_an_account() {
    let refused = create(&mut lab(20), "ops", "root", None);
    assert!(matches!(refused, Outcome::Refused { .. }), "{refused:?}");
}

#[test]
fn only_its_owner_or_an_admin_starts_a_version_again_even_with_force() {
    let mut rig = lab(60_000);
    rig.apply("lab..train", job(1, array(1)));
    rig.request_job("lab..train", JobVerb::Cancel { run: None }).unwrap();
    rig.finish("lab..train", 1_000);
    rig.apply("lab..web", Spec { job: None, ..job(0, array(1)) });
    rig.pass(200);
    let verbs = || {
        let job_verbs = [JobVerb::Retry { run: Some(1) }, JobVerb::Trigger].map(ServiceVerb::Job);
        let service_verbs =
            [ServiceVerb::Restart, ServiceVerb::Start, ServiceVerb::ScaleBy { by: 1 }];
        let job_verbs = job_verbs.into_iter().map(|verb| ("lab..train", verb));
        job_verbs.chain(service_verbs.map(|verb| ("lab..web", verb)))
    };
    rig.caller = ("bob", true);
    for (name, verb) in verbs() {
        let error = rig.request(name, verb).unwrap_err();
        assert!(
            error.contains("runs as the account u-ada of token ada: only ada or an admin"),
            "{error}"
        );
    }
    rig.caller = ("admin", true);
    for (name, verb) in verbs() {
        rig.request(name, verb).unwrap();
        assert_eq!(account(&rig, name).1, "u-ada");
        rig.pass(200);
    }
}

#[test]
fn member_can_exec_only_into_lanes_of_its_own_runs() {
    let mut rig = lab(20);
    for caller in ["ada", "bob"] {
        rig.caller = (caller, false);
        rig.apply("lab..train", job(1, array(1)));
        rig.finish("lab..train", 1_000);
    }
    let train = rig.state.service("lab..train").unwrap();
    let [first, second] = [0, 1].map(|index| rig.starts[index].fence);
    assert_eq!(ADA.check_entry(train, first), Ok(Some(vec![first])));
    assert_eq!(BOB.check_entry(train, second), Ok(Some(vec![second])));
    let namesake = Member { user: Some("other"), ..ADA };
    for (member, fence) in [(BOB, first), (ADA, second), (namesake, first), (BOB, u64::MAX)] {
        assert!(member.check_entry(train, fence).is_err(), "{member:?} {fence}");
    }
}

#[test]
fn a_colleague_does_not_take_over_a_service_with_volumes() {
    let mut rig = lab(20);
    let volume: Volume = serde_json::from_str("{}").unwrap();
    let db = Spec { job: None, volumes: [("data".into(), volume)].into(), ..job(0, array(1)) };
    rig.apply("lab..db", db.clone());
    rig.pass(200);
    rig.caller = ("bob", true);
    for verb in [apply(db), ServiceVerb::Remove] {
        assert!(rig.request("lab..db", verb).unwrap_err().ends_with("because it has volumes"));
    }
}

#[test]
fn volume_keeps_its_owner_after_it_is_undeclared() {
    for shared in [false, true] {
        let mut rig = lab(20);
        let plain = Spec { job: None, ..job(0, array(1)) };
        let volumes = [("data".into(), Volume { shared, ..Volume::default() })].into();
        let db = Spec { volumes, ..plain.clone() };
        rig.apply("lab..db", db.clone());
        for verb in [apply(plain), ServiceVerb::Remove] {
            rig.pass(200);
            rig.caller = ("ada", false);
            rig.request("lab..db", verb).unwrap();
            rig.pass(12_000);
            rig.caller = ("bob", true);
            let error = rig.request("lab..db", apply(db.clone())).unwrap_err();
            assert!(error.contains("belongs to the account u-ada of token ada"), "{error}");
        }
        assert!(rig.state.service("lab..db").is_none());
        rig.caller = ("ada", false);
        rig.apply("lab..db", db);
    }
}

#[test]
fn old_worker_gets_no_job_that_runs_as_a_token_account() {
    let mut rig = lab(20);
    rig.lose(1_000);
    rig.add_node(4, Some(5));
    rig.apply("lab..train", job(1, array(1)));
    rig.pass(500);
    assert_eq!(rig.run("lab..train").state(), RunState::Queued);
}

#[test]
fn a_schedule_starts_nothing_as_the_account_of_a_revoked_token() {
    let mut rig = lab(20);
    let schedule = Some(Schedule::new("* * * * * *"));
    rig.apply("lab..nightly", job(1, JobSpec { schedule, ..array(1) }));
    rig.pass(1_500);
    rig.commit(Command::RevokeApiToken { name: "ada".into() });
    let runs = rig.job("lab..nightly").last_run;
    rig.pass(2_000);
    create(&mut rig, "ada", "other", Some("lab"));
    rig.pass(2_000);
    assert!(runs > 0 && rig.job("lab..nightly").last_run == runs);
    let events = rig.state.events_after(0, usize::MAX).events;
    assert!(events.last().unwrap().detail.ends_with("token ada, which was revoked"));
    rig.commit(Command::RevokeApiToken { name: "ada".into() });
    create(&mut rig, "ada", "u-ada", Some("lab"));
    rig.pass(2_000);
    assert!(rig.job("lab..nightly").last_run > runs);
}
