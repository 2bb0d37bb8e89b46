//! Begins and ends the [`Replacement`] of each slot. This is the table of its transitions:
//!
//! | replacement | event | result |
//! |---|---|---|
//! | none | the slot's oldest replica stops, and will have a successor | begins, with that replica's seat |
//! | any | a proven replica moves, or stops in the seat's version | begins again, with that replica's seat |
//! | a move | the successor fails on another node | the successor stops, and its node is recorded |
//! | any | a plain drain gives up a replica that keeps exiting | becomes an eviction |
//! | any | a replica is proven | ends, unless one of the next two rows applies |
//! | any | the same, but a rollback would need the seat and its node takes no new slots | stays until the rollout ends |
//! | a move | the same, but the slot has returned to its draining node | stays until the drain ends |
//! | any | the user orders an outage, or the seat's node is removed | ends |
//!
//! Below feature level 9, only the leader keeps the replacements. A new leader then derives them
//! from the last former replica of each slot.

use zlayer_collections::{SortedMap, SortedSet};
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{
    Cause, ReplicaView, SlotView, Stage, Standing, StopReason, Stops, Wait, WaitFor,
};
use zlayer_core::service::ReplacementReason::{self, Eviction, Move, Restart};
use zlayer_core::service::{
    FormerReplica, Kind, REPLACEMENTS_MAX, Replacement, ReplicaRecord, Seat, StopCause,
};

use crate::placement::Fleet;

use super::change::Change;
use super::slots::Plan;

