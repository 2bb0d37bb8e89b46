//! Decides when replicas on lost nodes are replaced and forgotten.
//!
//! A replica is *due for replacement* once its node's lease has been expired for
//! `disconnect.lost_after`: its slot is then planned as if it were empty. The replica stays
//! assigned, because it may still be serving behind a broken link, and a returning worker stops
//! unassigned replicas. It is forgotten once its replacement serves, or, if the two must not run
//! together, once the replacement starts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Standing, Wait, WaitFor};
use zlayer_core::service::{Kind, ReplicaRecord, Spec, StopCause};
use zlayer_core::time::MonoMs;
use zlayer_core::usage::Holder;

use crate::placement::{Departure, Fleet, Outgoing};
use crate::rollout::{SlotView, StopReason, Stops};

use super::change::Change;
use super::observed::Loss;
use super::slots::Plan;

/// Minimum time that a new leader waits for a node that was already lost, in milliseconds. The node
/// may have had no server to reconnect to.
const RECONNECT_WAIT_MS: u64 = 5_000;

impl Loss {
    /// When `disconnect` lets a replica of this version be replaced; none if it never does.
    pub(crate) fn replace_at(self, spec: &Spec) -> Option<MonoMs> {
        let after_ms = spec.given_up_after_ms()?;
        // A singleton ignores the time for which the node was lost before this leader's election.
        // That time comes from wall clocks, and a singleton's safety must not depend on them.
        let earlier_ms = if spec.singleton { 0 } else { self.earlier_ms };
        Some(
            self.since
                .plus(after_ms.saturating_sub(earlier_ms).max(after_ms.min(RECONNECT_WAIT_MS))),
        )
    }
}

impl<'a> Plan<'a> {
    /// Whether a replica was asked to stop, and has ended.
    fn has_stopped(&self, replica: &ReplicaRecord) -> bool {
        replica.stopping && self.view.ended.contains(&replica.fence)
    }

    /// Return the fences of the replicas that were asked to stop, and have ended.
    pub(super) fn stopped(&self) -> Vec<u64> {
        let stopped = self.service.replicas().filter(|(_, replica)| self.has_stopped(replica));
        stopped.map(|(_, replica)| replica.fence).collect()
    }

    /// Forget a replica on a lost node. The entry is rejected if the node is back by the time it is
    /// applied.
    pub(super) fn give_up(&self, replica: &ReplicaRecord, change: &mut Change) {
        let node = replica.grant.node;
        change.give_up.push(replica.fence);
        change.lost.extend(self.view.lost.get(&node).map(|loss| (node, loss.epoch)));
    }

    /// Return the replicas that are due for replacement, each with its slot.
    pub(super) fn due_for_replacement(&self) -> Vec<(u32, &'a ReplicaRecord)> {
        if self.view.lost.is_empty() {
            return Vec::new();
        }
        let is_due = |(slot, replica): &(u32, &ReplicaRecord)| {
            let loss = self.view.lost.get(&replica.grant.node);
            let replace_at = loss.and_then(|loss| self.replace_at(*slot, replica, *loss));
            replace_at.is_some_and(|at| self.now >= at) && !self.has_stopped(replica)
        };
        self.service.replicas().filter(is_due).collect()
    }

    /// When a replica on a lost node is due for replacement; none if its slot waits for the node.
    fn replace_at(&self, slot: u32, replica: &ReplicaRecord, loss: Loss) -> Option<MonoMs> {
        let spec = self.service.spec(replica.version).ok()?;
        // An operator is replacing the replica's data, so anything that it may still write is
        // discarded anyway.
        if !spec.singleton && (self.view.held.contains(&slot) || self.view.holds_shared(spec)) {
            return Some(loss.since);
        }
        // No other node has the replica's data, so it may as well keep running.
        if spec.kind == Kind::Service && self.keeps_volumes(replica) && !replica.stopping {
            return None;
        }
        loss.replace_at(spec)
    }

