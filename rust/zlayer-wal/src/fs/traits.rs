//! Traits of the file system, as narrow as the log needs it, so that a test can lose, tear and fail every operation.

use std::io;
use std::path::Path;
use std::time::Duration;

/// Files and directories. Names are durable only after [`Fs::sync_dir`], contents only after
/// [`File::sync_data`].
pub trait Fs: Send + Sync + 'static {
    /// Creates a directory and its missing parents, private to the user, and makes their names durable.
    ///
    /// # Errors
    /// Error of the system.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Lists the names in a directory, in no order.
    ///
    /// # Errors
    /// Error of the system.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates an empty file, private to the user. It must not exist yet.
    ///
    /// # Errors
    /// Error of the system.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for writing.
    ///
    /// # Errors
    /// Error of the system.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Reads a whole file, from the disk rather than from the page cache if the system allows it: after a failed sync
    /// the cache may hold what the disk lacks.
    ///
    /// # Errors
    /// Error of the system.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Opens an existing file for reading piece by piece; otherwise as [`Fs::read`]. What is open can be read on after
    /// the file was removed.
    ///
    /// # Errors
    /// Error of the system.
    fn open_read(&self, path: &Path) -> io::Result<Box<dyn ReadFile>>;

    /// Returns the length of a file in bytes.
    ///
    /// # Errors
    /// Error of the system.
    fn len(&self, path: &Path) -> io::Result<u64>;

    /// Renames a file, replacing another of that name.
    ///
    /// # Errors
    /// Error of the system.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Error of the system.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Removes a file that may be large, and frees its space in steps: all at once can hold up every sync of the disk.
    /// `pause` is called after each step with the time that it took, and says whether there is time for further ones.
    ///
    /// # Errors
    /// Error of the system; [`io::ErrorKind::ResourceBusy`] for a large file that is open by [`Fs::open_read`]. It stays.
    fn remove_in_steps(&self, path: &Path, _pause: &dyn Fn(Duration) -> bool) -> io::Result<()> {
        self.remove(path)
    }

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// Error of the system.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Locks a file for this process, and writes `holder` into it. A forked child does not hold the lock.
    ///
    /// # Errors
    /// [`LockError::Held`] while any process holds a lock of it.
    fn lock(&self, path: &Path, holder: &str) -> Result<Box<dyn Lock>, LockError>;
}

/// An open file.
pub trait File: Send {
    /// Writes at an offset; returns the number of bytes written, which may be less than all.
    ///
    /// # Errors
    /// Error of the system.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<usize>;

    /// Makes the contents durable, and the length if it is needed to read them.
    ///
    /// # Errors
    /// Error of the system. What is durable then is unknown, and a second sync would not tell.
    fn sync_data(&mut self) -> io::Result<()>;

    /// Cuts the file to `len` bytes.
    ///
    /// # Errors
    /// Error of the system.
    fn cut(&mut self, len: u64) -> io::Result<()>;

    /// Advises the system to drop from its page cache what is durable of the file.
    fn evict(&self) {}
}

/// A file that is open for reading.
pub trait ReadFile: Send + Sync {
    /// Reads up to `len` bytes at an offset: fewer only at the end of the file.
    ///
    /// # Errors
    /// Error of the system.
    fn read_at(&self, offset: u64, len: usize) -> io::Result<Vec<u8>>;

    /// Makes durable what another process has written to the file.
    ///
    /// # Errors
    /// Error of the system.
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A lock of a file, held until it is dropped.
pub trait Lock: Send {}

/// Error of taking a lock.
#[derive(Debug)]
pub enum LockError {
    /// Another process holds it; the name that it wrote into the file.
    Held(String),
    /// The file system failed.
    Io(io::Error),
}

/// Writes all of `bytes` at an offset, in as many writes as it takes.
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
