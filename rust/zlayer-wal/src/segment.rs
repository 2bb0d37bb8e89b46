//! The names and heads of segments, the files that hold the log's records.

use std::path::{Path, PathBuf};

use crate::batch::ChainLink;
use crate::error::WalError;
use crate::file_head::FileHead;
use crate::log_files::{LogFiles, UNFINISHED};
use crate::owner::LogOwner;

const MAGIC: [u8; 8] = *b"ZLWAL\r\n\x1a";

/// File extension of a segment.
const EXTENSION: &str = ".wal";

/// A segment, named `<number>-<first index>.wal`. Numbers are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    pub(crate) first_index: u64,
}

impl Segment {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (number, first_index) = name.strip_suffix(EXTENSION)?.split_once('-')?;
        let segment = Self { number: number.parse().ok()?, first_index: first_index.parse().ok()? };
        (segment.name() == name).then_some(segment)
    }

    /// Lists the segments of a directory, oldest first. A missing directory has none.
    pub(crate) fn list(files: &LogFiles) -> Result<Vec<Self>, WalError> {
        let names = files.list_if_exists()?;
        let mut segments: Vec<Self> = names.iter().filter_map(|name| Self::parse(name)).collect();
        segments.sort_unstable();
        Ok(segments)
    }

    /// Returns whether this is the temporary name of a segment that is being created.
    pub(crate) fn is_unfinished(name: &str) -> bool {
        let stem = name.strip_suffix(UNFINISHED);
        stem.is_some_and(|stem| Self::parse(&format!("{stem}{EXTENSION}")).is_some())
    }

    pub(crate) fn name(self) -> String {
        format!("{:010}-{:020}{EXTENSION}", self.number, self.first_index)
    }

    pub(crate) fn path(self, files: &LogFiles) -> PathBuf {
        files.path(&self.name())
    }

    /// Encodes this segment's head. `previous_crc` is the checksum of the previous segment's last batch.
    pub(crate) fn head(self, previous_crc: u32, owner: &LogOwner) -> Vec<u8> {
        let numbers = [self.number, self.first_index, u64::from(previous_crc)];
        FileHead { magic: MAGIC, numbers }.encode(owner)
    }

    /// Reads the head of the segment at `path`. Returns the link that its first batch must carry.
    ///
    /// # Errors
    /// As [`FileHead::decode`]; [`WalError::Corrupt`] if name and head differ.
    pub(crate) fn decode(
        self,
        path: &Path,
        bytes: &[u8],
        owner: &LogOwner,
    ) -> Result<ChainLink, WalError> {
        let [number, index, crc] = FileHead::decode(path, bytes, MAGIC, owner)?.numbers;
        if (number, index) != (self.number, self.first_index) {
            return Err(WalError::corrupt(path, 0, "the head is that of another segment"));
        }
        Ok(ChainLink { index, crc: crc as u32 })
    }
}
