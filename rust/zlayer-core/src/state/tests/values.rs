//! Keys and values: revisions, conditions, limits.

use super::super::{KEY_BYTES_MAX, State, TRANSACTION_MAX, ValueCursor, ValueListing};
use super::Log;
use crate::command::{Command, Condition, HeldLock, Outcome, Refusal, Write};
use crate::record::{Binding, Liveness, Reason, Value, ValueRecord};

/// The limit of a value below feature level 10.
const SMALL_VALUE_BYTES: usize = 64 * 1024;

pub(super) fn put(key: &str, value: &str, if_revision: Option<u64>) -> Command {
    Command::Put { key: key.into(), value: Value(value.into()), if_revision }
}

fn delete(key: &str, if_revision: Option<u64>) -> Command {
    Command::Delete { key: key.into(), if_revision }
}

fn written(log: &mut Log, command: Command) -> u64 {
    match log.apply(command) {
        Outcome::Written { revision } => revision,
        other => panic!("{other:?}"),
    }
}

fn mismatch(key: &str, revision: u64) -> Refusal {
    Refusal::RevisionMismatch { key: key.into(), revision }
}

#[test]
fn a_revision_is_the_index_of_the_write_and_conditions_compare_it() {
    let mut log = Log::new();
    let first = written(&mut log, put("a", "1", None));
    assert_eq!(first, log.index);
    assert_eq!(log.refused(put("a", "2", Some(0))), mismatch("a", first));
    let second = written(&mut log, put("a", "2", Some(first)));
    assert!(second > first);
    assert_eq!(log.refused(put("a", "3", Some(first))), mismatch("a", second));
    assert_eq!(log.refused(delete("a", Some(first))), mismatch("a", second));
    assert_eq!(log.refused(put("b", "1", Some(9))), mismatch("b", 0));
    let record = log.state.value("a").unwrap().clone();
    assert_eq!((record.revision(), record.created_revision()), (second, first));
    assert_eq!(record.value(), b"2");
    assert_eq!(written(&mut log, delete("a", Some(second))), second);
    assert_eq!(log.state.value("a"), None);
    assert_eq!(written(&mut log, delete("a", None)), 0);
    let third = written(&mut log, put("a", "4", Some(0)));
    assert_eq!(log.state.value("a").unwrap().created_revision(), third, "made anew");
}

#[test]
fn keys_are_listed_in_order_by_prefix() {
    let mut log = Log::new();
    for key in ["b/2", "a", "b/1", "b", "c", "b/3", "b0"] {
        log.apply(put(key, key, None));
    }
    let listed = |prefix, after| -> Vec<_> {
        log.state.values(prefix, after).map(ValueRecord::key).collect()
    };
    assert_eq!(listed("b/", ""), ["b/1", "b/2", "b/3"]);
    assert_eq!(listed("b/", "b/1"), ["b/2", "b/3"]);
    assert_eq!(listed("b/", "c"), Vec::<&str>::new());
    assert_eq!(listed("", ""), ["a", "b", "b/1", "b/2", "b/3", "b0", "c"]);
    assert_eq!(log.state.value_count(), 7);
}

#[test]
fn an_invalid_key_or_oversized_value_is_refused_by_name() {
    let mut log = Log::new();
    let endless = "k".repeat(KEY_BYTES_MAX + 1);
    for key in ["", "a b", "\n", "\u{e4}", endless.as_str()] {
        let refusal = log.refused(put(key, "", None));
        assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "key"));
        assert!(matches!(log.refused(delete(key, None)), Refusal::Invalid { .. }));
    }
    written(&mut log, put(&endless[1..], &"v".repeat(SMALL_VALUE_BYTES), None));
    let refusal = log.refused(put("a", &"v".repeat(SMALL_VALUE_BYTES + 1), None));
    assert!(matches!(refusal, Refusal::Invalid { field, .. } if field == "value"));
}

#[test]
fn all_values_together_have_a_limit() {
    let mut log = Log::new();
    let value = "v".repeat(SMALL_VALUE_BYTES - 8);
    for number in 0..1_024 {
        written(&mut log, put(&format!("{number:08}"), &value, None));
    }
    assert!(matches!(log.refused(put("one", "more", None)), Refusal::LimitReached { .. }));
    // Replacing a value by one of the same size needs no extra space.
    written(&mut log, put("00000000", &value, None));
    written(&mut log, delete("00000000", None));
    written(&mut log, put("one", "more", None));
}

#[test]
fn arbitrary_bytes_survive_serialization() {
    let bytes = Value((0..=255).collect());
    let json = serde_json::to_string(&bytes).unwrap();
    assert_eq!(serde_json::from_str::<Value>(&json).unwrap(), bytes);
    assert!(serde_json::from_str::<Value>("\"no base64!\"").is_err());
    let command = Command::Put { key: "k".into(), value: bytes, if_revision: Some(3) };
    let json = serde_json::to_value(&command).unwrap();
    assert_eq!(json["type"], "put");
    assert_eq!(serde_json::from_value::<Command>(json).unwrap(), command);
}

