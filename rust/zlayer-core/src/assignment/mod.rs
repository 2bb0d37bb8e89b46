//! Assignments: the replicas that each node has to run, and the updates that deliver them to its
//! worker.
//!
//! [`NodeAssignments`] is the server's side: the replicas of one node, each change under a
//! revision, with enough history to send a resuming worker a delta, or a snapshot if its revision
//! is too old. [`Desired`] is the worker's side: it detects missing or reordered updates, and
//! computes what to stop and start. This is the only recovery path: a returning worker resumes,
//! then stops replicas, then starts replicas.

mod desired;
mod item;
mod node;
mod update;

pub use desired::{Desired, Plan};
pub use item::Assignment;
pub use node::{HISTORY_MAX, NodeAssignments};
pub use update::{Update, UpdateError};

#[cfg(test)]
mod tests;
