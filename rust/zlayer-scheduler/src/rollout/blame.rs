//! Decides whether a replica fails because of its version or because of its node.
//!
//! A worker can't tell: it sees an exit code either way. The leader compares nodes.
//!
//! * The node is to blame if the version was healthy on another node meanwhile, and not on this
//!   one.
//! * Without such evidence, a replica that crash-loops during an update is tried once on a second
//!   node. A service with a single replica gets that trial only if its program is missing: it could
//!   otherwise succeed there just because its directory is empty.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Exits, Rollout, Stage, Standing, Suspect};
use zlayer_core::time::MonoMs;

use super::round::Round;
use super::slot::{Mobility, ReplicaView, SlotView};

/// Time for which a replica has to be healthy, without an exit, to show that its version works,
/// milliseconds.
const PROVEN_AFTER_MS: u64 = 3_000;

/// Maximum number of times that one slot may move to another node during an update before the
/// version is blamed.
const MOVES_MAX: u32 = 3;

/// Minimum time on a node before a crash-looping replica is moved outside an update, milliseconds.
/// The time doubles with each move of the slot, so that a fault which follows the slot does not
/// move it around the whole fleet.
const MOVE_AFTER_MS: u64 = 4_000;

/// Maximum number of doublings of [`MOVE_AFTER_MS`]: about an hour.
const DOUBLINGS_MAX: u32 = 10;

/// What a failure is blamed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The version.
    Version,
    /// The node; the version is tried on another one.
    Node,
    /// The node is to blame, but the slot can't move to another node.
    Stuck,
}

/// The nodes on which a version works, and those on which it fails.
pub(super) struct Evidence {
    /// Nodes with a healthy replica that has no recent exits. The value is when that replica became
    /// healthy.
    healthy: BTreeMap<NodeId, MonoMs>,
    /// Nodes with a replica that is down after an exit.
    failing: BTreeSet<NodeId>,
    slots: usize,
    /// Whether a slot has no replica of the version yet.
    has_old_slot: bool,
    highest_fence: u64,
}

impl Evidence {
    /// Return the evidence on each version that has a replica.
    pub(super) fn gather(slots: &[SlotView]) -> BTreeMap<u64, Self> {
        let replicas = slots.iter().flat_map(|view| &view.replicas);
        let versions: BTreeSet<u64> = replicas.map(|replica| replica.version).collect();
        versions.into_iter().map(|version| (version, Self::on_version(slots, version))).collect()
    }

    fn on_version(slots: &[SlotView], version: u64) -> Self {
        let mut healthy = BTreeMap::new();
        let mut failing = BTreeSet::new();
        let replicas = || slots.iter().flat_map(|view| &view.replicas);
        // A stale replica says nothing about the present addresses and secrets.
        let is_evidence = |replica: &&ReplicaView| replica.node_ready && !replica.is_stale;
        for replica in replicas().filter(|replica| replica.version == version).filter(is_evidence) {
            match (replica.stage, replica.exits) {
                (Stage::Healthy { since }, None) if replica.standing != Standing::Unknown => {
                    let earliest = healthy.entry(replica.node).or_insert(since);
                    *earliest = since.min(*earliest);
                }
                (Stage::Unhealthy { .. } | Stage::Failed, Some(_)) => {
                    failing.insert(replica.node);
                }
                _ => {}
            }
        }
        let is_old =
            |view: &SlotView| view.replicas.iter().all(|replica| replica.version != version);
        Self {
            healthy,
            failing,
            slots: slots.len(),
            has_old_slot: slots.iter().any(is_old),
            highest_fence: replicas().map(|replica| replica.fence).max().unwrap_or(0),
        }
    }

    /// Return the nodes on which the version worked at the time of `replica`'s last exit. A node on
    /// which the version has become healthy only since then proves nothing: `replica` may only be
    /// waiting for its next start, and would then work too.
    fn proven_nodes(&self, replica: &ReplicaView, now: MonoMs) -> impl Iterator<Item = NodeId> {
        let last_exit = replica.exits.map_or(now, |exits| exits.last);
        let proven = self
            .healthy
            .iter()
            .filter(move |(_, since)| last_exit.since(**since) >= PROVEN_AFTER_MS);
        proven.map(|(node, _)| *node)
    }

