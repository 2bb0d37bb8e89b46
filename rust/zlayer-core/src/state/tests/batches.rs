//! Batches: several writes in one entry have the effect of one entry each.

use proptest::prelude::*;
use serde_json::json;

use super::super::{State, ValueCursor};
use super::{Log, jti};
use crate::command::batch::{BATCH_BYTES_MAX, BATCH_WRITES_MAX, batches};
use crate::command::{Command, Condition, Outcome, Refusal, Write};
use crate::feature_level::MIN_RUNNING;
use crate::record::Value;
use crate::time::UnixMs;

fn put(key: &str, if_revision: Option<u64>) -> Command {
    Command::Put { key: key.into(), value: Value(vec![1]), if_revision }
}

fn lock(name: &str) -> Command {
    let holder = jti(1);
    let owner = String::new();
    Command::AcquireLock { name: name.into(), holder, owner, ttl_ms: 9_000, queue: false }
}

fn outcomes(log: &mut Log, writes: Vec<Command>) -> Vec<Outcome> {
    match log.apply(Command::Batch { writes }) {
        Outcome::Batch { outcomes } => outcomes,
        other => panic!("{other:?}"),
    }
}

fn any_write() -> impl Strategy<Value = Command> {
    // The empty key is refused.
    ("[ab]?", "[ab]", proptest::option::of(0..12_u64), 0..3).prop_map(
        |(key, other, if_revision, kind)| match kind {
            0 => put(&key, if_revision),
            1 => Command::Delete { key, if_revision },
            _ => {
                let condition = |revision| Condition { key: other.clone(), revision };
                let conditions = if_revision.map(condition).into_iter().collect();
                let write = |key| Write { key, value: Some(Value(vec![2])), binding: None };
                Command::Transact { conditions, writes: vec![write(key), write(other)] }
            }
        },
    )
}

proptest! {
    #[test]
    fn outcomes_fences_and_the_hash_are_those_of_one_entry_for_each_write(
        runs in prop::collection::vec(prop::collection::vec(any_write(), 1..6), 1..5),
    ) {
        let mut batched = Log::at_level(MIN_RUNNING);
        let mut single = Log::at_level(MIN_RUNNING);
        for (number, run) in runs.into_iter().enumerate() {
            let expected: Vec<_> = run.iter().map(|write| single.apply(write.clone())).collect();
            prop_assert_eq!(outcomes(&mut batched, run), expected);
            let name = number.to_string();
            prop_assert_eq!(batched.apply(lock(&name)), single.apply(lock(&name)));
            // A snapshot keeps the distance between the two indexes.
            let snapshot = serde_json::to_value(&batched.state).unwrap();
            batched.state = serde_json::from_value(snapshot).unwrap();
            prop_assert_eq!(batched.state.entry_index(), batched.index);
        }
        prop_assert_eq!(batched.state.applied_index(), single.index);
        prop_assert_eq!(batched.state.hash(), single.state.hash());
    }
}

#[test]
fn a_watch_can_begin_after_any_write_of_a_batch() {
    let mut log = Log::at_level(MIN_RUNNING);
    let written = outcomes(&mut log, ["a", "b", "c"].map(|key| put(key, None)).into());
    let Outcome::Written { revision } = written[0] else { panic!("{written:?}") };
    let mut cursor = ValueCursor::new(&log.state, String::new(), revision, 0);
    cursor.follow(&log.state);
    let part = cursor.take_part();
    let seen: Vec<_> = part.changes.iter().map(|change| (&*change.key, change.revision)).collect();
    assert_eq!((part.reset, seen), (false, vec![("b", revision + 1), ("c", revision + 2)]));
}

#[test]
fn a_resumed_cluster_keeps_the_offset_between_entry_and_applied_index() {
    let mut log = Log::at_level(MIN_RUNNING);
    outcomes(&mut log, vec![put("a", None); 5]);
    let state: State = log.state.resumed(1, UnixMs(log.now)).unwrap();
    assert_eq!(state.applied_index(), state.entry_index() + 4);
}

#[test]
fn a_batch_that_breaks_a_rule_is_refused_as_a_whole() {
    let batch = |writes| Command::Batch { writes };
    let mut log = Log::at_level(MIN_RUNNING);
    for command in [
        batch(Vec::new()),
        batch(vec![put("a", None); BATCH_WRITES_MAX + 1]),
        batch(vec![put("a", None), lock("a")]),
        batch(vec![put("a", None), batch(vec![put("b", None)])]),
        Command::By { actor: "alice".into(), command: Box::new(batch(vec![put("a", None); 2])) },
    ] {
        assert!(matches!(log.refused(command), Refusal::Invalid { .. }));
    }
}

#[test]
fn batching_keeps_the_order_and_respects_the_limits() {
    let sizes = |commands: Vec<Command>| {
        let runs = batches(commands.clone());
        assert_eq!(runs.concat(), commands);
        runs.iter().map(Vec::len).collect::<Vec<_>>()
    };
    assert_eq!(sizes(vec![put("a", None); BATCH_WRITES_MAX + 1]), [BATCH_WRITES_MAX, 1]);
    let value = Value(vec![0; BATCH_BYTES_MAX / 2]);
    let large = Command::Put { key: "a".into(), value, if_revision: None };
    assert_eq!(sizes(vec![large.clone(), put("a", None), large]), [2, 1]);
    assert_eq!(sizes(vec![put("a", None), lock("a"), put("a", None)]), [1, 1, 1]);
}

#[test]
fn the_serialized_format_is_stable() {
    let stored =
        json!({"type": "batch", "writes": [{"type": "delete", "key": "a", "if_revision": 3}]});
    let writes = vec![Command::Delete { key: "a".into(), if_revision: Some(3) }];
    assert_eq!(serde_json::to_value(Command::Batch { writes }).unwrap(), stored);
}