pub(super) fn written_to(key: &str, value: Option<&str>, binding: Option<Binding>) -> Write {
    Write { key: key.into(), value: value.map(|value| Value(value.into())), binding }
}

fn transact(conditions: &[(&str, u64)], writes: Vec<Write>) -> Command {
    let conditions = conditions
        .iter()
        .map(|(key, revision)| Condition { key: (*key).into(), revision: *revision })
        .collect();
    Command::Transact { conditions, writes }
}

#[test]
fn a_transaction_writes_all_or_nothing() {
    let mut log = Log::at_level(3);
    let first = written(&mut log, put("a", "1", None));
    let both = || vec![written_to("a", None, None), written_to("b", Some("2"), None)];
    assert_eq!(log.refused(transact(&[("a", first), ("b", 1)], both())), mismatch("b", 0));
    let second = written(&mut log, transact(&[("a", first), ("b", 0)], both()));
    assert_eq!(second, log.index);
    assert_eq!(log.state.value("a"), None);
    assert_eq!(log.state.value("b").unwrap().revision(), second);
    let twice = vec![written_to("a", Some("1"), None), written_to("a", None, None)];
    assert!(matches!(log.refused(transact(&[], twice)), Refusal::Invalid { .. }));
    let many = (0..=TRANSACTION_MAX).map(|n| written_to(&n.to_string(), Some(""), None)).collect();
    assert!(matches!(log.refused(transact(&[], many)), Refusal::Invalid { .. }));
}

#[test]
fn a_value_is_deleted_with_the_lock_that_it_is_bound_to() {
    let mut log = Log::at_level(3);
    let acquire = Command::AcquireLock {
        name: "l".into(),
        holder: format!("{:032x}", 1),
        owner: String::new(),
        ttl_ms: 9_000,
        queue: false,
    };
    let Outcome::Locked { fence } = log.apply(acquire) else { panic!("it was free") };
    let lock = |fence| Some(Binding::Lock { name: "l".into(), fence });
    let other = transact(&[], vec![written_to("a", Some("1"), lock(fence + 1))]);
    assert!(matches!(log.refused(other), Refusal::BindingEnded { .. }));
    let keys = ["a", "b", "c"].map(|key| written_to(key, Some("1"), lock(fence)));
    written(&mut log, transact(&[], keys.to_vec()));
    // A later value without the binding stays.
    written(&mut log, put("b", "2", None));
    written(&mut log, delete("c", None));
    log.apply(Command::ReleaseLocks { items: vec![HeldLock { name: "l".into(), fence }] });
    assert_eq!(log.state.values("", "").map(ValueRecord::key).collect::<Vec<_>>(), ["b"]);
}

#[test]
fn a_value_is_deleted_with_the_lease_of_its_node_and_not_before() {
    let (mut log, id) = Log::with_node();
    log.raise_level(3);
    let binding = || Some(Binding::Node(id));
    log.shift(id, Liveness::Ready, Reason::SessionOpened, 1);
    written(&mut log, transact(&[], vec![written_to("a", Some("1"), binding())]));
    log.shift(id, Liveness::Suspect, Reason::ConnectionLost, 1);
    log.shift(id, Liveness::Ready, Reason::SessionOpened, 2);
    assert!(log.state.value("a").is_some(), "the lease went on");
    log.shift(id, Liveness::Suspect, Reason::ConnectionLost, 2);
    log.shift(id, Liveness::Unreachable, Reason::LeaseExpired, 2);
    assert_eq!(log.state.value("a"), None);
    let late = transact(&[], vec![written_to("a", Some("1"), binding())]);
    assert!(matches!(log.refused(late), Refusal::BindingEnded { .. }));
    log.shift(id, Liveness::Ready, Reason::SessionOpened, 2);
    written(&mut log, transact(&[], vec![written_to("a", Some("1"), binding())]));
    log.apply(Command::RemoveNode { node_id: id, force: false });
    assert_eq!(log.state.value("a"), None);
}

