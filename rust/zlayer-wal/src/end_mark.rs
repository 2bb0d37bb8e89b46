//! The end mark: a file that records how far the log reached when it was last closed.
//!
//! A log that was cut short looks like a log whose last write was torn by a crash. The mark tells them apart. Record
//! indexes only grow, so the mark is a lower bound that stays true when the log is written to again, also by a release
//! that does not know the file. A missing or damaged mark is ignored.
//!
//! ```text
//! file head (next index, length of the note, crc32c of the note) │ note, up to a sector │ parked records
//! ```

use std::io;

use crate::error::WalError;
use crate::file_head::{FileHead, HEAD_LEN};
use crate::fs::write_all;
use crate::log_files::LogFiles;

/// Name of the file.
pub(crate) const END_MARK: &str = "WAL-END";

const MAGIC: [u8; 8] = *b"ZLEND\r\n\x1a";

#[derive(Debug)]
pub(crate) struct EndMark {
    /// All records below this index were durable.
    pub(crate) next_index: u64,
    /// The application's summary of its state at that point, for a repair.
    pub(crate) note: Vec<u8>,
}

impl EndMark {
    /// Reads the mark. Returns `None` if it is missing or damaged.
    pub(crate) fn read(files: &LogFiles) -> Result<Option<Self>, WalError> {
        let path = files.path(END_MARK);
        let bytes = match files.fs.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| WalError::io("read", &path, error))?,
        };
        let head = match FileHead::decode(&path, &bytes, MAGIC, &files.owner) {
            Ok(head) => head,
            Err(error @ WalError::WrongOwner { .. }) => return Err(error),
            Err(_) => return Ok(None),
        };
        let [next_index, note_len, note_crc] = head.numbers;
        let note = bytes[HEAD_LEN..].get(..note_len as usize);
        let note = note.filter(|note| u64::from(crc32c::crc32c(note)) == note_crc);
        Ok(Some(Self { next_index, note: note.unwrap_or_default().to_vec() }))
    }

    /// Returns the error for a directory that has this mark but no segment.
    pub(crate) fn segments_missing(&self, files: &LogFiles) -> WalError {
        let reason = format!(
            "the log reached record {} when it was closed, and all its .wal files are missing",
            self.next_index.saturating_sub(1)
        );
        WalError::missing(&files.dir, reason)
    }

    /// Writes the mark durably. An existing file is overwritten in place, which also works on a full disk.
    pub(crate) fn write(&self, files: &LogFiles) -> Result<(), WalError> {
        let path = files.path(END_MARK);
        let failed = |operation| WalError::io_at(operation, &path);
        let numbers = [self.next_index, self.note.len() as u64, crc32c::crc32c(&self.note).into()];
        let mut bytes = FileHead { magic: MAGIC, numbers }.encode(&files.owner);
        bytes.extend(&self.note);
        let (mut file, is_new) = match files.fs.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                (files.fs.create(&path).map_err(failed("create"))?, true)
            }
            opened => (opened.map_err(failed("open"))?, false),
        };
        write_all(file.as_mut(), &bytes, 0).map_err(failed("write"))?;
        file.sync_data().map_err(failed("sync"))?;
        if is_new { files.sync_directory() } else { Ok(()) }
    }
}
