//! Recovery: reads an existing log through, and tells a torn tail from damage.
//!
//! The newest segment is synced before it is read: a process that was killed may have written what is not durable
//! yet, and from here on it is relied on. Then the chain of batches is followed to its end, where there is
//!
//! * nothing but zeros: a clean end;
//! * something else of which a sector is missing, and no whole batch behind it: a crash tore the last write, of which
//!   nothing was acknowledged. It is cut off, durably;
//! * something else of which nothing is missing, or a whole batch behind it, or a further segment: data that was synced
//!   is damaged. The log is refused.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::batch::{self, ChainLink};
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::File;
use crate::limits::WalLimits;
use crate::log_files::LogFiles;
use crate::planted::WalBug;
use crate::segment::Segment;
use crate::stats::Meters;
use crate::torn_tail;
use crate::writer::{Sealed, Tail, Writer, create_segment};

/// Callback that gets each record with its index, and returns why it can't be read.
pub type Replay<'a> = dyn FnMut(u64, &[u8]) -> Result<(), String> + 'a;

/// The first record that is replayed.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReplayFrom {
    /// The one behind this index; records up to the index may be missing.
    Behind(u64),
    /// The oldest that is there, whatever was purged before it.
    Oldest,
}

/// Replays the records in order, and returns the writer that goes on behind the last one.
pub(crate) fn recover(
    files: LogFiles,
    limits: WalLimits,
    from: ReplayFrom,
    meters: Arc<Meters>,
    replay: &mut Replay<'_>,
) -> Result<Writer, WalError> {
    let mut segments: Vec<Segment> =
        files.list()?.iter().filter_map(|name| Segment::parse(name)).collect();
    segments.sort_unstable();
    let Some(&first) = segments.first() else {
        let after = if let ReplayFrom::Behind(after) = from { after } else { 0 };
        return begin(files, limits, after, meters);
    };
    let after = match from {
        ReplayFrom::Behind(after) => after,
        ReplayFrom::Oldest => first.first_index.saturating_sub(1),
    };
    let Some(start) = segments.iter().rposition(|one| one.first_index <= after + 1) else {
        let why = format!(
            "records {} to {} are missing: the snapshot ends before them, the log begins behind them",
            after + 1,
            first.first_index - 1
        );
        return Err(WalError::missing(&files.dir, why));
    };
    let mut sealed = VecDeque::new();
    for segment in &segments[..start] {
        // A snapshot covers these; the next purge removes them.
        let path = segment.path(&files);
        let bytes = files.fs.len(&path).map_err(|error| WalError::io("measure", &path, error))?;
        sealed.push_back((*segment, bytes));
    }
    let mut chain = Chain { files: &files, after, replay, end: None };
    let (last, full) = segments[start..].split_last().unwrap_or((&first, &[]));
    for segment in full {
        chain.follow(*segment)?;
        let bytes = chain.end.as_ref().map_or(0, |end| end.offset);
        sealed.push_back((*segment, bytes as u64));
    }
    let tail = chain.follow_last(*last)?;
    let link = chain.end.map_or(ChainLink { index: 1, crc: 0 }, |end| end.link);
    if link.index <= after {
        let why = format!(
            "the log ends at record {}, and the snapshot reaches {after}: acknowledged records are missing",
            link.index - 1
        );
        return Err(WalError::missing(&files.dir, why));
    }
    Ok(Writer::new(files, limits, meters, sealed, tail, link))
}

/// Begins a new log.
fn begin(
    files: LogFiles,
    limits: WalLimits,
    after: u64,
    meters: Arc<Meters>,
) -> Result<Writer, WalError> {
    if after > 0 {
        let why = format!("there is a snapshot up to record {after} and no log");
        return Err(WalError::missing(&files.dir, why));
    }
    let link = ChainLink { index: 1, crc: 0 };
    let tail = create_segment(&files, Segment { number: 1, first_index: 1 }, link.crc)?;
    Ok(Writer::new(files, limits, meters, VecDeque::<Sealed>::new(), tail, link))
}

/// The point up to which the chain was followed.
struct End {
    segment: Segment,
    path: PathBuf,
    offset: usize,
    link: ChainLink,
}

/// A reader that follows the chain of batches over the segments.
struct Chain<'a, 'b> {
    files: &'a LogFiles,
    after: u64,
    replay: &'a mut Replay<'b>,
    end: Option<End>,
}

