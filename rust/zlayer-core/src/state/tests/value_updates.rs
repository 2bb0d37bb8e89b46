//! Expiry, counters, reads of several keys, and the limits of feature level 10.

use super::super::{
    State, VALUE_BYTES_MAX, VALUE_TTL_MS_MAX, VALUES_BYTES_MAX, ValueCursor, ValueRead,
    ValueReading,
};
use super::Log;
use super::values::{claim_lock, keys, put, written_to};
use crate::command::{Command, Outcome, Refusal, ValueUpdate};
use crate::record::{ValueMeta, ValueRecord};
use crate::time::UnixMs;

fn update(now_ms: u64, update: ValueUpdate) -> Command {
    Command::UpdateValues { now_ms, if_held: Vec::new(), update }
}

fn put_all(now_ms: u64, keys: &[String], ttl_ms: u64) -> Command {
    let writes = keys.iter().map(|key| written_to(key, Some("v"), None)).collect();
    let by_key = keys.iter().map(|key| (key.clone(), ttl_ms)).collect();
    update(now_ms, ValueUpdate::Transact { conditions: Vec::new(), writes, ttls_ms: by_key })
}

fn put_with_ttl(now_ms: u64, key: &str, ttl_ms: u64) -> Command {
    put_all(now_ms, &[key.to_owned()], ttl_ms)
}

fn increment(now_ms: u64, key: &str, by: i64, ttl_ms: Option<u64>) -> Command {
    update(now_ms, ValueUpdate::Increment { key: key.into(), by, ttl_ms })
}

fn expire(now_ms: u64, key: &str, ttl_ms: Option<u64>) -> Command {
    update(now_ms, ValueUpdate::Expire { key: key.into(), ttl_ms, if_revision: None })
}

fn advance(log: &mut Log, now_ms: u64) {
    assert_eq!(log.apply(Command::ExpireValues { now_ms, skew_ms: 0 }), Outcome::Done);
}

fn counted(log: &mut Log, command: Command) -> (i64, Option<u64>) {
    match log.apply(command) {
        Outcome::Updated { counter, expires_ms, .. } => (counter, expires_ms.map(|at| at.0)),
        other => panic!("{other:?}"),
    }
}

fn listed(state: &State, read: &ValueRead) -> Vec<String> {
    let ValueReading::Values(listing) = state.read_values(read, None) else { panic!("no listing") };
    listing.remaining().map(|record| record.key().to_owned()).collect()
}

fn count(state: &State, prefix: &str) -> usize {
    let read = ValueRead::Count { prefix: prefix.into() };
    let ValueReading::Count(listing) = state.read_values(&read, None) else { panic!("no count") };
    listing.count()
}

#[test]
fn a_key_expires_only_through_an_entry_and_watches_see_a_deletion() {
    let mut log = Log::at_level(10);
    log.apply(put_with_ttl(100, "a", 50));
    let mut cursor = ValueCursor::new(&log.state, String::new(), log.index, 0);
    log.now += 1_000_000;
    advance(&mut log, 150);
    assert_eq!(keys(&log), ["a"], "the stamps of entries don't count");
    let read = ValueRead::Get { keys: vec!["a".into()] };
    let must_expire =
        [Some(150), Some(151), None].map(|now| log.state.must_expire_before(&read, now));
    assert_eq!(must_expire, [false, true, true]);
    assert!(!log.state.must_expire_before(&ValueRead::of_prefix("b"), Some(151)));
    advance(&mut log, 151);
    cursor.follow(&log.state);
    let changes = cursor.take_part().changes;
    assert!(changes.len() == 1 && changes[0].record.is_none());
    advance(&mut log, 100);
    assert_eq!((keys(&log).len(), log.state.expiry_time().now_ms), (0, 151));
}