#[test]
fn changes_are_kept_from_a_revision_on() {
    let mut log = Log::new();
    let first = written(&mut log, put("a", "1", None));
    written(&mut log, put("b", "1", None));
    written(&mut log, delete("a", None));
    let since = |log: &Log, revision| -> Option<Vec<(String, bool)>> {
        let changes = log.state.value_changes("", revision)?;
        Some(changes.map(|change| (change.key.to_string(), change.record.is_some())).collect())
    };
    assert_eq!(since(&log, first), Some(vec![("b".into(), true), ("a".into(), false)]));
    assert_eq!(since(&log, log.index), Some(Vec::new()));
    // A server that started from a snapshot has only the changes after it.
    let image = serde_json::to_vec(&log.state).unwrap();
    log.state = serde_json::from_slice(&image).unwrap();
    let begin = log.index;
    written(&mut log, put("c", "1", None));
    assert_eq!(since(&log, begin - 1), None);
    assert_eq!(since(&log, begin), Some(vec![("c".into(), true)]));
    for _ in 0..10_000 {
        written(&mut log, put("d", "1", None));
    }
    assert_eq!(since(&log, begin), None, "too long ago");
}

#[test]
fn a_long_listing_is_split_and_only_the_last_part_ends_it() {
    let mut log = Log::new();
    let empty = ValueCursor::new(&log.state, String::new(), 0, 0).take_part();
    assert!(empty.reset && !empty.more, "an empty listing is told, too");
    for key in 0..5 {
        written(&mut log, put(&key.to_string(), &"x".repeat(50_000), None));
    }
    let mut cursor = ValueCursor::new(&log.state, String::new(), 0, 0);
    written(&mut log, delete("4", None));
    let parts = [(); 4].map(|()| {
        cursor.follow(&log.state);
        let part = cursor.take_part();
        (part.changes.len(), part.reset, part.more, part.revision)
    });
    let listing = [(2, true, true, 5), (2, false, true, 5), (1, false, false, 5)];
    assert_eq!((&parts[..3], parts[3]), (&listing[..], (1, false, false, 6)));
}

#[test]
fn a_watch_resumes_only_if_the_history_of_its_values_matches() {
    let mut log = Log::new();
    written(&mut log, put("a/1", "1", None));
    let mut restored = log.clone();
    written(&mut log, put("a/1", "2", None));
    let seen = ValueCursor::new(&log.state, "a/".into(), 0, 0).take_part();
    let resets = |state: &State| {
        ValueCursor::new(state, "a/".into(), seen.revision, seen.mark).take_part().reset
    };
    let loaded: State = serde_json::from_value(serde_json::to_value(&log.state).unwrap()).unwrap();
    assert!(!resets(&loaded), "a server that starts from a snapshot has the same mark");
    for command in [put("a/2", "3", None), delete("a/1", None), put("b", "4", None)] {
        written(&mut log, command);
        assert!(!resets(&log.state));
    }
    assert!(resets(&restored.state), "the reader is ahead");
    restored.now += 1;
    written(&mut restored, put("a/1", "5", None));
    assert!(resets(&restored.state), "the same key under the same revision");
}

/// Acquire the lock `l` or join its queue; return the claim.
pub(super) fn claim_lock(log: &mut Log, holder: u32) -> HeldLock {
    let acquire = Command::AcquireLock {
        name: "l".into(),
        holder: format!("{holder:032x}"),
        owner: String::new(),
        ttl_ms: 9_000,
        queue: true,
    };
    let (Outcome::Locked { fence } | Outcome::Queued { fence, .. }) = log.apply(acquire) else {
        panic!("the queue is short")
    };
    HeldLock { name: "l".into(), fence }
}

fn delete_prefix(prefix: &str) -> Command {
    Command::DeletePrefix { prefix: prefix.into() }
}

pub(super) fn keys(log: &Log) -> Vec<&str> {
    log.state.values("", "").map(ValueRecord::key).collect()
}

/// Write keys in transactions.
fn fill(log: &mut Log, prefix: &str, count: usize, binding: Option<&Binding>) {
    let write = |number| written_to(&format!("{prefix}{number}"), Some(""), binding.cloned());
    for writes in (0..count).map(write).collect::<Vec<_>>().chunks(TRANSACTION_MAX) {
        written(log, transact(&[], writes.to_vec()));
    }
}

#[test]
fn only_the_current_holder_of_a_lock_can_write_under_it() {
    let mut log = Log::at_level(9);
    let first = claim_lock(&mut log, 1);
    let second = claim_lock(&mut log, 2);
    written(&mut log, put("a", "1", None).if_held(Some(first.clone())));
    let assert_refused = |log: &mut Log, lock: &HeldLock| {
        let deletion = transact(&[], vec![written_to("a", None, None)]);
        for write in [put("b", "2", None), delete("a", None), deletion, delete_prefix("a")] {
            let refusal = Refusal::LockNotHeld { name: "l".into(), fence: lock.fence };
            assert_eq!(log.refused(write.if_held(Some(lock.clone()))), refusal);
        }
        assert_eq!(keys(log), ["a"]);
    };
    assert_refused(&mut log, &second);
    log.apply(Command::ReleaseLocks { items: vec![first.clone()] });
    assert_refused(&mut log, &first);
    let stale_revision = put("a", "3", Some(0)).if_held(Some(second.clone()));
    assert!(matches!(log.refused(stale_revision), Refusal::RevisionMismatch { .. }));
    let no_write = Command::ReleaseLocks { items: Vec::new() }.if_held(Some(second.clone()));
    assert!(matches!(log.refused(no_write), Refusal::Invalid { .. }));
    log.apply(Command::ReleaseLocks { items: vec![second.clone()] });
    assert_refused(&mut log, &second);
}

