//! Dependencies (`needs`): the jobs and services that a run, or a new version of a service, waits
//! for.
//!
//! The leader binds each name in `needs` to a run or a version, and records their state
//! (`scheduling/needs`). So the order holds without the caller and across elections, and applying
//! an entry decides nothing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::resources::ServiceId;

/// Feature level that introduced `needs`.
pub const NEEDS_LEVEL: FeatureLevel = 5;

/// Feature level that introduced [`NeedsStep::Moved`].
const MOVED_LEVEL: FeatureLevel = 10;

/// Maximum number of dependencies of a service. Below feature level 7, this limit also applies to
/// jobs.
pub const NEEDS_MAX: usize = 64;

/// Maximum number of dependencies of a job. Whenever one of them is met, a log entry records the
/// state of all of them for the run.
pub const JOB_NEEDS_MAX: usize = 1_000;

/// The needs of one run or version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Needs {
    /// The run or version that each name is bound to. A job that has no run yet is absent.
    pub bound: BTreeMap<String, Bound>,
    /// The combined state of all needs.
    pub state: NeedsState,
}

/// The run of a job, or the version of a service, that is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bound {
    /// Id of the job or service. A later job or service of the same name numbers its runs and
    /// versions from 1 again.
    pub id: ServiceId,
    /// Number of the run or the version; 0 for any version.
    pub number: u64,
    /// Whether the run has succeeded. This stays true after the run has expired.
    pub is_met: bool,
}

/// State of the dependencies of a run or version.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NeedsState {
    /// The leader has not evaluated the needs yet.
    #[default]
    New,
    /// A need is not met yet; the text says which.
    Waiting(String),
    /// A need has failed; the text says which. A run is cancelled, while a version continues if a
    /// retry succeeds.
    Failed(String),
    /// All needs are met.
    Met,
}

impl Needs {
    /// Describe why the needs are not met; none if they are.
    pub fn reason(&self) -> Option<&str> {
        match &self.state {
            NeedsState::New => Some("waiting for its needs"),
            NeedsState::Waiting(text) | NeedsState::Failed(text) => Some(text),
            NeedsState::Met => None,
        }
    }

    /// Return the run or version number of each need that may still be unmet; empty once all are
    /// met.
    pub fn awaited(&self) -> BTreeMap<String, u64> {
        let open = self.bound.iter().filter(|(_, bound)| !bound.is_met && self.reason().is_some());
        open.map(|(name, bound)| (name.clone(), bound.number)).collect()
    }

    /// Describe the failed need, if any.
    pub fn failure(&self) -> Option<&str> {
        self.reason().filter(|_| matches!(self.state, NeedsState::Failed(_)))
    }
}

/// A version of a service that is not rolled out until its needs are met.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaitingVersion {
    /// Number of the version.
    pub version: u64,
    /// The dependencies that the version waits for.
    pub needs: Needs,
}

impl std::fmt::Display for WaitingVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let verb = if self.needs.failure().is_some() { "was not started:" } else { "is" };
        write!(f, "version {} {verb} {}", self.version, self.needs.reason().unwrap_or("starting"))
    }
}

/// Where the replica of a needed service listens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Address {
    /// IP address of the replica's node, or the service's name if both are in the same private
    /// network.
    pub host: String,
    /// The replica's ports, by name.
    pub ports: BTreeMap<String, u16>,
}

impl Address {
    /// Return `<SERVICE>_HOST` and each `<SERVICE>_PORT_<NAME>`.
    pub fn variables(&self, service: &str) -> Vec<(String, String)> {
        let ports =
            self.ports.iter().map(|(name, port)| (format!("PORT_{name}"), port.to_string()));
        let variables = ports.chain([("HOST".to_owned(), self.host.clone())]);
        variables
            .map(|(name, value)| (variable_name(&format!("{service}_{name}")), value))
            .collect()
    }
}

/// Return a name as it is written in variables.
pub fn variable_name(name: &str) -> String {
    name.to_ascii_uppercase().replace(['-', '.'], "_")
}

/// A change that dependencies make to a service's record. These changes are applied after the
/// entry's verb, and before the rest of its step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NeedsStep {
    /// An unchanged job gets a run, since a job that it needs has run again.
    RunAgain,
    /// The new state of the needs of the run with this number.
    Run(u64, Needs),
    /// The new state of the needs of the waiting version.
    Version(Needs),
    /// The needed service with this name has this address now.
    Address(String, Address),
    /// Like [`Self::Address`], and the replicas that have another address become stale.
    Moved(String, Address),
    /// The service gets a new version, since the needed service with this name has moved. Written
    /// only below feature level 10.
    Restart(String),
    /// Reopen the run with this number if it has ended. Also mark the run, so that its cancelled
    /// dependants are reopened too.
    Revive(u64),
}

impl NeedsStep {
    /// Return the lowest active level at which the step may enter the log.
    pub fn min_level(&self) -> FeatureLevel {
        match self {
            Self::RunAgain
            | Self::Run(..)
            | Self::Version(_)
            | Self::Address(..)
            | Self::Restart(_)
            | Self::Revive(_) => NEEDS_LEVEL,
            Self::Moved(..) => MOVED_LEVEL,
        }
    }
}
