//! Snapshot files. Each holds an opaque body that replaces all records up to an index.
//!
//! The two newest intact snapshots are kept. If the newest is damaged, the older one and the log replace it. So the log
//! may only be purged up to the older one ([`Saved::purge_to`]), whose checksum is verified before anything is removed.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::error::WalError;
use crate::file_head::{FileHead, HEAD_LEN, field};
use crate::fs::ReadFile;
use crate::log_files::{LogFiles, UNFINISHED};
use crate::planted::WalBug;
use crate::snapshot_writer::{CHUNK_BYTES, Pace, SnapshotWriter};

const MAGIC: [u8; 8] = *b"ZLSNAP\r\n";
const EXTENSION: &str = ".snap";

/// Number of intact snapshots that are kept.
const SNAPSHOTS_KEPT: usize = 2;

const CRC_LEN: u64 = 4;

/// A snapshot that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// Index of the last record that it covers.
    pub index: u64,
    /// The body, as it was saved.
    pub body: Vec<u8>,
    /// The errors of newer snapshots that were skipped as damaged.
    pub damaged: Vec<String>,
}

/// Result of saving a snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Saved {
    /// Length of the body.
    pub bytes: u64,
    /// Records up to this index are no longer needed: two intact snapshots cover them.
    pub purge_to: u64,
    /// The errors of older snapshots that are damaged, or can't be read or removed.
    pub warnings: Vec<String>,
}

/// A snapshot that is open for reading in chunks. It stays readable after newer snapshots have replaced it.
pub struct SnapshotReader {
    file: Box<dyn ReadFile>,
    path: PathBuf,
    length: u64,
    crc: u32,
}

impl SnapshotReader {
    /// Returns the length of the body in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the stored crc32c of the body.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Reads `len` bytes of the body at an offset, or fewer at its end. Does not verify the checksum.
    ///
    /// # Errors
    /// [`WalError::Io`]; [`WalError::Corrupt`] if the file has become shorter.
    pub fn read_at(&self, offset: u64, len: usize) -> Result<Vec<u8>, WalError> {
        let rest = usize::try_from(self.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let read = self.file.read_at(HEAD_LEN as u64 + offset, len.min(rest));
        let bytes = read.map_err(|error| WalError::io("read", &self.path, error))?;
        if bytes.len() < len.min(rest) {
            return Err(WalError::corrupt(&self.path, HEAD_LEN, "its end is missing"));
        }
        Ok(bytes)
    }

    /// Verifies the body's checksum, reading it in chunks.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if it does not match its checksum; [`WalError::Io`], also with the error of `pace`.
    fn check(&self, pace: &Pace<'_>) -> Result<(), WalError> {
        let mut offset = 0;
        let mut crc = 0;
        while offset < self.length {
            let started = Instant::now();
            let bytes = self.read_at(offset, CHUNK_BYTES)?;
            crc = crc32c::crc32c_append(crc, &bytes);
            offset += bytes.len() as u64;
            if offset < self.length {
                let paced = pace(started.elapsed());
                paced.map_err(|error| WalError::io("check", &self.path, error))?;
            }
        }
        if crc == self.crc {
            return Ok(());
        }
        let end = usize::try_from(HEAD_LEN as u64 + self.length).unwrap_or(usize::MAX);
        Err(WalError::corrupt(&self.path, end, "the checksum does not match"))
    }
}

/// The snapshots in a log's directory. Only one thread at a time may save.
#[derive(Clone)]
pub struct Snapshots {
    files: LogFiles,
}

impl Snapshots {
    pub(crate) fn new(files: LogFiles) -> Self {
        Self { files }
    }

    fn path(&self, index: u64) -> PathBuf {
        self.files.path(&format!("snap-{index:020}{EXTENSION}"))
    }

    /// Returns the indexes of the snapshots, newest first.
    fn indexes(&self) -> Result<Vec<u64>, WalError> {
        let parse = |name: &String| {
            name.strip_prefix("snap-")?.strip_suffix(EXTENSION)?.parse::<u64>().ok()
        };
        let mut indexes: Vec<u64> = self.files.list()?.iter().filter_map(parse).collect();
        indexes.sort_unstable_by(|a, b| b.cmp(a));
        Ok(indexes)
    }

    /// As [`Snapshots::save_with`], for a body in memory and without pauses.
    ///
    /// # Errors
    /// As [`Snapshots::save_with`].
    pub fn save(&self, index: u64, body: &[u8]) -> Result<Saved, WalError> {
        self.save_with(index, &|_| Ok(()), |writer| writer.write_all(body))
    }