#[test]
fn a_write_under_several_locks_needs_each_of_them() {
    let mut log = Log::at_level(10);
    let held = claim_lock(&mut log, 1);
    let ended = HeldLock { name: "ended".into(), fence: 7 };
    written(&mut log, put("a", "1", None).if_held([held.clone(), held.clone()]));
    for locks in [[held.clone(), ended.clone()], [ended.clone(), held.clone()]] {
        let refusal = Refusal::LockNotHeld { name: "ended".into(), fence: 7 };
        assert_eq!(log.refused(put("b", "2", None).if_held(locks)), refusal);
    }
    assert_eq!(keys(&log), ["a"]);
}

#[test]
fn level_9_records_only_the_innermost_lock_of_a_write() {
    let mut log = Log::at_level(9);
    let inner = claim_lock(&mut log, 1);
    let outer = HeldLock { name: "outer".into(), fence: 7 };
    let mut write = put("a", "1", None).if_held([inner.clone(), outer]);
    write.fit_locks_to_level(|| 10);
    assert!(matches!(log.refused(write.clone()), Refusal::FeatureLevelTooLow { needed: 10, .. }));
    write.fit_locks_to_level(|| 9);
    assert_eq!(write, put("a", "1", None).if_held([inner]));
    assert!(serde_json::to_value(&write).unwrap().get("also_held").is_none());
    written(&mut log, write);
}

#[test]
fn fenced_writes_and_prefix_deletions_are_never_batched() {
    let mut log = Log::at_level(9);
    let lock = claim_lock(&mut log, 1);
    for write in [put("a", "1", None).if_held(Some(lock)), delete_prefix("a")] {
        assert_eq!(write.write_bytes(), None);
    }
}

#[test]
fn deleting_a_prefix_deletes_its_keys_at_one_revision() {
    let mut log = Log::at_level(9);
    for key in ["a", "a/1", "a/2", "a0", "b/1"] {
        written(&mut log, put(key, "1", None));
    }
    let mut cursor = ValueCursor::new(&log.state, "a/2".into(), log.index, 0);
    assert!(matches!(log.refused(delete_prefix("")), Refusal::Invalid { .. }));
    assert_eq!(log.apply(delete_prefix("a/")), Outcome::Deleted { count: 2 });
    assert_eq!(keys(&log), ["a", "a0", "b/1"]);
    cursor.follow(&log.state);
    let part = cursor.take_part();
    let changes: Vec<_> =
        part.changes.iter().map(|change| (&*change.key, change.revision)).collect();
    assert_eq!(changes, [("a/2", log.index)]);
    assert_eq!(part.mark, ValueCursor::new(&log.state, "a/2".into(), 0, 0).take_part().mark);
    assert_eq!(log.apply(delete_prefix("a/")), Outcome::Deleted { count: 0 });
}

#[test]
fn a_bulk_deletion_resets_no_unrelated_watch() {
    let mut log = Log::at_level(9);
    let lock = claim_lock(&mut log, 1);
    let binding = Binding::Lock { name: "l".into(), fence: lock.fence };
    fill(&mut log, "bound/", 12_000, Some(&binding));
    fill(&mut log, "tmp/", 12_000, None);
    let before = log.index;
    written(&mut log, put("conf/a", "1", None));
    log.apply(delete_prefix("tmp/"));
    log.apply(Command::ReleaseLocks { items: vec![lock] });
    let count = |prefix| log.state.value_changes(prefix, before).map(Iterator::count);
    assert_eq!(["conf/", "tmp/", "bound/"].map(count), [Some(1), Some(12_000), Some(12_000)]);
}

#[test]
fn a_listing_keeps_its_revision_while_the_state_changes() {
    let mut log = Log::at_level(9);
    fill(&mut log, "a/", 3, None);
    written(&mut log, put("b", "1", None));
    let revision = log.index;
    let mut listing = ValueListing::new(&log.state, "a/");
    let first =
        listing.take_part(|record| (record.key() == "a/0").then(|| record.key().to_owned()));
    assert_eq!((first, listing.is_finished()), (vec!["a/0".to_owned()], false));
    log.apply(delete_prefix("a/"));
    assert_eq!(listing.take_part(|record| Some(record.key().to_owned())), ["a/1", "a/2"]);
    assert_eq!((listing.revision(), listing.is_finished()), (revision, true));
}
