//! Writes a new, closed log from a list of records, as a backup does.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use crate::batch::ChainLink;
use crate::end_mark::{END_MARK, EndMark};
use crate::error::WalError;
use crate::fs::Fs;
use crate::log_files::{LOST_AND_FOUND, LogFiles};
use crate::owner::LogOwner;
use crate::segment::Segment;
use crate::segment_writer::{Records, publish, write_segment};

/// Name of the segment while it is written. If the process is killed, this foreign name keeps the directory from being
/// opened as a new log.
const INCOMPLETE: &str = "INCOMPLETE-BACKUP";

/// Writes a log of these records into `dir`, which must be empty or missing. The first record has index 1, and `note`
/// is as in [`BlockingWal::mark_end`](crate::BlockingWal::mark_end).
///
/// # Errors
/// [`WalError::NotEmpty`] or an I/O error. The files that were written are removed.
pub fn export(
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    owner: LogOwner,
    records: &mut Records<'_>,
    note: Vec<u8>,
) -> Result<(), WalError> {
    let mut files = LogFiles::new(fs, dir, owner);
    files.create_and_pin()?;
    check_empty(&files, None)?;
    let path = Segment { number: 1, first_index: 1 }.path(&files);
    let (_, link) = publish(&files, &files.path(INCOMPLETE), &path, |file| {
        // Creating the file excludes other exports, but one may have finished since the first check.
        check_empty(&files, Some(INCOMPLETE)).map_err(io::Error::other)?;
        write_segment(file, &files.owner, 1, ChainLink { index: 1, crc: 0 }, records)
    })?;
    // The mark is a new file, so writing it also syncs the segment's name.
    EndMark { next_index: link.index, note }.write(&files).inspect_err(|_| {
        let _ = files.remove(&path);
        let _ = files.remove(&files.path(END_MARK));
    })
}

fn check_empty(files: &LogFiles, except: Option<&str>) -> Result<(), WalError> {
    let names = files.list()?.into_iter();
    let other = names.filter(|name| name != LOST_AND_FOUND && Some(name.as_str()) != except).min();
    other.map_or(Ok(()), |name| Err(WalError::NotEmpty { dir: files.dir.clone(), name }))
}
