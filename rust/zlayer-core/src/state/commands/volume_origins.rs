//! Records whose data a volume holds, so that a removed service gets it back without being asked.

use std::collections::{BTreeMap, BTreeSet};

use crate::level_range::FeatureLevel;
use crate::names::qualified::local_name;
use crate::service::{ServiceRecord, ServiceStep, shared_key};
use crate::state::control_state::State;

/// Feature level that introduced [`crate::service::SlotVolumes::origins`].
const ORIGINS_LEVEL: FeatureLevel = 10;

/// Maximum number of users that are recorded for a shared volume.
const ORIGINS_MAX: usize = 16;

impl State {
    /// Return what identifies a service or job beyond its removal: its application or else its
    /// file, its name, and its host name. There is none if it has neither application nor file.
    pub(in crate::state) fn volume_origin(&self, service: &ServiceRecord) -> Option<String> {
        let app = self.application_of(service).map(|app| local_name(&app.name));
        let place = Some(app.unwrap_or(&service.source)).filter(|place| !place.is_empty())?;
        let hostname = service.spec(service.declared()).ok()?.hostname().unwrap_or_default();
        Some(format!("{place} {} {hostname}", local_name(&service.name)))
    }

    /// Record the users of each volume on which a step starts a replica.
    pub(super) fn record_volume_origins(&mut self, service: &ServiceRecord, step: &ServiceStep) {
        // In mode `static`, an older node would reject a copy of the record.
        if !self.lineages.is_empty() || !self.all_nodes_support(ORIGINS_LEVEL) {
            return;
        }
        // The slots and the names of the volumes, by the key under which they are recorded.
        let mut started = BTreeMap::<String, BTreeSet<(u32, &str)>>::new();
        for new in &step.start {
            let Ok(spec) = service.spec(new.version) else { continue };
            for name in spec.named_volumes() {
                started.entry(service.name.clone()).or_default().insert((new.slot, name));
            }
            for name in spec.shared_volumes() {
                started.entry(shared_key(&service.name, name)).or_default().insert((0, name));
            }
        }
        for (key, volumes) in &started {
            let mut changed = None;
            for &(slot, name) in volumes {
                let others = self.volume_users(key, name).filter(|user| user.id != service.id);
                let users = std::iter::once(service).chain(others);
                let origins: BTreeSet<String> =
                    users.filter_map(|user| self.volume_origin(user)).take(ORIGINS_MAX).collect();
                let origins = Some(origins).filter(|origins| !origins.is_empty());
                let Some(recorded) = self.volumes.of_slot(key, slot) else { continue };
                if recorded.origins.get(name) != origins.as_ref() {
                    let by_slot = changed.get_or_insert_with(|| self.volumes.of_service(key));
                    by_slot.entry(slot).and_modify(|volumes| volumes.set_origins(name, origins));
                }
            }
            if let Some(by_slot) = changed {
                self.volumes.set(key, by_slot);
            }
        }
    }
}
