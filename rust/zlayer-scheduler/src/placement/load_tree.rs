//! A segment tree over the members of a class, which finds the best member with free capacity.

use zlayer_core::record::NodeId;
use zlayer_core::resources::Demand;

/// Bounds over the members of a subtree: no member has more free capacity, or a load outside this
/// range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bound {
    /// Lowest load, and the lowest id among the members with that load.
    pub(super) least: (u64, NodeId),
    /// Highest load, and the lowest id among the members with that load.
    pub(super) most: (u64, NodeId),
    /// Lowest slack (free devices, then the unused share), and the lowest id among the members with
    /// that slack.
    pub(super) tightest: (u64, NodeId),
    pub(super) memory: u64,
    pub(super) cpu: u32,
    pub(super) devices: u32,
}

impl Bound {
    /// The bound of an empty subtree.
    pub(super) const NONE: Self = Self {
        least: (u64::MAX, 0),
        most: (0, NodeId::MAX),
        tightest: (u64::MAX, NodeId::MAX),
        memory: 0,
        cpu: 0,
        devices: 0,
    };

    /// Whether one of the members may have room. Devices of all kinds are counted together, and
    /// ports not at all: the final check is made on the member itself.
    pub(super) fn may_fit(&self, demand: &Demand) -> bool {
        self.least.0 != u64::MAX
            && self.cpu >= demand.cpu_millicores
            && self.memory >= demand.memory_bytes
            && (demand.devices.is_empty() || self.devices >= demand.device_thousandths())
    }

    fn merge(self, other: Self) -> Self {
        Self {
            least: self.least.min(other.least),
            most: if inverse(self.most) <= inverse(other.most) { self.most } else { other.most },
            tightest: self.tightest.min(other.tightest),
            memory: self.memory.max(other.memory),
            cpu: self.cpu.max(other.cpu),
            devices: self.devices.max(other.devices),
        }
    }
}

/// Return a sort key that puts the highest load first.
fn inverse((load, id): (u64, NodeId)) -> (u64, NodeId) {
    (!load, id)
}

/// A complete binary tree of bounds in an array. Position 1 is the root, and the children of `p`
/// are `2 * p` and `2 * p + 1`.
#[derive(Debug, Clone, Default)]
pub(super) struct LoadTree {
    bounds: Vec<Bound>,
    leaves: usize,
}

impl LoadTree {
    /// Position of the root.
    pub(super) const ROOT: usize = 1;

    /// Build a tree whose leaves are the members, in order.
    pub(super) fn new(members: impl ExactSizeIterator<Item = Bound>) -> Self {
        let leaves = members.len().next_power_of_two();
        let mut bounds = vec![Bound::NONE; 2 * leaves];
        for (index, bound) in members.enumerate() {
            bounds[leaves + index] = bound;
        }
        for position in (1..leaves).rev() {
            bounds[position] = bounds[2 * position].merge(bounds[2 * position + 1]);
        }
        Self { bounds, leaves }
    }

    /// Update one member's bound, and its ancestors.
    pub(super) fn set(&mut self, member: usize, bound: Bound) {
        let mut position = self.leaves + member;
        self.bounds[position] = bound;
        while position > Self::ROOT {
            position /= 2;
            let joined = self.bounds[2 * position].merge(self.bounds[2 * position + 1]);
            if joined == self.bounds[position] {
                return;
            }
            self.bounds[position] = joined;
        }
    }

    /// Return the bound at a position.
    pub(super) fn bound(&self, position: usize) -> &Bound {
        &self.bounds[position]
    }

    /// Return the member at a position of the tree, if that position is a leaf.
    pub(super) fn member(&self, position: usize) -> Option<usize> {
        position.checked_sub(self.leaves)
    }
}
