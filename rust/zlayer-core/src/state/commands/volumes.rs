//! Rules of named volumes: the first replica that gets one records it, and only an operator removes it.

use serde::Serialize;

use crate::advice::{Advice, AdviceVerb};
use crate::command::{Outcome, Refusal};
use crate::event_record::EventKind;
use crate::record::NodeId;
use crate::service::{
    Intent, Kind, NewReplica, ServiceRecord, ServiceVerb, SlotVolumes, Spec, Volumes,
};
use crate::state::control_state::{Applied, State};
use crate::state::rules;

/// Most named volumes that operators may ask for. Chosen: they are listed in one answer.
const VOLUMES_MAX: usize = 10_000;

/// Whether a named volume is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum VolumeUse {
    /// A replica has it.
    InUse,
    /// Its slot waits to start with it.
    Wanted,
    /// Its service is stopped, scaled down or removed, or no longer declares it.
    Unused,
}

impl State {
    /// Return all named volumes.
    pub fn volumes(&self) -> &Volumes {
        &self.volumes
    }

    /// Return whether a named volume is needed.
    pub fn volume_use(&self, service: &str, slot: u32, name: &str) -> VolumeUse {
        let Some(service) = self.service(service) else { return VolumeUse::Unused };
        let has = |spec: &Spec| spec.named_volumes().any(|one| one == name);
        let mut replicas = service.slots.get(&slot).into_iter().flat_map(|slot| &slot.replicas);
        let is_wanted = service.intent == Intent::Run && slot < service.wanted;
        if replicas.any(|replica| service.spec(replica.version).is_ok_and(has)) {
            VolumeUse::InUse
        } else if is_wanted && service.current_specs().any(has) {
            VolumeUse::Wanted
        } else {
            VolumeUse::Unused
        }
    }

    /// Return the volumes whose replicas a drain of the node leaves running, as `SERVICE.SLOT.NAME`.
    pub fn volumes_holding(&self, node: NodeId) -> Vec<String> {
        let assigned = self.assignments(node).filter(|_| !self.volumes.is_empty());
        let mut names = Vec::new();
        for item in assigned.iter().flat_map(|all| all.items()).filter(|item| !item.stopping) {
            let Some(service) = self.service_by_id(item.service) else { continue };
            let spec = service.spec(item.version).ok().filter(|spec| spec.kind == Kind::Service);
            let own = spec.into_iter().flat_map(Spec::named_volumes);
            names.extend(own.map(|name| format!("{}.{}.{name}", service.name, item.slot)));
        }
        names.sort();
        names
    }

    /// Refuse a verb that asks for too many volumes, or for another kind of slot than the existing ones have.
    pub(crate) fn check_volumes_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        use ServiceVerb::{Apply, Scale, ScaleBy};
        let spec = service.spec(service.newest()).ok().filter(|spec| spec.has_named_volumes());
        let (Some(spec), Apply { .. } | Scale { .. } | ScaleBy { .. }) = (spec, verb) else {
            return Ok(());
        };
        let own = self.volumes.of_service(&service.name);
        let is_counted = |(slot, own): (&u32, &SlotVolumes)| NodeId::from(*slot) != own.node;
        if spec.kind == Kind::PerNode && own.iter().any(is_counted) {
            let list = Advice::new(AdviceVerb::VolumeLs, &service.name);
            let why = format!("its volumes are those of a service of another kind: see {list}");
            return Err(rules::invalid("kind", why));
        }
        let missing = |slot: u32| {
            let is_new = |name: &&str| own.get(&slot).is_none_or(|o| !o.names.contains_key(*name));
            spec.named_volumes().filter(is_new).count()
        };
        let new: usize = (0..service.wanted).map(missing).sum();
        let all = || self.volumes.slots().map(|(_, _, one)| one.names.len()).sum::<usize>();
        if new > 0 && new + all() > VOLUMES_MAX {
            let what = "named volumes".into();
            return Err(Refusal::LimitReached { what, limit: VOLUMES_MAX as u64 });
        }
        Ok(())
    }

    /// Whether a replica would start on another node than the one with its volumes.
    pub(super) fn misses_volumes(&self, service: &ServiceRecord, new: &NewReplica) -> bool {
        self.volumes.of_slot(&service.name, new.slot).is_some_and(|own| own.node != new.grant.node)
            && service.spec(new.version).is_ok_and(Spec::has_named_volumes)
    }

    /// Record the volumes that new replicas get.
    pub(super) fn note_volumes(&mut self, service: &ServiceRecord, starts: &[NewReplica]) {
        let mut changed = None;
        for new in starts {
            for name in service.spec(new.version).into_iter().flat_map(Spec::named_volumes) {
                let own = self.volumes.of_slot(&service.name, new.slot);
                if own.is_none_or(|own| !own.names.contains_key(name)) {
                    let all = changed.get_or_insert_with(|| self.volumes.of_service(&service.name));
                    let first = SlotVolumes { node: new.grant.node, names: [].into() };
                    all.entry(new.slot).or_insert(first).names.insert(name.to_owned(), self.now);
                }
            }
        }
        if let Some(all) = changed {
            self.volumes.set(&service.name, all);
        }
    }

    pub(in crate::state) fn remove_volume(
        &mut self,
        service: &str,
        slot: u32,
        name: &str,
    ) -> Applied {
        let whole = format!("{}.{slot}.{}", rules::cut(service, 128), rules::cut(name, 64));
        let mut all = self.volumes.of_service(service);
        if all.get_mut(&slot).and_then(|own| own.names.remove(name)).is_none() {
            return Err(Refusal::VolumeNotFound { name: whole });
        }
        if self.volume_use(service, slot, name) == VolumeUse::InUse {
            return Err(Refusal::VolumeInUse { name: whole });
        }
        all.retain(|_, own| !own.names.is_empty());
        self.volumes.set(service, all);
        let detail = format!("remove volume {name} of slot {slot}");
        self.record_service_event(EventKind::ServiceChanged, service, &detail);
        Ok(Outcome::Done)
    }
}
