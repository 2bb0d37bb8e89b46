//! The leader's decisions about named volumes: which identities to record, and which slots must not
//! start.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::record::NodeId;
use zlayer_core::rollout::Stage;
use zlayer_core::service::{
    DiskVolume, HOLD_MS, Kind, NewReplica, ReplicaRecord, ServiceRecord, SlotVolumes, Spec,
    VolumeIdentity, VolumeNote,
};
use zlayer_core::time::MonoMs;

use crate::placement::{Miss, PlacementReason, ReasonKind};
use crate::reconcile::PlanBug;

use super::fleet_state::{FleetState, ObservedHold};
use super::obstacles::Wanted;

/// How long a new leader of a restored cluster waits for reports from nodes with a lease before it
/// creates volumes, in milliseconds. This is longer than workers take to reconnect.
const RESTORED_MS: u64 = 15_000;

const NO_TARGET: &str = "there is no other node that can take a volume";

impl FleetState {
    /// Return the copies of a service's volumes that are on workers' disks, but belong to no volume
    /// record.
    pub fn found_copies(&self, service: &str) -> Vec<(NodeId, &DiskVolume)> {
        let mut copies = self.disks.of_service(service);
        copies.retain(|(node, copy)| !self.view.volumes.names(*node, copy));
        copies
    }

    /// Whether a volume's worker has reported the volume's data; `None` if that is not known.
    pub fn has_data(&self, service: &str, slot: u32, name: &str) -> Option<bool> {
        let record = self.view.volumes.of_slot(service, slot)?;
        let is_known = self.has_reported(record.node)
            && !self.disks.is_older(record.node)
            && !self.is_silent(record.node)
            && !self.view.not_ready.contains(&record.node)
            && record.identities.get(name).is_some_and(|identity| identity.made);
        let is_volume = |copy: &DiskVolume| {
            (&*copy.service, copy.slot, &*copy.name) == (service, slot, name)
                && self.view.volumes.names(record.node, copy)
        };
        is_known.then(|| self.disks.on(record.node).iter().any(is_volume))
    }

