//! Tests of records that the appending thread commits itself.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;

use super::{SMALL, owner, record};
use crate::fs::sim::{Fault, SimFs, Survive};
use crate::{AppendError, LogDir, Wal, WalError};

type Committed = Result<u64, WalError>;

fn open(fs: &SimFs) -> Wal {
    let dir = LogDir::open(Arc::new(fs.clone()), "/log".into(), owner()).unwrap();
    dir.recover(SMALL, 0, &mut |_, _| Ok(())).unwrap()
}

#[test]
fn a_lone_record_is_durable_when_the_append_returns() {
    let fs = SimFs::default();
    let wal = open(&fs);
    for index in 1..=3 {
        let (done, durable) = channel();
        let report =
            move |result: Committed| done.send((result.ok(), thread::current().id())).unwrap();
        wal.append_in_caller(record(index), report).unwrap();
        assert_eq!(durable.try_recv(), Ok((Some(index), thread::current().id())));
        assert_eq!(open(&fs.after_power_cut(Survive::Nothing)).first_index(), index + 1);
    }
}

#[test]
fn records_that_arrive_during_a_lone_commit_follow_it_and_share_a_sync() {
    let fs = SimFs::default();
    let wal = Arc::new(open(&fs));
    let syncs_before = wal.stats().fsync.count;
    let (done, durable) = channel();
    let others = Arc::clone(&wal);
    let append_others = move |result: Committed| {
        for index in 2..=5 {
            let done = done.clone();
            others
                .append_in_caller(record(index), move |result| done.send(result).unwrap())
                .unwrap();
        }
        done.send(result).unwrap();
    };
    wal.append_in_caller(record(1), append_others).unwrap();
    assert_eq!(durable.iter().map(Result::unwrap).collect::<Vec<_>>(), [1, 2, 3, 4, 5]);
    assert_eq!(wal.stats().fsync.count - syncs_before, 2);
}

#[test]
fn a_failed_lone_commit_stops_the_log() {
    let fs = SimFs::default();
    let wal = open(&fs);
    fs.set_fault(fs.operations(), Fault::Io);
    let (done, results) = channel();
    wal.append_in_caller(record(1), move |result| done.send(result).unwrap()).unwrap();
    let error = results.recv().unwrap().unwrap_err();
    wal.stop();
    assert_eq!(wal.failure().unwrap().to_string(), error.to_string());
    assert!(matches!(wal.append_in_caller(record(2), drop), Err(AppendError::Stopped(_))));
}

#[test]
fn a_panic_of_the_callback_stops_the_log_and_spares_the_caller() {
    let wal = open(&SimFs::default());
    wal.append_in_caller(record(1), |_| panic!("a bug")).unwrap();
    wal.stop();
    assert!(matches!(wal.failure(), Some(WalError::Panicked(_))));
}
