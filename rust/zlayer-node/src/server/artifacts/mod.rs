//! The artifacts that a server stores: files in one folder, each named by its SHA-256.
//!
//! `replicate` copies an artifact to a majority before an entry may name it. `upkeep` fetches what this server lacks, and
//! deletes what no kept version names. `serve` answers workers and other servers.

pub(super) mod outputs;
mod replicate;
pub(super) mod requests;
pub(super) mod serve;
mod shares;
pub(super) mod state;
pub(super) mod upkeep;
