//! The state of the simulated disk: file contents and directory entries, each split into durable and pending parts.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

/// A fault that is injected into one operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The power fails before the operation, and all later operations fail. [`super::SimFs::after_power_cut`] returns
    /// the disk after the reboot.
    PowerCut,
    /// The operation fails without effect. A failed sync discards the pending changes.
    Io,
    /// As [`Fault::Io`], with the error of a full disk.
    Full,
    /// A write stores half of its bytes and returns that count. Other operations succeed.
    Short,
    /// A write stores about half of its bytes, up to a sector boundary, and fails, as it can on a full disk. Other
    /// operations fail.
    Torn,
}

/// Bytes that a disk writes atomically.
pub(super) const SECTOR: usize = 512;

#[derive(Debug, Clone)]
pub(super) enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    Cut { len: usize },
}

#[derive(Debug, Clone, Default)]
pub(super) struct Inode {
    pub(super) durable: Vec<u8>,
    pub(super) pending: Vec<Change>,
}

#[derive(Debug, Clone)]
pub(super) enum NameChange {
    Add { path: PathBuf, inode: u64 },
    Rename { from: PathBuf, to: PathBuf, inode: u64 },
    Remove { path: PathBuf },
}

#[derive(Debug, Clone, Default)]
pub(super) struct Disk {
    pub(super) inodes: BTreeMap<u64, Inode>,
    pub(super) dirs: BTreeSet<PathBuf>,
    pub(super) names: BTreeMap<PathBuf, u64>,
    pub(super) durable_names: BTreeMap<PathBuf, u64>,
    pub(super) pending_names: Vec<NameChange>,
    pub(super) locks: BTreeMap<PathBuf, String>,
    pub(super) next_inode: u64,
    /// The inode that was written last.
    pub(super) last_written: Option<u64>,
    pub(super) operations: usize,
    pub(super) fault: Option<(usize, Fault)>,
    pub(super) is_down: bool,
}

impl Change {
    /// Returns the number of bytes that the change writes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Write { bytes, .. } => bytes.len(),
            Self::Cut { .. } => 0,
        }
    }

    pub(super) fn apply(&self, contents: &mut Vec<u8>) {
        match self {
            Self::Write { offset, bytes } => {
                let end = offset + bytes.len();
                contents.resize(contents.len().max(end), 0);
                contents[*offset..end].copy_from_slice(bytes);
            }
            Self::Cut { len } => contents.truncate(*len),
        }
    }

    /// Splits the change into sectors, and returns those for which `keeps(position, sector_count)` is true.
    pub(super) fn sectors(&self, mut keeps: impl FnMut(usize, usize) -> bool) -> Vec<Self> {
        let Self::Write { offset, bytes } = self else {
            return if keeps(0, 1) { vec![self.clone()] } else { Vec::new() };
        };
        let first = offset / SECTOR;
        let last = (offset + bytes.len().max(1) - 1) / SECTOR;
        let kept = (first..=last).filter(|sector| keeps(sector - first, last - first + 1));
        kept.map(|sector| {
            let start = (sector * SECTOR).max(*offset);
            let end = ((sector + 1) * SECTOR).min(offset + bytes.len());
            Self::Write { offset: start, bytes: bytes[start - offset..end - offset].to_vec() }
        })
        .collect()
    }
}

impl NameChange {
    pub(super) fn apply(&self, names: &mut BTreeMap<PathBuf, u64>) {
        match self {
            Self::Add { path, inode } => {
                names.insert(path.clone(), *inode);
            }
            Self::Rename { from, to, inode } => {
                names.remove(from);
                names.insert(to.clone(), *inode);
            }
            Self::Remove { path } => {
                names.remove(path);
            }
        }
    }
}

impl Inode {
    pub(super) fn contents(&self) -> Vec<u8> {
        let mut contents = self.durable.clone();
        for change in &self.pending {
            change.apply(&mut contents);
        }
        contents
    }
}

impl Disk {
    /// Counts an operation, and fails it if the power is off. Returns the fault that is scheduled for it.
    pub(super) fn begin(&mut self) -> io::Result<Option<Fault>> {
        if self.is_down {
            return Err(io::Error::other("the power is off"));
        }
        let operation = self.operations;
        self.operations += 1;
        let fault =
            self.fault.filter(|(scheduled, _)| *scheduled == operation).map(|(_, fault)| fault);
        match fault {
            Some(Fault::PowerCut) => {
                self.is_down = true;
                Err(io::Error::other("the power is off"))
            }
            fault => Ok(fault),
        }
    }

    /// As [`Disk::begin`], for operations other than writes, which can't partly succeed.
    pub(super) fn begin_atomic(&mut self) -> io::Result<()> {
        match self.begin()? {
            None | Some(Fault::Short) => Ok(()),
            Some(fault) => Err(fault.error()),
        }
    }

    pub(super) fn inode(&self, path: &Path) -> io::Result<u64> {
        self.names.get(path).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub(super) fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending_names.push(change);
    }
}

impl Fault {
    pub(super) fn error(self) -> io::Error {
        match self {
            Self::Full => io::ErrorKind::StorageFull.into(),
            Self::PowerCut | Self::Io | Self::Short | Self::Torn => {
                io::Error::other("input/output error")
            }
        }
    }
}