#[test]
fn a_put_clears_the_expiry_and_expire_replaces_it() {
    let mut log = Log::at_level(10);
    for key in ["cleared", "extended", "kept", "untouched"] {
        log.apply(put_with_ttl(100, key, 50));
    }
    log.apply(put("cleared", "2", None));
    assert_eq!(counted(&mut log, expire(140, "extended", Some(50))).1, Some(190));
    assert_eq!(counted(&mut log, expire(140, "kept", None)).1, None);
    let missing = log.apply(expire(140, "missing", Some(50)));
    assert!(matches!(missing, Outcome::Updated { revision: 0, .. }));
    advance(&mut log, 160);
    assert_eq!(keys(&log), ["cleared", "extended", "kept"]);
    advance(&mut log, 191);
    assert_eq!(keys(&log), ["cleared", "kept"]);
}

#[test]
fn keys_that_expire_together_end_at_once_and_are_removed_in_parts() {
    let mut log = Log::at_level(10);
    let all: Vec<_> = (0..1_280).map(|number| format!("s/{number:04}")).collect();
    for part in all.chunks(128) {
        log.apply(put_all(100, part, 50));
    }
    log.apply(put("s/z", "stays", None));
    advance(&mut log, 200);
    assert!(log.state.value_count() > 500);
    assert_eq!((count(&log.state, "s/"), log.state.value("s/1279")), (1, None));
    let first = ValueRead::List { prefix: "s/".into(), after: String::new(), limit: Some(1) };
    assert_eq!(listed(&log.state, &first), ["s/z"]);
    let mut cursor = ValueCursor::new(&log.state, "s/".into(), 0, 0);
    assert_eq!(cursor.take_part().changes.len(), 1);
    assert!(matches!(log.apply(put("s/1279", "new", Some(0))), Outcome::Written { .. }));
    assert_eq!(log.state.value("s/1279").unwrap().created_revision(), log.index);
    assert_eq!(counted(&mut log, increment(200, "s/1278", 1, None)), (1, None));
    advance(&mut log, 200);
    advance(&mut log, 200);
    assert_eq!(log.state.value_count(), 3);
    cursor.follow(&log.state);
    let fresh = ValueCursor::new(&log.state, "s/".into(), 0, 0).take_part();
    assert_eq!(cursor.take_part().mark, fresh.mark);
}

#[test]
fn an_expiry_survives_a_snapshot_and_restores_and_follows_the_clusters_time() {
    let mut log = Log::at_level(10);
    log.apply(put_with_ttl(100, "a", 50));
    log.apply(Command::ExpireValues { now_ms: 110, skew_ms: 1_000 });
    let loaded: State = serde_json::from_value(serde_json::to_value(&log.state).unwrap()).unwrap();
    loaded.check_contents().unwrap();
    let restored = loaded.clone().restored("zl-other".into(), UnixMs(5));
    for state in [loaded.resumed(1, UnixMs(5)).unwrap(), restored] {
        let expires_ms = state.expiry_time().expires_ms(state.value("a").unwrap());
        assert_eq!(expires_ms, Some(UnixMs(1_150)));
        assert!(state.has_values_due_between(0, 151) && !state.has_values_due_between(0, 150));
    }
}

#[test]
fn a_counter_gets_its_ttl_when_it_is_created() {
    let mut log = Log::at_level(10);
    assert_eq!(counted(&mut log, increment(100, "c", 2, Some(50))), (2, Some(150)));
    assert_eq!(counted(&mut log, increment(120, "c", -5, Some(50))), (-3, Some(150)));
    assert_eq!(log.state.value("c").unwrap().value(), b"-3");
    advance(&mut log, 151);
    assert_eq!(counted(&mut log, increment(160, "c", 1, Some(50))), (1, Some(210)));
}

