//! An in-memory disk that tracks which data is synced, and injects a fault into a chosen operation.
//!
//! File contents and directory entries each consist of a durable part and the changes since the last sync. A power cut
//! keeps the durable part, and the changes that [`Survive`] selects. A killed process loses only its locks. A failed
//! sync discards the changes, as Linux does by marking the pages clean, so a second sync succeeds without persisting
//! them.

mod disk;
mod survive;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use disk::Fault;
use disk::{Change, Disk, Inode, NameChange, SECTOR};
use survive::Coin;
pub use survive::Survive;

use crate::fs::traits::{File, Fs, Lock, LockError, ReadFile};

/// A simulated disk. Clones share it; [`SimFs::copy`] does not.
#[derive(Debug, Clone, Default)]
pub struct SimFs {
    disk: Arc<Mutex<Disk>>,
}

struct SimFile {
    fs: SimFs,
    inode: u64,
}

struct SimLock {
    fs: SimFs,
    path: PathBuf,
}

impl SimFs {
    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn from_disk(disk: Disk) -> Self {
        Self { disk: Arc::new(Mutex::new(disk)) }
    }

    /// Returns an independent disk with the same contents, unsynced ones included.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self::from_disk(self.disk().clone())
    }

    /// Schedules a fault for the operation with this number. Operations are numbered from 0.
    pub fn set_fault(&self, operation: usize, fault: Fault) {
        self.disk().fault = Some((operation, fault));
    }

    /// Returns the number of operations so far.
    pub fn operations(&self) -> usize {
        self.disk().operations
    }

    /// Returns the disk after the process was killed.
    #[must_use]
    pub fn after_kill(&self) -> Self {
        let mut disk = self.disk().clone();
        disk.locks.clear();
        disk.fault = None;
        disk.is_down = false;
        Self::from_disk(disk)
    }

    /// Returns the disk after a power cut.
    #[must_use]
    pub fn after_power_cut(&self, survive: Survive) -> Self {
        let old = self.disk();
        let mut coin = Coin(match survive {
            Survive::Coin(seed) => seed,
            _ => 0,
        });
        let mut disk = Disk {
            durable_names: old.durable_names.clone(),
            dirs: old.dirs.clone(),
            next_inode: old.next_inode,
            ..Disk::default()
        };
        for change in &old.pending_names {
            if coin.keeps_change(survive) {
                change.apply(&mut disk.durable_names);
            }
        }
        for (number, inode) in &old.inodes {
            let is_last = old.last_written == Some(*number);
            let durable = coin.surviving_contents(survive, inode, is_last);
            disk.inodes.insert(*number, Inode { durable, pending: Vec::new() });
        }
        disk.names = disk.durable_names.clone();
        Self::from_disk(disk)
    }

    /// Returns the number of bytes that were written and not synced.
    pub fn unsynced_bytes(&self) -> usize {
        let disk = self.disk();
        let changes = disk.inodes.values().flat_map(|inode| &inode.pending);
        changes.map(Change::bytes).sum()
    }

    /// Durably flips bits of the byte at `offset`. No crash causes such damage.
    ///
    /// # Panics
    /// If there is no such file, or no such byte in it.
    pub fn damage(&self, path: &Path, offset: usize) {
        let mut disk = self.disk();
        let inode = disk.names.get(path).copied();
        let inode = inode.and_then(|number| disk.inodes.get_mut(&number));
        let Some(inode) = inode else { panic!("there is no {}", path.display()) };
        inode.durable[offset] ^= 0x5a;
    }
}

impl Fs for SimFs {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        disk.dirs.insert(dir.to_owned());
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        let within = disk.names.keys().filter(|path| path.parent() == Some(dir));
        let names = within.filter_map(|path| path.file_name()?.to_str());
        Ok(names.map(ToOwned::to_owned).collect())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        if disk.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let inode = disk.next_inode;
        disk.next_inode += 1;
        disk.inodes.insert(inode, Inode::default());
        disk.change_name(NameChange::Add { path: path.to_owned(), inode });
        Ok(Box::new(SimFile { fs: self.clone(), inode }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        let inode = disk.inode(path)?;
        Ok(Box::new(SimFile { fs: self.clone(), inode }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        let inode = disk.inode(path)?;
        Ok(disk.inodes.get(&inode).map_or_default(Inode::contents))
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        let inode = disk.inode(path)?;
        Ok(Box::new(SimFile { fs: self.clone(), inode }))
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        Ok(self.read(path)?.len() as u64)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        let inode = disk.inode(from)?;
        disk.change_name(NameChange::Rename { from: from.to_owned(), to: to.to_owned(), inode });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_atomic()?;
        disk.inode(path)?;
        disk.change_name(NameChange::Remove { path: path.to_owned() });
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        let disk = &mut *disk;
        let result = disk.begin_atomic();
        if disk.is_down {
            return result;
        }
        // A failed sync discards the pending changes, as it does for file contents.
        for change in std::mem::take(&mut disk.pending_names) {
            if result.is_ok() {
                change.apply(&mut disk.durable_names);
            }
        }
        result
    }

    fn lock(&self, path: &Path, holder: &str) -> Result<Box<dyn Lock>, LockError> {
        let mut disk = self.disk();
        disk.begin_atomic().map_err(LockError::Io)?;
        if let Some(holder) = disk.locks.get(path) {
            return Err(LockError::Held(holder.clone()));
        }
        disk.locks.insert(path.to_owned(), holder.to_owned());
        Ok(Box::new(SimLock { fs: self.clone(), path: path.to_owned() }))
    }
}

impl ReadFile for SimFile {
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut disk = self.fs.disk();
        disk.begin_atomic()?;
        let contents = disk.inodes.get(&self.inode).map_or_default(Inode::contents);
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(contents.len());
        let end = start.saturating_add(len).min(contents.len());
        Ok(contents[start..end].to_vec())
    }
}

impl File for SimFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let mut disk = self.fs.disk();
        let fault = disk.begin()?;
        let written = match fault {
            Some(Fault::Io | Fault::Full | Fault::PowerCut) => 0,
            Some(Fault::Short) => bytes.len().div_ceil(2),
            Some(Fault::Torn) => {
                let end = (offset as usize + bytes.len().div_ceil(2)) / SECTOR * SECTOR;
                end.saturating_sub(offset as usize)
            }
            None => bytes.len(),
        };
        let change = Change::Write { offset: offset as usize, bytes: bytes[..written].to_vec() };
        disk.last_written = Some(self.inode);
        if let Some(inode) = disk.inodes.get_mut(&self.inode) {
            inode.pending.push(change);
        }
        match fault {
            None | Some(Fault::Short) => Ok(written),
            Some(fault) => Err(fault.error()),
        }
    }

    fn sync_data(&mut self) -> io::Result<()> {
        let mut disk = self.fs.disk();
        let result = disk.begin_atomic();
        let is_down = disk.is_down;
        if let Some(inode) = disk.inodes.get_mut(&self.inode).filter(|_| !is_down) {
            let contents = inode.contents();
            inode.pending.clear();
            if result.is_ok() {
                inode.durable = contents;
            }
        }
        result
    }

    fn cut(&mut self, len: u64) -> io::Result<()> {
        let mut disk = self.fs.disk();
        disk.begin_atomic()?;
        if let Some(inode) = disk.inodes.get_mut(&self.inode) {
            inode.pending.push(Change::Cut { len: len as usize });
        }
        Ok(())
    }
}

impl Lock for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        self.fs.disk().locks.remove(&self.path);
    }
}
