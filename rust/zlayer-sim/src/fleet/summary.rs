//! The result of a fleet simulation: statistics, or a violated invariant.

use std::fmt;

use super::scenario::FleetSettings;
use crate::Ms;
use crate::report::Clock;

/// The name of a violated invariant, and a description of the violation.
pub(super) type InvariantError = (&'static str, String);

/// Statistics of a fleet in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FleetSummary {
    /// Simulated time, milliseconds.
    pub simulated_ms: Ms,
    /// Replicas that run at the end.
    pub replicas: u64,
    /// Heartbeats that were acknowledged.
    pub beats: u64,
    /// Entries in the log, excluding enrolment.
    pub entries: u64,
    /// Leaders that were elected.
    pub leaders: u64,
    /// Servers that were killed.
    pub servers_killed: u64,
    /// Highest number of sessions on one server.
    pub sessions_max: u64,
    /// Sessions that were reopened after their server was killed.
    pub reconnects: u64,
    /// Longest time that a worker had no server, milliseconds.
    pub reconnect_ms_max: Ms,
    /// Times that a node was recorded Suspect.
    pub suspects: u64,
    /// Machines that lost power.
    pub powered_off: u64,
    /// Longest time from a power loss until the node was recorded Unreachable, milliseconds.
    pub detection_ms_max: Ms,
}

/// A fleet that broke an invariant.
#[derive(Debug, Clone)]
pub struct FleetFailure {
    /// Settings of the fleet.
    pub settings: FleetSettings,
    /// Name of the invariant, as `fleet/invariants.rs` lists them.
    pub invariant: &'static str,
    /// Simulated time.
    pub at: Ms,
    /// Description of the violation.
    pub message: String,
}

impl std::error::Error for FleetFailure {}

impl fmt::Display for FleetFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { settings, invariant, at, message } = self;
        let FleetSettings { seed, workers, servers, .. } = settings;
        writeln!(f, "seed {seed}: {invariant} is broken at {}\n  {message}", Clock(*at))?;
        let options = format!("--fleet --seed {seed} --workers {workers} --servers {servers}");
        write!(f, "again: cargo run --release -p zlayer-sim -- {options}")
    }
}

impl fmt::Display for FleetSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { replicas, beats, entries, leaders, servers_killed, sessions_max, .. } = self;
        let Self { reconnects, suspects, powered_off, .. } = self;
        write!(
            f,
            "{minutes} min, {replicas} replicas, {beats} beats, {entries} entries, {leaders} leaders, {servers_killed} servers \
             killed, at most {sessions_max} sessions on a server, {reconnects} reconnects (longest {reconnect} s), {suspects} \
             suspect, {powered_off} machines off (Unreachable after {detection} s at most)",
            minutes = self.simulated_ms / 60_000,
            reconnect = self.reconnect_ms_max / 1_000,
            detection = self.detection_ms_max / 1_000,
        )
    }
}
