//! Writes the body of a snapshot in pieces, each synced before the next, so that a sync of the log waits behind one
//! piece at most, and no more than a piece is in memory.

use std::io::{self, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use crate::file_head::HEAD_LEN;
use crate::fs::{File, write_all};

/// Bytes of a piece. Chosen: a disk takes some milliseconds for it, and a sync of the log waits no longer.
pub(crate) const PIECE: usize = 1 << 20;

/// A function that is called between two pieces with the time that it took to make the last one and to write it: to leave the disk to others for
/// a while, or to give up by an error.
pub type Pace<'a> = dyn Fn(Duration) -> io::Result<()> + 'a;

/// Writer of a snapshot's body, behind the room for its head.
pub(crate) struct SnapshotWriter<'a> {
    file: Box<dyn File>,
    pace: &'a Pace<'a>,
    piece: Vec<u8>,
    /// When the piece was begun.
    began: Instant,
    length: u64,
    crc: u32,
    /// The first error. An encoder that writes here may have none of its own to carry it.
    failed: Option<io::Error>,
}

impl<'a> SnapshotWriter<'a> {
    pub(crate) fn new(file: Box<dyn File>, pace: &'a Pace<'a>) -> Self {
        Self {
            file,
            pace,
            piece: Vec::new(),
            began: Instant::now(),
            length: 0,
            crc: 0,
            failed: None,
        }
    }

    /// Writes the body with `write`. Its panic is an error like any other, so that the thread that saves snapshots goes on.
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

    /// Writes what is left, the checksum and the head, and syncs the file. Returns the length of the body.
    pub(crate) fn finish(mut self, head: impl FnOnce(u64) -> Vec<u8>) -> io::Result<u64> {
        let end = HEAD_LEN as u64 + self.length;
        let crc = crc32c::crc32c_append(self.crc, &self.piece).to_le_bytes();
        let length = self.length + self.piece.len() as u64;
        self.piece.extend(crc);
        write_all(self.file.as_mut(), &self.piece, end)?;
        write_all(self.file.as_mut(), &head(length), 0)?;
        self.file.sync_data()?;
        Ok(length)
    }

    fn write_piece(&mut self) -> io::Result<()> {
        write_all(self.file.as_mut(), &self.piece, HEAD_LEN as u64 + self.length)?;
        self.file.sync_data()?;
        self.file.evict();
        self.crc = crc32c::crc32c_append(self.crc, &self.piece);
        self.length += self.piece.len() as u64;
        self.piece.clear();
        let paced = (self.pace)(self.began.elapsed());
        self.began = Instant::now();
        paced
    }
}

impl Write for SnapshotWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.failed.is_none() && self.piece.len() == PIECE {
            self.failed = self.write_piece().err();
        }
        if self.failed.is_some() {
            // Of no kind after which a caller tries again.
            return Err(io::Error::other("an earlier chunk of the snapshot was not written"));
        }
        let taken = bytes.len().min(PIECE - self.piece.len());
        self.piece.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Does nothing: what is written counts only as a whole.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