    /// Return the resources that these replicas hold in the fleet.
    pub(super) fn holdings(&self, replicas: &[(u32, &'a ReplicaRecord)]) -> Vec<Outgoing<'a>> {
        let holding = |&(_, replica): &(u32, &'a ReplicaRecord)| {
            let demand = &self.service.spec(replica.version).ok()?.place;
            Some(Outgoing { demand, grant: &replica.grant, departure: Departure::Unknown })
        };
        replicas.iter().filter_map(holding).collect()
    }

    /// For each replica on a lost node, return a [`Wait`] that says when the replica will be
    /// replaced.
    pub(super) fn waits_for_nodes(&self) -> impl Iterator<Item = Wait> {
        self.service.replicas().filter_map(|(slot, replica)| {
            let node = replica.grant.node;
            let loss = *self.view.lost.get(&node)?;
            let deadline = self.replace_at(slot, replica, loss);
            Some(Wait { what: WaitFor::Node { slot, node }, since: loss.since, deadline })
        })
    }

    /// Forget the `due` replicas that are no longer needed after this change.
    pub(super) fn forget_replaced(
        &self,
        mut due: Vec<(u32, &ReplicaRecord)>,
        fleet: &Fleet,
        stops: &mut Stops,
        change: &mut Change,
    ) {
        let started: BTreeMap<u32, NodeId> =
            change.start.iter().map(|new| (new.slot, new.grant.node)).collect();
        let quota = self.view.quotas.beside(self.service, &change.start, &[]);
        let holder = Holder::charged_for(self.service, self.service.rollout.target(), 0);
        let is_at_quota = quota.places(holder, &self.spec.place) == 0;
        let mut forgotten: BTreeSet<u64> = change.give_up.iter().copied().collect();
        // Of two lost replicas in one slot, the older is likelier to serve, unless it is stopping.
        due.sort_by_key(|(_, replica)| (!replica.stopping, Reverse(replica.fence)));
        for (slot, replica) in due {
            let node = replica.grant.node;
            let view = self.replica(replica, fleet);
            let zone_of = |node: NodeId| fleet.zone_of(node, &self.spec.place);
            let collides = started.get(&slot).is_some_and(|new_node| {
                self.is_exclusive
                    || !self.service.has_room(slot, self.spec, &forgotten)
                    || is_at_quota
                    || self.spec.place.max_per_zone != 0 && zone_of(*new_node) == zone_of(node)
            });
            // If the replica is a singleton, its worker has stopped it by now.
            let is_singleton = self.service.spec(replica.version).is_ok_and(|spec| spec.singleton);
            let reason = match self.reason_to_retire(slot, &view) {
                _ if collides || is_singleton => StopReason::Duplicate,
                Some(reason) => reason,
                None if self.is_surplus(slot) => StopReason::Surplus,
                None => StopReason::Superseded,
            };
            if stops.request(slot, &view, reason) {
                forgotten.insert(replica.fence);
                self.give_up(replica, change);
                if !replica.stopping {
                    let cause = match reason {
                        StopReason::Duplicate | StopReason::Superseded => StopCause::Replaced,
                        _ => self.stop_cause(slot, replica, reason, &change.rollout),
                    };
                    change.causes.insert(replica.fence, cause);
                }
            }
        }
    }
}

/// Hold back the starts that would displace a lost replica in `due`, since a slot holds at most two
/// replicas. If the slot's other replica is known not to serve, stop that replica to make room, and
/// start nothing in the slot yet.
pub(super) fn keep_room_for(
    due: &[(u32, &ReplicaRecord)],
    slots: &[SlotView],
    starts: &mut Vec<(u32, u64)>,
    stops: &mut Stops,
) {
    let due: BTreeSet<u32> = due.iter().map(|(slot, _)| *slot).collect();
    starts.retain(|(slot, _)| {
        if !due.contains(slot) {
            return true;
        }
        let index = slots.binary_search_by_key(slot, |view| view.slot).ok();
        let other = index.and_then(|index| slots[index].replicas.first());
        !other.is_some_and(|other| {
            other.node_ready
                && other.standing == Standing::Down
                && stops.request(*slot, other, StopReason::Superseded)
        })
    });
}
