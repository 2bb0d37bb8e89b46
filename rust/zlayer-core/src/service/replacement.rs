//! The record of a slot whose replica is being replaced.
//!
//! A slot keeps its old place, its *seat*, until its successor is proven. The record is in the log,
//! so a new leader knows that place too. The leader decides each step, by the table in
//! `rollout/transitions.rs` of `zlayer-scheduler`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::level_range::FeatureLevel;
use crate::record::NodeId;

/// Feature level that introduced [`super::ServiceRecord::replacements`].
pub const REPLACEMENTS_LEVEL: FeatureLevel = 9;

/// Maximum number of replacements of one service, so that one log entry can change them all.
pub const REPLACEMENTS_MAX: usize = 2_000;

/// The new replacement of each slot whose replacement changes; `None` if it ends.
pub type ReplacementChanges = BTreeMap<u32, Option<Replacement>>;

/// The replacement of a slot's replica, from its first start or stop until the successor has
/// taken over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Replacement {
    /// How far the replacement has come.
    pub step: ReplacementStep,
    /// Why the slot has left its seat.
    pub reason: ReplacementReason,
    /// The place to which the slot can return.
    pub back: Seat,
    /// The place that a rollback needs, if the slot has moved again since its update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before_update: Option<Seat>,
    /// Nodes on which a successor with the version of `back` has failed. They are not tried again
    /// while the slot serves in `back`, until the failure has expired.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub failed_on: BTreeSet<NodeId>,
}

impl Replacement {
    /// Return a replacement that has one seat, and no failures.
    pub fn new(step: ReplacementStep, reason: ReplacementReason, back: Seat) -> Self {
        Self { step, reason, back, before_update: None, failed_on: BTreeSet::new() }
    }

    /// Return the places to which the slot can return, the newest first.
    pub fn seats(&self) -> impl Iterator<Item = Seat> {
        std::iter::once(self.back).chain(self.before_update)
    }

    /// Whether the slot has left its seat for a new address or secret.
    pub fn is_repair(&self) -> bool {
        self.reason == ReplacementReason::Stale
    }

    /// Whether the slot returns to `back` if its successor fails on another node. That is so unless
    /// the slot has left that place because its replica failed there.
    pub fn is_reversible(&self) -> bool {
        match self.reason {
            ReplacementReason::Move => true,
            ReplacementReason::Restart | ReplacementReason::Stale => {
                self.step != ReplacementStep::Repairing
            }
            ReplacementReason::Eviction => false,
        }
    }
}

/// How far the replacement of a slot's replica has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplacementStep {
    /// No replica is being replaced. The slot keeps its record only while a rollback needs the
    /// seat, or while a drain must remember where a move has failed.
    #[default]
    Idle,
    /// The old replica was stopped for its successor, which has not started.
    Vacating,
    /// The successor has started, and is not proven yet.
    Trial,
    /// The successor is proven. The old replica runs until networks and dependants have followed.
    Handover,
    /// The successor has failed or is no longer wanted, so the slot goes back or tries again.
    Returning,
    /// The slot was down without the cluster's doing, or at a user's request, and its next replica
    /// is not proven yet.
    Repairing,
}

impl ReplacementStep {
    /// Whether the slot has one of the turns that `update.parallel` allows.
    pub fn has_turn(self) -> bool {
        !matches!(self, Self::Idle | Self::Repairing)
    }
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
    /// The slot starts again after a change of version or a failure.
    Restart,
    /// The slot keeps its version, and may change its node: because of a drain, a rebalance, the
    /// loss of its node or a copy of its volumes.
    Move,
    /// A drain has stopped a replica that had ceased to serve.
    Eviction,
    /// The slot keeps its version, and starts again with a new address or secret. Requires feature
    /// level 10.
    Stale,
}
