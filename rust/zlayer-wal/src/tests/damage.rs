//! Tests of damage that no crash can cause. It must be reported with file and offset, and never truncated or skipped.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::workload::{OpenLog, Progress};
use super::{SMALL, owner};
use crate::error::WalError;
use crate::fs::Fs;
use crate::fs::sim::{SimFs, Survive};
use crate::limits::WalLimits;
use crate::log_dir::LogDir;
use crate::owner::LogOwner;
use crate::planted::WalBug;
use crate::recover::{ReplayFrom, recover};
use crate::stats::Meters;

/// Makes a log of one segment with three synced batches. Returns the disk and the path of the segment.
fn three_batches() -> (SimFs, PathBuf) {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    for count in [2, 1, 1] {
        log.commit(count, &mut progress).unwrap();
    }
    drop(log);
    (fs, segments(&SimFs::default(), 0).join("0000000001-00000000000000000001.wal"))
}

/// Creates a segment with two batches. The second holds `records`, and starts `shift` bytes into a sector. Returns the
/// disk, the segment's path and the second batch's offset.
fn disk_with_two_batches(shift: usize, records: &[&[u8]]) -> (SimFs, PathBuf, usize) {
    let fs = SimFs::default();
    let dir = LogDir::open(Arc::new(fs.clone()), "/log".into(), owner()).unwrap();
    let limits = WalLimits { segment_bytes: 1 << 20, ..SMALL };
    let mut writer = recover(
        dir.files,
        limits,
        ReplayFrom::After(0),
        Arc::new(Meters::default()),
        &mut |_, _| Ok(()),
    )
    .unwrap();
    let before = vec![7; shift + 512 - 36];
    writer.commit([before.as_slice()].into_iter()).unwrap();
    writer.commit(records.iter().copied()).unwrap();
    let batch_offset = 4096 + 512 + shift;
    (fs, PathBuf::from("/log/0000000001-00000000000000000001.wal"), batch_offset)
}

/// Opens the log of [`disk_with_two_batches`]. Returns the number of records.
fn count_records(fs: &SimFs) -> Result<u64, WalError> {
    let dir = LogDir::open(Arc::new(fs.after_kill()), "/log".into(), owner())?;
    let wal = dir.recover(SMALL, 0, &mut |_, _| Ok(()))?;
    Ok(wal.first_index() - 1)
}

/// Replaces bytes of a file, durably.
fn overwrite(fs: &SimFs, path: &Path, offset: usize, bytes: &[u8]) {
    let mut file = fs.open(path).unwrap();
    crate::fs::write_all(file.as_mut(), bytes, offset as u64).unwrap();
    file.sync_data().unwrap();
}

#[test]
fn damage_to_any_byte_of_the_last_batch_is_detected() {
    let long = [b'x'; 1_500];
    let batches: [&[&[u8]]; 4] = [
        &[b"one"],
        &[b"ends in zeros\0\0\0\0\0\0\0\0\0"],
        &[b"one", b"", b"three"],
        &[&long, b"last"],
    ];
    for (records, shift) in batches
        .iter()
        .flat_map(|records| [0, 8, 488, 496, 504].map(|batch_offset| (records, batch_offset)))
    {
        let (fs, path, batch_offset) = disk_with_two_batches(shift, records);
        assert_eq!(count_records(&fs).unwrap(), 1 + records.len() as u64);
        let bytes = fs.read(&path).unwrap();
        let end = batch_offset + 32 + records.iter().map(|record| 4 + record.len()).sum::<usize>();
        // Where a sector of the batch has only zeros, a damaged batch looks like a torn one.
        let zeros = (batch_offset..end).any(|byte| {
            let sector = byte / 512 * 512;
            bytes[sector.max(batch_offset)..(sector + 512).min(bytes.len())]
                .iter()
                .all(|byte| *byte == 0)
        });
        for (offset, flip) in
            (batch_offset..end).flat_map(|offset| [1, 0x80, 0x5a, 0xff].map(|flip| (offset, flip)))
        {
            let fs = fs.copy();
            overwrite(&fs, &path, offset, &[bytes[offset] ^ flip]);
            match count_records(&fs) {
                Err(WalError::Corrupt { file, offset: reported, why: reason }) => {
                    assert_eq!((file, reported), (path.clone(), batch_offset as u64));
                    assert!(reason.contains("last batch is damaged"), "{reason}");
                }
                Err(error) => panic!("damage at {offset}: {error}"),
                Ok(count) => {
                    assert!(zeros, "{flip:#x} at {} of {records:?} was cut", offset - batch_offset);
                    assert_eq!(count, 1);
                }
            }
        }
    }
}

