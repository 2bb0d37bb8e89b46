//! Tests of writing, reading, rotating and retaining logs.

use std::fs;
use std::path::Path;

use proptest::prelude::*;

use super::kept::{RetainedLogs, UNTIL_RELEASED_MS};
use super::label::Label;
use super::reader::{Query, read};
use super::writer::LogWriter;
use super::{Stream, directory, files, names};
use crate::policy::Now;
use crate::policy::rotation::LogPolicy;

fn small_policy() -> LogPolicy {
    LogPolicy { max_bytes: 1_000, files: 3, keep_stopped_ms: 0 }
}

const fn from(cursor: u64) -> Query {
    Query { cursor, since_unix_ms: 0, task: None, max: 1 << 20 }
}

#[test]
fn records_are_read_in_order_with_their_stream_and_timestamp() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = LogWriter::open(dir.path().join("a"));
    log.write(10, Stream::Stdout, b"one\n", &small_policy());
    log.write(11, Stream::Stderr, &[0, 255, 10], &small_policy());
    let chunk = read(log.dir(), from(0)).expect("it is there");
    assert_eq!(chunk.data, b"one\n\x00\xff\x0a");
    let heads: Vec<_> =
        chunk.records.iter().map(|record| (record.unix_ms, record.stream, record.length)).collect();
    assert_eq!(heads, [(10, Stream::Stdout, 4), (11, Stream::Stderr, 3)]);
    assert_eq!(chunk.next, log.end());
    let rest = read(log.dir(), from(chunk.next)).expect("it is there");
    assert_eq!((rest.records.len(), rest.next), (0, log.end()));
    let since = read(log.dir(), Query { since_unix_ms: 11, ..from(0) }).expect("it is there");
    assert_eq!(since.data, [0, 255, 10]);
}

#[test]
fn a_cursor_survives_rotation_and_reports_skipped_bytes() {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = LogWriter::open(dir.path().join("a"));
    log.write(1, Stream::Stdout, b"first", &small_policy());
    let cursor = log.end();
    for number in 0..40_u64 {
        log.write(number, Stream::Stdout, format!("{number:0100}").as_bytes(), &small_policy());
    }
    let log_files = files(log.dir());
    assert_eq!(log_files.len(), 3);
    assert!(log_files.iter().all(|file| file.length <= 1_000));
    let chunk = read(log.dir(), from(cursor)).expect("it is there");
    assert_eq!(chunk.skipped, log_files[0].base - cursor);
    assert!(chunk.data.ends_with(format!("{:0100}", 39).as_bytes()));
    assert_eq!(chunk.next, log.end());
}

#[test]
fn a_reopened_log_continues_after_a_torn_record() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a");
    let mut log = LogWriter::open(path.clone());
    log.write(1, Stream::Stdout, b"whole", &small_policy());
    drop(log);
    let file = files(&path).remove(0).path;
    let mut bytes = fs::read(&file).expect("it is there");
    bytes.extend([200, 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, b't', b'o']);
    fs::write(&file, bytes).expect("it can be written");
    let mut log = LogWriter::open(path);
    log.write(2, Stream::Stdout, b"later", &small_policy());
    let chunk = read(log.dir(), from(0)).expect("it is there");
    assert_eq!(chunk.data, b"wholelater");
    assert_eq!(chunk.next, log.end());
}

#[test]
fn dropped_output_is_reported_once_the_disk_is_writable_again() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a");
    // A file where the directory should be: no user, not even root, can write there.
    fs::write(&path, b"").expect("it can be written");
    let mut log = LogWriter::open(path.clone());
    log.write(1, Stream::Stdout, b"lost", &small_policy());
    log.write(1, Stream::Stdout, b"lost too", &small_policy());
    fs::remove_file(&path).expect("it is there");
    log.write(2, Stream::Stdout, b"kept", &small_policy());
    let chunk = read(log.dir(), from(0)).expect("it is there");
    let text = String::from_utf8(chunk.data).expect("it is text");
    assert!(text.starts_with("12 bytes of output were dropped: "), "{text}");
    assert!(text.ends_with("\nkept"), "{text}");
}

#[test]
fn upgrades_do_not_rotate_out_earlier_output() {
    let dir = tempfile::tempdir().expect("a directory");
    for number in 0..10 {
        let mut log = LogWriter::resume(dir.path().join("a"));
        log.write(number, Stream::Stdout, &[b'0' + number as u8], &small_policy());
    }
    let chunk = read(&dir.path().join("a"), from(0)).expect("it is there");
    assert_eq!(chunk.data, b"0123456789");
}

#[test]
fn a_loss_survives_a_restart_and_is_reported_to_each_affected_task() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a");
    // A folder where the first file should be: the label can be written, and the log can't.
    let blocked = path.join(format!("{:020}.log", 0));
    let mut log = LogWriter::open(path.clone());
    fs::create_dir_all(&blocked).expect("it can be made");
    log.write(1, Stream::Guard, b"ready\n", &small_policy());
    assert_eq!(log.label().loss, None, "the guard's own lines are no loss");
    for task in [3, 5] {
        log.tag(Some(task));
        log.write(2, Stream::Stdout, b"lost", &small_policy());
    }
    fs::remove_dir(&blocked).expect("it is there");
    let mut log = LogWriter::open(path.clone());
    let loss = log.label().loss.expect("it was saved");
    assert_eq!((loss.bytes, loss.unix_ms, loss.tasks), (8, 2, Some((3, 5))));
    log.tag(Some(6));
    log.write(3, Stream::Stdout, b"kept", &small_policy());
    assert_eq!(Label::read(&path), Some(Label::default()));
    let task_output =
        |task| read(&path, Query { task: Some(task), ..from(0) }).expect("it is there").data;
    assert!(task_output(4).starts_with(b"8 bytes of output were dropped: "));
    assert_eq!((task_output(2), task_output(6)), (Vec::new(), b"kept".to_vec()));
}

