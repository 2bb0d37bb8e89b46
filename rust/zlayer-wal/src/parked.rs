//! Parked records: a small batch that a full disk has no room for in the log.
//!
//! The batch is kept in one sector of the end mark's file, in a block that is already allocated. Each write replaces
//! that sector, which a disk does atomically, so any number of changes need no space as long as one batch can summarize
//! them. The batch is linked to the end of the log, and counts only while the log ends there: the writer copies the
//! records into the log before it appends others.

use std::io;

use crate::batch::{self, ChainLink};
use crate::chain::{Replay, is_zero};
use crate::end_mark::END_MARK;
use crate::error::WalError;
use crate::file_head::HEAD_LEN;
use crate::fs::write_all;
use crate::log_files::LogFiles;
use crate::torn_tail::SECTOR;

/// Offset of the sector in the file. The sector before it has the end mark's note.
const OFFSET: usize = HEAD_LEN + SECTOR;

/// The segment that the batch names. No real segment has this number.
const NO_SEGMENT: u64 = 0;

#[derive(Debug, Clone)]
pub(crate) struct Parked {
    /// The end of the log when the records were parked.
    pub(crate) link: ChainLink,
    pub(crate) records: Vec<Vec<u8>>,
}

impl Parked {
    /// Reads the records that were parked last, if any were.
    pub(crate) fn read(files: &LogFiles) -> Result<Option<Self>, WalError> {
        let path = files.path(END_MARK);
        match files.fs.len(&path) {
            Ok(len) if len >= (OFFSET + SECTOR) as u64 => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(WalError::io("read", &path, error));
            }
            _ => return Ok(None),
        }
        let file = files.fs.open_read(&path).map_err(WalError::io_at("read", &path))?;
        let sector = file.read_at(OFFSET as u64, SECTOR).map_err(WalError::io_at("read", &path))?;
        if is_zero(&sector) {
            return Ok(None);
        }
        // A killed process may have left the sector unsynced, and its records are served from now on.
        file.sync().map_err(WalError::io_at("sync", &path))?;
        let batch = batch::decode(&sector, NO_SEGMENT).ok_or_else(|| {
            WalError::corrupt(&path, OFFSET, "the changes made on a full disk are unreadable")
        })?;
        let records = batch.records().flatten().map(|(_, record)| record.to_vec()).collect();
        Ok(Some(Self { link: batch.before, records }))
    }

    /// Durably replaces the parked records.
    ///
    /// # Errors
    /// [`WalError::NotWritten`] if the earlier ones stay; any other error is final.
    pub(crate) fn write(&self, files: &LogFiles) -> Result<(), WalError> {
        let path = files.path(END_MARK);
        let not_written = |error| WalError::io("write", &path, error).not_written();
        let mut sector = Vec::with_capacity(SECTOR);
        batch::encode(&mut sector, NO_SEGMENT, self.link, self.records.iter().map(Vec::as_slice));
        if sector.len() > SECTOR {
            return Err(not_written(io::ErrorKind::StorageFull.into()));
        }
        sector.resize(SECTOR, 0);
        let mut file = files.fs.open(&path).map_err(not_written)?;
        write_all(file.as_mut(), &sector, OFFSET as u64).map_err(not_written)?;
        file.sync_data().map_err(WalError::io_at("sync", &path))
    }

    /// Replays the records, if the log ends at `end`. They get the indexes that they will have in the log.
    pub(crate) fn replay_at(
        &self,
        end: ChainLink,
        files: &LogFiles,
        replay: &mut Replay<'_>,
    ) -> Result<(), WalError> {
        if self.link != end {
            return Ok(());
        }
        for (index, record) in (end.index..).zip(&self.records) {
            let file = files.path(END_MARK);
            replay(index, record).map_err(|why| WalError::Unreadable { file, index, why })?;
        }
        Ok(())
    }
}
