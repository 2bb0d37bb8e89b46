//! The uids of projects.

use super::Log;
use crate::command::{Command, Outcome, Refusal};
use crate::project::{DEFAULT, ProjectRecord};
use crate::state::State;

fn put(project: ProjectRecord) -> Command {
    Command::PutProject { project: Box::new(project), if_revision: None }
}

fn stored_uid(state: &State, name: &str) -> Option<u32> {
    state.projects.get(name).unwrap().uid
}

#[test]
fn an_existing_project_gets_its_announced_uid_when_the_level_rises() {
    let mut log = Log::at_level(9);
    assert_eq!(log.apply(put(ProjectRecord::new("lab"))), Outcome::Done);
    let announced = log.state.project_uid("lab");
    assert!(!log.state.has_project_uids());
    assert_eq!(stored_uid(&log.state, "lab"), None);
    log.raise_level(10);
    assert!(log.state.has_project_uids());
    assert_eq!(stored_uid(&log.state, "lab"), Some(announced));
}

#[test]
fn a_project_keeps_its_uid_through_an_update_and_a_snapshot() {
    let mut log = Log::at_level(10);
    log.apply(put(ProjectRecord::new("lab")));
    let uid = stored_uid(&log.state, "lab").unwrap();
    log.apply(put(ProjectRecord { trusted: true, ..ProjectRecord::new("lab") }));
    let loaded: State = serde_json::from_value(serde_json::to_value(&log.state).unwrap()).unwrap();
    assert_eq!(stored_uid(&loaded, "lab"), Some(uid));
    assert_ne!(uid, loaded.project_uid(DEFAULT));
}

#[test]
fn two_names_with_the_same_hash_get_different_uids() {
    let mut log = Log::at_level(10);
    let mut names = std::collections::HashMap::new();
    let (first, second) = (0..)
        .map(|number| format!("p{number}"))
        .find_map(|name| Some((names.insert(log.state.project_uid(&name), name.clone())?, name)))
        .unwrap();
    log.apply(put(ProjectRecord::new(&first)));
    log.apply(put(ProjectRecord::new(&second)));
    assert_ne!(stored_uid(&log.state, &first), stored_uid(&log.state, &second));
}

#[test]
fn a_trusted_project_needs_level_10() {
    let trusted = ProjectRecord { trusted: true, ..ProjectRecord::new("lab") };
    let refusal = Log::at_level(9).refused(put(trusted));
    assert!(matches!(refusal, Refusal::FeatureLevelTooLow { needed: 10, .. }), "{refusal:?}");
}
