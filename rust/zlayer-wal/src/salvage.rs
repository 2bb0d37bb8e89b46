//! Repair of a damaged log: reads every record that is still intact, and replaces the log without deleting a file.

use std::path::PathBuf;
use std::sync::Arc;

use crate::batch::{self, ChainLink};
use crate::chain::is_zero;
use crate::end_mark::{END_MARK, EndMark};
use crate::error::WalError;
use crate::file_head::{FileHead, HEAD_LEN};
use crate::fs::Fs;
use crate::log_dir::LogDir;
use crate::log_files::LogFiles;
use crate::owner::LogOwner;
use crate::parked::Parked;
use crate::segment::Segment;
use crate::segment_writer::{Records, create_filled_segment};

/// What [`LogDir::salvage`] finds, in the order of the log.
#[derive(Debug, Clone, Copy)]
pub enum Salvaged<'a> {
    /// An intact record.
    Record(&'a [u8]),
    /// Records that are damaged or missing; `None` if their number is unknown.
    Gap(Option<u64>),
    /// The note that was passed to [`BlockingWal::mark_end`](crate::BlockingWal::mark_end) at this position.
    EndNote(&'a [u8]),
}

/// Reports records with their gaps, and the end mark at its position.
struct Salvager<'a> {
    visit: &'a mut dyn FnMut(Salvaged<'_>),
    mark: Option<EndMark>,
    next_index: u64,
}

impl Salvager<'_> {
    fn skip_to(&mut self, index: u64) {
        if let Some(mark) = self.mark.take_if(|mark| mark.next_index <= index) {
            // A mark before the oldest segment is out of date.
            if mark.next_index >= self.next_index {
                self.skip_to(mark.next_index);
                (self.visit)(Salvaged::EndNote(&mark.note));
            }
        }
        if index > self.next_index {
            (self.visit)(Salvaged::Gap(Some(index - self.next_index)));
            self.next_index = index;
        }
    }

    /// Reports the intact records of a segment. Returns whether damaged bytes follow the last one.
    fn read_segment(&mut self, segment: Segment, bytes: &[u8]) -> bool {
        self.skip_to(segment.first_index);
        let Some(mut rest) = bytes.get(HEAD_LEN..) else { return true };
        while let Some((distance, batch)) = batch::find_valid(rest, segment.number) {
            for (index, record) in batch.records().flatten() {
                if index >= self.next_index {
                    self.skip_to(index);
                    (self.visit)(Salvaged::Record(record));
                    self.next_index = index + 1;
                }
            }
            rest = rest.get(distance + batch.len..).unwrap_or_default();
        }
        !is_zero(rest)
    }
}

impl LogDir {
    /// Locks a directory whose log may be damaged. Unlike [`LogDir::open_checked`], this accepts damaged file heads,
    /// and removes no file.
    ///
    /// # Errors
    /// [`WalError::NoLog`], [`WalError::WrongOwner`], [`WalError::Unsupported`], and those of [`LogDir::open`].
    pub fn open_damaged(fs: Arc<dyn Fs>, dir: PathBuf, owner: LogOwner) -> Result<Self, WalError> {
        let files = LogFiles::new(fs, dir, owner);
        check_damaged_owner(&files)?;
        Self::lock(files)
    }

    /// Passes everything that is still readable to `visit`. Returns an index above those of all known records.
    ///
    /// # Errors
    /// [`WalError::Io`].
    pub fn salvage(&self, visit: &mut dyn FnMut(Salvaged<'_>)) -> Result<u64, WalError> {
        let segments = Segment::list(&self.files)?;
        let mark = EndMark::read(&self.files)?;
        let marked_index = mark.as_ref().map_or(0, |mark| mark.next_index);
        let next_index = segments.first().map_or(1, |oldest| oldest.first_index);
        let mut salvager = Salvager { visit, mark, next_index };
        let mut is_tail_damaged = false;
        for segment in segments {
            let path = segment.path(&self.files);
            let bytes = self.files.fs.read(&path).map_err(WalError::io_at("read", &path))?;
            is_tail_damaged = salvager.read_segment(segment, &bytes);
        }
        let is_explained_by_mark = marked_index > salvager.next_index;
        salvager.skip_to(marked_index);
        if is_tail_damaged && !is_explained_by_mark {
            (salvager.visit)(Salvaged::Gap(None));
        }
        match Parked::read(&self.files) {
            Ok(Some(parked)) if parked.link.index >= salvager.next_index => {
                salvager.skip_to(parked.link.index);
                for record in &parked.records {
                    (salvager.visit)(Salvaged::Record(record));
                }
            }
            Ok(_) => {}
            Err(WalError::Corrupt { .. }) => (salvager.visit)(Salvaged::Gap(None)),
            Err(error) => return Err(error),
        }
        Ok(salvager.next_index + 1)
    }

    /// Writes a new log of `records`, from `first_index` on, and moves the old files into a new subdirectory. Returns
    /// that subdirectory.
    ///
    /// The new segment is written first, and its number leaves a gap after the old ones. So after a crash the log is
    /// still rejected, and a second repair reads the new records last.
    ///
    /// # Errors
    /// [`WalError::Io`] or [`WalError::NotWritten`].
    pub fn replace(
        self,
        first_index: u64,
        records: &mut Records<'_>,
        note: Vec<u8>,
    ) -> Result<PathBuf, WalError> {
        let files = &self.files;
        let names = files.list()?;
        let segments = Segment::list(files)?;
        let mut candidates = (1..=names.len() + 1).map(|number| format!("damaged-{number}"));
        let aside = files.path(&candidates.find(|name| !names.contains(name)).unwrap_or_default());
        files.fs.create_dir(&aside).map_err(WalError::io_at("create", &aside))?;
        let move_aside = |name: &str| {
            let path = files.path(name);
            files.fs.rename(&path, &aside.join(name)).map_err(WalError::io_at("move", &path))?;
            files.fs.sync_dir(&aside).map_err(WalError::io_at("sync", &aside))?;
            files.sync_directory()
        };
        for name in names.iter().filter(|name| Segment::is_unfinished(name)) {
            move_aside(name)?;
        }
        let number = segments.last().map_or(1, |newest| newest.number + 2);
        let link = ChainLink { index: first_index, crc: 0 };
        let tail = create_filled_segment(files, number, link, records, 0)?;
        for segment in segments {
            move_aside(&segment.name())?;
        }
        if names.iter().any(|name| name == END_MARK) {
            move_aside(END_MARK)?;
        }
        EndMark { next_index: tail.link.index, note }.write(files)?;
        Ok(aside)
    }
}

/// Checks that some file names this owner, and that no intact file names another owner or a newer format.
fn check_damaged_owner(files: &LogFiles) -> Result<(), WalError> {
    let names = files.list_if_exists()?;
    let mut is_identified = !names.is_empty() && EndMark::read(files)?.is_some();
    for segment in names.iter().filter_map(|name| Segment::parse(name)) {
        let path = segment.path(files);
        let head = files.read_head(&path)?;
        if FileHead::is_intact(&head) {
            match segment.decode(&path, &head, &files.owner) {
                Ok(_) | Err(WalError::Corrupt { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        is_identified |= FileHead::contains_cluster_id(&head, &files.owner);
    }
    if is_identified {
        return Ok(());
    }
    Err(WalError::NoLog { dir: files.dir.clone() })
}