impl Plan<'_> {
    /// Add the transitions of all replacements to `change`, once the rest of it is decided.
    pub(super) fn record_replacements(&self, fleet: &Fleet, change: &mut Change) {
        let service = self.service;
        let mut stopped: SortedMap<u32, Vec<&ReplicaRecord>> = SortedMap::new();
        for (slot, replica) in service.replicas_among(change.stop.iter().chain(&change.give_up)) {
            stopped.entry(slot).or_default().push(replica);
        }
        let formers = service.former.iter().map(|former| &former.slot);
        let slots: SortedSet<u32> =
            service.replacements.keys().chain(stopped.keys()).chain(formers).copied().collect();
        let mut count = service.replacements.len();
        for slot in slots {
            let stopped = stopped.get(&slot).map_or(&[][..], Vec::as_slice);
            let next = self.next_replacement(slot, stopped, fleet, change);
            let current = service.replacements.get(&slot);
            if next.as_ref() != current && (current.is_some() || count < REPLACEMENTS_MAX) {
                count += usize::from(current.is_none());
                change.replacements.insert(slot, next);
            }
        }
    }

    /// Return a slot's replacement after a change that stops or forgets the replicas `stopped`.
    fn next_replacement(
        &self,
        slot: u32,
        stopped: &[&ReplicaRecord],
        fleet: &Fleet,
        change: &Change,
    ) -> Option<Replacement> {
        let Plan { service, spec, view, now, .. } = *self;
        if self.is_surplus(slot) {
            return None;
        }
        let replicas = service.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
        let remaining = replicas.iter().filter(|other| !other.stopping && !stopped.contains(other));
        let remaining: Vec<ReplicaView> =
            remaining.map(|other| self.replica(other, fleet)).collect();
        let mut replacement = service.replacements.get(&slot).cloned();
        for record in stopped {
            let cause = change.causes.get(&record.fence).copied().or(record.stop_cause);
            let is_oldest = remaining.iter().all(|other| other.fence > record.fence);
            if is_oldest && !(record.stopping && replacement.is_some()) {
                replacement = self.after_stop(replacement, &self.replica(record, fleet), cause);
            }
        }
        // A rollback can't place a slot on a node that takes no new slots, except in its seat.
        let serves_rollback = |Seat { node, version }: Seat| {
            let is_open = |spec: &_| fleet.is_available(node) && fleet.suits(node, spec);
            change.rollout.fallback() == Some(version)
                && remaining.iter().all(|other| other.version != version && other.node != node)
                && !service.spec(version).is_ok_and(|spec| is_open(&spec.place))
        };
        let replacement = replacement.or_else(|| {
            let derived = self.derived_replacement(slot).filter(|_| stopped.is_empty())?;
            (replicas.is_empty() || serves_rollback(derived.back)).then_some(derived)
        })?;
        let back = replacement.back;
        fleet.availability(back.node).and(service.spec(back.version).ok())?;
        let is_proven =
            |other: &&ReplicaView| other.standing(&spec.update, now) == Standing::Proven;
        let Some(proven) = remaining.iter().find(is_proven) else { return Some(replacement) };
        if serves_rollback(back) {
            return Some(Replacement { reason: Restart, back, failed_on: SortedSet::new() });
        }
        let has_returned = seat_of(proven) == back && !replacement.failed_on.is_empty();
        (has_returned && view.draining.contains(&back.node)).then_some(replacement)
    }

    /// Return a slot's replacement after the stop of its oldest replica.
    fn after_stop(
        &self,
        current: Option<Replacement>,
        replica: &ReplicaView,
        cause: Option<StopCause>,
    ) -> Option<Replacement> {
        let Plan { service, spec, view, now, .. } = *self;
        let seat = seat_of(replica);
        let is_proven = replica.standing(&spec.update, now) == Standing::Proven;
        let is_untried = service.rollout.fallback().is_some_and(|other| other != seat.version);
        let reason = match self.reason_for(cause?)? {
            Eviction if replica.keeps_exiting() && !view.keep_serving.contains(&seat.node) => {
                Eviction
            }
            // A move keeps the version, and an untried version has no claim to that.
            Eviction | Move if is_proven || !is_untried => Move,
            _ => Restart,
        };
        let Some(mut current) = current else {
            return Some(Replacement { reason, back: seat, failed_on: SortedSet::new() });
        };
        let is_same_version = seat.version == current.back.version;
        if seat == current.back || reason == Eviction {
            // A failure in the seat does not make a move forget where it has failed.
            current.reason = if reason == Restart && !is_proven { current.reason } else { reason };
        } else if is_proven && (reason == Move || is_same_version) {
            return Some(Replacement { reason, back: seat, failed_on: SortedSet::new() });
        } else if current.reason == Move
            && is_same_version
            && cause == Some(StopCause::Failed)
            && replica.cause != Cause::Passing
        {
            current.failed_on.insert(seat.node);
        }
        Some(current)
    }

    /// Derive a replacement from a slot's last former replica.
    pub(super) fn derived_replacement(&self, slot: u32) -> Option<Replacement> {
        let former = self.service.former.iter().find(|former| former.slot == slot)?;
        let FormerReplica { node, version, stop_cause, .. } = *former;
        let reason = self.reason_for(stop_cause?)?;
        Some(Replacement { reason, back: Seat { node, version }, failed_on: SortedSet::new() })
    }

    /// Return the reason of a replacement that begins with this stop; none if the user has ordered
    /// the outage. The cause alone does not show whether a drain has given the replica up, so that
    /// is assumed.
    fn reason_for(&self, cause: StopCause) -> Option<ReplacementReason> {
        use StopCause as C;
        match cause {
            C::Update | C::Rollback | C::Restart | C::Secret | C::Failed | C::VolumeCopy => {
                Some(Restart)
            }
            C::WorkerShutdown | C::Replaced | C::Rebalance => Some(Move),
            C::Drain if self.spec.kind == Kind::Service => Some(Eviction),
            _ => None,
        }
    }

    /// Return a slot's replacement if that is a move.
    pub(super) fn move_of(&self, slot: u32) -> Option<&Replacement> {
        self.service.replacements.get(&slot).filter(|replacement| replacement.reason == Move)
    }

    /// Return the nodes that a slot's move must not try again. A slot that can't return has nothing
    /// to lose, and tries them anyway.
    pub(super) fn failed_destinations(
        &self,
        slot: u32,
        version: u64,
        fleet: &Fleet,
    ) -> Vec<NodeId> {
        let applies = |replacement: &&Replacement| {
            replacement.back.version == version && self.takes_back(replacement.back.node, fleet)
        };
        let replacement = self.move_of(slot).filter(applies);
        replacement.into_iter().flat_map(|replacement| &replacement.failed_on).copied().collect()
    }

    /// Stop the successors of moves that have failed, if their slots can return. Return what the
    /// other moves wait for.
    pub(super) fn watch_moves(
        &self,
        slots: &mut [SlotView],
        fleet: &mut Fleet,
        stops: &mut Stops,
    ) -> Vec<Wait> {
        let Plan { service, spec, now, .. } = *self;
        let mut waits = Vec::new();
        for (&slot, Replacement { reason, back, failed_on }) in &service.replacements {
            let Ok(index) = slots.binary_search_by_key(&slot, |view| view.slot) else { continue };
            let ([replica], Move) = (slots[index].replicas.as_slice(), reason) else { continue };
            let node = replica.node;
            let standing = replica.standing(&spec.update, now);
            let deadline = replica.placed.plus(replica.healthy_within_ms(&spec.update));
            let mut wait = |what, since, deadline| waits.push(Wait { what, since, deadline });
            match replica.stage {
                Stage::Stopping { .. } => {}
                Stage::Healthy { since } if standing == Standing::Trial => {
                    let proven_at = since.plus(spec.update.healthy_for_ms);
                    wait(WaitFor::Settled { slot, node }, since, Some(proven_at));
                    // An active rollout paces its moves itself.
                    stops.slots_down += u32::from(self.is_halted());
                }
                _ if node == back.node => {
                    if let Some(&failed_on) = failed_on.first().filter(|_| replica.leaves) {
                        wait(WaitFor::OtherDestination { slot, failed_on }, replica.placed, None);
                    }
                }
                _ if standing != Standing::Down || replica.version != back.version => {}
                // A transient fault is retried first, as anywhere else.
                _ if replica.cause == Cause::Passing => {}
                stage if stage != Stage::Failed && !replica.keeps_exiting() && now <= deadline => {
                    wait(WaitFor::Health { slot, node }, replica.placed, Some(deadline));
                }
                _ if self.fitting_seat(slot, back.version, fleet).is_some() => {
                    self.retire(&mut slots[index..=index], stops, |_, _| Some(StopReason::Failed));
                }
                _ => {}
            }
        }
        waits
    }
}

fn seat_of(replica: &ReplicaView) -> Seat {
    Seat { node: replica.node, version: replica.version }
}
