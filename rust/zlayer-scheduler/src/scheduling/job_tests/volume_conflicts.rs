//! Tests of the changes that are refused because a program would not get its own data.

use zlayer_core::service::{ServiceVerb, Spec, VersionNote, Volume};

use super::releases::{SHOP, cluster, release, release_verb, request_app};
use super::rig::Rig;
use super::volume_warnings::{database, release_warnings};
use crate::scheduling::ApplicationVerb;

/// Return the refusal of a declaration; empty if it is accepted.
fn apply_refusal(rig: &mut Rig, name: &str, spec: Spec, accepted: &[String]) -> String {
    rig.commit_proposed();
    rig.propose(name, ServiceVerb::Apply { replicas: None, spec: spec.into() }).unwrap();
    let after = &rig.proposed.last().unwrap().service;
    let checked = rig.state.check_volume_changes(after, accepted);
    checked.err().map_or_default(|refusal| refusal.to_string())
}

/// Return the refusal of a release that prunes; empty if it is accepted.
fn release_refusal(rig: &mut Rig, app: &str, parts: &[(&str, Spec)]) -> String {
    rig.commit_proposed();
    let before = rig.state.clone();
    request_app(rig, app, release_verb(parts, true)).unwrap();
    let checked = before.check_release_volume_changes(&rig.state, app, &[]);
    checked.err().map_or_default(|refusal| refusal.to_string())
}

fn from_file(source: &str, spec: Spec) -> Spec {
    let note = VersionNote { source: source.into(), ..VersionNote::default() };
    Spec { note: Some(Box::new(note)), ..spec }
}

#[test]
fn other_storage_takes_the_place_of_a_volume_only_with_consent() {
    let host = |path: &str| {
        let volume = Volume { host: Some(path.into()), ..Volume::default() };
        Spec { volumes: [("data".into(), volume)].into(), ..database(&[]) }
    };
    let changes = vec![
        (database(&["data"]), database(&["rows"]), Some("rows")),
        (database(&["data"]), database(&["_data"]), Some("data")),
        (database(&["data"]), host("/srv/db"), Some("data")),
        (host("/srv/db"), database(&["data"]), Some("data")),
        (host("/srv/db"), host("/mnt/db"), None),
        (database(&["data"]), database(&["data", "logs"]), None),
        (database(&["data"]), database(&[]), None),
    ];
    for (old, new, refused) in changes {
        let refusal = |accepted: &[String]| {
            let mut rig = cluster();
            rig.roll_out("db", 1, old.clone());
            apply_refusal(&mut rig, "db", new.clone(), accepted)
        };
        let text = refusal(&["other".to_owned()]);
        assert_eq!(text.split_once(" --accept-volume ").map(|(_, name)| name), refused, "{text}");
        assert_eq!(refusal(&[refused.unwrap_or("other").to_owned()]), "");
    }
}

#[test]
fn a_shared_volume_is_joined_unasked_only_from_the_same_folder() {
    for (source, is_refused) in [("1a/worker.yaml", false), ("2b/web.yaml", true), ("", true)] {
        let mut rig = cluster();
        rig.roll_out("blog", 1, from_file("1a/web.yaml", database(&["_data"])));
        let refusal = apply_refusal(&mut rig, "wiki", from_file(source, database(&["_data"])), &[]);
        assert_eq!(refusal.contains("is used by blog"), is_refused, "{source}: {refusal}");
    }
}

#[test]
fn a_release_is_refused_for_a_renamed_database() {
    let mut rig = cluster();
    release(&mut rig, &[("db", database(&["data"]))]);
    let refusal = release_refusal(&mut rig, SHOP, &[("postgres", database(&["data"]))]);
    assert!(
        refusal.starts_with("postgres: volumes.data: volume postgres.0.data would start empty")
    );
}

#[test]
fn an_unused_volume_returns_only_to_its_own_application() {
    for (app, is_refused) in [(SHOP, false), ("blog", true)] {
        let mut rig = cluster();
        release(&mut rig, &[("db", database(&["data"]))]);
        release(&mut rig, &[("web", database(&[]))]);
        if is_refused {
            release_warnings(&mut rig, SHOP, ApplicationVerb::Remove);
        }
        let refusal = release_refusal(&mut rig, app, &[("db", database(&["data"]))]);
        assert_eq!(refusal.contains("db.0.data already exists"), is_refused, "{refusal}");
    }
}
