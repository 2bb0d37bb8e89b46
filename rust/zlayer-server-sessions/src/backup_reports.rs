//! Tracks the state of each server's scheduled backups, which the Python layer makes.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;
use zlayer_scheduler::verdict::BackupReport;

/// The latest report of each server that has a schedule, including this one.
#[derive(Debug, Default)]
pub struct BackupReports(Mutex<BTreeMap<NodeId, BackupReport>>);

impl BackupReports {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, BackupReport>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Record a server's report; `None` if the server has no schedule.
    pub fn record(&self, id: NodeId, report: Option<BackupReport>) {
        match report {
            Some(report) => self.lock().insert(id, report),
            None => self.lock().remove(&id),
        };
    }

    /// Return a server's latest report.
    pub fn get(&self, id: NodeId) -> Option<BackupReport> {
        self.lock().get(&id).cloned()
    }
}