const DAY: u64 = 86_400_000;

const fn on_day(day: u64) -> Now {
    Now { boot: 5, unix: day * DAY }
}

/// Write a log of three files. `ended` is the day on which its replica ended, if it has.
fn write_log(logs: &Path, name: &str, keep_ms: u64, ended: Option<u64>) {
    let mut log = LogWriter::open(directory(logs, name, 1));
    for _ in 0..24 {
        log.write(1, Stream::Stdout, &[b'x'; 100], &small_policy());
    }
    log.keep(keep_ms, ended.map(|day| day * DAY));
}

fn remaining_logs(logs: &Path) -> Vec<String> {
    let mut replicas = names(logs);
    replicas.sort();
    replicas
}

#[test]
fn a_restart_neither_extends_nor_shortens_the_life_of_a_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let logs = dir.path();
    write_log(logs, "day", DAY, Some(1));
    write_log(logs, "week", 7 * DAY, Some(1));
    write_log(logs, "killed", DAY, None);
    write_log(logs, "lane", UNTIL_RELEASED_MS, Some(1));
    for (day, expected) in
        [(3, &["killed", "lane", "week"][..]), (4, &["lane", "week"]), (8, &["lane"])]
    {
        RetainedLogs::scan(logs.to_owned(), on_day(day)).expire(5);
        assert_eq!(remaining_logs(logs), expected, "day {day}");
    }
}

#[test]
fn a_release_keeps_a_log_with_an_explicit_retention_time() {
    let dir = tempfile::tempdir().expect("a directory");
    write_log(dir.path(), "lane", UNTIL_RELEASED_MS, Some(1));
    write_log(dir.path(), "month", 30 * DAY, Some(1));
    let mut kept = RetainedLogs::scan(dir.path().to_owned(), on_day(1));
    kept.release("lane", 1);
    kept.release("month", 1);
    assert_eq!(remaining_logs(dir.path()), ["month"]);
}

#[test]
fn the_cap_deletes_the_oldest_ended_logs_first_and_live_logs_last() {
    let dir = tempfile::tempdir().expect("a directory");
    let logs = dir.path();
    write_log(logs, "newer", DAY, Some(2));
    write_log(logs, "older", DAY, Some(1));
    write_log(logs, "live", DAY, None);
    let mut kept = RetainedLogs::scan(logs.to_owned(), on_day(2));
    kept.remove("live", 1);
    // An ended log is charged one block per file, plus two blocks.
    for (cap, counts) in
        [(50_000, [3, 3, 3]), (40_000, [3, 3, 2]), (25_000, [3, 3, 0]), (1_000, [1, 0, 0])]
    {
        assert!(kept.fit(cap, [directory(logs, "live", 1)].into_iter()));
        let count = |name| files(&directory(logs, name, 1)).len();
        assert_eq!(["live", "newer", "older"].map(count), counts, "cap {cap}");
    }
    assert_eq!(remaining_logs(logs), ["live"]);
}

#[test]
fn a_noisy_project_does_not_evict_the_logs_of_a_quiet_project() {
    let dir = tempfile::tempdir().expect("a directory");
    let logs = dir.path();
    write_log(logs, "lab..quiet", DAY, Some(1));
    for slot in 10..30 {
        write_log(logs, &format!("loud.{slot}"), DAY, Some(2));
    }
    assert!(RetainedLogs::scan(logs.to_owned(), on_day(2)).fit(10 * 20_480, std::iter::empty()));
    assert_eq!(remaining_logs(logs)[..2], ["lab..quiet", "loud.21"]);
}

proptest! {
    /// Read in parts of any size, a log gives each record once and in order.
    #[test]
    fn chunked_reads_return_every_record_once(lengths in proptest::collection::vec(0_usize..400, 1..60), max in 1_usize..2_000) {
        let dir = tempfile::tempdir().expect("a directory");
        let policy = LogPolicy { files: 1_000, ..small_policy() };
        let mut log = LogWriter::open(dir.path().join("a"));
        let mut expected = Vec::new();
        for (index, length) in lengths.iter().enumerate() {
            let bytes = vec![index as u8; *length];
            log.write(index as u64, Stream::Stdout, &bytes, &policy);
            expected.extend(bytes);
        }
        let mut cursor = 0;
        let mut received = Vec::new();
        let mut turns = 0;
        while cursor < log.end() {
            let chunk = read(log.dir(), Query { max, ..from(cursor) }).expect("it is there");
            prop_assert!(chunk.data.len() <= max.max(400));
            prop_assert_eq!(chunk.skipped, 0);
            received.extend(chunk.data);
            cursor = chunk.next;
            turns += 1;
            prop_assert!(turns < 1_000);
        }
        prop_assert_eq!(received, expected);
    }
}
