//! Creates segments. A segment appears under its name only once it is complete and synced.

use std::io;
use std::path::Path;

use crate::batch::{self, ChainLink};
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::{File, write_all};
use crate::log_files::{LogFiles, UNFINISHED};
use crate::owner::LogOwner;
use crate::planted::WalBug;
use crate::segment::Segment;

/// The records of a new segment, in order.
pub type Records<'a> = dyn Iterator<Item = Vec<u8>> + 'a;

/// The newest segment, which receives the appends.
pub(crate) struct Tail {
    pub(crate) segment: Segment,
    pub(crate) file: Box<dyn File>,
    /// Offset of the next batch.
    pub(crate) end: usize,
    /// Length of the file. The bytes from `end` on are preallocated zeros, so that most syncs don't change the length.
    pub(crate) prepared: usize,
    /// The link that the next batch must carry.
    pub(crate) link: ChainLink,
}

/// Creates an empty segment that continues the chain at `link`, with `zeros` bytes preallocated.
pub(crate) fn create_segment(
    files: &LogFiles,
    number: u64,
    link: ChainLink,
    zeros: usize,
) -> Result<Tail, WalError> {
    create_filled_segment(files, number, link, &mut std::iter::empty(), zeros)
}

/// As [`create_segment`], with initial records.
///
/// # Errors
/// After [`WalError::NotWritten`], the directory is unchanged. After any other error, the segment may exist.
pub(crate) fn create_filled_segment(
    files: &LogFiles,
    number: u64,
    link: ChainLink,
    records: &mut Records<'_>,
    zeros: usize,
) -> Result<Tail, WalError> {
    let segment = Segment { number, first_index: link.index };
    let path = segment.path(files);
    let unfinished = path.with_extension(&UNFINISHED[1..]);
    let (end, link) = publish(files, &unfinished, &path, |file| {
        let (end, link) = write_segment(file, &files.owner, number, link, records)?;
        write_all(file, &vec![0; zeros], end as u64)?;
        Ok((end, link))
    })?;
    if !files.planted.has(WalBug::SegmentNameNotSynced) {
        // After a failed sync the name may never become durable, so the next process must not append to this file.
        files.sync_directory().inspect_err(|_| drop(files.remove(&path)))?;
    }
    let file = files.fs.open(&path).map_err(WalError::io_at("open", &path))?;
    Ok(Tail { segment, file, end, prepared: end + zeros, link })
}

/// Writes a segment's head, and one batch for each record. Returns the offset and the link of the next batch.
pub(crate) fn write_segment(
    file: &mut dyn File,
    owner: &LogOwner,
    number: u64,
    mut link: ChainLink,
    records: &mut Records<'_>,
) -> io::Result<(usize, ChainLink)> {
    let mut buffer = Segment { number, first_index: link.index }.head(link.crc, owner);
    write_all(file, &buffer, 0)?;
    let mut end = HEAD_LEN;
    for record in records {
        buffer.clear();
        link = batch::encode(&mut buffer, number, link, std::iter::once(record.as_slice()));
        write_all(file, &buffer, end as u64)?;
        end += buffer.len();
    }
    Ok((end, link))
}

/// Creates `unfinished`, fills and syncs it, and renames it to `path`. The caller syncs the directory.
pub(crate) fn publish<T>(
    files: &LogFiles,
    unfinished: &Path,
    path: &Path,
    write_contents: impl FnOnce(&mut dyn File) -> io::Result<T>,
) -> Result<T, WalError> {
    let not_written = |operation| move |error| WalError::io(operation, path, error).not_written();
    let mut file = files.fs.create(unfinished).map_err(not_written("create"))?;
    let published =
        write_contents(file.as_mut()).map_err(not_written("write")).and_then(|output| {
            file.sync_data().map_err(WalError::io_at("sync", path))?;
            files.fs.rename(unfinished, path).map_err(not_written("rename"))?;
            Ok(output)
        });
    if published.is_err() {
        // Frees the space now; otherwise the next open would.
        let _ = files.remove(unfinished);
    }
    published
}
