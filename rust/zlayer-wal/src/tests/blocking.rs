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

fn append(wal: &BlockingWal, index: u64) -> Result<u64, WalError> {
    wal.sync(&*wal.enqueue(record(index), None)?)
}

#[test]
fn queued_records_share_one_write_and_one_sync() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    let before = fs.operations();
    let queued = [1, 2, 3].map(|index| wal.enqueue(record(index), None).unwrap());
    assert_eq!(queued.map(|record| wal.sync(&record).unwrap()), [1, 2, 3]);
    assert_eq!(fs.operations() - before, 2);
    assert_eq!(open(&fs.after_power_cut(Survive::Nothing)).unwrap().1, [1, 2, 3]);
}

#[test]
fn stopping_writes_the_queued_records_and_unlocks() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    let queued = wal.enqueue(record(1), None).unwrap();
    wal.stop();
    wal.sync(&queued).unwrap();
    assert!(matches!(append(&wal, 2), Err(WalError::ShutDown)));
    assert_eq!(open(&fs).unwrap().1, [1]);
}

#[test]
fn a_failed_sync_fails_its_whole_batch_and_is_final() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    let durable = wal.enqueue(record(1), None).unwrap();
    wal.sync(&durable).unwrap();
    fs.set_fault(fs.operations() + 1, Fault::Io);
    for queued in [2, 3].map(|index| wal.enqueue(record(index), None).unwrap()) {
        assert!(matches!(wal.sync(&queued), Err(WalError::Io { doing: "sync", .. })));
    }
    wal.sync(&durable).unwrap();
    assert!(append(&wal, 4).is_err());
    wal.stop();
    assert!(matches!(open(&fs), Err(WalError::Locked { .. })));
}

#[test]
fn a_failed_write_fails_the_records_that_build_on_it_and_is_not_final() {
    let fs = SimFs::default();
    let (wal, _) = open(&fs).unwrap();
    append(&wal, 1).unwrap();
    fs.set_fault(fs.operations(), Fault::Full);
    let failed = wal.enqueue(record(2), None).unwrap();
    assert!(matches!(wal.sync(&failed), Err(WalError::NotWritten(_))));
    assert!(matches!(wal.enqueue(record(3), Some(&failed)), Err(WalError::NotWritten(_))));
    assert_eq!(open(&fs.after_kill()).unwrap().1, [1]);
    assert_eq!(append(&wal, 2).unwrap(), 2);
    assert_eq!(open(&fs.after_power_cut(Survive::Nothing)).unwrap().1, [1, 2]);
}

/// The purge removes several segments, and a power cut must leave no gap between them.
#[test]
fn no_fault_loses_an_acknowledged_record() {
    const PURGED: u64 = 24;
    let run = |fs: &SimFs, acknowledged: &mut u64| {
        let (wal, _) = open(fs)?;
        for index in 1..=PURGED + 4 {
            match append(&wal, index) {
                Err(WalError::NotWritten(_)) => append(&wal, index)?,
                appended => appended?,
            };
            *acknowledged = index;
        }
        wal.mark_end(Vec::new());
        wal.purge(PURGED)
    };
    let clean = SimFs::default();
    run(&clean, &mut 0).unwrap();
    for fault in [Fault::PowerCut, Fault::Io, Fault::Torn] {
        for operation in 0..clean.operations() {
            let fs = SimFs::default();
            let mut acknowledged = 0;
            fs.set_fault(operation, fault);
            let _ = run(&fs, &mut acknowledged);
            for survive in (1..=6).map(Survive::Coin).chain([Survive::Nothing]) {
                let case = format!("{fault:?} at {operation}, {survive:?}");
                let (_, indexes) = open(&fs.after_power_cut(survive)).expect(&case);
                assert!(indexes.last().copied().unwrap_or(0) >= acknowledged, "{case}");
                assert!(indexes.first().is_none_or(|first| *first <= PURGED + 1), "{case}");
            }
        }
    }
}

