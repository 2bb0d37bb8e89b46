//! The output of replicas on disk: records in numbered files, with stable positions.
//!
//! `logs/<replica>/<fence>/<position>.log`: a file is named by the position of its first byte in
//! the whole log of the replica, so a cursor stays right across rotations. Each file starts with
//! [`MAGIC`], then come records: length of the data (4 bytes, little-endian), stream (1 byte), the
//! index of its task plus one, or 0 (3 bytes), Unix milliseconds (8 bytes), data. An empty file
//! beside them is the log's [`label`].

pub(crate) mod kept;
pub(crate) mod label;
pub(crate) mod reader;
#[cfg(test)]
#[allow(clippy::expect_used)] // A test fails by panicking.
mod tests;
pub(crate) mod writer;

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The first bytes of each file: its type, and the version of its format.
pub(crate) const MAGIC: [u8; 8] = *b"zlog\0\0\0\x01";

/// The length of a record's header.
pub(crate) const HEADER_BYTES: usize = 16;

/// Maximum bytes of data in one record.
pub(crate) const MAX_RECORD: usize = 64 << 10;

/// Where a record comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
    /// The guard's own messages, such as why a run ended.
    Guard,
}

impl Stream {
    pub(crate) const fn number(self) -> u8 {
        match self {
            Self::Stdout => 1,
            Self::Stderr => 2,
            Self::Guard => 3,
        }
    }

    pub(crate) const fn from_number(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Stdout),
            2 => Some(Self::Stderr),
            3 => Some(Self::Guard),
            _ => None,
        }
    }
}

/// The directory of the log of a replica's assignment.
pub(crate) fn directory(logs: &Path, replica: &str, fence: u64) -> PathBuf {
    logs.join(replica).join(format!("{fence:020}"))
}

/// The fences of a replica's logs.
pub(crate) fn fences(logs: &Path, replica: &str) -> impl Iterator<Item = u64> + use<> {
    names(&logs.join(replica)).into_iter().filter_map(|name| name.parse().ok())
}

fn names(dir: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()).collect()
}

/// One file of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogFile {
    pub(crate) path: PathBuf,
    /// The position of its first byte.
    pub(crate) base: u64,
    pub(crate) length: u64,
}

impl LogFile {
    /// The position after its last byte.
    pub(crate) const fn end(&self) -> u64 {
        self.base + self.length
    }
}

/// The files of a log, the oldest first; empty when there are none.
pub(crate) fn files(dir: &Path) -> Vec<LogFile> {
    let Ok(entries) = fs::read_dir(dir) else { return Vec::new() };
    let mut log_files: Vec<LogFile> = entries
        .filter_map(|entry| {
            let entry = entry.ok()?;
            let base = entry.file_name().to_str()?.strip_suffix(".log")?.parse().ok()?;
            Some(LogFile { path: entry.path(), base, length: entry.metadata().ok()?.len() })
        })
        .collect();
    log_files.sort_by_key(|file| file.base);
    log_files
}
