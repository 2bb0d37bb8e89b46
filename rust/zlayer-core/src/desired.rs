//! Desired state of a cluster in mode `static`, which has no consensus: the items that nodes
//! replicate to each other, and how conflicts are resolved.
//!
//! Each item has a [`Lineage`]. A copy that includes all changes of another copy replaces it. If
//! two copies diverged during a network partition, the copy from the majority side wins, or else
//! the copy with more changes. All nodes decide alike.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::access::api_token::ApiTokenRecord;
use crate::record::secret::SecretRecord;
use crate::record::{DrainRecord, NodeId};
use crate::service::{ServiceRecord, ServiceVolumes, Spec};
use crate::time::UnixMs;

/// The weight of a decisive change (see `Lineage::make_decisive`), counted in ordinary changes. It
/// exceeds the number of changes that an item sees during a network partition.
const DECISIVE_WEIGHT: u64 = 1 << 20;

/// A change of an item. In a conflict, the greater value wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LineageChange {
    /// Number of changes up to this one that were made while a majority of the nodes was alive, so
    /// that a minority partition cannot win.
    pub backed: u64,
    /// Number of changes up to this one.
    pub generation: u64,
}

/// The change history of an item, like a version vector: the last change that each node made as the
/// leader.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lineage(BTreeMap<NodeId, LineageChange>);

impl Lineage {
    /// The last change, and the leader that made it; node 0 before the first.
    pub fn last(&self) -> (LineageChange, NodeId) {
        self.0.iter().map(|(leader, change)| (*change, *leader)).max().unwrap_or_default()
    }

    /// Record a change by this leader. `is_backed` says whether it saw a majority of the nodes
    /// alive.
    pub fn advance(&mut self, leader: NodeId, is_backed: bool) {
        let (LineageChange { backed, generation }, _) = self.last();
        let generation = generation + 1;
        self.0.insert(leader, LineageChange { backed: backed + u64::from(is_backed), generation });
    }

    /// Make this leader's last change win over whatever another network partition has changed
    /// meanwhile.
    pub fn make_decisive(&mut self, leader: NodeId) {
        if let Some(change) = self.0.get_mut(&leader) {
            change.backed = change.backed.saturating_add(DECISIVE_WEIGHT);
        }
    }

    /// Whether this lineage includes all changes of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        other
            .0
            .iter()
            .all(|(leader, last)| self.0.get(leader).is_some_and(|own_last| own_last >= last))
    }

    /// Add the changes of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (leader, last) in &other.0 {
            let own_last = self.0.entry(*leader).or_default();
            *own_last = (*own_last).max(*last);
        }
    }
}

/// Identifies an item of the desired state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ItemKey {
    /// The service with this name.
    Service(String),
    /// The operator's settings for the node with this id.
    Node(NodeId),
    /// The API token with this name.
    ApiToken(String),
    /// The secret with this name.
    Secret(String),
}

/// An item of the desired state, as a leader has written it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum DesiredItem {
    /// A service with its versions, slots and replicas; without a record once it was removed.
    Service {
        /// Name of the service.
        name: String,
        /// The service. Its id and revision are those of the node that sends it.
        record: Option<Box<ServiceRecord>>,
        /// The service's named volumes, which outlive it.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        volumes: ServiceVolumes,
    },
    /// The operator's settings for a node.
    Node {
        /// Id of the node.
        id: NodeId,
        /// Whether the node is closed to new replicas.
        cordoned: bool,
        /// The node's drain, if it is being drained.
        drain: Option<DrainRecord>,
    },
    /// An API token; without a record once it was revoked.
    ApiToken {
        /// Name of the token.
        name: String,
        /// The token.
        record: Option<Box<ApiTokenRecord>>,
    },
    /// A secret; without a record once it was removed.
    Secret {
        /// Name of the secret.
        name: String,
        /// The secret.
        record: Option<Box<SecretRecord>>,
    },
}

impl DesiredItem {
    /// Return the key that identifies the item.
    pub fn key(&self) -> ItemKey {
        match self {
            Self::Service { name, .. } => ItemKey::Service(name.clone()),
            Self::Node { id, .. } => ItemKey::Node(*id),
            Self::ApiToken { name, .. } => ItemKey::ApiToken(name.clone()),
            Self::Secret { name, .. } => ItemKey::Secret(name.clone()),
        }
    }
}

/// A service declaration that was made during a network partition and lost the conflict.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Superseded {
    /// Id of that partition's leader.
    pub leader: NodeId,
    /// Time at which the partition healed.
    pub at_ms: UnixMs,
    /// Replicas that were wanted; none if the service had been removed.
    pub wanted: Option<u32>,
    /// Declaration of the service; none if it had been removed.
    pub spec: Option<Spec>,
}

impl Superseded {
    /// Capture the declaration in a service record.
    pub fn from_record(record: Option<&ServiceRecord>, leader: NodeId, at_ms: UnixMs) -> Self {
        let spec = record.and_then(|record| record.spec(record.rollout.target()).ok()).cloned();
        Self { leader, at_ms, wanted: record.map(|record| record.wanted), spec }
    }

    /// Whether both are the same declaration by the same leader, ignoring `at_ms`.
    pub fn is_same(&self, other: &Self) -> bool {
        (self.leader, self.wanted, &self.spec) == (other.leader, other.wanted, &other.spec)
    }
}

/// An item with its change history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DesiredState {
    /// The item.
    pub item: DesiredItem,
    /// The item's change history.
    pub lineage: Lineage,
    /// The service's declaration that lost a conflict. It is replicated too, because any node may
    /// be the one that merges two partitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded: Option<Superseded>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed_by(leaders: &[NodeId]) -> Lineage {
        let mut lineage = Lineage::default();
        for leader in leaders {
            lineage.advance(*leader, false);
        }
        lineage
    }

    #[test]
    fn a_later_copy_covers_an_earlier_one_across_leader_changes() {
        let early = changed_by(&[1, 1, 2]);
        let late = changed_by(&[1, 1, 2, 3, 1]);
        assert!(late.covers(&early) && !early.covers(&late));
        let last = |lineage: &Lineage| (lineage.last().0.generation, lineage.last().1);
        assert_eq!((last(&early), last(&late)), ((3, 2), (5, 1)));
        assert!(early.covers(&Lineage::default()));
    }

    #[test]
    fn diverged_copies_merge_to_the_same_lineage_in_either_order() {
        let left = changed_by(&[1, 1]);
        let right = changed_by(&[1, 3, 3]);
        assert!(!left.covers(&right) && !right.covers(&left));
        let mut merged_left = left.clone();
        let mut merged_right = right.clone();
        merged_left.merge(&right);
        merged_right.merge(&left);
        assert_eq!(merged_left, merged_right);
        assert!(merged_left.covers(&left) && merged_left.covers(&right));
        assert_eq!(merged_left.last().1, 3);
    }

    #[test]
    fn a_change_backed_by_a_majority_outweighs_many_minority_changes() {
        let mut majority = changed_by(&[1]);
        let mut minority = changed_by(&[1]);
        majority.advance(1, true);
        (0..9).for_each(|_| minority.advance(3, false));
        assert!(majority.last() > minority.last());
        // A change after the merge is newer than both copies.
        majority.merge(&minority);
        let before = majority.last();
        majority.advance(2, false);
        assert!(majority.last() > before);
    }
}
