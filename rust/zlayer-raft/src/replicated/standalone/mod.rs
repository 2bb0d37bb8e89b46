//! The servers' log for other programs: the same records, files and recovery, with opaque entries and no consensus.
//!
//! | file | contents |
//! |---|---|
//! | `log` | the open log and its calls |
//! | `checks` `error` | validation of those calls, and their errors |
//! | `entry` `packed_entries` | an entry, and the entries in memory |
//! | `contents` | loading the contents from records, and writing them out in full |
//! | `compaction` | when the log is rewritten to free disk space |
//! | `repair` | what is kept of a damaged log |

pub(crate) mod checks;
mod compaction;
mod contents;
pub(crate) mod entry;
pub(crate) mod error;
pub(crate) mod log;
pub(crate) mod packed_entries;
pub(crate) mod repair;