/// Opens a log whose records are of any form. Returns it with those records.
fn open_any(fs: &SimFs) -> Result<(BlockingWal, Vec<Vec<u8>>), WalError> {
    let mut records = Vec::new();
    let dir = LogDir::open_checked(Arc::new(fs.clone()), "/log".into(), owner())?;
    let wal = dir.recover_blocking(SMALL, &mut |_, bytes| {
        records.push(bytes.to_vec());
        Ok(())
    })?;
    Ok((wal, records))
}

/// Each change sets a number, so it is its own summary.
#[test]
fn no_fault_loses_a_parked_change_or_replays_it_after_a_later_record() {
    let set = |wal: &BlockingWal, number: u8| wal.commit_and_purge(&[number], &[vec![number]], 0);
    let run = |fault: Option<(usize, Fault)>| {
        let fs = SimFs::default();
        let (wal, _) = open_any(&fs).unwrap();
        wal.sync(&wal.enqueue(vec![1], None).unwrap()).unwrap();
        wal.mark_end(Vec::new());
        fs.set_fault(fs.operations(), Fault::Full);
        assert_eq!(set(&wal, 2).unwrap(), 1, "it is parked, so the log has not grown");
        let before = fs.operations();
        if let Some((operation, fault)) = fault {
            fs.set_fault(before + operation, fault);
        }
        let is_acknowledged = |number: &u8| match number {
            5 => wal.enqueue(vec![5], None).and_then(|record| wal.sync(&record)).is_ok(),
            _ => set(&wal, *number).is_ok(),
        };
        let acknowledged = (3..=6).take_while(is_acknowledged).last().unwrap_or(2);
        (fs.operations() - before, acknowledged, fs)
    };
    let (operations, _, clean) = run(None);
    assert_eq!(open_any(&clean.after_kill()).unwrap().1, [[1], [4], [5], [6]]);
    for fault in [Fault::PowerCut, Fault::Io, Fault::Full] {
        for operation in 0..operations {
            let (_, acknowledged, fs) = run(Some((operation, fault)));
            for survive in (1..=6).map(Survive::Coin).chain([Survive::Nothing]) {
                let case = format!("{fault:?} at {operation}, {survive:?}");
                let (_, records) = open_any(&fs.after_power_cut(survive)).expect(&case);
                assert!(records.is_sorted(), "{case}: {records:?}");
                assert!(records.last().unwrap()[0] >= acknowledged, "{case}: {records:?}");
            }
        }
    }
}

#[test]
fn a_compaction_is_atomic_under_every_fault() {
    let compact = |fault: Option<(usize, Fault)>| {
        let fs = SimFs::default();
        let (wal, _) = open(&fs).unwrap();
        for index in 1..=20 {
            append(&wal, index).unwrap();
        }
        let before = fs.operations();
        if let Some((operation, fault)) = fault {
            fs.set_fault(before + operation, fault);
        }
        let is_compacted = wal.compact(&mut (21..=23).map(record), 0).is_ok();
        (fs.operations() - before, is_compacted, fs)
    };
    let (operations, _, clean) = compact(None);
    assert_eq!(open(&clean.after_kill()).unwrap().1, [21, 22, 23]);
    for fault in [Fault::PowerCut, Fault::Full, Fault::Torn] {
        for operation in 0..operations {
            let (_, is_compacted, fs) = compact(Some((operation, fault)));
            for survive in (1..=6).map(Survive::Coin).chain([Survive::Nothing]) {
                let case = format!("{fault:?} at {operation}, {survive:?}");
                let (_, indexes) = open(&fs.after_power_cut(survive)).expect(&case);
                let is_unchanged = !is_compacted && indexes.iter().copied().eq(1..=20);
                assert!(is_unchanged || indexes.ends_with(&[21, 22, 23]), "{case}: {indexes:?}");
            }
        }
    }
}