    /// Whether the version works on other nodes, but not on this replica's node.
    fn works_only_elsewhere(&self, replica: &ReplicaView, now: MonoMs) -> bool {
        self.proven_nodes(replica, now).next().is_some()
            && self.proven_nodes(replica, now).all(|node| node != replica.node)
    }
}

impl Round<'_> {
    /// Whether a replica's exits count as a failure: it is in a crash loop, or it has exited during
    /// the version's trial on a second node.
    pub(super) fn has_crashed(&self, replica: &ReplicaView, evidence: &Evidence) -> bool {
        let is_trial = self
            .rollout
            .memory
            .suspect
            .is_some_and(|suspect| replica.fence > suspect.highest_fence)
            && evidence.proven_nodes(replica, self.now).next().is_none();
        replica.recent_exits(self.now).is_some_and(|exits| exits.is_loop() || is_trial)
    }

    /// Decide what is to blame for the failure of a replica's program during an update.
    pub(super) fn blame(
        &mut self,
        view: &SlotView,
        replica: &ReplicaView,
        evidence: &Evidence,
    ) -> Blame {
        let (last_left, moves) = self.rollout.memory.moves.get(&view.slot).copied().unzip();
        let can_try = match replica.mobility {
            Mobility::Free => moves.unwrap_or(0) < MOVES_MAX,
            // The slot can't leave its node, but may try again later: its old replica keeps serving
            // while the other slots are updated.
            Mobility::Bound => {
                moves.is_none()
                    && view.replicas.iter().any(ReplicaView::serves)
                    && evidence.has_old_slot
            }
            Mobility::NoRoom => false,
        };
        let lacks_program = replica.exits.is_some_and(|exits| exits.lacks_program);
        let is_persistent = lacks_program || replica.exits.is_some_and(|exits| exits.is_loop());
        if evidence.works_only_elsewhere(replica, self.now) {
            return match last_left {
                _ if can_try => Blame::Node,
                Some(node) if node != replica.node => Blame::Version,
                _ if is_persistent => Blame::Stuck,
                _ => Blame::Version,
            };
        }
        let suspect = Suspect { node: replica.node, highest_fence: evidence.highest_fence };
        let suspect = self.rollout.memory.suspect.unwrap_or(suspect);
        let is_only_node = suspect.node == replica.node
            && replica.fence <= suspect.highest_fence
            && evidence.failing.iter().all(|node| *node == replica.node)
            && evidence.proven_nodes(replica, self.now).next().is_none();
        if can_try && is_persistent && is_only_node && (lacks_program || evidence.slots > 1) {
            self.rollout.memory.suspect = Some(suspect);
            return Blame::Node;
        }
        Blame::Version
    }

    /// Decide what is to blame for a failure that a slot's worker has put down to its node. An
    /// update retries that for `healthy_within`: the version may ask for what no node can get.
    pub(super) fn blame_for_retries(&self, slot: u32) -> Blame {
        let Rollout { from, memory, .. } = &*self.rollout;
        let is_overdue = |since: &MonoMs| self.now.since(*since) > self.policy.healthy_within_ms;
        let can_fail = self.rollout.is_updating() && from.is_some();
        match memory.failed_by_node.get(&slot).is_some_and(is_overdue) && can_fail {
            false => Blame::Node,
            true if memory.proven.is_empty() => Blame::Version,
            true => Blame::Stuck,
        }
    }

    /// Whether a crash-looping replica should try another node. This rule applies to every version
    /// in every phase, unless the replica's failure could roll an update back.
    pub(super) fn should_move(
        &self,
        slot: u32,
        replica: &ReplicaView,
        evidence: &Evidence,
    ) -> bool {
        let moves = self.rollout.memory.moves.get(&slot).map_or(0, |(_, moves)| *moves);
        let exits = replica.recent_exits(self.now).filter(Exits::is_loop);
        replica.mobility == Mobility::Free
            && self.now.since(replica.placed) >= MOVE_AFTER_MS << moves.min(DOUBLINGS_MAX)
            && exits.is_some_and(|exits| {
                exits.lacks_program || evidence.works_only_elsewhere(replica, self.now)
            })
    }

    /// Record that a slot's replica is abandoned because its program fails on this node.
    pub(super) fn record_move(&mut self, slot: u32, node: NodeId) {
        let (last, moves) = self.rollout.memory.moves.entry(slot).or_insert((node, 0));
        *last = node;
        *moves = moves.saturating_add(1);
    }
}
