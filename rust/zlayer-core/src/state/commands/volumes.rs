//! Rules of named volumes. A volume is recorded when its first replica gets it, and only an
//! operator removes it.

use std::sync::Arc;

use serde::Serialize;

use crate::advice::{Advice, AdviceVerb};
use crate::assignment::Assignment;
use crate::command::{Outcome, Refusal};
use crate::events::record::EventKind;
use crate::names::qualified::{DEFAULT, QualifiedName, project_of};
use crate::record::NodeId;
use crate::service::{
    ImpliedVolumes, Intent, KEPT_PATHS_LEVEL, Kind, NewReplica, ServiceRecord, ServiceStep,
    ServiceVerb, ServiceVolumes, SlotVolumes, Spec, VolumeNote, Volumes, shared_key, shared_name,
    volume_name,
};
use crate::state::control_state::{Applied, State};
use crate::state::legacy_rules::LegacyRule;
use crate::state::rules;
use crate::state::shared_store::SharedStore;

/// Maximum number of named volumes that operators may request. All must fit into one response.
const VOLUMES_MAX: usize = 10_000;

/// Maximum number of volumes that a refusal lists; the rest are only counted.
const NAMED_MAX: usize = 10;

/// Whether a named volume is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum VolumeUse {
    /// A replica is using the volume.
    InUse,
    /// The volume's slot is waiting to start a replica that uses the volume.
    Wanted,
    /// Its service is stopped, scaled down or removed, or no longer declares it.
    Unused,
}

impl State {
    /// Return all named volumes.
    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    /// Return the volumes that a service uses without declaring them: in one slot, or in any.
    pub fn implied_volumes(&self, service: &ServiceRecord, slot: Option<u32>) -> ImpliedVolumes {
        if self.feature_level < KEPT_PATHS_LEVEL || self.volumes.is_empty() {
            return ImpliedVolumes::default();
        }
        ImpliedVolumes::find(service, slot, &self.volumes)
    }

    /// Return whether a named volume is needed.
    pub fn volume_use(&self, service: &str, slot: u32, name: &str) -> VolumeUse {
        if shared_name(service).is_some() {
            return self.shared_use(service, name);
        }
        let Some(service) = self.service(service) else { return VolumeUse::Unused };
        let implied = self.implied_volumes(service, Some(slot));
        let declares_volume =
            |spec: &Spec| implied.add_to(spec).named_volumes().any(|declared| declared == name);
        let mut replicas = service.slots.get(&slot).into_iter().flat_map(|slot| &slot.replicas);
        let is_wanted = service.intent == Intent::Run && slot < service.wanted;
        if replicas.any(|replica| service.spec(replica.version).is_ok_and(declares_volume)) {
            VolumeUse::InUse
        } else if is_wanted && service.current_specs().any(declares_volume) {
            VolumeUse::Wanted
        } else {
            VolumeUse::Unused
        }
    }

    fn shared_use(&self, key: &str, name: &str) -> VolumeUse {
        let mut is_wanted = false;
        for user in self.users_of(key) {
            let implied = self.implied_volumes(user, None);
            let declares_volume = |spec: &Spec| implied.add_to(spec).shares(name);
            if user
                .replicas()
                .any(|(_, replica)| user.spec(replica.version).is_ok_and(declares_volume))
            {
                return VolumeUse::InUse;
            }
            let runs = user.intent == Intent::Run && (user.wanted > 0 || user.job.is_some());
            is_wanted |= runs && user.pending_specs().any(declares_volume);
        }
        if is_wanted { VolumeUse::Wanted } else { VolumeUse::Unused }
    }

    /// Return the services and jobs that declare a volume, or have a replica with it.
    pub fn volume_users<'a>(
        &'a self,
        service: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a ServiceRecord> {
        self.users_of(service).map(AsRef::as_ref).filter(move |user: &&ServiceRecord| {
            let implied = self.implied_volumes(user, None);
            let declares_volume = |spec: &Spec| match shared_name(service) {
                Some(_) => implied.add_to(spec).shares(name),
                None => implied.add_to(spec).named_volumes().any(|declared| declared == name),
            };
            user.current_specs().any(declares_volume)
                || user
                    .replicas()
                    .any(|(_, replica)| user.spec(replica.version).is_ok_and(declares_volume))
        })
    }