    /// Saves a snapshot durably, then removes all but the two newest intact ones. A failed removal is retried with the
    /// next snapshot. `write` produces the body, which goes to disk in chunks; `pace` is called between chunks.
    ///
    /// # Errors
    /// [`WalError::Io`], which also wraps the errors of `write` and `pace`. The older snapshots are kept, and the call
    /// may be repeated, because the file is written under a temporary name.
    pub fn save_with(
        &self,
        index: u64,
        pace: &Pace<'_>,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<Saved, WalError> {
        let path = self.path(index);
        let unfinished = path.with_extension(&UNFINISHED[1..]);
        let failed = |operation| WalError::io_at(operation, &path);
        let file = self.files.fs.create(&unfinished).map_err(failed("create"))?;
        let head = |length| {
            let numbers = [index, length, 0];
            FileHead { magic: MAGIC, numbers }.encode(&self.files.owner)
        };
        let mut writer = SnapshotWriter::new(file, pace);
        let published = writer.write_body(write).and_then(|()| writer.finish(head));
        let published = published.map_err(failed("write")).and_then(|bytes| {
            self.files.fs.rename(&unfinished, &path).map_err(failed("rename"))?;
            Ok(bytes)
        });
        let bytes = match published {
            Ok(bytes) => bytes,
            Err(error) => {
                // Frees the space now; otherwise the next open would.
                let _ = self.files.remove(&unfinished);
                return Err(error);
            }
        };
        if self.files.planted.has(WalBug::PurgeToUnsynced) {
            return Ok(Saved { bytes, purge_to: index, ..Saved::default() });
        }
        self.files.sync_directory()?;
        Ok(Saved { bytes, ..self.remove_superseded(index, pace)? })
    }

    /// Removes damaged snapshots, and those older than the two newest intact ones. `saved` is known to be intact.
    fn remove_superseded(&self, saved: u64, pace: &Pace<'_>) -> Result<Saved, WalError> {
        let mut result = Saved::default();
        let mut intact = Vec::new();
        let mut replaced = Vec::new();
        for index in self.indexes()? {
            if intact.len() == SNAPSHOTS_KEPT {
                replaced.push(index);
                continue;
            }
            let checked = if index == saved { Ok(()) } else { self.check(index, pace) };
            match checked {
                Ok(()) => intact.push(index),
                Err(error) => {
                    result.warnings.push(error.to_string());
                    if matches!(error, WalError::Corrupt { .. }) {
                        replaced.push(index);
                    }
                }
            }
        }
        if intact.len() < SNAPSHOTS_KEPT {
            return Ok(result);
        }
        for index in replaced {
            let path = self.path(index);
            if let Err(error) = self.files.fs.remove_in_steps(&path, &|took| pace(took).is_ok()) {
                result.warnings.push(WalError::io("remove", &path, error).to_string());
            }
        }
        result.purge_to = intact[SNAPSHOTS_KEPT - 1];
        Ok(result)
    }

    fn check(&self, index: u64, pace: &Pace<'_>) -> Result<(), WalError> {
        self.open(index)?.check(pace)
    }

    /// Opens the snapshot with this index, and checks its head and length. Does not read its body.
    ///
    /// # Errors
    /// As [`Snapshots::load`].
    pub fn open(&self, index: u64) -> Result<SnapshotReader, WalError> {
        let path = self.path(index);
        let failed = |operation| WalError::io_at(operation, &path);
        let file = self.files.fs.open_read(&path).map_err(failed("open"))?;
        let head = file.read_at(0, HEAD_LEN).map_err(failed("read"))?;
        let [stored_index, length, _] =
            FileHead::decode(&path, &head, MAGIC, &self.files.owner)?.numbers;
        let bytes = self.files.fs.len(&path).map_err(failed("measure"))?;
        let end = (HEAD_LEN as u64).saturating_add(length);
        if stored_index != index || end.checked_add(CRC_LEN) != Some(bytes) {
            return Err(WalError::corrupt(&path, 0, "the length or the index does not match"));
        }
        let crc = file.read_at(end, CRC_LEN as usize).map_err(failed("read"))?;
        let crc = u32::from_le_bytes(field(&crc, 0));
        Ok(SnapshotReader { file, path, length, crc })
    }

    /// Reads the newest intact snapshot. `None` if there is no snapshot at all.
    ///
    /// # Errors
    /// [`WalError::Corrupt`] if no snapshot is intact. [`WalError::WrongOwner`], [`WalError::Unsupported`] and
    /// [`WalError::Io`] are returned without trying an older snapshot.
    pub fn newest(&self) -> Result<Option<Snapshot>, WalError> {
        let mut damaged = Vec::new();
        let mut first_error = None;
        for index in self.indexes()? {
            match self.read(&self.path(index), index) {
                Ok(body) => return Ok(Some(Snapshot { index, body, damaged })),
                Err(error @ WalError::Corrupt { .. }) => {
                    damaged.push(error.to_string());
                    first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    /// Reads the snapshot with this index.
    ///
    /// # Errors
    /// [`WalError::Io`] if it was removed for a newer one; [`WalError::Corrupt`] and the others of
    /// [`Snapshots::newest`].
    pub fn load(&self, index: u64) -> Result<Vec<u8>, WalError> {
        self.read(&self.path(index), index)
    }

    fn read(&self, path: &Path, index: u64) -> Result<Vec<u8>, WalError> {
        let mut bytes =
            self.files.fs.read(path).map_err(|error| WalError::io("read", path, error))?;
        let [stored_index, length, _] =
            FileHead::decode(path, &bytes, MAGIC, &self.files.owner)?.numbers;
        let end = bytes.len().saturating_sub(4);
        if stored_index != index || HEAD_LEN as u64 + length != end as u64 {
            return Err(WalError::corrupt(path, end, "the length or the index does not match"));
        }
        let crc = u32::from_le_bytes(field(&bytes, end));
        bytes.truncate(end);
        bytes.drain(..HEAD_LEN);
        if crc32c::crc32c(&bytes) != crc {
            return Err(WalError::corrupt(path, end, "the checksum does not match"));
        }
        Ok(bytes)
    }
}
