//! Tests of the warnings about volumes that a declaration or a release leaves unused.

use super::releases::{SHOP, cluster, release, release_verb, request_app, service};
use super::rig::Rig;
use crate::scheduling::ApplicationVerb;
use zlayer_core::service::{Run, ServiceVerb, Spec, Volume};

/// Declare a program with volumes; a name that begins with `_` is that of a shared one.
fn program(name: &str, volumes: &[&str]) -> Spec {
    let mut spec = service("first");
    spec.run = Run::Exec(vec![name.into()]);
    for volume in volumes {
        let declared = Volume { shared: volume.starts_with('_'), ..Volume::default() };
        spec.volumes.insert(volume.trim_start_matches('_').into(), declared);
    }
    spec
}

pub(super) fn database(volumes: &[&str]) -> Spec {
    program("postgres", volumes)
}

/// Return the warnings about a declaration of `db`.
pub(super) fn apply_warnings(rig: &mut Rig, replicas: u32, spec: Spec) -> Vec<String> {
    rig.commit_proposed();
    rig.propose("db", ServiceVerb::Apply { replicas: Some(replicas), spec: spec.into() }).unwrap();
    let after = &rig.proposed.last().unwrap().service;
    rig.state.volume_warnings(after).into_iter().map(|warning| warning.text).collect()
}

pub(super) fn release_warnings(rig: &mut Rig, app: &str, verb: ApplicationVerb) -> Vec<String> {
    let before = rig.state.clone();
    request_app(rig, app, verb).unwrap();
    let warnings = before.release_volume_warnings(&rig.state, app);
    rig.pass(3_000);
    warnings.into_iter().map(|warning| warning.text).collect()
}

#[track_caller]
pub(super) fn assert_begin_with(warnings: &[String], beginnings: &[&str]) {
    let matches = warnings.iter().zip(beginnings).all(|(text, start)| text.starts_with(start));
    assert!(matches && warnings.len() == beginnings.len(), "{warnings:#?}");
}

#[test]
fn a_declaration_names_every_volume_that_it_leaves_unused() {
    /// The number of replicas and the volume names of a declaration.
    type Declared = (u32, &'static [&'static str]);
    let cases: [(Declared, Declared, &[&str]); 9] = [
        ((1, &["data"]), (1, &["data"]), &[]),
        ((1, &["data"]), (2, &["data", "logs"]), &[]),
        ((1, &["data"]), (1, &[]), &["volume db.0.data is left unused."]),
        ((1, &["_data"]), (1, &[]), &["volume data is left unused."]),
        ((3, &["data"]), (1, &["data"]), &["volumes db.1.data, db.2.data are left unused."]),
        ((1, &["_data"]), (1, &["data"]), &["volume db.0.data starts empty, and data is left"]),
        (
            (2, &["data"]),
            (2, &["_data"]),
            &["volume data starts empty, and db.0.data is left", "volume db.1.data is left"],
        ),
        (
            (2, &["data"]),
            (2, &["rows"]),
            &["volume db.0.rows starts empty, and db.0.data", "volume db.1.rows starts empty"],
        ),
        (
            (1, &["a", "b"]),
            (1, &["_b"]),
            &["volume db.0.a is left unused.", "volume b starts empty, and db.0.b is left"],
        ),
    ];
    for ((old_replicas, old_volumes), (replicas, volumes), expected) in cases {
        let mut rig = cluster();
        rig.roll_out("db", old_replicas, database(old_volumes));
        assert_begin_with(&apply_warnings(&mut rig, replicas, database(volumes)), expected);
    }
}

#[test]
fn renamed_services_get_the_commands_for_their_own_data() {
    let mut rig = cluster();
    let cache = program("redis", &["data"]);
    let database = database(&["data"]);
    release(&mut rig, &[("cache", cache.clone()), ("db", database.clone())]);
    let renamed = release_verb(&[("postgres", database), ("redis", cache)], true);
    let warnings = release_warnings(&mut rig, SHOP, renamed);
    assert_eq!(
        warnings[1],
        "volume postgres.0.data starts empty, and db.0.data is left unused. If postgres.0.data needs that data, run \
         `zlayerd volume export db.0.data --stop --file db.0.data.tar --project default` and then \
         `zlayerd volume import postgres.0.data --file db.0.data.tar --yes --project default` after the rollout"
    );
    assert_begin_with(&warnings[..1], &["volume redis.0.data starts empty, and cache.0.data"]);

    let warnings = release_warnings(&mut rig, SHOP, ApplicationVerb::RollBack { to: None });
    assert_begin_with(&warnings, &["volume db.0.data has its own", "volume cache.0.data has its"]);
    assert!(warnings.iter().all(|text| !text.contains("--yes")), "an import over data asks first");
}

#[test]
fn a_release_warns_of_a_rename_without_pruning_and_of_pruning_without_a_rename() {
    let mut rig = cluster();
    release(&mut rig, &[("db", database(&["data"]))]);
    let renamed = [("postgres", database(&["data"]))];
    let warnings = release_warnings(&mut rig, SHOP, release_verb(&renamed, false));
    assert_begin_with(&warnings, &["volume postgres.0.data starts empty, and db.0.data keeps"]);
    assert_begin_with(&release_warnings(&mut rig, SHOP, release_verb(&renamed, false)), &[]);
    let warnings = release_warnings(&mut rig, SHOP, release_verb(&renamed, true));
    assert_begin_with(&warnings, &["volume db.0.data is left unused."]);
}

#[test]
fn a_shared_volume_is_unused_only_when_its_last_user_drops_it() {
    let mut rig = cluster();
    let with = |volumes| [("web", database(volumes)), ("worker", database(volumes))];
    release(&mut rig, &with(&["_media"]));
    let warnings = release_warnings(&mut rig, SHOP, release_verb(&with(&["_files"]), true));
    assert_begin_with(&warnings, &["volume files starts empty, and media is left unused."]);
    let moved = [("thumbnails", database(&["_files"]))];
    assert_begin_with(&release_warnings(&mut rig, SHOP, release_verb(&moved, true)), &[]);
}

#[test]
fn no_command_copies_the_data_of_another_application() {
    // The volume of the application `blog`, whether that is removed, and the volumes of two
    // releases of the shop.
    for (blogs, is_removed, first, second) in [
        ("posts", true, None, "orders"),
        ("data", true, Some("data"), "orders"),
        ("_media", false, Some("_media"), "_pictures"),
    ] {
        let mut rig = cluster();
        let name = if is_removed { "db" } else { "posts" };
        release_warnings(&mut rig, "blog", release_verb(&[(name, database(&[blogs]))], true));
        if is_removed {
            release_warnings(&mut rig, "blog", ApplicationVerb::Remove);
        }
        if let Some(first) = first {
            release(&mut rig, &[("db", database(&[first]))]);
        }
        let warnings =
            release_warnings(&mut rig, SHOP, release_verb(&[("db", database(&[second]))], true));
        let [warning] = &warnings[..] else { panic!("{blogs}: {warnings:?}") };
        assert!(warning.contains("starts empty") && !warning.contains("export"), "{warning}");
    }
}
