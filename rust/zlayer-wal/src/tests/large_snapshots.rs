//! Tests of snapshots that span several chunks.

use std::cell::Cell;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::fs::sim::{SimFs, Survive};
use crate::log_dir::LogDir;
use crate::snapshot::Snapshots;
use crate::snapshot_writer::CHUNK_BYTES;
use crate::tests::owner;

const BYTES: usize = 3 * CHUNK_BYTES + 1234;

fn body(seed: usize) -> Vec<u8> {
    (0..BYTES).map(|position| (position * 7 + position / 251 + seed) as u8).collect()
}

fn open(fs: &SimFs) -> (LogDir, Snapshots) {
    let dir = LogDir::open(Arc::new(fs.clone()), Path::new("/log").into(), owner()).unwrap();
    let snapshots = dir.snapshots();
    (dir, snapshots)
}

#[test]
fn a_large_snapshot_is_synced_in_chunks_and_read_back() {
    let fs = SimFs::default();
    let (dir, snapshots) = open(&fs);
    let chunks = Cell::new(0);
    let unfinished = Path::new("/log/snap-00000000000000000007.tmp");
    let pace = |_| {
        chunks.set(chunks.get() + 1);
        let synced = fs.after_power_cut(Survive::Nothing);
        // An unfinished file's contents are synced, but its directory entry is not.
        assert!(crate::Fs::len(&synced, unfinished).is_err());
        assert_eq!(fs.unsynced_bytes(), 0, "after piece {}", chunks.get());
        Ok(())
    };
    let saved = snapshots
        .save_with(7, &pace, |writer| {
            body(1).chunks(1000).try_for_each(|part| writer.write_all(part))
        })
        .unwrap();
    assert_eq!((saved.bytes, chunks.get()), (BYTES as u64, 3));
    drop(dir);
    let (_dir, snapshots) = open(&fs.after_power_cut(Survive::Nothing));
    let newest = snapshots.newest().unwrap().unwrap();
    assert!(newest.index == 7 && newest.body == body(1), "it is another one");
}

#[test]
fn a_failed_snapshot_keeps_the_older_one_and_leaves_no_temporary_file() {
    let fs = SimFs::default();
    let (_dir, snapshots) = open(&fs);
    snapshots.save(7, &body(1)).unwrap();
    let give_up = |_| Err(io::Error::other("enough"));
    let error = snapshots.save_with(9, &give_up, |writer| writer.write_all(&body(2))).unwrap_err();
    assert!(error.to_string().ends_with("enough"), "{error}");
    let failing = |_: &mut dyn io::Write| Err(io::Error::other("no such state"));
    let error = snapshots.save_with(9, &|_| Ok(()), failing).unwrap_err();
    assert!(error.to_string().ends_with("no such state"), "{error}");
    let error = snapshots.save_with(9, &|_| Ok(()), |_| panic!("a bug")).unwrap_err();
    assert!(error.to_string().ends_with("encoding it panicked"), "{error}");
    let names = crate::Fs::list(&fs, Path::new("/log")).unwrap();
    assert!(!names.iter().any(|name| name.contains("tmp")), "{names:?}");
    assert_eq!(snapshots.newest().unwrap().unwrap().index, 7);
}
