//! Tests of projects: which declarations they admit, and their isolation from each other.

use zlayer_core::command::{Command, Outcome};
use zlayer_core::job::{JobSpec, JobVerb};
use zlayer_core::project::ProjectRecord;
use zlayer_core::service::{Artifact, Image, Run, ServiceVerb, Spec};
use zlayer_core::state::EventsQuery;

use super::rig::{Rig, array, job};

fn put(rig: &mut Rig, project: ProjectRecord) {
    let command = Command::PutProject { project: Box::new(project), if_revision: None };
    assert_eq!(rig.commit(command), Outcome::Done);
}

fn red() -> ProjectRecord {
    ProjectRecord {
        user: Some("red".into()),
        max_priority: Some(3),
        allow_paths: vec!["/data/red/".into()],
        select: "pool=gpu".parse().unwrap(),
        ..ProjectRecord::new("red")
    }
}

fn cluster() -> Rig {
    let mut rig = Rig::new(&[], 20);
    put(&mut rig, red());
    put(&mut rig, ProjectRecord::new("red-2"));
    rig
}

fn plain() -> Spec {
    job(1, array(1))
}

fn refusal(rig: &mut Rig, name: &str, spec: Spec) -> String {
    rig.request(name, ServiceVerb::Apply { replicas: None, spec: Box::new(spec) }).unwrap_err()
}

#[test]
fn a_declaration_gets_the_account_and_nodes_of_its_project_once() {
    let mut rig = cluster();
    rig.apply("red..a", Spec { workdir: Some("/data/red".into()), ..plain() });
    let stored = rig.state.service("red..a").unwrap().spec(1).unwrap().clone();
    assert_eq!((&stored.user, &stored.place.selector), (&red().user, &red().select));
    rig.apply("red..a", stored);
    assert_eq!(rig.state.service("red..a").unwrap().newest(), 1);
}

#[test]
fn declarations_that_exceed_the_projects_settings_are_rejected() {
    let mut rig = cluster();
    let cases = [
        ("user", Spec { user: Some("root".into()), ..plain() }),
        ("workdir", Spec { workdir: Some("/data/red-2".into()), ..plain() }),
        ("workdir", Spec { workdir: Some("/data/red/../blue".into()), ..plain() }),
        ("allow", Spec { allow: vec!["kv:r:red".parse().unwrap()], ..plain() }),
        ("attached", Spec::new(Run::Attached)),
        ("job.priority", job(1, JobSpec { priority: 4, ..array(1) })),
    ];
    for (field, spec) in cases {
        let error = refusal(&mut rig, "red..a", spec);
        assert!(error.starts_with(field), "{error}");
    }
    assert_eq!(refusal(&mut rig, "green..a", plain()), "there is no project green");
    assert_eq!(rig.state.service_count(), 0);
}

#[test]
fn an_image_chooses_its_user_only_in_a_project_without_an_account() {
    let in_image = |user: &str, resolves_user| {
        let image = Image {
            reference: format!("app@sha256:{}", "a".repeat(64)),
            digests: std::collections::BTreeMap::new(),
            secret: None,
            keeps_entrypoint: true,
            resolves_user,
        };
        Spec { image: Some(image.into()), user: Some(user.into()), ..plain() }
    };
    let mut rig = cluster();
    for (name, user, is_of_image) in [("red-2..a", "101:101", true), ("red..a", "red", false)] {
        // What the client claims does not count.
        rig.apply(name, in_image(user, !is_of_image));
        let stored = rig.state.service(name).unwrap().spec(1).unwrap();
        assert_eq!(stored.user.as_deref(), Some(user));
        assert_eq!(stored.image.as_ref().unwrap().resolves_user, is_of_image);
    }
    assert!(refusal(&mut rig, "red..b", in_image("root", true)).starts_with("user"));
    let on_host = Spec { user: Some("root".into()), ..plain() };
    assert!(refusal(&mut rig, "red-2..b", on_host).starts_with("user"));
}

#[test]
fn artifact_is_usable_only_by_the_project_that_uploaded_it() {
    let mut rig = cluster();
    let sha256 = "a".repeat(64);
    rig.commit(Command::NoteUpload { project: "red".into(), sha256: sha256.clone() });
    rig.fail_over(true);
    let artifact = Some(Artifact { sha256, size: 1, name: "a.tar".into(), url: None });
    let spec = Spec { artifact, ..plain() };
    rig.apply("red..a", spec.clone());
    assert!(refusal(&mut rig, "red-2..a", spec).contains("has not uploaded"));
    assert_eq!(rig.state.check_contents(), Ok(()));
}

#[test]
fn a_version_from_before_stricter_settings_does_not_start_again() {
    let mut rig = cluster();
    rig.apply("red..a", plain());
    put(&mut rig, ProjectRecord { user: Some("other".into()), ..red() });
    assert!(
        rig.request_job("red..a", JobVerb::Trigger).unwrap_err().contains("apply its file again")
    );
    rig.request_job("red..a", JobVerb::Cancel { run: None }).unwrap();
    rig.apply("red..a", plain());
    rig.request_job("red..a", JobVerb::Trigger).unwrap();
}

#[test]
fn listings_and_events_do_not_mix_projects_with_similar_names() {
    let mut rig = cluster();
    for name in ["red", "red.a", "red..a", "red..b", "red-2..a", "z"] {
        rig.apply(name, plain());
    }
    let names = |project, after| -> Vec<_> {
        rig.state.services_in(project, after).map(|service| service.name.clone()).collect()
    };
    assert_eq!(names("default", ""), ["red", "red.a", "z"]);
    assert_eq!(names("red", ""), ["red..a", "red..b"]);
    assert_eq!(names("red", "red..a"), ["red..b"]);
    let newest = EventsQuery { before: Some(u64::MAX), limit: 2, ..EventsQuery::all() };
    let page = rig.state.events(&EventsQuery { project: Some("red".into()), ..newest });
    assert!(page.events.iter().map(|event| &event.service).eq(["red..a", "red..b"]));
}