    /// Return those of `copies` that may hold this volume's data, and so keep the slot from
    /// creating the volume empty.
    pub(super) fn blocking_copies<'a>(
        copies: &[(NodeId, &'a DiskVolume)],
        spec: &Spec,
        (slot, name): (u32, &str),
    ) -> Vec<(NodeId, &'a DiskVolume)> {
        let concerns = |(node, copy): &(NodeId, &DiskVolume)| {
            // A node that enrols again gets a new id. A `per_node` service numbers its slots by
            // node id, so the copy then has the old slot number.
            let is_of_slot =
                copy.slot == slot || spec.kind == Kind::PerNode && *node == NodeId::from(slot);
            is_of_slot && copy.name == name
        };
        copies.iter().copied().filter(concerns).collect()
    }

    /// Return an unrecorded volume copy with the same name as a volume of one of the service's
    /// healthy replicas. That replica may be running on the wrong data.
    pub(crate) fn conflicting_copy(
        &self,
        service: &ServiceRecord,
    ) -> Option<(NodeId, &DiskVolume)> {
        let shared = service.shared_keys();
        let mut copies =
            shared.iter().chain([&service.name]).flat_map(|key| self.found_copies(key));
        copies.find(|(_, copy)| {
            let runs_on_it = |replica: &ReplicaRecord| {
                self.is_seen_healthy(replica)
                    && service.spec(replica.version).is_ok_and(|spec| spec.shares(&copy.name))
            };
            if copy.is_leftover() {
                false
            } else if copy.service == service.name {
                self.runs_on(service, copy.slot, &copy.name)
            } else {
                service.replicas().any(|(_, replica)| runs_on_it(replica))
            }
        })
    }

    /// Set [`crate::reconcile::View::held`] and `withheld` for a decision about this service.
    pub(super) fn prepare_volume_view(&mut self, service: &ServiceRecord, now: MonoMs) {
        self.view.held = self.held_slots(&service.name, now);
        self.view.withheld = self.slots_that_may_have_data(service, now);
    }

    /// Return the slots of a service or shared volume that must stay stopped while their volumes
    /// are copied. Such a hold counts only if it was renewed recently.
    pub(super) fn held_slots(&mut self, key: &str, now: MonoMs) -> BTreeSet<u32> {
        let before = self.holds.remove(key).unwrap_or_default();
        let holds: BTreeMap<u32, ObservedHold> = (self.view.volumes.slots_of(key))
            .filter_map(|(slot, record)| {
                let hold = record.hold?;
                let known = before.get(&slot).filter(|observed| observed.hold == hold);
                let since = known.map_or(now, |observed| observed.since);
                Some((slot, ObservedHold { hold, since, has_ended: now.since(since) >= HOLD_MS }))
            })
            .collect();
        let held = holds
            .iter()
            .filter(|(_, observed)| !observed.has_ended)
            .map(|(slot, _)| *slot)
            .collect();
        if !holds.is_empty() {
            self.holds.insert(key.to_owned(), holds);
        }
        held
    }

    /// Whether the cluster was restored, and a node has yet to report its disk.
    pub(super) fn awaits_disk_reports(&self, now: MonoMs) -> bool {
        self.unreported().next().is_some()
            || self.view.unconfirmed.iter().any(|(node, unconfirmed)| {
                !self.has_reported(*node)
                    && !self.view.not_ready.contains(node)
                    && now.since(unconfirmed.since) < RESTORED_MS
            })
    }

    /// Return the slots that would create a new volume although its data may already exist.
    fn slots_that_may_have_data(&self, service: &ServiceRecord, now: MonoMs) -> BTreeSet<u32> {
        let spec = service.spec(service.rollout.target()).ok();
        let Some(spec) = spec.filter(|spec| spec.has_named_volumes()) else {
            return BTreeSet::new();
        };
        if self.view.planted.is(PlanBug::FoundVolumeIgnored) {
            return BTreeSet::new();
        }
        let copies = self.found_copies(&service.name);
        let is_per_node = spec.kind == Kind::PerNode;
        let unknown: BTreeSet<u32> = if is_per_node {
            // The data of a `per_node` slot can be only on that slot's own node.
            self.unreported().filter_map(|node| u32::try_from(node).ok()).collect()
        } else {
            (0..if self.awaits_disk_reports(now) { service.wanted } else { 0 }).collect()
        };
        let copy_slots = copies.iter().flat_map(|(node, copy)| {
            [Some(copy.slot), u32::try_from(*node).ok().filter(|_| is_per_node)]
        });
        let slots = copy_slots.flatten().chain(unknown.iter().copied());
        let waits = |slot: &u32| {
            let record = self.view.volumes.of_slot(&service.name, *slot);
            let mut new = spec.named_volumes().filter(|name| !has_record(record, name));
            new.any(|name| {
                unknown.contains(slot)
                    || !Self::blocking_copies(&copies, spec, (*slot, name)).is_empty()
            })
        };
        slots.filter(waits).collect()
    }

    /// Return the volume identities that an entry with these starts has to record. New volumes get
    /// the id `new_id`.
    pub(super) fn volume_notes(
        &self,
        service: &ServiceRecord,
        starts: &[NewReplica],
        new_id: u64,
    ) -> Vec<VolumeNote> {
        let mut notes = BTreeMap::new();
        if service.job.is_some() {
            return Vec::new();
        }
        let inherited = VolumeIdentity { id: 0, made: true };
        for new in starts {
            let node = new.grant.node;
            let record = self.view.volumes.of_slot(&service.name, new.slot);
            for name in service.spec(new.version).into_iter().flat_map(Spec::named_volumes) {
                if !has_record(record, name) && !self.disks.is_older(node) {
                    let identity = VolumeIdentity { id: new_id, made: false };
                    notes.insert((new.slot, name), (node, identity));
                } else if has_record(record, name)
                    && record.is_some_and(|record| !record.identities.contains_key(name))
                {
                    notes.insert((new.slot, name), (node, inherited));
                }
            }
        }
        let is_forgetful = self.view.planted.is(PlanBug::MadeVolumeForgotten);
        for (slot, record) in self.view.volumes.slots_of(&service.name).filter(|_| !is_forgetful) {
            for name in record.names.keys().map(String::as_str) {
                let is_made = record.identities.get(name).is_some_and(|identity| identity.made);
                if is_made && record.id_of(name) != 0 {
                    continue;
                }
                let is_volume = |copy: &&DiskVolume| {
                    (&copy.service, copy.slot, &*copy.name) == (&service.name, slot, name)
                        && self.view.volumes.names(record.node, copy)
                };
                if let Some(copy) = self.disks.on(record.node).iter().find(is_volume) {
                    let identity = VolumeIdentity { id: copy.id, made: true };
                    notes.insert((slot, name), (record.node, identity));
                } else if !is_made && self.runs_on(service, slot, name) {
                    notes.insert((slot, name), (record.node, inherited));
                }
            }
        }
        let into_note = |((slot, name), (node, identity)): ((u32, &str), _)| VolumeNote {
            slot,
            name: name.to_owned(),
            node,
            identity,
            shared: false,
            is_of_image: false,
        };
        notes.into_iter().map(into_note).collect()
    }

    /// Whether a healthy replica has this volume.
    fn runs_on(&self, service: &ServiceRecord, slot: u32, name: &str) -> bool {
        let has_volume = |spec: &Spec| spec.named_volumes().any(|volume| volume == name);
        let mut replicas = service.slots.get(&slot).into_iter().flat_map(|slot| &slot.replicas);
        replicas.any(|replica| {
            self.is_seen_healthy(replica) && service.spec(replica.version).is_ok_and(has_volume)
        })
    }

    fn is_seen_healthy(&self, replica: &ReplicaRecord) -> bool {
        let stage = self.view.replicas.get(&replica.fence).map(|observed| observed.stage);
        matches!(stage, Some(Stage::Healthy { .. }))
    }

    /// Find a node on which a slot could run after a move: `to`, or else the one with the fewest
    /// volumes.
    ///
    /// # Errors
    /// Why it could not run there, or on the node that comes closest.
    pub fn target_of_move(
        &self,
        service: &ServiceRecord,
        slot: u32,
        to: Option<NodeId>,
    ) -> Result<NodeId, String> {
        let spec = service.spec(service.rollout.target()).map_err(|error| error.to_string())?;
        if spec.kind == Kind::PerNode {
            return Err("a slot of a per_node service belongs to its node".to_owned());
        }
        let source = self.view.volumes.of_slot(&service.name, slot).map(|record| record.node);
        let is_eligible = |node: NodeId| {
            to.map_or(Some(node) != source && !self.disks.is_older(node), |to| node == to)
        };
        let mut nodes = self.nodes_for_move(service, spec, to.is_some(), is_eligible)?;
        // The volume ties the slot to its new node, also if the update is rolled back.
        if let Some(Ok(fallback)) = service.rollout.fallback().map(|version| service.spec(version))
        {
            let is_eligible = |node| nodes.contains(&node);
            nodes = (self.nodes_for_move(service, fallback, to.is_some(), is_eligible))
                .map_err(|reason| format!("a rollback of the update would not fit: {reason}"))?;
        }
        let node = nodes.into_iter().min_by_key(|node| self.disks.count_on(*node));
        node.ok_or_else(|| NO_TARGET.to_owned())
    }

    /// Return the eligible nodes on which a version could run after a move; there is at least one.
    /// `is_named` says whether the operator has named the node.
    fn nodes_for_move(
        &self,
        service: &ServiceRecord,
        spec: &Spec,
        is_named: bool,
        is_eligible: impl Fn(NodeId) -> bool,
    ) -> Result<BTreeSet<NodeId>, String> {
        let avoid = BTreeMap::new();
        let mut misses = self.fleet.misses(service.id, &spec.demand(), None, &avoid);
        misses.retain(|miss| is_eligible(miss.node));
        // The replica that moves still counts for its zone.
        let fits = |reason: &PlacementReason| {
            *reason == PlacementReason::NotChosen
                || is_named && reason.kind() == ReasonKind::MaxPerZone
        };
        let nodes: BTreeSet<NodeId> =
            misses.iter().filter(|miss| fits(&miss.reason)).map(|miss| miss.node).collect();
        if !nodes.is_empty() {
            return Ok(nodes);
        }
        let wanted = Wanted { service, spec, slots: &[], run: None, avoid: &avoid };
        let nearest = misses.into_iter().min_by_key(Miss::distance);
        Err(match self.obstacles(&wanted, nearest.into_iter().collect()).pop() {
            Some(obstacle) => {
                format!("node {}: {}", self.names.display_name(obstacle.miss.node), obstacle.text)
            }
            None => NO_TARGET.to_owned(),
        })
    }
}

pub(super) fn has_record(record: Option<&SlotVolumes>, name: &str) -> bool {
    record.is_some_and(|record| record.names.contains_key(name))
}
