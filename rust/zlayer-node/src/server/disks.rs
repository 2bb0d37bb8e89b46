//! The disks of the servers' data folders.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_core::record::NodeId;
use zlayer_scheduler::verdict::Disk;

/// This server's disk usage, and the last usage that each other server reported.
#[derive(Debug)]
pub(crate) struct Disks {
    own: NodeId,
    folder: PathBuf,
    others: Mutex<BTreeMap<NodeId, Disk>>,
}

impl Disks {
    /// `folder` is on the disk of the server `own`, which is this one.
    pub(crate) fn new(own: NodeId, folder: PathBuf) -> Self {
        Self { own, folder, others: Mutex::default() }
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<NodeId, Disk>> {
        self.others.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Note what another server says of its disk.
    pub(crate) fn note(&self, id: NodeId, disk: Option<Disk>) {
        match disk {
            Some(disk) => self.others().insert(id, disk),
            None => self.others().remove(&id),
        };
    }

    /// Return a server's disk; none if it is not known.
    pub(crate) fn of(&self, id: NodeId) -> Option<Disk> {
        if id != self.own {
            return self.others().get(&id).copied();
        }
        let space = rustix::fs::statvfs(&self.folder).ok()?;
        Some(Disk {
            used_bytes: space.f_blocks.saturating_sub(space.f_bfree).saturating_mul(space.f_frsize),
            free_bytes: space.f_bavail.saturating_mul(space.f_frsize),
        })
    }
}
