//! Reads a log, starting at a cursor or at a timestamp.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use super::label::Loss;
use super::{HEADER_BYTES, LogFile, MAGIC, MAX_RECORD, Stream, files};

/// A chunk has at most one record per this many bytes of [`Query::max`], so that many tiny records
/// also fit into a response.
const BYTES_PER_RECORD: usize = 96;

/// The lowest limit on a chunk's records, however small the query's size limit is.
const RECORDS_MIN: usize = 1_024;

/// Maximum number of other tasks' records that one read skips: the guard does nothing else
/// meanwhile.
const SKIPPED_RECORDS_MAX: usize = 20_000;

/// Maximum bytes of other tasks' records that one read skips.
const SKIPPED_BYTES_MAX: usize = 16 << 20;

/// One record's place in a [`Chunk`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) unix_ms: u64,
    pub(crate) stream: Stream,
    pub(crate) length: usize,
    pub(crate) task: Option<u32>,
}

/// A part of a log.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Chunk {
    /// Where the next part begins.
    pub(crate) next: u64,
    /// Bytes lost to rotation between the requested cursor and the oldest remaining record.
    pub(crate) skipped: u64,
    pub(crate) records: Vec<Record>,
    /// The records' data, one after the other.
    pub(crate) data: Vec<u8>,
    /// Number and bytes of the records of other tasks that were passed over.
    passed: (usize, usize),
}

impl Chunk {
    /// Whether the search for a task's records has stopped early, and continues at `next`.
    pub(crate) const fn is_paused(&self) -> bool {
        self.passed.0 >= SKIPPED_RECORDS_MAX || self.passed.1 >= SKIPPED_BYTES_MAX
    }
}

/// The parameters of a read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Query {
    /// The position to begin at.
    pub(crate) cursor: u64,
    /// Leave out what was written before this time.
    pub(crate) since_unix_ms: u64,
    /// Leave out the records of other tasks than this one.
    pub(crate) task: Option<u32>,
    /// Maximum bytes of data to return.
    pub(crate) max: usize,
}

/// Reads up to `max` bytes of data, at least one record where there is one.
pub(crate) fn read(dir: &Path, query: Query) -> io::Result<Chunk> {
    let files = files(dir);
    let oldest = files.first().map_or(0, |file| file.base);
    let newest = files.last().map_or(0, LogFile::end);
    let mut chunk = Chunk {
        next: query.cursor.clamp(oldest, newest),
        skipped: oldest.saturating_sub(query.cursor),
        ..Chunk::default()
    };
    for file in &files {
        if chunk.next < file.end() && chunk.data.len() < query.max {
            // Skip a file that was rotated away meanwhile. The next call reports the gap.
            match read_file(file, query, &mut chunk) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => {
                    if !other? {
                        break;
                    }
                    chunk.next = chunk.next.max(file.end());
                }
            }
        }
    }
    Ok(chunk)
}

/// Reads one file; false when the chunk is full before its end.
fn read_file(file: &LogFile, query: Query, chunk: &mut Chunk) -> io::Result<bool> {
    // The buffer is small, so that long records bypass it.
    let mut input = io::BufReader::new(File::open(&file.path)?);
    let mut magic = [0; MAGIC.len()];
    input.read_exact(&mut magic)?;
    if magic != MAGIC {
        let text = format!("{}: not a log of this version", file.path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    let start = (chunk.next - file.base).max(MAGIC.len() as u64);
    input.seek(SeekFrom::Start(start))?;
    let mut position = start;
    while position + HEADER_BYTES as u64 <= file.length {
        let mut header = [0; HEADER_BYTES];
        input.read_exact(&mut header)?;
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let unix_ms = u64::from_le_bytes([
            header[8], header[9], header[10], header[11], header[12], header[13], header[14],
            header[15],
        ]);
        let Some(stream) = Stream::from_number(header[4]).filter(|_| length <= MAX_RECORD) else {
            let text = format!("{}: no record at {position}", file.path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        };
        if position + (HEADER_BYTES + length) as u64 > file.length {
            break;
        }
        let task = u32::from_le_bytes([header[5], header[6], header[7], 0]).checked_sub(1);
        let is_wanted = match query.task {
            Some(wanted) if (stream, task) == (Stream::Guard, None) => {
                let mut line = vec![0; length];
                input.read_exact(&mut line)?;
                input.seek_relative(-(length as i64))?;
                Loss::is_reported_for(&line, wanted)
            }
            wanted => wanted.is_none() || wanted == task,
        };
        if !is_wanted {
            if chunk.is_paused() {
                return Ok(false);
            }
            chunk.passed = (chunk.passed.0 + 1, chunk.passed.1 + length);
            input.seek_relative(length as i64)?;
        } else if unix_ms < query.since_unix_ms {
            input.seek_relative(length as i64)?;
        } else {
            let is_full = chunk.data.len() + length > query.max
                || chunk.records.len() >= RECORDS_MIN.max(query.max / BYTES_PER_RECORD);
            if is_full && !chunk.records.is_empty() {
                return Ok(false);
            }
            if chunk.records.is_empty() && chunk.passed.0 > 0 {
                // The task's first record comes after the rotated files, so none of its output is
                // lost.
                chunk.skipped = 0;
            }
            if chunk.data.is_empty() {
                chunk.data.reserve(query.max.min((file.length - position) as usize));
            }
            if input.by_ref().take(length as u64).read_to_end(&mut chunk.data)? < length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            chunk.records.push(Record { unix_ms, stream, length, task });
        }
        position += (HEADER_BYTES + length) as u64;
        chunk.next = file.base + position;
    }
    Ok(true)
}

/// Reads all data of one log file, whatever its name.
pub(crate) fn read_all_data(path: &Path) -> io::Result<Vec<u8>> {
    let file = LogFile { path: path.to_owned(), base: 0, length: path.metadata()?.len() };
    let mut chunk = Chunk::default();
    read_file(
        &file,
        Query { cursor: 0, since_unix_ms: 0, task: None, max: usize::MAX },
        &mut chunk,
    )?;
    Ok(chunk.data)
}
