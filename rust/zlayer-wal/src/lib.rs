//! The write-ahead log, behind a file-system trait. It stores opaque records, and knows nothing of consensus or commands.
//!
//! ```text
//! LOG DIRECTORY   LOCK                       allows one writer at a time
//!                 0000000003-…00041.wal      segments: a head, then batches chained by their checksums
//!                 snap-…00030.snap           the two newest intact snapshots
//!                 WAL-END                    how far the log reached when it was last closed, and parked records
//!
//! append ──> queue ──> writer thread: take all, one write, one fdatasync ──> callbacks, in order
//! append_in_caller ──> the same, in the calling thread, if the log is idle; otherwise as append
//! ```
//!
//! Tests check these guarantees with a fault at every operation of a simulated disk:
//!
//! * Every acknowledged record survives a crash. Every recovered record was submitted, and is complete and in order.
//! * A failed sync stops the log permanently ([`WalError`]). So does a failed write, except in a [`BlockingWal`].
//! * A tail that a crash tore is truncated. Other damage is reported with its file and offset.
//!
//! Damage to records that were written since the last clean close can look like a torn tail: a last batch in which a
//! whole sector reads as zeros, or a missing end of the log.
//!
//! | file | contents |
//! |---|---|
//! | `wal` `blocking_wal` | the open log, with and without its own thread |
//! | `queue` `group_commit` `writer` `segment_writer` | from an append to a synced batch |
//! | `recover` `chain` `segment_reader` `torn_tail` | reading an existing log, and telling a torn tail from damage |
//! | `read_only` `export` `salvage` | reading without the lock, backups, and repair |
//! | `batch` `segment` `file_head` `end_mark` `parked` `snapshot` `snapshot_writer` | the formats on disk |
//! | `log_dir` `log_files` `owner` `limits` | the directory, access to its files, its owner, and size limits |
//! | `fs/` | the file-system traits, with a real and a simulated implementation |
//! | `stats` `latency` `error` `planted` | counters, histograms, errors, and bugs that tests plant |

mod batch;
mod blocking_wal;
mod chain;
mod end_mark;
mod error;
mod export;
mod file_head;
mod fs;
mod group_commit;
mod latency;
mod limits;
mod log_dir;
mod log_files;
mod owner;
mod parked;
mod planted;
mod queue;
mod read_only;
mod recover;
mod salvage;
mod segment;
mod segment_reader;
mod segment_writer;
mod snapshot;
mod snapshot_writer;
mod stats;
#[cfg(test)]
mod tests;
mod torn_tail;
mod wal;
mod writer;

pub use blocking_wal::{BlockingWal, QueuedRecord};
pub use chain::Replay;
pub use error::{AppendError, WalError};
pub use export::export;
#[cfg(any(test, feature = "sim"))]
pub use fs::sim;
pub use fs::{File, Fs, Lock, LockError, ReadFile, RealFs};
pub use latency::{Histogram, Latency};
pub use limits::WalLimits;
pub use log_dir::LogDir;
pub use owner::LogOwner;
pub use read_only::{LogExtent, LogReader};
pub use salvage::Salvaged;
pub use segment_writer::Records;
pub use snapshot::{Saved, Snapshot, SnapshotReader, Snapshots};
pub use snapshot_writer::Pace;
pub use stats::WalStats;
pub use wal::Wal;
