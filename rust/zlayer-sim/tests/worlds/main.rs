//! Tests that run the simulations: every invariant holds, and every planted bug is detected.

mod command;
mod determinism;
mod exhaustive;
mod fleet;
mod jobs;
mod planted;
mod replays;
mod seeds;
mod services;
mod shared;
mod stalls;
mod static_cluster;
mod uneven;
mod verdicts;
mod volumes;
