//! Groups nodes into classes, so that placement checks a demand once per class. The nodes of a
//! class have the same operating system, architecture, labels, attached services, feature level and
//! container support, and either all or none of them have devices.

use zlayer_core::node::container_support::{ContainerDemand, ContainerSupport};
use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::record::{Labels, NodeId};
use zlayer_core::resources::Demand;

use super::load_tree::LoadTree;
use super::node::Node;
use super::reason::PlacementReason;

/// What all nodes of a class have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassKey {
    pub(super) os: String,
    pub(super) arch: String,
    pub(super) labels: Labels,
    pub(super) attached: Vec<String>,
    pub(super) feature_level: u32,
    containers: ContainerSupport,
    network: NetworkSupport,
    pub(super) has_devices: bool,
}

impl ClassKey {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            os: node.os.clone(),
            arch: node.arch.clone(),
            labels: node.labels.clone(),
            attached: node.attached.clone(),
            feature_level: node.feature_level,
            containers: node.containers,
            network: node.network,
            has_devices: !node.devices.is_empty(),
        }
    }

    /// Return the first requirement of the demand that these nodes do not meet.
    pub(super) fn lacks(&self, demand: &Demand) -> Option<PlacementReason> {
        let is_offered = match demand.attached.as_str() {
            "" => self.attached.is_empty(),
            service => self.attached.iter().any(|offered| offered == service),
        };
        if !is_offered {
            let wants = demand.attached.clone();
            let has = self.attached.clone();
            return Some(PlacementReason::Attached { wants, has });
        }
        if !demand.os.is_empty() && demand.os != self.os {
            return Some(PlacementReason::Os { wants: demand.os.clone(), has: self.os.clone() });
        }
        if !demand.arch.is_empty() && demand.arch != self.arch {
            return Some(PlacementReason::Arch {
                wants: demand.arch.clone(),
                has: self.arch.clone(),
            });
        }
        if let Some(unmet) = demand.selector.unmet(&self.labels) {
            let has = self.labels.get(&unmet.key).cloned();
            return Some(PlacementReason::Label { wants: unmet.to_string(), has });
        }
        if let Some((wants, has)) = demand.traits.unmet(&self.labels) {
            return Some(PlacementReason::Label { wants, has: has.cloned() });
        }
        let wants = demand.feature_level;
        let has = self.feature_level;
        if wants > has {
            return Some(PlacementReason::WorkerTooOld { wants, has });
        }
        let ContainerDemand { support, arches, network } = &demand.container;
        if *support > self.containers {
            return Some(PlacementReason::Containers { wants: *support, has: self.containers });
        }
        if *network && self.network != NetworkSupport::Ready {
            return Some(PlacementReason::Network { has: self.network });
        }
        (!arches.is_empty() && !arches.contains(&self.arch))
            .then(|| PlacementReason::Arch { wants: arches.join(" or "), has: self.arch.clone() })
    }

    /// Return the zone of these nodes: the value of the label `over`, or an empty string.
    pub(super) fn zone(&self, over: &str) -> &str {
        if over.is_empty() { "" } else { self.labels.get(over).map_or("", String::as_str) }
    }
}

/// A class (a group of nodes with the same [`ClassKey`]), and the search tree over its nodes.
#[derive(Debug, Clone)]
pub(super) struct Class {
    pub(super) key: ClassKey,
    /// Ids and indexes of the members, sorted.
    pub(super) members: Vec<(NodeId, u32)>,
    pub(super) tree: LoadTree,
    /// Whether members were added or removed since the tree was built.
    pub(super) is_stale: bool,
}

impl Class {
    pub(super) fn new(key: ClassKey) -> Self {
        Self { key, members: Vec::new(), tree: LoadTree::default(), is_stale: true }
    }

    pub(super) fn add(&mut self, id: NodeId, index: u32) {
        let position = self.members.partition_point(|(member, _)| *member < id);
        self.members.insert(position, (id, index));
        self.is_stale = true;
    }

    pub(super) fn remove(&mut self, id: NodeId) {
        self.members.retain(|(member, _)| *member != id);
        self.is_stale = true;
    }

    /// Position of a member.
    pub(super) fn position(&self, id: NodeId) -> Option<usize> {
        self.members.binary_search_by_key(&id, |(member, _)| *member).ok()
    }
}