impl Chain<'_, '_> {
    /// Replays a segment up to the end of its batches. Returns the segment's bytes.
    fn follow(&mut self, segment: Segment) -> Result<Vec<u8>, WalError> {
        let path = segment.path(self.files);
        let read = self.files.fs.read(&path);
        let bytes = read.map_err(|error| WalError::io("read", &path, error))?;
        let mut link = segment.decode(&path, &bytes, &self.files.owner)?;
        self.check_joint(segment, link)?;
        let mut offset = HEAD_LEN;
        while let Some(batch) = batch::decode(&bytes[offset..], segment.number) {
            if batch.before != link && !self.files.planted.has(WalBug::ChainNotChecked) {
                break;
            }
            for record in batch.records() {
                let Some((index, record)) = record else {
                    return Err(WalError::corrupt(
                        &path,
                        offset,
                        "a record is cut in a whole batch",
                    ));
                };
                self.replay(&path, index, record)?;
            }
            link = batch.after;
            offset = bytes.len().min(offset + batch.len);
        }
        self.end = Some(End { segment, path, offset, link });
        Ok(bytes)
    }

    fn replay(&mut self, file: &Path, index: u64, record: &[u8]) -> Result<(), WalError> {
        if index <= self.after {
            return Ok(());
        }
        (self.replay)(index, record).map_err(|why| {
            let file = file.to_owned();
            WalError::Unreadable { file, index, why }
        })
    }

    /// Checks that a segment begins where the one before it ended: a segment is begun only when all before is durable.
    fn check_joint(&self, segment: Segment, link: ChainLink) -> Result<(), WalError> {
        let Some(before) = &self.end else { return Ok(()) };
        if segment.number != before.segment.number + 1 {
            let why = format!(
                "segments {} to {} are missing",
                before.segment.number + 1,
                segment.number - 1
            );
            return Err(WalError::missing(&self.files.dir, why));
        }
        if before.link == link {
            return Ok(());
        }
        let why = format!(
            "its records end before {}, and the next segment begins at {}",
            before.link.index, link.index
        );
        Err(WalError::corrupt(&before.path, before.offset, why))
    }

    /// Replays the newest segment, and returns it ready to be written to.
    fn follow_last(&mut self, segment: Segment) -> Result<Tail, WalError> {
        let path = segment.path(self.files);
        let doing = |doing| {
            let path = &path;
            move |error| WalError::io(doing, path, error)
        };
        let mut file = self.files.fs.open(&path).map_err(doing("open"))?;
        if !self.files.planted.has(WalBug::RecoveredNotSynced) {
            file.sync_data().map_err(doing("sync"))?;
        }
        let bytes = self.follow(segment)?;
        let end = self.end.as_ref().map_or(HEAD_LEN, |end| end.offset);
        let rest = &bytes[end..];
        if is_zero(rest) {
            return Ok(Tail { segment, file, end, prepared: bytes.len() });
        }
        if let Some(later) = batch::find_whole(rest, segment.number)
            && !self.files.planted.has(WalBug::DamageCut)
        {
            let why =
                format!("a later batch, at {}, is whole: this is not a torn tail", end + later);
            return Err(WalError::corrupt(&path, end, why));
        }
        let link = self.end.as_ref().map_or(ChainLink { index: 1, crc: 0 }, |end| end.link);
        if let Err(why) = torn_tail::check(rest, end, link, segment.number)
            && !self.files.planted.has(WalBug::DamageCut)
        {
            return Err(WalError::corrupt(&path, end, format!("the last batch is damaged: {why}")));
        }
        if self.files.planted.has(WalBug::TailNotCut) {
            return Ok(Tail { segment, file, end: bytes.len(), prepared: bytes.len() });
        }
        cut(file.as_mut(), end).map_err(doing("cut"))?;
        Ok(Tail { segment, file, end, prepared: end })
    }
}

/// Returns whether all bytes are zero. Compares blocks, which is fast at any level of optimisation.
fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|block| block == &ZEROS[..block.len()])
}

/// Cuts a torn tail, durably, before anything is served.
fn cut(file: &mut dyn File, end: usize) -> std::io::Result<()> {
    file.cut(end as u64)?;
    file.sync_data()
}