#[test]
fn a_batch_with_missing_sectors_is_a_torn_tail() {
    let long = [b'x'; 900];
    for shift in [0, 8, 488, 496, 504] {
        let (fs, path, batch_offset) = disk_with_two_batches(shift, &[&long, b"and", &long]);
        let bytes = fs.read(&path).unwrap();
        let end = batch_offset + 32 + 3 * 4 + 1_803;
        let sectors: Vec<_> = (batch_offset / 512..=(end - 1) / 512).collect();
        for missing in 1_u32..1 << sectors.len() {
            let fs = fs.copy();
            for (bit, sector) in
                sectors.iter().enumerate().filter(|(bit, _)| missing & 1 << bit != 0)
            {
                let start = (sector * 512).max(batch_offset);
                overwrite(
                    &fs,
                    &path,
                    start,
                    &vec![0; (sector * 512 + 512).min(bytes.len()) - start],
                );
                assert!(bit < sectors.len());
            }
            assert_eq!(count_records(&fs).unwrap(), 1, "sectors {missing:#b}, shift {shift}");
        }
    }
}

#[test]
fn a_file_that_ends_within_a_batch_has_a_torn_tail() {
    let long = [b'x'; 900];
    for shift in [0, 8, 488, 496, 504] {
        let (fs, path, batch_offset) = disk_with_two_batches(shift, &[&long, b"and", b"", &long]);
        for length in 1..32 + 4 * 4 + 1_803 {
            let fs = fs.copy();
            let mut file = fs.open(&path).unwrap();
            file.cut((batch_offset + length) as u64).unwrap();
            file.sync_data().unwrap();
            drop(file);
            assert_eq!(count_records(&fs).unwrap(), 1, "{length} bytes, shift {shift}");
        }
    }
}

/// Checks the number of segments on the disk. Returns the log's directory.
fn segments(fs: &SimFs, count: usize) -> PathBuf {
    let dir = PathBuf::from("/log");
    let names = fs.list(&dir).unwrap();
    let segments = names
        .iter()
        .filter(|name| Path::new(name).extension().is_some_and(|extension| extension == "wal"));
    assert_eq!(segments.count(), count);
    dir
}

fn open_error(fs: &SimFs) -> WalError {
    OpenLog::open(fs, None).err().expect("damage was not noticed")
}

#[test]
fn damage_to_any_byte_before_the_last_batch_is_detected() {
    let (fs, path) = three_batches();
    let bytes = fs.read(&path).unwrap();
    let magics = bytes.windows(4).enumerate().filter(|(_, window)| window == b"ZLB1");
    let starts: Vec<usize> = magics.map(|(position, _)| position).collect();
    assert_eq!(starts.len(), 3);
    for offset in 0..starts[2] {
        let fs = fs.copy();
        fs.damage(&path, offset);
        match OpenLog::open(&fs, None) {
            Err(WalError::Corrupt { file, offset: reported, .. }) => {
                assert_eq!(file, path);
                let batch = starts.iter().rfind(|start| **start <= offset).copied();
                assert_eq!(reported, batch.unwrap_or(0) as u64, "damage at {offset}");
            }
            Err(WalError::Unsupported { .. } | WalError::WrongOwner { .. }) if offset < 4096 => {}
            // The padding after a batch has no checksum.
            Ok(log) => {
                assert_eq!(log.last, 4);
                assert!(is_padding(&bytes, &starts, offset), "damage at {offset} was not noticed");
            }
            Err(error) => panic!("damage at {offset}: {error}"),
        }
    }
}

fn is_padding(bytes: &[u8], starts: &[usize], offset: usize) -> bool {
    let Some(start) = starts.iter().rfind(|start| **start <= offset) else { return false };
    let length = u32::from_le_bytes(bytes[start + 8..start + 12].try_into().unwrap());
    offset >= start + 32 + length as usize
}

