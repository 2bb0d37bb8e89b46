//! Determines where the successor of a replica could start once the replica has stopped.
//!
//! A cordon or a drain keeps new slots off a node. A stopped slot may still return to the node if
//! it has no other place. That applies if the slot went down with its node, or if the cluster
//! stopped it for a new version, a new secret or a volume copy. A node that is only cordoned also
//! takes back a slot that failed or was being moved.

use zlayer_collections::SortedMap;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{NetworkMember, Phase, Room, SlotView, Stage};
use zlayer_core::service::{FormerReplica, Kind, ReplicaRecord, SlotRecord, StopCause};
use zlayer_core::usage::Holder;

use crate::placement::{Availability, Avoid, Departure, Fleet, Outgoing};

use super::neighbours::network_member;
use super::places::bound_node;
use super::slots::Plan;

impl Plan<'_> {
    /// Find where a replica of `version` would fit once the slot's replicas have stopped. The
    /// serving replica is on `node`.
    pub(super) fn room_for(
        &self,
        slot: u32,
        node: NodeId,
        version: u64,
        fleet: &mut Fleet,
    ) -> Room {
        let Plan { service, view, .. } = *self;
        let (Ok(spec), Some(record)) = (service.spec(version), service.slots.get(&slot)) else {
            return Room::Nowhere;
        };
        let demand = view.demand(service, spec);
        let mut quota = view.quotas.beside(service, &[], &[]);
        let mut freed = Vec::new();
        for replica in &record.replicas {
            let Ok(old) = service.spec(replica.version) else { continue };
            quota.release(Holder::charged_for(service, replica.version, 0), &old.place, 1);
            let demand = &old.place;
            let grant = &replica.grant;
            freed.push(Outgoing { demand, grant, departure: Departure::Soon });
        }
        if view.volumes_block(slot, spec)
            || quota.places(Holder::charged_for(service, version, 0), &demand) == 0
        {
            return Room::Nowhere;
        }
        let is_target = version == service.rollout.target();
        let mut avoid = if is_target { view.avoid.clone() } else { SortedMap::new() };
        // A stalled worker would not start the successor.
        fleet.exclude_stalled(&mut avoid);
        let avoid = &avoid;
        let fits_on =
            |fleet: &mut Fleet, node| fleet.fits_after(service.id, &demand, node, avoid, &freed);
        let bound_to = bound_node(service, slot, spec, fleet, view);
        let may_stay = bound_to.is_none_or(|bound_to| bound_to == node);
        let fits_here = may_stay && fits_on(fleet, node);
        let fits = fits_here
            || match bound_to {
                Some(bound_to) => fits_on(fleet, bound_to),
                None => fleet.room_after(service.id, &demand, 1, avoid, &freed) > 0,
            };
        if fits {
            let old = record.replicas.iter().find(|replica| replica.grant.node == node);
            let old = old.filter(|_| !view.reach.is_empty() && self.is_exclusive());
            let obstacle = old.and_then(|old| {
                let home = (!self.leaves(old)).then_some(node);
                let old = NetworkMember { version, ..network_member((slot, old)) };
                // A replica that moves must leave its node, so check the tunnels to another node.
                let mut avoid = avoid.clone();
                avoid.extend(home.is_none().then_some((node, Avoid::FOR_THE_RUN)));
                self.check_tunnels(old, &avoid, |avoid| {
                    bound_to
                        .or_else(|| fleet.choice_after(service.id, &demand, avoid, &freed, home))
                })
            });
            return obstacle.unwrap_or(if fits_here { Room::SameNode } else { Room::OtherNode });
        }
        let may_return = may_stay
            && self.accepts_return(node, fleet)
            && !record.replicas.iter().any(|replica| self.leaves(replica));
        if may_return && fleet.reopened(node, |fleet| fits_on(fleet, node)) {
            Room::SameNode
        } else {
            Room::Nowhere
        }
    }

    /// Whether a node is cordoned or draining, and so takes no new slots, but would take back a
    /// slot that ran there.
    pub(super) fn accepts_return(&self, node: NodeId, fleet: &Fleet) -> bool {
        self.view.records_stops
            && match fleet.availability(node) {
                Some(Availability::Cordoned) => true,
                Some(Availability::Draining) => self.blocks_drain(node),
                _ => false,
            }
    }

    /// Whether the drain of this node waits for a replica that has no other place.
    fn blocks_drain(&self, node: NodeId) -> bool {
        let Plan { service, spec, view, .. } = *self;
        let is_waited_for = spec.has_named_volumes()
            || spec.has_shared_volumes()
            || view.keep_serving.contains(&node)
            || !(spec.is_pinned() || self.is_exclusive() && service.wanted == 1);
        is_waited_for
            && spec.kind == Kind::Service
            && !view.forced.contains(&node)
            && !view.shutting_down.contains(&node)
    }

    /// Return the cordoned or draining node on which an empty slot may start again, if there is
    /// one.
    pub(super) fn return_node(&self, slot: u32, fleet: &Fleet) -> Option<NodeId> {
        let Plan { service, spec, view, .. } = *self;
        if service.slots.contains_key(&slot) {
            return None;
        }
        let is_only_cordoned = |former: &&FormerReplica| {
            let has_successor = match former.stop_cause {
                Some(StopCause::Failed) => true,
                Some(StopCause::Drain | StopCause::Rebalance) => spec.kind == Kind::Service,
                _ => false,
            };
            has_successor && fleet.availability(former.node) == Some(Availability::Cordoned)
        };
        let on_cordoned = service.former.iter().filter(is_only_cordoned);
        let former = self.returning().chain(on_cordoned).find(|former| former.slot == slot);
        let home = service.rollout.home(slot).filter(|home| {
            self.accepts_return(*home, fleet)
                && (former.is_some() || fleet.availability(*home) == Some(Availability::Cordoned))
        });
        let node = home.or(former.map(|former| former.node))?;
        let node = bound_node(service, slot, spec, fleet, view).unwrap_or(node);
        self.accepts_return(node, fleet).then_some(node)
    }

    /// Whether an update has restarted this replica's slot on a draining node, and the replica has
    /// not yet been healthy for long enough. The replica must not move before then, because the
    /// drain would stop an unhealthy replica and leave the slot down. The same applies to an
    /// unhealthy replica of a version that was rolled back or superseded.
    pub(super) fn is_restarting(&self, replica: &ReplicaRecord) -> bool {
        let Plan { service, spec, view, now, .. } = *self;
        let node = replica.grant.node;
        let follows = |former: &FormerReplica| {
            let slot = service.slots.get(&former.slot);
            slot.is_some_and(|slot| slot.replicas.first() == Some(replica))
                && former.fence < replica.fence
        };
        let follows_stopping = |slot: &SlotRecord| match &slot.replicas[..] {
            [old, new] => {
                new.fence == replica.fence && self.is_interruption(old.stop_cause, old.version)
            }
            _ => false,
        };
        let is_settled = match view.replicas.get(&replica.fence).map(|observed| observed.stage) {
            Some(Stage::Healthy { since }) => {
                replica.version != service.rollout.target()
                    || !service.rollout.checks_target()
                    || now.since(since) >= spec.update.healthy_for_ms
            }
            _ => false,
        };
        let rollout = &service.rollout;
        let is_abandoned =
            replica.version != rollout.target() && Some(replica.version) != rollout.from;
        // A rollback that is held (has failed, and waits for a fix) still fills its empty slots.
        let is_rollback_held = rollout.goes_back && matches!(rollout.phase, Phase::Held(_));
        (rollout.is_updating() || is_rollback_held)
            && rollout.from.is_some()
            && !is_settled
            && self.blocks_drain(node)
            && (is_abandoned
                || self.returning().any(follows)
                || service.slots.values().any(follows_stopping))
    }

    /// Let replicas stay on their draining nodes while they start again, for example after a power cut, if they have no other
    /// place. The drain was waiting for them while they served, so it must not stop them now and leave their slots down.
    pub(super) fn keep_recovering(&self, slots: &mut [SlotView], fleet: &mut Fleet) {
        let Plan { service, spec, view, now, .. } = *self;
        for SlotView { slot, replicas } in slots {
            let [replica] = replicas.as_mut_slice() else { continue };
            if !replica.leaves || replica.version != service.rollout.target() {
                continue;
            }
            let is_recovering = match replica.stage {
                Stage::Starting => true,
                Stage::Unhealthy { since } => {
                    now.since(since) <= replica.healthy_within_ms(&spec.update)
                }
                Stage::Healthy { .. } | Stage::Failed | Stage::Stopping { .. } => false,
            };
            if is_recovering
                && !replica.is_crash_looping
                && view.keep_serving.contains(&replica.node)
                && self.blocks_drain(replica.node)
                && self.room_for(*slot, replica.node, replica.version, fleet) == Room::Nowhere
            {
                replica.leaves = false;
            }
        }
    }

    /// Return the former replicas whose slots may start again on a cordoned or draining node: those
    /// that [`Self::interrupted`] returns, and those that went down with their node.
    fn returning(&self) -> impl Iterator<Item = &FormerReplica> {
        let went_down_with_node = self.service.former.iter().filter(|former| {
            matches!(former.stop_cause, Some(StopCause::WorkerShutdown | StopCause::Replaced))
        });
        self.interrupted().chain(went_down_with_node)
    }

    /// Return the former replicas that the cluster itself stopped to change their version or a
    /// secret, to restart them, or to copy a volume.
    pub(super) fn interrupted(&self) -> impl Iterator<Item = &FormerReplica> {
        let former = self.service.former.iter();
        former.filter(|former| self.is_interruption(former.stop_cause, former.version))
    }

    /// Whether a replica of this version that stopped for this cause belongs to [`Self::interrupted`].
    pub(super) fn is_interruption(&self, cause: Option<StopCause>, version: u64) -> bool {
        let rollout = &self.service.rollout;
        match cause {
            Some(
                StopCause::Update
                | StopCause::Rollback
                | StopCause::Restart
                | StopCause::Secret
                | StopCause::VolumeCopy,
            ) => true,
            Some(StopCause::Failed) => {
                !matches!(rollout.phase, Phase::Done | Phase::RolledBack)
                    || version != rollout.target()
            }
            _ => false,
        }
    }
}
