//! Reads a segment through a window of bounded size. A compacted segment can be as large as the whole log.

use std::path::PathBuf;

use crate::batch::{self, BATCH_HEAD};
use crate::error::WalError;
use crate::fs::ReadFile;
use crate::log_files::LogFiles;
use crate::segment::Segment;

/// Bytes of one read: enough for an ordinary segment and its preallocated zeros.
const WINDOW_BYTES: usize = 10 << 20;

pub(crate) struct SegmentReader {
    pub(crate) path: PathBuf,
    /// Length of the file when it was opened. Later bytes are not read.
    pub(crate) len: usize,
    file: Box<dyn ReadFile>,
    window: Vec<u8>,
    window_offset: usize,
}

impl SegmentReader {
    pub(crate) fn open(files: &LogFiles, segment: Segment) -> Result<Self, WalError> {
        let path = segment.path(files);
        let file = files.fs.open_read(&path).map_err(WalError::io_at("read", &path))?;
        let len = files.fs.len(&path).map_err(WalError::io_at("measure", &path))?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        Ok(Self { path, len, file, window: Vec::new(), window_offset: 0 })
    }

    /// Returns the bytes from `offset` on: at least `needed`, unless the file ends earlier.
    pub(crate) fn bytes_at(&mut self, offset: usize, needed: usize) -> Result<&[u8], WalError> {
        let available = self.len.saturating_sub(offset);
        let window_end = self.window_offset + self.window.len();
        if offset < self.window_offset || offset + needed.min(available) > window_end {
            self.discard_window();
            let read = self.file.read_at(offset as u64, needed.max(WINDOW_BYTES).min(available));
            self.window = read.map_err(WalError::io_at("read", &self.path))?;
            self.window_offset = offset;
        }
        Ok(&self.window[offset - self.window_offset..])
    }

    /// Returns the bytes from `offset` on, including the whole batch that starts there, if the file holds it.
    pub(crate) fn batch_at(&mut self, offset: usize) -> Result<&[u8], WalError> {
        let needed = batch::claimed_len(self.bytes_at(offset, BATCH_HEAD)?);
        self.bytes_at(offset, needed)
    }

    /// Makes the next call read from the file again.
    pub(crate) fn discard_window(&mut self) {
        self.window = Vec::new();
    }

    /// Makes the bytes that were read durable, in case their writer has not synced them yet.
    pub(crate) fn sync(&self) -> Result<(), WalError> {
        self.file.sync().map_err(WalError::io_at("sync", &self.path))
    }
}