#[test]
fn a_later_segment_proves_that_an_invalid_batch_is_damage() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    for _ in 0..12 {
        log.commit(1, &mut progress).unwrap();
    }
    drop(log);
    let dir = segments(&fs, 2);
    let mut names = fs.list(&dir).unwrap();
    names.retain(|name| Path::new(name).extension().is_some_and(|extension| extension == "wal"));
    let first = dir.join(names.iter().min().unwrap());
    let bytes = fs.read(&first).unwrap();
    let last = bytes.windows(4).rposition(|window| window == b"ZLB1").unwrap();
    fs.damage(&first, last + 40);
    let WalError::Corrupt { file, offset, why: reason } = open_error(&fs) else {
        panic!("another error")
    };
    assert_eq!((file, offset), (first, last as u64), "{reason}");
    assert!(reason.contains("next segment"), "{reason}");
    // The next segment's link detects the damage even without the search for later batches.
    assert!(OpenLog::open(&fs, Some(WalBug::DamageCut)).is_err());
}

#[test]
fn a_later_valid_batch_proves_that_an_invalid_batch_is_damage() {
    let (fs, path) = three_batches();
    fs.damage(&path, 4096 + 40);
    assert!(matches!(open_error(&fs.copy()), WalError::Corrupt { .. }));
    assert_eq!(OpenLog::open(&fs, Some(WalBug::DamageCut)).unwrap().last, 0);
}

#[test]
fn missing_segments_are_detected() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    for _ in 0..30 {
        log.commit(1, &mut progress).unwrap();
    }
    drop(log);
    let dir = PathBuf::from("/log");
    let mut names = fs.list(&dir).unwrap();
    names.retain(|name| Path::new(name).extension().is_some_and(|extension| extension == "wal"));
    names.sort();
    assert!(names.len() >= 4, "{names:?}");
    for name in &names {
        let fs = fs.copy();
        fs.remove(&dir.join(name)).unwrap();
        if name == names.last().unwrap() {
            // This log was not closed cleanly, so the previous segment looks like the newest.
            assert!(OpenLog::open(&fs, None).unwrap().last < 30);
        } else {
            let error = open_error(&fs);
            assert!(matches!(error, WalError::Missing { .. }), "{error}");
            assert!(error.to_string().contains("missing"), "{error}");
        }
    }
}

#[test]
fn missing_snapshots_or_a_missing_log_are_detected() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    log.run_workload(&mut progress).unwrap();
    log.snapshot().unwrap();
    drop(log);
    let dir = PathBuf::from("/log");
    let names = fs.list(&dir).unwrap();
    let has_extension = |ending: &str, name: &str| {
        Path::new(name).extension().is_some_and(|extension| extension == ending)
    };

    let without_log = fs.copy();
    for name in names.iter().filter(|name| has_extension("wal", name)) {
        without_log.remove(&dir.join(name)).unwrap();
    }
    assert!(matches!(open_error(&without_log), WalError::Missing { .. }));

    let without_snapshots = fs.copy();
    for name in names.iter().filter(|name| has_extension("snap", name)) {
        without_snapshots.remove(&dir.join(name)).unwrap();
    }
    assert!(matches!(open_error(&without_snapshots), WalError::Missing { .. }));
}

#[test]
fn recovery_falls_back_to_the_older_snapshot() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    log.run_workload(&mut progress).unwrap();
    drop(log);
    let dir = PathBuf::from("/log");
    let mut names = fs.list(&dir).unwrap();
    names.retain(|name| Path::new(name).extension().is_some_and(|extension| extension == "snap"));
    names.sort();
    assert_eq!(names.len(), 2);
    for offset in [0, 50, 4090, 4096, 4100, 4108] {
        let fs = fs.copy();
        fs.damage(&dir.join(&names[1]), offset);
        if offset == 50 {
            // This offset is in the cluster id. The checksum is verified first, so it counts as damage.
            assert_eq!(OpenLog::open(&fs, None).unwrap().last, progress.acknowledged);
            continue;
        }
        assert_eq!(
            OpenLog::open(&fs, None).unwrap().last,
            progress.acknowledged,
            "damage at {offset}"
        );
    }
    for name in &names {
        fs.damage(&dir.join(name), 4096);
    }
    assert!(matches!(open_error(&fs), WalError::Corrupt { .. }));
}

