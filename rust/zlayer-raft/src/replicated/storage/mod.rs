//! What a server keeps on its disk: the log, the vote, the snapshots.
//!
//! | file | holds |
//! |---|---|
//! | `stored_entry` | what the log needs to know of an entry |
//! | `log_record` | the records of the log, and their bytes |
//! | `memory_log` | what the records say, in memory: entries, vote, marks |
//! | `entry_store` | the container of those entries |
//! | `log_store` | openraft's log storage, over zlayer-wal and `memory_log` |
//! | `snapshot_contents` | what a snapshot holds, and its bytes |
//! | `snapshot_store` | the snapshots on the disk |
//! | `load` | what the disk holds when a server starts |
//! | `begin` | a new log, or one that takes over that of a single voter |
//! | `single_voter_log` | the log of a single voter, read back |
//! | `stopped_log` | the log of a server that does not run, read for a recovery |

pub(crate) mod begin;
pub(crate) mod entry_store;
pub(crate) mod load;
pub(crate) mod log_record;
pub(crate) mod log_store;
pub(crate) mod memory_log;
pub(crate) mod single_voter_log;
pub(crate) mod snapshot_contents;
pub(crate) mod snapshot_store;
pub(crate) mod stopped_log;
pub(crate) mod stored_entry;
