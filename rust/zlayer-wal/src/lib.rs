//! REMEMBERS: the durable log, behind a file-system trait. Knows neither consensus nor commands: bytes in, bytes out.
//!
//! ```text
//! LOG DIRECTORY   LOCK                       one process at a time
//!                 0000000003-…00041.wal      segments: a head, then batches chained by their checksums
//!                 snap-…00030.snap           the two newest intact snapshots
//!
//! append ──> queue ──> writer thread: take all, one write, one fdatasync ──> callbacks, in order
//! ```
//!
//! Promises, each checked by a test at every operation of a simulated disk:
//!
//! * What was acknowledged is there after a crash. What is there was submitted, whole and in order.
//! * The first failed write or sync ends the log for good ([`WalError`]); nothing is acknowledged after it.
//! * A tail that a crash tore is cut. Damage is refused, by file and offset, where it can be told from a torn tail: before
//!   data that was synced later, and in the last batch of all if no sector of it is missing.
//!
//! What one disk can't tell: a last batch of which a whole sector reads as zeros, and a last batch or segment that is
//! missing altogether.
//!
//! | file | holds |
//! |---|---|
//! | `wal` `blocking_wal` | the open log, with and without a thread of its own |
//! | `queue` `group_commit` `writer` | from an append to a synced batch |
//! | `recover` `torn_tail` | reading an existing log, telling a torn tail from damage, cutting it |
//! | `batch` `segment` `file_head` `snapshot` `snapshot_writer` | the formats on disk |
//! | `log_dir` `log_files` `owner` `limits` | the directory, access to its files, owner, sizes |
//! | `fs/` | the file-system traits, this machine's, a simulated one |
//! | `stats` `latency` `error` `planted` | counters, times, errors, bugs that tests plant |

mod batch;
mod blocking_wal;
mod error;
mod file_head;
mod fs;
mod group_commit;
mod latency;
mod limits;
mod log_dir;
mod log_files;
mod owner;
mod planted;
mod queue;
mod recover;
mod segment;
mod snapshot;
mod snapshot_writer;
mod stats;
#[cfg(test)]
mod tests;
mod torn_tail;
mod wal;
mod writer;

pub use blocking_wal::BlockingWal;
pub use error::{AppendError, WalError};
#[cfg(any(test, feature = "sim"))]
pub use fs::sim;
pub use fs::{File, Fs, Lock, LockError, ReadFile, RealFs};
pub use latency::{Histogram, Latency};
pub use limits::WalLimits;
pub use log_dir::LogDir;
pub use owner::LogOwner;
pub use recover::Replay;
pub use snapshot::{Saved, Snapshot, SnapshotReader, Snapshots};
pub use snapshot_writer::Pace;
pub use stats::WalStats;
pub use wal::Wal;
