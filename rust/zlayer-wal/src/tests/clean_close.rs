//! Tests of the end mark, on the log that servers use: a log that is shorter than at its last close is rejected.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use super::{SMALL, owner, record};
use crate::end_mark::END_MARK;
use crate::fs::Fs;
use crate::fs::sim::{SimFs, Survive};
use crate::segment::Segment;
use crate::{LogDir, Wal, WalError};

const DIR: &str = "/log";

fn open(fs: &SimFs) -> Result<Wal, WalError> {
    LogDir::open(Arc::new(fs.clone()), DIR.into(), owner())?.recover(SMALL, 0, &mut |_, _| Ok(()))
}

fn count_records(fs: &SimFs) -> Result<u64, WalError> {
    open(fs).map(|wal| wal.first_index() - 1)
}

/// Appends records, each in its own batch.
fn append(wal: &Wal, indexes: impl Iterator<Item = u64>) {
    for index in indexes {
        let (done, durable) = channel();
        wal.append(record(index), move |result| done.send(result).unwrap()).unwrap();
        durable.recv().unwrap().unwrap();
    }
}

fn closed_log(records: u64) -> SimFs {
    let fs = SimFs::default();
    append(&open(&fs).unwrap(), 1..=records);
    fs.after_power_cut(Survive::Nothing)
}

fn newest_segment(fs: &SimFs) -> PathBuf {
    let names = fs.list(Path::new(DIR)).unwrap();
    Path::new(DIR).join(names.iter().filter_map(|name| Segment::parse(name)).max().unwrap().name())
}

fn with_file_cut(fs: &SimFs, path: &Path, len: u64) -> SimFs {
    let fs = fs.copy();
    let mut file = fs.open(path).unwrap();
    file.cut(len).and_then(|()| file.sync_data()).unwrap();
    fs
}

#[test]
fn a_cut_at_any_length_is_detected_or_loses_nothing() {
    let fs = closed_log(12);
    let newest = newest_segment(&fs);
    for len in 0..fs.len(&newest).unwrap() {
        match count_records(&with_file_cut(&fs, &newest, len)) {
            Ok(records) => assert_eq!(records, 12, "cut at {len}"),
            Err(error) => assert!(matches!(error, WalError::Corrupt { .. }), "{error}"),
        }
    }
}

#[test]
fn a_deleted_newest_segment_is_detected_even_if_it_was_the_only_one() {
    for records in [1, 30] {
        let fs = closed_log(records);
        fs.remove(&newest_segment(&fs)).unwrap();
        let error = count_records(&fs).unwrap_err().to_string();
        assert!(error.contains(&format!("reached record {records} when it was closed")), "{error}");
    }
}

#[test]
fn a_damaged_mark_is_ignored() {
    let fs = closed_log(3);
    for len in [0, 20, 4_095] {
        let fs = with_file_cut(&fs, &Path::new(DIR).join(END_MARK), len);
        assert_eq!(count_records(&fs).unwrap(), 3);
    }
}

#[test]
fn a_torn_tail_after_the_mark_is_still_truncated() {
    let fs = closed_log(1);
    let wal = open(&fs).unwrap();
    append(&wal, 2..=2);
    let crashed = fs.after_kill();
    let newest = newest_segment(&fs);
    let bytes = fs.read(&newest).unwrap();
    let last_byte = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    assert_eq!(count_records(&with_file_cut(&crashed, &newest, last_byte as u64)).unwrap(), 1);
}
