//! Access to the files of one log directory, with errors that name the file.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::Fs;
use crate::owner::LogOwner;
use crate::planted::PlantedWalBug;

/// Suffix of a file that is still being written.
pub(crate) const UNFINISHED: &str = ".tmp";

/// The root of an ext4 file system has this directory, and still counts as empty.
pub(crate) const LOST_AND_FOUND: &str = "lost+found";

/// A log's directory, with its file system and its owner.
#[derive(Clone)]
pub(crate) struct LogFiles {
    pub(crate) fs: Arc<dyn Fs>,
    pub(crate) dir: PathBuf,
    pub(crate) owner: LogOwner,
    pub(crate) planted: PlantedWalBug,
}

impl LogFiles {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Self {
        Self { fs, dir, owner, planted: PlantedWalBug::default() }
    }

    /// Keeps all later calls in the directory that the path leads to now.
    pub(crate) fn pin(&mut self) -> Result<(), WalError> {
        if let Some(fs) = self.fs.pin_dir(&self.dir).map_err(WalError::io_at("open", &self.dir))? {
            self.fs = fs;
        }
        Ok(())
    }

    /// Creates the directory if it is missing, and pins it.
    pub(crate) fn create_and_pin(&mut self) -> Result<(), WalError> {
        self.fs.create_dir(&self.dir).map_err(WalError::io_at("create", &self.dir))?;
        self.pin()
    }

    /// Returns the path of the file with this name.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Lists the directory's entries, unsorted.
    pub(crate) fn list(&self) -> Result<Vec<String>, WalError> {
        self.fs.list(&self.dir).map_err(|error| WalError::io("list", &self.dir, error))
    }

    /// As [`LogFiles::list`], but a missing directory counts as empty.
    pub(crate) fn list_if_exists(&self) -> Result<Vec<String>, WalError> {
        match self.fs.list(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(WalError::io_at("list", &self.dir)),
        }
    }

    /// Removes a file. Durable after [`LogFiles::sync_directory`].
    pub(crate) fn remove(&self, path: &Path) -> Result<(), WalError> {
        self.fs.remove(path).map_err(|error| WalError::io("remove", path, error))
    }

    /// Syncs the directory, which makes creations, renames and removals durable.
    pub(crate) fn sync_directory(&self) -> Result<(), WalError> {
        self.fs.sync_dir(&self.dir).map_err(|error| WalError::io("sync", &self.dir, error))
    }

    /// Reads the head of a file; fewer bytes if the file is shorter.
    pub(crate) fn read_head(&self, path: &Path) -> Result<Vec<u8>, WalError> {
        let head = self.fs.open_read(path).and_then(|file| file.read_at(0, HEAD_LEN));
        head.map_err(WalError::io_at("read", path))
    }
}
