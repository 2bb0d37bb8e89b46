//! Rules of shared volumes. The first replica that uses a volume records its node, and all other
//! replicas start only on that node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::assignment::Assignment;
use crate::service::{
    NewReplica, ServiceRecord, ServiceStep, SlotVolumes, Spec, VolumeNote, shared_key, shared_name,
};
use crate::state::control_state::State;
use crate::state::secret_references::referenced_secrets;

impl State {
    /// Return the services and jobs whose replicas may mount the volumes recorded under `key`.
    pub fn users_of<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = &'a Arc<ServiceRecord>> + use<'a> {
        let sharers = self.sharers.get(key).into_iter().flatten();
        self.service(key).into_iter().chain(sharers.filter_map(|name| self.service(name)))
    }

    /// Update the indexes of shared volumes, secrets and networks after a service has changed.
    pub(super) fn update_references(
        &mut self,
        before: Option<&ServiceRecord>,
        after: Option<&ServiceRecord>,
    ) {
        if let Some(before) = before {
            self.network_users.remove(&before.id);
        }
        self.network_users
            .extend(after.filter(|after| after.uses_networks()).map(|after| after.id));
        self.secret_references.replace(before, after);
        for name in before.into_iter().chain(after).flat_map(referenced_secrets) {
            if let Some(secret) = self.secrets.get(&name) {
                self.secret_totals.update_unclaimed(secret, &self.secret_references);
            }
        }
        let keys = after.map_or_default(ServiceRecord::shared_keys);
        if let Some(before) = before {
            for key in before.shared_keys().difference(&keys) {
                if let Some(names) = self.sharers.get_mut(key)
                    && names.remove(&before.name)
                    && names.is_empty()
                {
                    self.sharers.remove(key);
                }
            }
        }
        for key in keys {
            self.sharers.entry(key).or_default().extend(after.map(|service| service.name.clone()));
        }
    }

    /// Whether a replica would start on a different node than its shared volume, or would recreate
    /// a volume that has been removed since the leader's decision.
    pub(super) fn is_away_from_shared_volume(
        &self,
        service: &ServiceRecord,
        step: &ServiceStep,
        new: &NewReplica,
    ) -> bool {
        service.spec(new.version).into_iter().flat_map(Spec::shared_volumes).any(|name| {
            let is_new =
                |note: &&VolumeNote| note.shared && note.name == name && !note.identity.made;
            let node = match self.volumes.of_slot(&shared_key(&service.name, name), 0) {
                Some(volumes) => Some(volumes.node),
                None => step.volumes.iter().find(is_new).map(|note| note.node),
            };
            node != Some(new.grant.node)
        })
    }

    /// Record the shared volumes of a step. The step has a note for each volume on which it starts
    /// a replica.
    pub(super) fn record_shared_volumes(&mut self, service: &ServiceRecord, step: &ServiceStep) {
        for VolumeNote { name, node, identity, .. } in
            step.volumes.iter().filter(|note| note.shared)
        {
            let key = shared_key(&service.name, name);
            let started = (step.start.iter())
                .filter_map(|new| Some((new.slot, service.spec(new.version).ok()?)))
                .rfind(|(_, spec)| spec.shares(name));
            let existing = self.volumes.of_slot(&key, 0);
            let Some(mut volumes) = existing.cloned().or(started.map(|_| SlotVolumes::on(*node)))
            else {
                continue;
            };
            volumes.names.entry(name.clone()).or_insert(self.now);
            let recorded = volumes.identities.entry(name.clone()).or_insert_with(|| {
                started.map_or(*identity, |start| self.first_identity(*identity, service, start))
            });
            recorded.made |= identity.made && identity.id == recorded.id;
            if let Some((_, spec)) = started {
                volumes.end_hold();
                volumes.set_owner(name, spec.volume_owner());
            }
            if existing != Some(&volumes) {
                self.set_volumes(&key, [(0, volumes)].into());
            }
        }
    }

    /// Resend the assignments of all replicas that use a shared volume.
    pub(super) fn resend_assignments(&mut self, key: &str) {
        let Some(name) = shared_name(key) else { return };
        for service in self.users_of(key).cloned().collect::<Vec<_>>() {
            let implied = self.implied_volumes(&service, None);
            for (slot, replica) in service.replicas() {
                if service.spec(replica.version).is_ok_and(|spec| implied.add_to(spec).shares(name))
                {
                    let item = Assignment::for_replica(&service, slot, replica);
                    self.assignments.set(self.applied_index, replica.grant.node, item);
                }
            }
        }
    }
}

/// Map the key of each shared volume to the services and jobs that have a version which uses it.
pub(in crate::state) fn index_sharers<'a>(
    services: impl Iterator<Item = &'a Arc<ServiceRecord>>,
) -> BTreeMap<String, BTreeSet<String>> {
    let mut sharers: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for service in services {
        for key in service.shared_keys() {
            sharers.entry(key).or_default().insert(service.name.clone());
        }
    }
    sharers
}
