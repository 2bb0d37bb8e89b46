//! The result of a simulation: a one-line summary, or a failure with the command that reproduces
//! it.

use std::fmt;
use std::time::Duration;

use zlayer_core::record::NodeId;

use crate::Ms;
use crate::fact::Fact;
use crate::settings::Settings;

/// A broken invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// Name of the invariant: a file in `invariants`, `core` for the core's own checks, or
    /// `replay`.
    pub invariant: &'static str,
    /// Simulated time of the violation.
    pub at: Ms,
    /// The node concerned, if any.
    pub node: Option<NodeId>,
    /// One-line description of the violation.
    pub message: String,
}

/// A world that broke an invariant.
#[derive(Debug, Clone)]
pub struct Failure {
    /// Settings of the world.
    pub settings: Settings,
    /// The first violation.
    pub violation: Violation,
    /// The last facts about the node, oldest first.
    pub(crate) node_facts: Vec<(Ms, Fact)>,
    /// The last facts about any node, oldest first.
    pub(crate) all_facts: Vec<(Ms, Fact)>,
}

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    /// Hash of the trace: equal for equal settings.
    pub hash: u64,
    /// Facts in the trace.
    pub facts: u64,
    /// Simulated time, milliseconds.
    pub simulated_ms: Ms,
    /// Real time that the simulation took.
    pub took: Duration,
    /// Heartbeats that renewed a lease, excluding hellos.
    pub beats: u64,
    /// Sessions opened.
    pub sessions: u64,
    /// Peak rate of heartbeats that arrived within 20 ms of their slot, per second.
    pub paced_peak: u64,
    /// Peak rate of all heartbeats, per second.
    pub beats_peak: u64,
    /// Peak rate of planned heartbeats, per second.
    pub plan_peak: u64,
    /// Peak rate of hellos, per second.
    pub hellos_peak: u64,
    /// Entries in the log.
    pub entries: u64,
    /// Proposals of Suspect.
    pub suspects: u64,
    /// Proposals of Unreachable.
    pub unreachable: u64,
    /// Proposals of Unreachable for a node whose process ran, but was cut off.
    pub cut_off: u64,
    /// Times that the hold on mass expiry engaged.
    pub alarms: u64,
    /// Times that the engine noticed a sleep of the server.
    pub sleeps: u64,
    /// Times that the server started.
    pub boots: u64,
    /// Faults that were injected.
    pub faults: u64,
    /// Kinds of faults that were injected.
    pub kinds: u32,
}

/// Formats a simulated time as `h:mm:ss.mmm`.
pub(crate) struct Clock(pub(crate) Ms);

impl fmt::Display for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1_000;
        let ms = self.0 % 1_000;
        let minutes = seconds / 60;
        let seconds = seconds % 60;
        write!(f, "{}:{:02}:{seconds:02}.{ms:03}", minutes / 60, minutes % 60)
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { beats, sessions, paced_peak, beats_peak, plan_peak, hellos_peak, .. } = self;
        let Self { entries, suspects, unreachable, cut_off, alarms, sleeps, boots, .. } = self;
        let rate = self.simulated_ms as f64 / self.took.as_millis().max(1) as f64;
        write!(
            f,
            "{beats} beats (peak/s: {paced_peak} paced, {beats_peak} in all, {plan_peak} planned), {sessions} \
             sessions (peak/s {hellos_peak}), {suspects} suspect, {unreachable} unreachable ({cut_off} cut off), \
             {alarms} alarms, {sleeps} sleeps, {boots} boots, {faults} faults of {kinds} kinds, {entries} entries, trace {hash:016x}, \
             {took:.1} s, {rate:.0} times real time",
            faults = self.faults,
            kinds = self.kinds,
            hash = self.hash,
            took = self.took.as_secs_f64(),
        )
    }
}

impl std::error::Error for Failure {}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { invariant, at, node, message } = &self.violation;
        writeln!(f, "{}: {invariant} is broken at {}", self.settings, Clock(*at))?;
        match node {
            Some(node) => writeln!(f, "  node {node}: {message}")?,
            None => writeln!(f, "  {message}")?,
        }
        if let Some(node) = node {
            writeln!(f, "the last that happened to node {node} or to the server:")?;
            write_facts(f, &self.node_facts)?;
        }
        writeln!(f, "the last that happened at all:")?;
        write_facts(f, &self.all_facts)?;
        write!(f, "again: {}", self.settings.command())
    }
}

fn write_facts(f: &mut fmt::Formatter<'_>, facts: &[(Ms, Fact)]) -> fmt::Result {
    facts.iter().try_for_each(|(at, fact)| writeln!(f, "  {:>13} {fact:?}", Clock(*at).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_times_as_hours_minutes_and_seconds() {
        assert_eq!(Clock(0).to_string(), "0:00:00.000");
        assert_eq!(Clock(90_061_007).to_string(), "25:01:01.007");
    }
}
