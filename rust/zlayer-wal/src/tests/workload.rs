//! The workload of the crash matrix: opens a log, then appends, snapshots and purges until the disk fails.

use std::sync::Arc;

use super::{SMALL, owner, record};
use crate::error::WalError;
use crate::fs::sim::SimFs;
use crate::log_dir::LogDir;
use crate::planted::WalBug;
use crate::recover::{ReplayFrom, recover};
use crate::snapshot::Snapshots;
use crate::stats::Meters;
use crate::writer::Writer;

/// The highest indexes over all runs on one log: of records that were acknowledged or recovered, and of records that
/// were submitted.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Progress {
    pub(super) acknowledged: u64,
    pub(super) submitted: u64,
}

/// An open log, and the index of its last record.
pub(super) struct OpenLog {
    writer: Writer,
    meters: Arc<Meters>,
    snapshots: Snapshots,
    /// The directory's lock.
    _lock: Box<dyn crate::fs::Lock>,
    pub(super) last: u64,
}

/// Returns the test body of the snapshot at an index.
fn body(index: u64) -> Vec<u8> {
    format!("all up to {index}").into_bytes()
}

impl OpenLog {
    /// Opens the log, and checks that the recovered records are complete and in order.
    ///
    /// # Errors
    /// The error of the log.
    pub(super) fn open(fs: &SimFs, bug: Option<WalBug>) -> Result<Self, WalError> {
        let mut dir = LogDir::open(Arc::new(fs.clone()), "/log".into(), owner())?;
        dir.files.planted.bug = bug;
        let snapshots = dir.snapshots();
        let mut last = 0;
        if let Some(snapshot) = snapshots.newest()? {
            assert_eq!(snapshot.body, body(snapshot.index), "a snapshot of something else");
            last = snapshot.index;
        }
        let after = last;
        let meters = Arc::new(Meters::default());
        let writer = recover(
            dir.files,
            SMALL,
            ReplayFrom::After(after),
            Arc::clone(&meters),
            &mut |index, bytes| {
                assert_eq!(index, last + 1, "a hole, or a record twice");
                assert_eq!(bytes, record(index), "record {index} is not what was submitted");
                last = index;
                Ok(())
            },
        )?;
        Ok(Self { writer, meters, snapshots, _lock: dir.lock, last })
    }

    /// Commits the next `count` records as one batch.
    ///
    /// # Errors
    /// The error of the log.
    pub(super) fn commit(&mut self, count: u64, progress: &mut Progress) -> Result<(), WalError> {
        let records: Vec<_> = (self.last + 1..=self.last + count).map(record).collect();
        progress.submitted = progress.submitted.max(self.last + count);
        let first = self.writer.commit(records.iter().map(Vec::as_slice))?;
        assert_eq!(first, self.last + 1, "the log counts otherwise");
        self.last += count;
        progress.acknowledged = self.last;
        Ok(())
    }

    /// Saves a snapshot of all records, and purges as far as that allows. A failed snapshot is ignored.
    ///
    /// # Errors
    /// The error of the log.
    pub(super) fn snapshot(&mut self) -> Result<(), WalError> {
        match self.snapshots.save(self.last, &body(self.last)) {
            Ok(saved) => self.writer.purge(saved.purge_to),
            Err(_) => Ok(()),
        }
    }

    /// Purges the records up to an index.
    ///
    /// # Errors
    /// The error of the log.
    pub(super) fn purge(&mut self, upto: u64) -> Result<(), WalError> {
        self.writer.purge(upto)
    }

    /// Returns the number of failed attempts to remove a segment.
    pub(super) fn purges_failed(&self) -> u64 {
        self.meters.read().purges_failed
    }

    /// Runs the workload: batches of several sizes over several segments, three snapshots and two purges.
    ///
    /// # Errors
    /// The error of the log, which must be final: a further commit must be refused.
    pub(super) fn run_workload(&mut self, progress: &mut Progress) -> Result<(), WalError> {
        let result = self.run_steps(progress);
        if result.is_err() {
            let acknowledged = progress.acknowledged;
            assert!(self.commit(1, &mut progress.clone()).is_err(), "an error was not final");
            assert_eq!(progress.acknowledged, acknowledged);
        }
        result
    }

    fn run_steps(&mut self, progress: &mut Progress) -> Result<(), WalError> {
        for _ in 0..3 {
            for count in [1, 3, 1, 7, 2] {
                self.commit(count, progress)?;
            }
            self.snapshot()?;
        }
        self.commit(4, progress)?;
        self.commit(1, progress)
    }
}
