//! The header block of every file: the file's kind, format version and owner, and three numbers.
//!
//! ```text
//! 0 magic 8 │ 8 format 4 │ 12 three numbers 8 each │ 36 node id 8 │ 44 length of the cluster id 2, its bytes │
//! zeros │ 4092 crc32c of all before 4
//! ```
//! All numbers in the log's files are little-endian.

use std::path::Path;

use crate::error::WalError;
use crate::owner::{CLUSTER_ID_MAX, LogOwner};

/// Length of the head in bytes. It is one page, so that the batches start at a page boundary.
pub(crate) const HEAD_LEN: usize = 4096;

/// Format version of all files.
const FORMAT: u32 = 1;

const CRC_OFFSET: usize = HEAD_LEN - 4;

/// The head of a file, without format and owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileHead {
    /// Magic bytes that identify the kind of file.
    pub(crate) magic: [u8; 8],
    /// Three numbers whose meaning depends on the kind.
    pub(crate) numbers: [u64; 3],
}

/// Returns the `N` bytes at `offset`, or zeros if `bytes` is too short.
pub(crate) fn field<const N: usize>(bytes: &[u8], offset: usize) -> [u8; N] {
    bytes.get(offset..offset + N).and_then(|part| part.try_into().ok()).unwrap_or([0; N])
}

impl FileHead {
    pub(crate) fn encode(&self, owner: &LogOwner) -> Vec<u8> {
        let mut block = Vec::with_capacity(HEAD_LEN);
        block.extend(self.magic);
        block.extend(FORMAT.to_le_bytes());
        for number in self.numbers {
            block.extend(number.to_le_bytes());
        }
        block.extend(owner.node_id.to_le_bytes());
        let cluster = owner.cluster_id.as_bytes();
        block.extend((cluster.len() as u16).to_le_bytes());
        block.extend(cluster);
        block.resize(CRC_OFFSET, 0);
        block.extend(crc32c::crc32c(&block).to_le_bytes());
        block
    }

    /// Returns whether `bytes` starts with a complete head whose checksum matches.
    pub(crate) fn is_intact(bytes: &[u8]) -> bool {
        bytes.len() >= HEAD_LEN
            && crc32c::crc32c(&bytes[..CRC_OFFSET]) == u32::from_le_bytes(field(bytes, CRC_OFFSET))
    }

    /// Returns whether a head, even a damaged one, contains the owner's cluster id.
    pub(crate) fn contains_cluster_id(bytes: &[u8], owner: &LogOwner) -> bool {
        bytes.get(46..).is_some_and(|name| name.starts_with(owner.cluster_id.as_bytes()))
    }

    /// Reads and checks the head of `file`.
    ///
    /// # Errors
    /// [`WalError::Corrupt`], [`WalError::Unsupported`] or [`WalError::WrongOwner`].
    pub(crate) fn decode(
        file: &Path,
        bytes: &[u8],
        magic: [u8; 8],
        owner: &LogOwner,
    ) -> Result<Self, WalError> {
        if bytes.len() < HEAD_LEN || field(bytes, 0) != magic {
            return Err(WalError::corrupt(file, 0, "this is not the head of such a file"));
        }
        let found = u32::from_le_bytes(field(bytes, 8));
        if found != FORMAT {
            return Err(WalError::Unsupported { file: file.to_owned(), found, known: FORMAT });
        }
        if !Self::is_intact(bytes) {
            return Err(WalError::corrupt(file, 0, "the checksum of the head does not match"));
        }
        let length = usize::from(u16::from_le_bytes(field(bytes, 44))).min(CLUSTER_ID_MAX);
        let stored_owner = LogOwner {
            node_id: u64::from_le_bytes(field(bytes, 36)),
            cluster_id: String::from_utf8_lossy(&bytes[46..46 + length]).into_owned(),
        };
        if stored_owner != *owner {
            return Err(WalError::WrongOwner {
                file: file.to_owned(),
                expected: owner.to_string(),
                found: stored_owner.to_string(),
            });
        }
        let numbers = [12, 20, 28].map(|offset| u64::from_le_bytes(field(bytes, offset)));
        Ok(Self { magic, numbers })
    }
}
