//! Keeps the [`Replacement`] of each slot: its step, its seat, and the nodes on which its successors
//! have failed.
//!
//! A record stores up to [`REPLACEMENTS_MAX`] replacements, and none if a release before 0.6.0 wrote
//! it. The others are derived from the replica that each slot has stopped last.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Cause, Rollout, Standing, Wait, WaitFor};
use zlayer_core::service::ReplacementReason::{self, Eviction, Move, Restart, Stale};
use zlayer_core::service::ReplacementStep::{self, Idle, Repairing, Vacating};
use zlayer_core::service::{
    Kind, NewReplica, REPLACEMENTS_MAX, Replacement, ReplicaRecord, Seat, StopCause,
};
use zlayer_core::time::MonoMs;

use crate::placement::Fleet;
use crate::rollout::{ReplicaView, SlotEvent, StopReason, Stops, transition};

use super::change::Change;
use super::slots::Plan;

/// Time for which a slot that has returned stays away from the nodes on which its move has failed,
/// as a multiple of `update.healthy_within`. Each further try may take the slot down for that long.
const FAILURE_EXPIRY_FACTOR: u64 = 10;

/// What one change does to a slot.
#[derive(Default)]
struct SlotChange<'a> {
    /// The slot's step after the round, if the round has processed the slot.
    step: Option<ReplacementStep>,
    stopped: Vec<&'a ReplicaRecord>,
    started: Option<&'a NewReplica>,
}

