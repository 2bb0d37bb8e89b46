//! Tracks the disk usage of each server's data folder.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;
use zlayer_scheduler::verdict::Disk;

/// This server's disk usage, and the usage that each other server last reported.
#[derive(Debug)]
pub struct Disks {
    own_id: NodeId,
    folder: PathBuf,
    others: Mutex<BTreeMap<NodeId, Disk>>,
}

impl Disks {
    /// `own_id` is this server's id, and `folder` is a directory on the disk to measure.
    pub(crate) fn new(own_id: NodeId, folder: PathBuf) -> Self {
        Self { own_id, folder, others: Mutex::default() }
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<NodeId, Disk>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Record the disk usage that another server has reported.
    pub fn record(&self, id: NodeId, disk: Option<Disk>) {
        match disk {
            Some(disk) => self.others().insert(id, disk),
            None => self.others().remove(&id),
        };
    }

    /// Return a server's disk usage; `None` if it is not known.
    pub fn get(&self, id: NodeId) -> Option<Disk> {
        if id != self.own_id {
            return self.others().get(&id).copied();
        }
        let space = rustix::fs::statvfs(&self.folder).ok()?;
        Some(Disk {
            used_bytes: space.f_blocks.saturating_sub(space.f_bfree).saturating_mul(space.f_frsize),
            free_bytes: space.f_bavail.saturating_mul(space.f_frsize),
        })
    }
}
