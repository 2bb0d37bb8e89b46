//! The servers' log for other programs: the same records, files and recovery, with entries of bytes and no consensus.

pub(crate) mod entry;
pub(crate) mod error;
pub(crate) mod log;