impl Plan<'_> {
    /// Add the new state of all replacements to `change`, once the rest of it is decided.
    /// `next_steps` are the results of the round.
    pub(super) fn record_replacements(
        &self,
        next_steps: &[(u32, ReplacementStep)],
        stops: &Stops,
        fleet: &Fleet,
        change: &mut Change,
    ) {
        let service = self.service;
        let mut slots: BTreeMap<u32, SlotChange<'_>> =
            self.replacements.keys().map(|slot| (*slot, SlotChange::default())).collect();
        for (slot, step) in next_steps {
            slots.entry(*slot).or_default().step = Some(*step);
        }
        for (slot, replica) in service.replicas_among(change.stop.iter().chain(&change.give_up)) {
            slots.entry(slot).or_default().stopped.push(replica);
        }
        for new in &change.start {
            if slots.contains_key(&new.slot) || service.slots.contains_key(&new.slot) {
                slots.entry(new.slot).or_default().started = Some(new);
            }
        }
        let mut count = service.replacements.len();
        let mut changes = BTreeMap::new();
        for (slot, of_slot) in slots {
            let next = self.next_replacement(slot, &of_slot, stops, fleet, change);
            let current = service.replacements.get(&slot);
            if next.as_ref() != current && (current.is_some() || count < REPLACEMENTS_MAX) {
                count += usize::from(current.is_none());
                changes.insert(slot, next);
            }
        }
        change.replacements = changes;
    }

    /// Return a slot's replacement after a change.
    fn next_replacement(
        &self,
        slot: u32,
        SlotChange { step, stopped, started }: &SlotChange<'_>,
        stops: &Stops,
        fleet: &Fleet,
        change: &Change,
    ) -> Option<Replacement> {
        let mut replacement = self.replacements.get(&slot).cloned();
        let mut step = step.or(replacement.as_ref().map(|known| known.step)).unwrap_or_default();
        let remaining = self.running(slot).filter(|other| !stopped.contains(other));
        let remaining: Vec<_> = remaining.map(|other| self.replica(other, fleet)).collect();
        let is_oldest = |fence: u64| remaining.iter().all(|other| other.fence > fence);
        for record in stopped.iter().filter(|record| !record.stopping && is_oldest(record.fence)) {
            let cause = change.causes.get(&record.fence).copied();
            replacement = self.after_stop(replacement, &self.replica(record, fleet), cause);
            let reason = stops.granted().get(&record.fence).copied();
            let is_moved = matches!(cause, Some(StopCause::Drain | StopCause::Rebalance));
            let event = match is_moved || reason.is_some_and(StopReason::is_ahead_of_successor) {
                _ if !remaining.is_empty() => SlotEvent::OldStopped,
                true => SlotEvent::StoppedFirst,
                false => SlotEvent::Stopped,
            };
            step = transition(step, event).0;
        }
        if let Some(NewReplica { version, grant, .. }) = started {
            let is_return = |Replacement { reason, back, .. }: &Replacement| {
                back.version == *version && (*reason != Move || back.node == grant.node)
            };
            let event = match replacement.as_ref().is_some_and(is_return) {
                _ if remaining.iter().any(|old| old.standing != Standing::Down) => {
                    SlotEvent::UnprovenBesideOld
                }
                true => SlotEvent::Unproven,
                false => SlotEvent::Started,
            };
            step = transition(step, event).0;
        }
        let beside_old = |old: &ReplicaView| {
            let is_repair = old.standing == Standing::Proven && self.is_repaired(old);
            replacement_of(
                if old.leaves {
                    Move
                } else if is_repair {
                    Stale
                } else {
                    Restart
                },
                old,
            )
        };
        let replacement = replacement
            .or_else(|| remaining.first().filter(|_| step.has_turn()).map(beside_old))?;
        let back = replacement.back;
        fleet.availability(back.node).and(self.service.spec(back.version).ok())?;
        let remembers_failures = !replacement.failed_on.is_empty()
            && self.view.draining.contains(&back.node)
            && remaining.iter().any(|replica| {
                seat_of(replica) == back && self.now < self.failures_expire_at(replica)
            });
        match step {
            _ if self.is_surplus(slot) => None,
            Idle if !remembers_failures => (replacement.seats())
                .find(|seat| self.serves_rollback(slot, *seat, &change.rollout, fleet))
                .map(|seat| Replacement::new(Idle, Restart, seat)),
            _ => Some(Replacement { step, ..replacement }),
        }
    }

    /// Return the replicas of a slot that are not stopping.
    pub(super) fn running(&self, slot: u32) -> impl Iterator<Item = &ReplicaRecord> {
        let replicas = self.service.slots.get(&slot).into_iter().flat_map(|slot| &slot.replicas);
        replicas.filter(|replica| !replica.stopping)
    }

    /// Whether a rollback would need a slot's seat, because its node takes no new slots.
    fn serves_rollback(&self, slot: u32, seat: Seat, rollout: &Rollout, fleet: &Fleet) -> bool {
        let Seat { node, version } = seat;
        rollout.fallback() == Some(version)
            && self.is_closed(seat, fleet)
            && self.running(slot).any(|other| other.version != version && other.grant.node != node)
    }

    /// Whether ordinary placement would not put a slot into this seat, whatever room it has.
    pub(super) fn is_closed(&self, Seat { node, version }: Seat, fleet: &Fleet) -> bool {
        let is_open = |spec: &_| fleet.is_available(node) && fleet.suits(node, spec);
        !self.service.spec(version).is_ok_and(|spec| is_open(&spec.place))
    }

    /// Return a slot's seat and reason after the stop of its oldest replica.
    fn after_stop(
        &self,
        current: Option<Replacement>,
        replica: &ReplicaView,
        cause: Option<StopCause>,
    ) -> Option<Replacement> {
        let seat = seat_of(replica);
        // An election restarts the health timers, so a proven replica can look unproven. An idle
        // slot has no trial in progress, so its serving replica counts as proven.
        let is_idle = current.as_ref().is_none_or(|current| current.step == Idle);
        let is_proven = replica.standing == Standing::Proven || replica.serves() && is_idle;
        let fallback = self.service.rollout.fallback().filter(|other| *other != seat.version);
        // A move or a repair keeps the version, and an untried version has no claim to that.
        let is_tried = is_proven || fallback.is_none();
        let is_broken = replica.is_broken(&self.spec.update, self.now);
        let reason = match self.reason_for(cause?, seat.node)? {
            Eviction if replica.keeps_exiting() => Eviction,
            // A slot returns only to a seat in which it served.
            Move if is_broken && cause == Some(StopCause::Drain) => Eviction,
            Eviction | Move if is_tried => Move,
            Restart if is_tried && self.is_repaired(replica) => Stale,
            _ => Restart,
        };
        let Some(mut current) = current else { return Some(replacement_of(reason, replica)) };
        let is_same_version = seat.version == current.back.version;
        // A move returns to the place that it has left, not to one where the slot failed earlier.
        let replaces_failed_seat = reason == Move && is_same_version && !current.is_reversible();
        if seat == current.back || reason == Eviction {
            current.failed_on.retain(|_| !is_broken);
            // If the replica fails in its old place, the slot is still moving and keeps its version.
            // During an update it restarts instead, so that it can get the former version.
            let is_still_moving = reason == Restart && !is_proven && fallback.is_none();
            current.reason = if is_still_moving { current.reason } else { reason };
        } else if is_proven && (reason != Restart || is_same_version) || replaces_failed_seat {
            let before_update = current.seats().find(|seat| Some(seat.version) == fallback);
            return Some(Replacement { before_update, ..replacement_of(reason, replica) });
        } else if current.is_reversible()
            && is_same_version
            && cause == Some(StopCause::Failed)
            && replica.cause != Cause::Passing
        {
            current.failed_on.insert(seat.node);
        }
        Some(current)
    }

    /// Return the stored replacements, and those that follow from earlier stops.
    pub(super) fn known_replacements(&self, fleet: &Fleet) -> BTreeMap<u32, Replacement> {
        let service = self.service;
        let mut known = service.replacements.clone();
        let stopping = service.replicas().filter(|(_, replica)| replica.stopping);
        let slots = service.former.iter().map(|former| former.slot);
        for slot in slots.chain(stopping.map(|(slot, _)| slot)) {
            let derived = self.derived_replacement(slot).filter(|_| !known.contains_key(&slot));
            let Some(derived) = derived else { continue };
            let step = match self.running(slot).next() {
                None => derived.step,
                Some(_) if self.serves_rollback(slot, derived.back, &service.rollout, fleet) => {
                    Idle
                }
                Some(_) => continue,
            };
            known.insert(slot, Replacement { step, ..derived });
        }
        known
    }

    /// Derive a replacement from the replica that a slot has stopped last.
    pub(super) fn derived_replacement(&self, slot: u32) -> Option<Replacement> {
        use StopCause as C;
        let replicas = self.service.slots.get(&slot).into_iter().flat_map(|slot| &slot.replicas);
        let stopping = replicas.filter(|replica| replica.stopping);
        let stopping = stopping.map(|last| (last.grant.node, last.version, last.stop_cause));
        let former = self.service.former.iter().filter(|former| former.slot == slot);
        let former = former.map(|last| (last.node, last.version, last.stop_cause));
        let (node, version, cause) = stopping.chain(former).next()?;
        let step = match cause? {
            C::Update | C::Rollback | C::Restart | C::Secret | C::Drain | C::Rebalance => Vacating,
            _ => Repairing,
        };
        let reason = self.reason_for(cause?, node)?;
        Some(Replacement::new(step, reason, Seat { node, version }))
    }

    /// Return the reason of a replacement that begins with this stop; none if the user has ordered
    /// the outage. The cause alone does not show whether a plain drain has given the replica up, so
    /// that is assumed.
    fn reason_for(&self, cause: StopCause, node: NodeId) -> Option<ReplacementReason> {
        use StopCause as C;
        match cause {
            C::Update | C::Rollback | C::Restart | C::Secret | C::Failed => Some(Restart),
            C::WorkerShutdown | C::Replaced | C::Rebalance | C::VolumeCopy => Some(Move),
            C::Drain if self.spec.kind != Kind::Service => None,
            C::Drain => Some(if self.view.keep_serving.contains(&node) { Move } else { Eviction }),
            _ => None,
        }
    }

    /// Return the version that an empty slot gets if that is not the rollout's choice: a move or a
    /// repair changes no version, although the rollout would refill the slot with another one.
    pub(super) fn version_after_move(&self, slot: u32, target: u64) -> Option<u64> {
        let Replacement { reason, back, .. } = self.replacements.get(&slot)?;
        let is_kept =
            matches!(reason, Move | Stale) && (self.is_halted() || back.version == target);
        (is_kept && self.running(slot).next().is_none()).then_some(back.version)
    }

    /// Return a slot's replacement if the slot returns to its seat after a failure elsewhere.
    pub(super) fn reversible(&self, slot: u32) -> Option<&Replacement> {
        self.replacements.get(&slot).filter(|replacement| replacement.is_reversible())
    }

    /// Return the nodes that a slot must not try again. A slot that can't return, or is broken in
    /// its seat too, has nothing to lose, and tries them anyway.
    pub(super) fn failed_destinations(
        &self,
        slot: u32,
        version: u64,
        fleet: &Fleet,
    ) -> Vec<NodeId> {
        let applies = |Replacement { back, .. }: &&Replacement| {
            let in_seat = self.running(slot).filter(|replica| replica.grant.node == back.node);
            let mut in_seat = in_seat.map(|replica| self.replica(replica, fleet));
            back.version == version
                && self.takes_back(back.node, fleet)
                && !in_seat.any(|replica| replica.is_broken(&self.spec.update, self.now))
        };
        let replacement = self.reversible(slot).filter(applies);
        replacement.into_iter().flat_map(|replacement| &replacement.failed_on).copied().collect()
    }

    /// Return a wait for each slot that has returned to its draining node after a failed move.
    pub(super) fn waits_for_destinations(&self, fleet: &Fleet) -> impl Iterator<Item = Wait> {
        self.replacements.iter().filter_map(|(&slot, Replacement { back, failed_on, .. })| {
            let what = WaitFor::OtherDestination { slot, failed_on: *failed_on.first()? };
            let replica = self.running(slot).find(|replica| replica.grant.node == back.node)?;
            let replica = self.replica(replica, fleet);
            let deadline = Some(self.failures_expire_at(&replica));
            replica.leaves.then_some(Wait { what, since: replica.placed, deadline })
        })
    }

    /// Return when a slot may try all nodes again, given the replica with which it has returned.
    fn failures_expire_at(&self, replica: &ReplicaView) -> MonoMs {
        let healthy_within_ms = replica.healthy_within_ms(&self.spec.update);
        replica.placed.plus(healthy_within_ms.saturating_mul(FAILURE_EXPIRY_FACTOR))
    }
}

/// Return a replacement that can return to the place of this replica.
fn replacement_of(reason: ReplacementReason, replica: &ReplicaView) -> Replacement {
    Replacement::new(Idle, reason, seat_of(replica))
}

fn seat_of(replica: &ReplicaView) -> Seat {
    Seat { node: replica.node, version: replica.version }
}
