//! The artifacts that a server stores: files in one folder, each named by its SHA-256.
//!
//! `replicate` copies an artifact to a majority of the servers before a log entry may refer to it.
//! `upkeep` fetches missing artifacts, and deletes those that no retained version refers to.
//! `serve` handles transfers with workers and other servers.

pub(super) mod outputs;
mod replicate;
pub(super) mod requests;
pub mod serve;
mod shares;
pub mod state;
pub(super) mod upkeep;
