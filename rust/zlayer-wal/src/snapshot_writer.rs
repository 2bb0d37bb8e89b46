//! Writes a snapshot's body in chunks, and syncs each. This bounds memory, and a sync of the log waits for at most one
//! chunk.

use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::file_head::HEAD_LEN;
use crate::fs::{File, write_all};

/// Bytes of a chunk. A disk writes this much in a few milliseconds.
pub(crate) const CHUNK_BYTES: usize = 1 << 20;

/// Called between chunks with the time spent on the last one. It can sleep to leave the disk to other writers, or
/// return an error to cancel.
pub type Pace<'a> = dyn Fn(Duration) -> io::Result<()> + 'a;

/// Writes a snapshot's body, leaving space for the head.
pub(crate) struct SnapshotWriter<'a> {
    file: Box<dyn File>,
    pace: &'a Pace<'a>,
    chunk: Vec<u8>,
    /// When the current chunk was started.
    started: Instant,
    length: u64,
    crc: u32,
    /// The first I/O error. It is kept here because an encoder may not pass it on.
    failed: Option<io::Error>,
}

impl<'a> SnapshotWriter<'a> {
    pub(crate) fn new(file: Box<dyn File>, pace: &'a Pace<'a>) -> Self {
        Self {
            file,
            pace,
            chunk: Vec::new(),
            started: Instant::now(),
            length: 0,
            crc: 0,
            failed: None,
        }
    }

    /// Writes the body with `write`. A panic becomes an error, so that the snapshot thread survives it.
    pub(crate) fn write_body(
        &mut self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let written = catch_unwind(AssertUnwindSafe(|| write(self)))
            .unwrap_or_else(|_| Err(io::Error::other("encoding it panicked")));
        match self.failed.take() {
            Some(error) => Err(error),
            None => written,
        }
    }

    /// Writes the last chunk, the checksum and the head, and syncs the file. Returns the length of the body.
    pub(crate) fn finish(mut self, head: impl FnOnce(u64) -> Vec<u8>) -> io::Result<u64> {
        let end = HEAD_LEN as u64 + self.length;
        let crc = crc32c::crc32c_append(self.crc, &self.chunk).to_le_bytes();
        let length = self.length + self.chunk.len() as u64;
        self.chunk.extend(crc);
        write_all(self.file.as_mut(), &self.chunk, end)?;
        write_all(self.file.as_mut(), &head(length), 0)?;
        self.file.sync_data()?;
        Ok(length)
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        write_all(self.file.as_mut(), &self.chunk, HEAD_LEN as u64 + self.length)?;
        self.file.sync_data()?;
        self.file.evict();
        self.crc = crc32c::crc32c_append(self.crc, &self.chunk);
        self.length += self.chunk.len() as u64;
        self.chunk.clear();
        let paced = (self.pace)(self.started.elapsed());
        self.started = Instant::now();
        paced
    }
}

impl Write for SnapshotWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.failed.is_none() && self.chunk.len() == CHUNK_BYTES {
            self.failed = self.write_chunk().err();
        }
        if self.failed.is_some() {
            // Not `Interrupted`, which the caller would retry.
            return Err(io::Error::other("an earlier chunk of the snapshot was not written"));
        }
        let taken = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Does nothing, because only a complete snapshot is of use.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
