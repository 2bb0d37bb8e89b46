//! The health of services, jobs, runs, nodes, servers and the cluster, each with its reason.
//!
//! This is the only place that decides health: the command line, the API, metrics and the dashboard
//! only display a [`Verdict`]. Each kind of object has a type of facts, and a function from those
//! facts to the verdict. Missing information gives [`HealthState::Unknown`], never a healthy state.
//! `docs/reference/health.md` has the rules for users.

mod application;
mod backups;
mod cluster;
mod disk;
mod health;
mod job;
mod kept_files;
mod node;
mod server;
mod service;
mod tally;

pub use application::{MemberFacts, MemberStanding, judge_application};
pub use backups::{BackupReport, BackupSummary};
pub use cluster::{ClusterFacts, ClusterHealth, Finding, Subject, Survey};
pub use disk::Disk;
pub use health::{HealthState, Verdict};
pub use job::{HoldUp, JobFacts, RunFacts};
pub use node::NodeFacts;
pub use server::{Contact, ServerFacts};
pub use service::{ReplicaRef, ServiceFacts};
pub use tally::{Tallies, Tally, ready_slots};

#[cfg(test)]
mod tests;