#[test]
fn a_damaged_snapshot_does_not_count_towards_retention() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    log.run_workload(&mut progress).unwrap();
    drop(log);
    let snapshots = || {
        let mut names = fs.list(Path::new("/log")).unwrap();
        names.retain(|name| {
            Path::new(name).extension().is_some_and(|extension| extension == "snap")
        });
        names.sort();
        names
    };
    let dir = PathBuf::from("/log");
    let before = snapshots();
    fs.damage(&dir.join(&before[1]), 4100);
    let mut log = OpenLog::open(&fs, None).unwrap();
    log.commit(3, &mut progress).unwrap();
    log.snapshot().unwrap();
    drop(log);
    let after = snapshots();
    assert_eq!((after.len(), &after[0]), (2, &before[0]), "{before:?}, {after:?}");
    fs.damage(&dir.join(&after[1]), 4100);
    assert_eq!(OpenLog::open(&fs, None).unwrap().last, progress.acknowledged);
}

#[test]
fn a_failed_segment_removal_is_retried_by_the_next_purge() {
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    for _ in 0..30 {
        log.commit(1, &mut progress).unwrap();
    }
    let wals = |fs: &SimFs| {
        let names = fs.list(Path::new("/log")).unwrap();
        names
            .iter()
            .filter(|name| Path::new(name).extension().is_some_and(|extension| extension == "wal"))
            .count()
    };
    let before = wals(&fs);
    fs.set_fault(fs.operations(), crate::fs::sim::Fault::Io);
    log.purge(25).unwrap();
    assert_eq!((wals(&fs), log.purges_failed()), (before, 1));
    log.commit(1, &mut progress).unwrap();
    log.purge(25).unwrap();
    assert!(wals(&fs) < before);
    assert_eq!(log.purges_failed(), 1);
}

#[test]
fn another_owner_is_rejected_and_named() {
    let (fs, path) = three_batches();
    let others = [
        LogOwner { cluster_id: "zl-other".into(), node_id: 1 },
        LogOwner { cluster_id: "zl-test".into(), node_id: 2 },
    ];
    for other in others {
        let dir = LogDir::open(Arc::new(fs.copy()), "/log".into(), other.clone()).unwrap();
        let opened = dir.recover(super::SMALL, 0, &mut |_, _| Ok(()));
        let Err(WalError::WrongOwner { file, expected, found }) = opened else { panic!("opened") };
        assert_eq!((file, expected), (path.clone(), other.to_string()));
        assert_eq!(found, "node 1 of cluster zl-test");
    }
}

#[test]
fn a_truncated_tail_does_not_reappear() {
    // Records that were truncated as a torn tail must not reappear after others have replaced them.
    let fs = SimFs::default();
    let mut progress = Progress::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    log.commit(2, &mut progress).unwrap();
    let before = fs.operations();
    // The write of the next batch is the first operation, its sync the second.
    fs.set_fault(before + 1, crate::fs::sim::Fault::PowerCut);
    assert!(log.commit(8, &mut progress).is_err());
    let fs = fs.after_power_cut(Survive::FirstHalfOfLast);
    let mut log = OpenLog::open(&fs, None).unwrap();
    assert_eq!(log.last, 2);
    log.commit(1, &mut progress).unwrap();
    drop(log);
    assert_eq!(OpenLog::open(&fs.after_power_cut(Survive::Nothing), None).unwrap().last, 3);
}

#[test]
fn a_misplaced_copy_of_an_older_batch_is_detected() {
    // Simulates a disk that wrote a block to the wrong place.
    let fs = SimFs::default();
    let mut log = OpenLog::open(&fs, None).unwrap();
    let mut progress = Progress::default();
    for count in [1, 1, 1] {
        log.commit(count, &mut progress).unwrap();
    }
    drop(log);
    let path = PathBuf::from("/log/0000000001-00000000000000000001.wal");
    let bytes = fs.read(&path).unwrap();
    let starts: Vec<usize> = bytes
        .windows(4)
        .enumerate()
        .filter(|(_, window)| window == b"ZLB1")
        .map(|(position, _)| position)
        .collect();
    let first = bytes[starts[0]..starts[1]].to_vec();
    let mut file = fs.open(&path).unwrap();
    crate::fs::write_all(file.as_mut(), &first, starts[1] as u64).unwrap();
    file.sync_data().unwrap();
    drop(file);
    // The old block's checksum is valid, so only its link shows that it is misplaced.
    assert!(matches!(open_error(&fs.copy()), WalError::Corrupt { .. }));
    let unchained =
        std::panic::catch_unwind(|| OpenLog::open(&fs, Some(WalBug::ChainNotChecked)).map(drop));
    assert!(unchained.is_err(), "record 1 was not read twice");
}
