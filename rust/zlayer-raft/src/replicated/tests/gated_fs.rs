//! A file system whose snapshots, or all other files, are held back or refused until a test lets them through.

use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use zlayer_wal::sim::SimFs;
use zlayer_wal::{File, Fs, Lock, LockError, ReadFile};

/// What the gate does with a sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Rule {
    #[default]
    Pass,
    Hold,
    Full,
}

#[derive(Debug, Default)]
struct Gate {
    rule: Rule,
    /// Whether the gate applies to all files except snapshots.
    is_for_log: bool,
    waiting: usize,
    /// Number of times that a snapshot was read in one call.
    read_whole: usize,
}

/// A gate for the snapshots of several servers. Clones share it.
#[derive(Debug, Clone, Default)]
pub(super) struct SnapshotGate(Arc<(Mutex<Gate>, Condvar)>);

impl SnapshotGate {
    /// Returns a gate for the log, and not for snapshots.
    pub(super) fn for_log() -> Self {
        let gate = Self::default();
        gate.gate().is_for_log = true;
        gate
    }

    /// Wraps a file in the gate, if the gate applies to it.
    fn file(&self, path: &Path, file: Box<dyn File>) -> Box<dyn File> {
        if is_snapshot(path) == self.gate().is_for_log {
            return file;
        }
        Box::new(GatedFile { file, gate: self.clone() })
    }

    fn gate(&self) -> MutexGuard<'_, Gate> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, rule: Rule) {
        self.gate().rule = rule;
        self.0.1.notify_all();
    }

    /// Holds back the sync of every snapshot from now on.
    pub(super) fn hold(&self) {
        self.set(Rule::Hold);
    }

    /// Fails the sync of every snapshot from now on, as a full disk does.
    pub(super) fn fail(&self) {
        self.set(Rule::Full);
    }

    /// Lets all snapshots through, including those that were held back.
    pub(super) fn open(&self) {
        self.set(Rule::Pass);
    }

    /// Returns the number of snapshots that are held back.
    pub(super) fn waiting(&self) -> usize {
        self.gate().waiting
    }

    /// Returns the number of times that a snapshot was read whole, rather than piece by piece.
    pub(super) fn read_whole(&self) -> usize {
        self.gate().read_whole
    }

    /// Returns a file system behind the gate.
    pub(super) fn fs(&self, fs: SimFs) -> Arc<dyn Fs> {
        Arc::new(GatedFs { fs, gate: self.clone() })
    }

    fn pass(&self) -> io::Result<()> {
        let mut gate = self.gate();
        gate.waiting += 1;
        let passed = self.0.1.wait_while(gate, |gate| gate.rule == Rule::Hold);
        let mut gate = passed.unwrap_or_else(PoisonError::into_inner);
        gate.waiting -= 1;
        if gate.rule == Rule::Full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

fn is_snapshot(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("snap-"))
}

struct GatedFs {
    fs: SimFs,
    gate: SnapshotGate,
}

struct GatedFile {
    file: Box<dyn File>,
    gate: SnapshotGate,
}

impl Fs for GatedFs {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.fs.create_dir(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.fs.list(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.gate.file(path, self.fs.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.gate.file(path, self.fs.open(path)?))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        if is_snapshot(path) {
            self.gate.gate().read_whole += 1;
        }
        self.fs.read(path)
    }

    fn open_read(&self, path: &Path) -> io::Result<Box<dyn ReadFile>> {
        self.fs.open_read(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        self.fs.len(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.fs.remove(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.fs.sync_dir(dir)
    }

    fn lock(&self, path: &Path, holder: &str) -> Result<Box<dyn Lock>, LockError> {
        self.fs.lock(path, holder)
    }
}

impl File for GatedFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.gate.pass()?;
        self.file.sync_data()
    }

    fn cut(&mut self, len: u64) -> io::Result<()> {
        self.file.cut(len)
    }
}