    /// Return the qualified names of the volumes whose replicas a drain of the node leaves running.
    pub fn volumes_holding(&self, node: NodeId) -> Vec<String> {
        let assigned = self.assignments(node).filter(|_| !self.volumes.is_empty());
        let mut names = Vec::new();
        for item in assigned
            .iter()
            .flat_map(|assignments| assignments.items())
            .filter(|item| !item.stopping)
        {
            let Some(service) = self.service_by_id(item.service) else { continue };
            let spec = service.spec(item.version).ok().filter(|spec| spec.kind == Kind::Service);
            let spec = spec.map(|spec| self.implied_volumes(service, Some(item.slot)).add_to(spec));
            let spec = spec.as_deref();
            let slot_volumes = spec.into_iter().flat_map(Spec::named_volumes);
            names.extend(slot_volumes.map(|name| format!("{}.{}.{name}", service.name, item.slot)));
            let shared = spec.into_iter().flat_map(Spec::shared_volumes);
            names.extend(shared.map(|name| volume_name(&shared_key(&service.name, name), 0, name)));
        }
        names.sort();
        names.dedup();
        names
    }

    /// Reject a verb that requests too many volumes, or a different kind of slot than the existing
    /// volumes have.
    ///
    /// # Errors
    /// The refusal, which names the conflict or the limit.
    pub fn check_volumes_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        use ServiceVerb::{Apply, Scale, ScaleBy};
        let spec = service.spec(service.newest()).ok().filter(|spec| spec.has_named_volumes());
        let (Some(spec), Apply { .. } | Scale { .. } | ScaleBy { .. }) = (spec, verb) else {
            return Ok(());
        };
        let existing = self.volumes.of_service(&service.name);
        let is_numbered_slot =
            |(slot, existing): (&u32, &SlotVolumes)| NodeId::from(*slot) != existing.node;
        if spec.kind == Kind::PerNode && existing.iter().any(is_numbered_slot) {
            let list = Advice::new(AdviceVerb::VolumeLs, &service.name);
            let reason = format!("its volumes are those of a service of another kind: see {list}");
            return Err(rules::invalid("kind", reason));
        }
        let missing = |slot: u32| {
            let is_new = |name: &&str| {
                existing.get(&slot).is_none_or(|volumes| !volumes.names.contains_key(*name))
            };
            spec.named_volumes().filter(is_new).count()
        };
        self.check_volume_count(&service.name, (0..service.wanted).map(missing).sum())
    }

    /// Check that `new` more volumes for a service stay within the limit.
    ///
    /// # Errors
    /// The refusal, which names the limit.
    pub fn check_volume_count(&self, service: &str, new: usize) -> Result<(), Refusal> {
        if new == 0 {
            return Ok(());
        }
        let counts = || self.volumes.slots().map(|(owner, _, slot)| (owner, slot.names.len()));
        let used = counts().map(|(_, count)| count).sum();
        let held = counts().filter(|(owner, _)| project_of(owner) == project_of(service));
        let store = SharedStore { what: "named volumes", limit: VOLUMES_MAX, used };
        store.admit(self.feature_level, new, held.map(|(_, count)| count))
    }

    /// Refuse to remove a node that has volumes or found data, of any project. `flag` is the option
    /// that forces the removal.
    ///
    /// # Errors
    /// [`Refusal::Invalid`], with the volumes and the possible remedies.
    pub fn check_no_volumes_on(&self, node: NodeId, flag: &str) -> Result<(), Refusal> {
        let Some(record) = self.node(node) else { return Ok(()) };
        let slots = self.volumes.slots().filter(|(.., slot_volumes)| slot_volumes.node == node);
        let volumes = summarize_volumes(slots.flat_map(|(service, slot, slot_volumes)| {
            slot_volumes.names.keys().map(move |name| (service, slot, name.as_str()))
        }));
        let found = summarize_volumes(
            self.data_blocking_removal(node).map(|copy| (&*copy.service, copy.slot, &*copy.name)),
        );
        let drain = Advice::new(AdviceVerb::NodeMoveVolumes, node);
        let adopt = Advice::new(AdviceVerb::VolumeAdoptAll, "");
        let details = match (volumes, found) {
            (None, None) => return Ok(()),
            (Some(volumes), found) => format!(
                "the volumes {volumes}{}: move them with {drain}; if the machine has enrolled \
                 again, run {adopt}; or remove it with {flag}, and their slots wait for their data",
                found.map_or_default(|found| format!(", and found data of {found}"))
            ),
            (None, Some(found)) => format!(
                "found data of the volumes {found}: use it with {adopt}, or delete it; or remove \
                 the node with {flag}, and their slots may start empty"
            ),
        };
        let reason = format!("node {node} ({}) has {details}", record.name);
        Err(rules::invalid("node_id", reason))
    }

    /// Whether removing this node is rejected while it has volumes. The node of a removed server is
    /// exempt.
    pub(super) fn guards_volumes_on(&self, node: NodeId) -> bool {
        !self.follows(LegacyRule::VolumesDoNotBlockRemoval)
            && self.server(node).is_none_or(|server| !server.removed)
    }

    /// Replace the volumes of a service, and resend the assignments of the slots whose volume
    /// identities change.
    pub(super) fn set_volumes(&mut self, service: &str, volumes: ServiceVolumes) {
        let before = self.volumes.clone();
        self.volumes.set(service, volumes);
        let identities = |volumes: &Volumes| {
            volumes.of_slot(service, 0).map(|slot_volumes| slot_volumes.identities.clone())
        };
        if shared_name(service).is_some() && identities(&before) != identities(&self.volumes) {
            self.resend_assignments(service);
        }
        let Some(record) = self.service(service).cloned() else { return };
        for (slot, slot_volumes) in self.volumes.slots_of(service) {
            if before
                .of_slot(service, slot)
                .is_some_and(|old| old.identities != slot_volumes.identities)
            {
                for replica in record
                    .slots
                    .get(&slot)
                    .into_iter()
                    .flat_map(|slot_record| &slot_record.replicas)
                {
                    let item = Assignment::for_replica(&record, slot, replica);
                    self.assignments.set(self.applied_index, replica.grant.node, item);
                }
            }
        }
    }

    /// Whether a replica would start on a different node than its volumes.
    pub(super) fn is_away_from_volumes(&self, service: &ServiceRecord, new: &NewReplica) -> bool {
        self.volumes
            .of_slot(&service.name, new.slot)
            .is_some_and(|volumes| volumes.node != new.grant.node)
            && service.spec(new.version).is_ok_and(Spec::has_named_volumes)
    }

    /// Record the volumes of new replicas, and the volume identities in a step.
    pub(super) fn record_volumes(&mut self, service: &ServiceRecord, step: &ServiceStep) {
        let mut changed = None;
        for new in &step.start {
            // End any hold for a volume copy on this slot. The hold must have expired, or the
            // leader would not have started a replica here.
            if self
                .volumes
                .of_slot(&service.name, new.slot)
                .is_some_and(|slot_volumes| slot_volumes.hold.is_some())
            {
                let by_slot = changed.get_or_insert_with(|| self.volumes.of_service(&service.name));
                by_slot.entry(new.slot).and_modify(SlotVolumes::end_hold);
            }
            let Ok(spec) = service.spec(new.version) else { continue };
            for name in spec.named_volumes() {
                let slot_volumes = self.volumes.of_slot(&service.name, new.slot);
                let owner = spec.volume_owner();
                if slot_volumes.is_none_or(|slot_volumes| {
                    !slot_volumes.names.contains_key(name)
                        || slot_volumes.owners.get(name) != owner.as_ref()
                }) {
                    let by_slot =
                        changed.get_or_insert_with(|| self.volumes.of_service(&service.name));
                    let first = SlotVolumes::on(new.grant.node);
                    let slot_volumes = by_slot.entry(new.slot).or_insert(first);
                    slot_volumes.names.entry(name.to_owned()).or_insert(self.now);
                    slot_volumes.set_owner(name, owner);
                }
            }
        }
        for VolumeNote { slot, name, node, identity, is_of_image, .. } in
            step.volumes.iter().filter(|note| !note.shared)
        {
            let by_slot = changed.get_or_insert_with(|| self.volumes.of_service(&service.name));
            if *is_of_image {
                let slot_volumes = by_slot.entry(*slot).or_insert(SlotVolumes::on(*node));
                if slot_volumes.node == *node {
                    slot_volumes.names.entry(name.clone()).or_insert(self.now);
                    let spec = service.spec(service.rollout.target()).ok();
                    slot_volumes.set_owner(name, spec.and_then(Spec::volume_owner));
                }
            }
            if let Some(slot_volumes) = by_slot.get_mut(slot)
                && slot_volumes.node == *node
                && slot_volumes.names.contains_key(name)
                && slot_volumes
                    .identities
                    .get(name)
                    .is_none_or(|recorded| identity.made && (!recorded.made || recorded.id == 0))
            {
                let start = step.start.iter().find(|new| new.slot == *slot);
                let spec = start.and_then(|new| service.spec(new.version).ok());
                let identity = spec.map_or(*identity, |spec| {
                    self.first_identity(*identity, service, (*slot, spec))
                });
                slot_volumes.identities.insert(name.clone(), identity);
            }
        }
        if let Some(by_slot) = changed {
            self.set_volumes(&service.name, by_slot);
        }
    }

    pub(in crate::state) fn remove_volume(
        &mut self,
        service: &str,
        slot: u32,
        name: &str,
    ) -> Applied {
        let full_name = volume_name(rules::cut(service, 128), slot, rules::cut(name, 64));
        let mut by_slot = self.volumes.of_service(service);
        if by_slot.get_mut(&slot).and_then(|slot_volumes| slot_volumes.names.remove(name)).is_none()
        {
            return Err(Refusal::VolumeNotFound { name: full_name });
        }
        if self.volume_use(service, slot, name) == VolumeUse::InUse {
            return Err(Refusal::VolumeInUse { name: full_name });
        }
        if let Some(slot_volumes) = by_slot.get_mut(&slot) {
            slot_volumes.identities.remove(name);
            slot_volumes.owners.remove(name);
            slot_volumes.origins.remove(name);
        }
        by_slot.retain(|_, slot_volumes| !slot_volumes.names.is_empty());
        self.volumes.set(service, by_slot);
        let detail = match shared_name(service) {
            Some(_) => format!("remove the shared volume {name}"),
            None => format!("remove volume {name} of slot {slot}"),
        };
        self.record_volume_event(service, &detail);
        Ok(Outcome::Done)
    }

    /// Record a volume event for each user of the volumes, or under their key if they have no user.
    pub(super) fn record_volume_event(&mut self, key: &str, detail: &str) {
        let is_concerned = |user: &&Arc<ServiceRecord>| {
            !user.slots.is_empty() || user.pending_specs().next().is_some()
        };
        let users = self.users_of(key).filter(is_concerned).map(|user| user.name.clone());
        let mut names: Vec<String> = users.collect();
        names.extend(names.is_empty().then(|| key.to_owned()));
        for name in names {
            self.record_service_event(EventKind::ServiceChanged, &name, detail);
        }
    }
}

/// Format the first few volumes with their projects, and count the rest; `None` if there are no
/// volumes.
fn summarize_volumes<'a>(volumes: impl Iterator<Item = (&'a str, u32, &'a str)>) -> Option<String> {
    let mut names = volumes.map(|(service, slot, name)| {
        let QualifiedName { project, name: service } = QualifiedName::parse(service);
        let project = if project == DEFAULT { String::new() } else { format!("{project}/") };
        format!("{project}{}", volume_name(service, slot, name))
    });
    let first = names.by_ref().take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => (!first.is_empty()).then_some(first),
        count => Some(format!("{first} and {count} more")),
    }
}
