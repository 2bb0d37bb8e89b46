//! A server's persistent state: the log, the vote and the snapshots.
//!
//! | file | contents |
//! |---|---|
//! | `stored_entry` | the trait for entries that the log can store |
//! | `log_record` | the log's record types and their encoding |
//! | `memory_log` | the state that results from the records: entries, vote, purged and committed positions |
//! | `entry_store` | the container of those entries |
//! | `log_store` | openraft's log storage, over zlayer-wal and `memory_log` |
//! | `snapshot_contents` | the contents of a snapshot and their encoding |
//! | `snapshot_store` | the snapshots on the disk |
//! | `load` | loading the directory when a server starts |
//! | `begin` | creating a log, or converting a single voter's log |
//! | `single_voter_log` | replaying a single voter's log |
//! | `stopped_log` | reading a stopped server's log for a recovery |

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
