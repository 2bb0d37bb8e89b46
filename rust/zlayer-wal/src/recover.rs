//! Recovery: replays an existing log, truncates a torn tail, and returns the writer that continues it.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::batch::ChainLink;
use crate::chain::{Chain, Remainder, Replay};
use crate::end_mark::EndMark;
use crate::error::WalError;
use crate::limits::WalLimits;
use crate::log_files::LogFiles;
use crate::planted::WalBug;
use crate::segment::Segment;
use crate::segment_writer::{Tail, create_segment};
use crate::stats::Meters;
use crate::writer::Writer;

/// Where the replay starts.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReplayFrom {
    /// After this index. Records up to the index may be missing.
    After(u64),
    /// At the oldest record that has not been purged.
    Oldest,
}

/// Replays the records in order, and returns a writer that is positioned after the last one.
pub(crate) fn recover(
    files: LogFiles,
    limits: WalLimits,
    from: ReplayFrom,
    meters: Arc<Meters>,
    replay: &mut Replay<'_>,
) -> Result<Writer, WalError> {
    let mark = EndMark::read(&files)?;
    let segments = Segment::list(&files)?;
    let Some((&newest, older)) = segments.split_last() else {
        let tail = create_first_segment(&files, from, mark.as_ref())?;
        return Ok(Writer::new(files, limits, meters, VecDeque::new(), tail, None));
    };
    let after = match from {
        ReplayFrom::After(after) => after,
        ReplayFrom::Oldest => segments[0].first_index.saturating_sub(1),
    };
    let Some(start) = segments.iter().rposition(|segment| segment.first_index <= after + 1) else {
        let reason = format!(
            "records {} to {} are missing: the snapshot ends before them, and the log starts after them",
            after + 1,
            segments[0].first_index - 1
        );
        return Err(WalError::missing(&files.dir, reason));
    };
    let mut sealed = VecDeque::new();
    for segment in &older[..start] {
        // A snapshot covers these segments; the next purge removes them.
        let path = segment.path(&files);
        sealed
            .push_back((*segment, files.fs.len(&path).map_err(WalError::io_at("measure", &path))?));
    }
    let mut chain = Chain::new(&files, after, replay);
    for segment in &older[start..] {
        let (end, _) = chain.follow(*segment)?;
        sealed.push_back((*segment, end.offset as u64));
    }
    let tail = recover_tail(&files, &mut chain, newest, mark.as_ref())?;
    if tail.link.index <= after {
        let reason = format!(
            "the log ends at record {}, and the snapshot reaches {after}: acknowledged records are missing",
            tail.link.index - 1
        );
        return Err(WalError::missing(&files.dir, reason));
    }
    let marked_index = mark.map(|mark| mark.next_index);
    Ok(Writer::new(files, limits, meters, sealed, tail, marked_index))
}

/// Starts a new log, unless a snapshot or an end mark shows that the directory had one.
fn create_first_segment(
    files: &LogFiles,
    from: ReplayFrom,
    mark: Option<&EndMark>,
) -> Result<Tail, WalError> {
    if let ReplayFrom::After(after @ 1..) = from {
        let reason = format!("there is a snapshot up to record {after} and no log");
        return Err(WalError::missing(&files.dir, reason));
    }
    if let Some(mark) = mark {
        return Err(mark.segments_missing(files));
    }
    create_segment(files, 1, ChainLink { index: 1, crc: 0 }, 0)
}

/// Replays the newest segment, and opens it for writing.
fn recover_tail(
    files: &LogFiles,
    chain: &mut Chain<'_, '_>,
    segment: Segment,
    mark: Option<&EndMark>,
) -> Result<Tail, WalError> {
    let path = segment.path(files);
    let failed = |operation| WalError::io_at(operation, &path);
    let mut file = files.fs.open(&path).map_err(failed("open"))?;
    // A killed process may have left unsynced records. They are served from now on, so they must be durable.
    if !files.planted.has(WalBug::RecoveredNotSynced) {
        file.sync_data().map_err(failed("sync"))?;
    }
    let (end, mut reader) = chain.follow(segment)?;
    let remainder = end.classify(reader.bytes_at(end.offset, usize::MAX)?, files)?;
    end.check_reaches_end_mark(mark)?;
    let (offset, prepared) = match remainder {
        Remainder::Zeros => (end.offset, reader.len),
        Remainder::TornBatch if files.planted.has(WalBug::TailNotCut) => (reader.len, reader.len),
        Remainder::TornBatch => {
            file.cut(end.offset as u64).and_then(|()| file.sync_data()).map_err(failed("cut"))?;
            (end.offset, end.offset)
        }
    };
    Ok(Tail { segment, file, end: offset, prepared, link: end.link })
}
