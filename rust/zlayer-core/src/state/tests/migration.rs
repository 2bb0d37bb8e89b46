//! Tests of data from earlier feature levels: it opens, and nothing blocks its migration.

use super::Log;
use crate::command::{Command, Outcome, Refusal};
use crate::events::record::EventClass;
use crate::feature_level::{FeatureLevel, LevelRange, MAX, MIN, MIN_RUNNING};
use crate::record::NodeId;
use crate::state::EventsQuery;

fn announce(log: &mut Log, id: NodeId, max: FeatureLevel) {
    let levels = Some(LevelRange { min: MIN, max });
    let note = Command::NoteServer { id, raft_addr: "a:1".into(), api_addr: String::new(), levels };
    assert_eq!(log.apply(note), Outcome::Done);
}

#[test]
fn neither_a_hold_nor_a_dead_server_blocks_the_migration() {
    for (level, is_held) in (MIN..MIN_RUNNING).flat_map(|level| [(level, false), (level, true)]) {
        let mut log = Log::at_level(level);
        announce(&mut log, 1, MAX);
        announce(&mut log, 2, level);
        log.apply(Command::HoldFeatureLevel { held: is_held });
        assert!(log.state.needs_migration());
        for command in log.state.forced_raise(MIN_RUNNING) {
            assert_eq!(log.apply(command), Outcome::Done);
        }
        assert!(!log.state.needs_migration());
        assert_eq!(log.state.is_feature_level_held(), is_held);
        log.apply(Command::HoldFeatureLevel { held: false });
        let refusal = log.refused(Command::RaiseFeatureLevel { to: MAX });
        assert!(matches!(refusal, Refusal::FeatureLevelNotSpoken { id: 2, .. }), "{refusal}");
    }
}

#[test]
fn the_migration_is_forced_only_if_a_majority_runs_this_version() {
    let mut log = Log::at_level(MIN_RUNNING - 1);
    announce(&mut log, 1, MAX);
    announce(&mut log, 2, MIN_RUNNING);
    assert!(log.state.may_force_migration(&[1]));
    assert!(!log.state.may_force_migration(&[1, 2]));
    assert!(!log.state.may_force_migration(&[1, 2, 3]));
    announce(&mut log, 2, MAX);
    assert!(log.state.may_force_migration(&[1, 2, 3]));
}

#[test]
fn only_the_migration_of_existing_data_needs_a_snapshot() {
    let is_migrated =
        |from, to| Log::at_level(from).state.is_migrated_by(&Command::RaiseFeatureLevel { to });
    assert!(is_migrated(3, MIN_RUNNING) && is_migrated(8, MAX));
    assert!(!is_migrated(MIN, MAX) && !is_migrated(3, 8) && !is_migrated(MIN_RUNNING, MAX));
}

#[test]
fn a_snapshot_with_one_ring_of_events_opens() {
    let (mut log, _) = Log::with_node();
    log.enrol(1, 2);
    log.enrol(1, 3);
    let events = log.events();
    let mut image = serde_json::to_value(&log.state).unwrap();
    image.as_object_mut().unwrap().remove("events_dropped");
    image["events"].as_array_mut().unwrap().drain(..2);
    log.state = serde_json::from_value(image).unwrap();
    assert_eq!(log.events(), events[2..]);
    for class in EventClass::ALL {
        let query = EventsQuery { classes: vec![class], ..EventsQuery::all() };
        assert_eq!(log.state.events.read(&query).first_kept, 3, "{class:?}");
    }
}
