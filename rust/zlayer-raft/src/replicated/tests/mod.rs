//! Tests of the replicated engine: clusters in one process, on simulated disks, over a network that can be cut.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a failed unwrap is a failed test")]

mod batches;
mod bytes;
mod cluster;
mod dead_peer;
mod gated_fs;
mod golden;
mod history;
mod late_answers;
mod leader_loss;
mod levels;
mod lost_entries;
mod matrix;
mod members;
mod openraft_pitfalls;
mod proposals;
mod refused;
mod removals;
mod rig;
mod saving;
mod scripted_log;
mod suite;
mod take_over;
mod transfer;