#[test]
fn wrong_counters_ttls_and_fences_are_refused_by_name() {
    let mut log = Log::at_level(10);
    let key = || "c".to_owned();
    for value in ["", "x", "1.0", " 1", "+1", "007", "-0", "9223372036854775808"] {
        log.apply(put("c", value, None));
        assert_eq!(log.refused(increment(100, "c", 1, None)), Refusal::NotACounter { key: key() });
    }
    for (value, by) in [(i64::MAX, 1), (i64::MIN, -1)] {
        log.apply(put("c", &value.to_string(), None));
        let refusal = log.refused(increment(100, "c", by, None));
        assert_eq!(refusal, Refusal::CounterOverflow { key: key() });
    }
    for ttl_ms in [0, VALUE_TTL_MS_MAX + 1] {
        let ttl = Some(ttl_ms);
        for write in [put_with_ttl(9, "c", ttl_ms), increment(9, "c", 1, ttl), expire(9, "c", ttl)]
        {
            assert_eq!(log.refused(write), Refusal::InvalidTtl { key: key() });
        }
    }
    assert!(matches!(log.refused(increment(0, "d", 1, None)), Refusal::Invalid { .. }));
    claim_lock(&mut log, 1);
    let if_held = vec![claim_lock(&mut log, 2)];
    let update = ValueUpdate::Increment { key: "d".into(), by: 1, ttl_ms: None };
    let fenced = Command::UpdateValues { now_ms: 100, if_held, update };
    assert!(matches!(log.refused(fenced), Refusal::LockNotHeld { .. }));
}

#[test]
fn reads_select_keys_and_ranges() {
    let mut log = Log::at_level(10);
    for key in ["a", "b/1", "b/2", "b/é", "b0"] {
        log.apply(put(key, "", None));
    }
    let keys = ["b0", "missing", "a", "a"].map(String::from).to_vec();
    assert_eq!(listed(&log.state, &ValueRead::Get { keys }), ["a", "b0"]);
    let range = |after: &str, limit| {
        listed(&log.state, &ValueRead::List { prefix: "b/".into(), after: after.into(), limit })
    };
    assert_eq!(range("", Some(2)), ["b/1", "b/2"]);
    assert_eq!(range("b/1", None), ["b/2", "b/é"]);
    assert!(range("", Some(0)).is_empty() && range("c", None).is_empty());
    assert_eq!(["", "b/", "c"].map(|prefix| count(&log.state, prefix)), [5, 3, 0]);
}

#[test]
fn expiry_unicode_and_large_values_need_level_10() {
    let mut log = Log::at_level(9);
    let batch = Command::Batch { writes: vec![put("a", "", None), increment(9, "c", 1, None)] };
    for command in [put_with_ttl(9, "a", 1), batch] {
        assert!(matches!(log.refused(command), Refusal::FeatureLevelTooLow { needed: 10, .. }));
    }
    let large = "v".repeat(VALUE_BYTES_MAX);
    let writes = [put("a b", "", None), put("é", "", None), put("a", &large, None)];
    for write in &writes {
        assert!(log.state.check_level_of_keys(write).is_err());
        assert!(matches!(log.refused(write.clone()), Refusal::Invalid { .. }));
    }
    log.raise_level(10);
    for write in writes {
        assert!(matches!(log.apply(write), Outcome::Written { .. }));
    }
    for write in [put("a\n", "", None), put("\u{85}", "", None), put("a", &(large + "v"), None)] {
        assert!(matches!(log.apply(write), Outcome::Refused { refusal: Refusal::Invalid { .. } }));
    }
}

#[test]
fn a_full_store_still_expires_and_deletes_keys() {
    let mut log = Log::at_level(10);
    for key in ["a", "b"] {
        log.apply(put(key, "1", None));
    }
    let filler = vec![0; VALUES_BYTES_MAX - "a1b1z".len()];
    log.state.values.insert(&ValueRecord::new("z", &filler, &ValueMeta::default()));
    let is_full =
        |outcome| matches!(outcome, Outcome::Refused { refusal: Refusal::LimitReached { .. } });
    assert!(is_full(log.apply(increment(100, "c", 1, None))));
    assert_eq!(counted(&mut log, expire(100, "a", Some(1))).1, Some(101));
    assert!(!is_full(log.apply(Command::Delete { key: "b".into(), if_revision: None })));
    advance(&mut log, 102);
    assert_eq!(keys(&log), ["z"]);
    assert_eq!(counted(&mut log, increment(102, "c", 1, None)), (1, None));
}
