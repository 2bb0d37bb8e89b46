//! The load swarm: real mTLS workers against a real server process.
//!
//! ```text
//!   swarm ── enroll (or keys) ── sessions of a worker, paced ─────┐
//!     └──────────────────────── report_turn ── turn_driver ───────┴─ report
//!   commits ── a server in this process ── turn_driver ── commit_report
//!   swarm/watches ── watch_driver ── deliveries ── watch_report
//!   placement ── the core alone ── report
//! ```
//!
//! A run takes one JSON document and returns one. No figure is a wall-clock bound: they are counts, CPU seconds of the
//! server's process, and its memory.
//!
//! `zlayer-peer-load` puts the same loads on other kinds of servers, with the parts in [`driver`].

mod assigned_replicas;
mod clock;
mod commit_report;
mod commits;
mod connect;
mod deliveries;
pub mod driver;
mod enroll;
mod error;
mod histogram;
mod keys;
mod machine_limits;
mod meter;
mod options;
mod placement;
mod process;
mod report;
mod report_turn;
mod run;
mod runtime;
mod session_counts;
mod swarm;
mod turn_driver;
mod watch_driver;
mod watch_report;

pub use commits::run_commits;
pub use error::LoadError;
pub use options::{
    ChangeOptions, CommitLoad, Identities, InFlightOptions, OneOrMore, Options, PaceOptions, Phase,
    PlacementOptions, SwarmOptions, WatchOptions, fields,
};
pub use run::run;
