//! Reviews what a declaration or a release does to the data in volumes.
//!
//! Only the leader calls this code, for a request. Replaying the log never does.

mod conflicts;
mod diff;
mod warnings;

pub use warnings::VolumeWarning;
