//! The log without a thread: shared syncs, and a fault at every operation of its disk.

use std::sync::Arc;

use super::{SMALL, owner, record};
use crate::fs::sim::{Fault, SimFs, Survive};
use crate::{BlockingWal, LogDir, WalError};

/// Opens the log and checks its records. Returns it with their indexes.
fn open(fs: &SimFs) -> Result<(BlockingWal, Vec<u64>), WalError> {
    let mut indexes = Vec::new();
    let dir = LogDir::open_checked(Arc::new(fs.clone()), "/log".into(), owner())?;
    let wal = dir.recover_blocking(SMALL, &mut |index, bytes| {
        assert_eq!(bytes, record(index));
        indexes.push(index);
        Ok(())
    })?;
    Ok((wal, indexes))
}

#[test]
fn queued_records_share_one_write_and_one_sync() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    let before = fs.operations();
    for index in 1..=3 {
        assert_eq!(wal.enqueue(record(index)).unwrap(), index);
    }
    for index in 1..=3 {
        wal.sync(index).unwrap();
    }
    assert_eq!(fs.operations() - before, 2);
    assert_eq!(open(&fs.after_power_cut(Survive::Nothing)).unwrap().1, [1, 2, 3]);
}

#[test]
fn stopping_writes_what_is_queued_and_unlocks() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    wal.enqueue(record(1)).unwrap();
    wal.stop();
    wal.sync(1).unwrap();
    assert!(matches!(wal.enqueue(record(2)), Err(WalError::ShutDown)));
    assert_eq!(open(&fs).unwrap().1, [1]);
}

#[test]
fn a_failed_sync_fails_all_who_share_it_and_is_final() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    wal.sync(wal.enqueue(record(1)).unwrap()).unwrap();
    fs.set_fault(fs.operations() + 1, Fault::Io);
    for index in [2, 3].map(|index| wal.enqueue(record(index)).unwrap()) {
        assert!(matches!(wal.sync(index), Err(WalError::Io { doing: "sync", .. })));
    }
    wal.sync(1).unwrap();
    assert!(wal.enqueue(record(4)).is_err());
    wal.stop();
    assert!(matches!(open(&fs), Err(WalError::Locked { .. })));
}

/// The purge removes several segments, and a power cut must leave no hole between them.
#[test]
fn no_fault_loses_an_acknowledged_record() {
    const PURGED: u64 = 24;
    let live = |fs: &SimFs, acknowledged: &mut u64| {
        let (wal, _) = open(fs)?;
        for index in 1..=PURGED + 4 {
            wal.sync(wal.enqueue(record(index))?)?;
            *acknowledged = index;
        }
        wal.purge(PURGED)
    };
    let clean = SimFs::default();
    live(&clean, &mut 0).unwrap();
    for fault in [Fault::PowerCut, Fault::Io, Fault::Torn] {
        for operation in 0..clean.operations() {
            let (fs, mut acknowledged) = (SimFs::default(), 0);
            fs.set_fault(operation, fault);
            let _ = live(&fs, &mut acknowledged);
            for survive in (1..=6).map(Survive::Coin).chain([Survive::Nothing]) {
                let at = format!("{fault:?} at {operation}, {survive:?}");
                let (_, found) = open(&fs.after_power_cut(survive)).expect(&at);
                assert!(found.last().copied().unwrap_or(0) >= acknowledged, "{at}");
                assert!(found.first().is_none_or(|first| *first <= PURGED + 1), "{at}");
            }
        }
    }
}
