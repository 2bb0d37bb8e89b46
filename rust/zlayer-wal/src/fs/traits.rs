//! The minimal file-system interface that the log needs. Tests implement it to lose, tear or fail any operation.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Files and directories. Directory entries are durable only after [`Fs::sync_dir`], and contents only after
/// [`File::sync_data`].
pub trait Fs: Send + Sync + 'static {
    /// Creates a directory and its missing parents, private to the user, and makes their names durable.
    ///
    /// # Errors
    /// The operating system's error.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns a file system in which paths below `dir` stay in that directory, whatever happens to the path `dir`.
    /// `None` if this file system's directories can't move.
    ///
    /// # Errors
    /// The operating system's error.
    fn pin_dir(&self, _dir: &Path) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(None)
    }

    /// Lists a directory's entries, unsorted.
    ///
    /// # Errors
    /// The operating system's error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates an empty file, private to the user. It must not exist yet.
    ///
    /// # Errors
    /// The operating system's error.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for writing.
    ///
    /// # Errors
    /// The operating system's error.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Reads a whole file, bypassing the page cache if possible: after a failed sync, the cache may hold data that is
    /// not on disk.
    ///
    /// # Errors
    /// The operating system's error.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Opens an existing file for reading in chunks, bypassing the cache as [`Fs::read`] does. It stays readable after
    /// it is removed.
    ///
    /// # Errors
    /// The operating system's error.
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn ReadFile>>;

    /// Returns the length of a file in bytes.
    ///
    /// # Errors
    /// The operating system's error.
    fn len(&self, path: &Path) -> io::Result<u64>;

    /// Renames a file, replacing another of that name.
    ///
    /// # Errors
    /// The operating system's error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// The operating system's error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a file and frees its space in steps, because freeing a large file at once can stall every sync on the
    /// disk. `pause` is called with the duration of each step; if it returns false, the rest is freed at once.
    ///
    /// # Errors
    /// The operating system's error, or [`io::ErrorKind::ResourceBusy`] if a large file is open through
    /// [`Fs::open_read`]. The file is then kept.
    fn remove_in_steps(&self, path: &Path, _pause: &dyn Fn(Duration) -> bool) -> io::Result<()> {
        self.remove(path)
    }

    /// Makes a directory's entries durable.
    ///
    /// # Errors
    /// The operating system's error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks a file for this process, and writes `holder` into it. A forked child does not hold the lock.
    ///
    /// # Errors
    /// [`LockError::Held`] if the file is already locked.
    fn lock(&self, path: &Path, holder: &str) -> Result<Box<dyn Lock>, LockError>;
}

/// An open file.
pub trait File: Send {
    /// Writes at an offset; returns the number of bytes written, which may be less than all.
    ///
    /// # Errors
    /// The operating system's error.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes the contents durable, and the length if it is needed to read them.
    ///
    /// # Errors
    /// The operating system's error. It is then unknown which data is durable, even if a second sync succeeds.
    fn sync_data(&mut self) -> io::Result<()>;

    /// Truncates the file to `len` bytes.
    ///
    /// # Errors
    /// The operating system's error.
    fn cut(&mut self, len: u64) -> io::Result<()>;

    /// Advises the kernel to drop the file's clean pages from its cache.
    fn evict(&self) {}
}

/// A file that is open for reading.
pub trait ReadFile: Send + Sync {
    /// Reads `len` bytes at an offset, or fewer at the end of the file.
    ///
    /// # Errors
    /// The operating system's error.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Syncs the data that another process has written to the file.
    ///
    /// # Errors
    /// The operating system's error.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A file lock, held until it is dropped.
pub trait Lock: Send {}

/// A failure to acquire a lock.
#[derive(Debug)]
pub enum LockError {
    /// The lock is held. Contains the name that its holder wrote into the file.
    Held(String),
    /// The file system failed.
    Io(io::Error),
}

/// Writes all of `bytes` at an offset, continuing after short writes.
pub(crate) fn write_all(file: &mut dyn File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.write_at(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = bytes.get(written..).unwrap_or_default();
                offset += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
