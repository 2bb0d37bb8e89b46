//! Statistics of a simulation of mode `static`.

use std::fmt;

/// Statistics of a world in which every invariant held.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StaticSummary {
    /// Number of nodes.
    pub nodes: u64,
    /// Changes that leaders decided.
    pub changes: u64,
    /// Received copies of services and nodes that conflicted with the receiver's own changes.
    pub conflicts: u64,
    /// Times that a node began to act as the leader.
    pub leaders: u64,
    /// Links cut, and nodes killed.
    pub faults: u64,
    /// Replicas that were started.
    pub started: u64,
    /// Time from the end of the faults until all nodes had the same desired state, milliseconds.
    pub agreed_ms: u64,
}

impl fmt::Display for StaticSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nodes, changes, conflicts, leaders, faults, started, agreed_ms } = self;
        write!(
            f,
            "{nodes} nodes, {changes} changes, {conflicts} conflicts, {leaders} leaders, {started} replicas started, {faults} faults, \
             alike after {agreed_ms} ms"
        )
    }
}
