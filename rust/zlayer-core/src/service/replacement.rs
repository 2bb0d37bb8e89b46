//! The record of a slot whose replica is being replaced.
//!
//! A slot keeps its old place, its *seat*, until its successor is proven. The record is in the log,
//! so a new leader knows that place too. The leader decides when a replacement begins and ends.

use serde::{Deserialize, Serialize};
use zlayer_collections::{SortedMap, SortedSet};

use crate::level_range::FeatureLevel;
use crate::record::NodeId;

/// Feature level that introduced [`super::ServiceRecord::replacements`].
pub const REPLACEMENTS_LEVEL: FeatureLevel = 9;

/// Maximum number of replacements of one service, so that one log entry can change them all.
pub const REPLACEMENTS_MAX: usize = 2_000;

/// The new replacement of each slot whose replacement changes; `None` if it ends.
pub type ReplacementChanges = SortedMap<u32, Option<Replacement>>;

/// The replacement of a slot's replica, from its stop until its successor is proven.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// Why the slot has left its seat.
    pub reason: ReplacementReason,
    /// The place to which the slot can return.
    pub back: Seat,
    /// Nodes on which the successor of a move has failed. The move is not tried there again.
    #[serde(default, skip_serializing_if = "SortedSet::is_empty")]
    pub failed_on: SortedSet<NodeId>,
}

/// A place in which a slot has run. Starting there again needs no admission.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Seat {
    /// Node on which the slot ran.
    pub node: NodeId,
    /// Version that the slot ran there.
    pub version: u64,
}

/// Why a slot has left its seat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplacementReason {
    /// The slot starts again after a change of version, a failure or a copy of its volumes.
    Restart,
    /// The slot goes to another node, because of a drain, a rebalance or the loss of its node.
    Move,
    /// A plain drain has given up a replica that kept exiting.
    Eviction,
}
