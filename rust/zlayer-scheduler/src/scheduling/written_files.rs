//! Protects the files that replicas write into their own folders, and into an image's `VOLUME`.
//!
//! Workers report such files. The leader refuses to replace a replica that has a database there,
//! and plans all other replacements so that the worker can pass the files to the next replica.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::command::Refusal;
use zlayer_core::names::qualified::{DEFAULT, local_name, project_of, sibling};
use zlayer_core::record::NodeId;
use zlayer_core::rollout::Order;
use zlayer_core::service::{
    ImpliedVolumes, Intent, KEPT_PATHS_LEVEL, ServiceRecord, ServiceVerb, Spec, VersionRecord,
    VolumeIdentity, VolumeNote, image_volume_name, shared_key, volume_name,
};
use zlayer_core::state::State;

use super::fleet_state::FleetState;
use super::report::WrittenFiles;
use super::shared_groups::User;
use super::volumes::has_record;

/// Maximum number of paths that a refusal names.
const NAMED_MAX: usize = 16;

/// The node on which a service has the files that are about to be kept.
#[derive(Debug, Clone, Copy)]
pub(super) struct Home {
    pub(super) node: NodeId,
    /// If false, no such files are known, and a replica merely runs there.
    pub(super) has_files: bool,
}

/// A service's versions, as they are stored.
pub(super) type Versions = BTreeMap<u64, Arc<VersionRecord>>;

impl FleetState {
    /// Replace the written files of a node with those in its worker's report.
    pub(super) fn take_written_files(&mut self, node: NodeId, written: &[WrittenFiles]) {
        if written.is_empty() {
            self.written.remove(&node);
        } else if self.written.get(&node).is_none_or(|known| known != written) {
            self.written.insert(node, written.to_vec());
        }
    }

    /// Return the files that the present and former replicas of a service have written.
    pub fn written_by<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = (NodeId, &'a WrittenFiles)> {
        let nodes = self.written.iter().filter(|(node, _)| self.is_member(**node));
        let all = nodes.flat_map(|(node, all)| all.iter().map(move |files| (*node, files)));
        all.filter(move |(_, files)| files.service == service)
    }

    fn written_by_replica(&self, node: NodeId, fence: u64) -> Option<&WrittenFiles> {
        self.written.get(&node)?.iter().find(|files| files.fence == fence)
    }

    /// Return the databases that a reachable replica has written, and that `spec` would abandon.
    fn abandoned_databases<'a>(
        &'a self,
        (node, fence): (NodeId, u64),
        spec: &'a Spec,
    ) -> impl Iterator<Item = &'a String> {
        let is_reachable = !self.view.not_ready.contains(&node);
        let files = self.written_by_replica(node, fence).filter(|_| is_reachable);
        let databases = files.into_iter().flat_map(|files| &files.databases);
        databases.filter(|path| !spec.keeps(path) && !spec.disposes_of(path))
    }

    /// Refuse a verb whose new replicas might start without data that the present ones have.
    /// `after` is the service with the verb applied.
    pub(super) fn check_written_files(
        &self,
        state: &State,
        after: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        let Ok(stored) = after.spec(after.declared()) else { return Ok(()) };
        let before = state.service(&after.name);
        let is_new_version = matches!(verb, ServiceVerb::Apply { .. })
            && before.is_none_or(|before| after.newest() > before.newest());
        let replaces =
            is_new_version || matches!(verb, ServiceVerb::Restart | ServiceVerb::Rebalance { .. });
        if !replaces || !state.all_nodes_support(KEPT_PATHS_LEVEL) {
            return Ok(());
        }
        if is_new_version {
            self.check_home(state, after, stored)?;
        }
        let Some(before) = before.filter(|before| before.job.is_none()) else { return Ok(()) };
        let implied = state.implied_volumes(before, None);
        if is_new_version {
            check_still_kept(&implied, stored)?;
            check_image_volumes(state, before, stored)?;
        }
        let spec = implied.add_to(stored);
        let running = before.replicas().filter(|(_, replica)| !replica.stopping);
        let databases = running.flat_map(|(_, replica)| {
            self.abandoned_databases((replica.grant.node, replica.fence), &spec)
        });
        let reason = explain_databases(local_name(&after.name), &databases.collect());
        reason.map_or(Ok(()), |reason| Err(invalid("keep", reason)))
    }

    /// Refuse to drain a node on which a replica has a database that is in no volume.
    ///
    /// # Errors
    /// [`Refusal::Invalid`], which names the service and the edit of its file.
    pub fn check_drain(&self, state: &State, node: NodeId) -> Result<(), Refusal> {
        let assigned = state.assignments(node);
        let Some(assigned) = assigned.filter(|_| state.all_nodes_support(KEPT_PATHS_LEVEL)) else {
            return Ok(());
        };
        let reasons = self.written.get(&node).into_iter().flatten().filter_map(|files| {
            let item = assigned.get(files.fence).filter(|item| !item.stopping)?;
            let service = state.service_by_id(item.service)?;
            let stored = service.spec(service.rollout.target()).ok()?;
            let spec = state.implied_volumes(service, Some(item.slot)).add_to(stored);
            let name = match project_of(&service.name) {
                DEFAULT => service.name.clone(),
                project => format!("{project}/{}", local_name(&service.name)),
            };
            explain_databases(&name, &self.abandoned_databases((node, item.fence), &spec).collect())
        });
        let reasons: Vec<String> = reasons.take(NAMED_MAX).collect();
        if reasons.is_empty() { Ok(()) } else { Err(invalid("drain", reasons.join("; "))) }
    }

    /// Return the node on which the volume for a spec's kept paths has to be made; `None` if that
    /// volume exists, or may be anywhere.
    pub(super) fn home_of(&self, state: &State, name: &str, spec: &Spec) -> Option<Home> {
        let keep = spec.keep.as_ref().filter(|keep| spec.shares(&keep.volume))?;
        if state.volumes().of_slot(&shared_key(name, &keep.volume), 0).is_some() {
            return None;
        }
        let owner = state.service(&sibling(name, &keep.service))?;
        let is_kept = |path: &String| spec.keeps(path);
        let candidates = self.written_by(&owner.name).map(|(node, files)| {
            let has_database = files.databases.iter().any(is_kept);
            let has_unlisted = files.files as usize > files.names.len();
            let has_files = has_database || has_unlisted || files.names.iter().any(is_kept);
            (has_files, has_database, files.folder.is_empty(), files.fence, node)
        });
        if let Some((true, .., node)) = candidates.max() {
            return Some(Home { node, has_files: true });
        }
        let node = owner.replicas().next()?.1.grant.node;
        // An older worker reports no files, and deletes them with the replica.
        let inventory = state.node(node)?.inventory.as_ref()?;
        Some(Home { node, has_files: inventory.feature_level < Some(KEPT_PATHS_LEVEL) })
    }

    /// Refuse to keep paths for the first time if the node that has their files can't run the spec.
    fn check_home(&self, state: &State, after: &ServiceRecord, spec: &Spec) -> Result<(), Refusal> {
        match self.home_of(state, &after.name, spec) {
            Some(Home { node, has_files: true })
                if self.nodes_for(&[User::new(after, spec)], |other| other == node).is_empty() =>
            {
                let reason = format!(
                    "the files to keep are on node {}, so their volume is made there, but this \
                     version can't run there: upgrade, start or uncordon that node, or select it",
                    self.names.display_name(node)
                );
                Err(invalid("keep", reason))
            }
            _ => Ok(()),
        }
    }

    /// Give each version its implied volumes. If a replica has a database in its folder, also make
    /// replicas stop first, which puts each successor on the node that has the file.
    ///
    /// Returns the stored versions, if any has changed.
    pub(super) fn adapt_versions(
        &self,
        service: &mut Arc<ServiceRecord>,
        implied: &ImpliedVolumes,
    ) -> Option<Versions> {
        let stops_first = self.has_database(service);
        if implied.is_empty() && !stops_first {
            return None;
        }
        let stored = service.versions.clone();
        for version in Arc::make_mut(service).versions.values_mut() {
            let mut spec = implied.add_to(&version.spec);
            if stops_first {
                spec.to_mut().update.order = Order::StopFirst;
            }
            if let Cow::Owned(spec) = spec {
                Arc::make_mut(version).spec = spec;
            }
        }
        Some(stored)
    }

    /// Whether a replica, or the last one that ended in a slot, has a database that is needed.
    fn has_database(&self, service: &ServiceRecord) -> bool {
        let Ok(target) = service.spec(service.rollout.target()) else { return false };
        let present = service.replicas().map(|(_, replica)| (replica.grant.node, replica.fence));
        let former = service.former.iter().map(|former| (former.node, former.fence));
        !self.written.is_empty()
            && service.job.is_none()
            && target.artifact.is_some()
            && (present.chain(former))
                .filter_map(|(node, fence)| self.written_by_replica(node, fence))
                .flat_map(|files| &files.databases)
                .any(|path| target.keeps(path) || !target.disposes_of(path))
    }

    /// Return the notes that record the volumes which workers have made for an image's `VOLUME`.
    pub(super) fn image_volume_notes(&self, service: &ServiceRecord) -> Vec<VolumeNote> {
        let spec = service.spec(service.rollout.target()).ok();
        let Some(spec) = spec.filter(|spec| spec.image.is_some() && self.records_image_volumes)
        else {
            return Vec::new();
        };
        let copies = self.found_copies(&service.name).into_iter().filter(|(node, copy)| {
            let record = self.view.volumes.of_slot(&service.name, copy.slot);
            let is_in_use = service.slots.contains_key(&copy.slot) || copy.slot < service.wanted;
            spec.may_use_image_volume(&copy.name)
                && is_in_use
                && service.intent == Intent::Run
                && service.last_node(copy.slot) == Some(*node)
                && !copy.is_leftover()
                && !has_record(record, &copy.name)
                && record.is_none_or(|record| record.node == *node)
        });
        let notes = copies.map(|(node, copy)| VolumeNote {
            slot: copy.slot,
            name: copy.name.clone(),
            node,
            identity: VolumeIdentity { id: copy.id, made: true },
            shared: false,
            is_of_image: true,
        });
        notes.collect()
    }
}

/// Refuse a declaration that omits a path which is kept in a volume.
fn check_still_kept(implied: &ImpliedVolumes, spec: &Spec) -> Result<(), Refusal> {
    let paths = implied.kept_paths().iter();
    let omitted: BTreeSet<_> =
        paths.filter(|path| !spec.keeps(path) && !spec.disposes_of(path)).collect();
    if omitted.is_empty() {
        return Ok(());
    }
    let paths = listed(&omitted);
    let reason = format!(
        "an earlier version keeps {paths}: add `keep: [{paths}]`, or `disposable: [{paths}]` if \
         the service no longer needs that data"
    );
    Err(invalid("keep", reason))
}

/// Refuse a new volume at a path whose data is in the volume that was made for a `VOLUME`.
fn check_image_volumes(state: &State, before: &ServiceRecord, spec: &Spec) -> Result<(), Refusal> {
    for (name, volume) in spec.volumes.iter().filter(|(_, volume)| volume.host.is_none()) {
        let Some(at) = volume.at.as_ref().filter(|at| !spec.disposes_of(at)) else { continue };
        let implied = image_volume_name(at);
        let mut slots = state.volumes().slots_of(&before.name);
        let slot = slots.find(|(_, record)| record.names.contains_key(&implied));
        let is_new = !before.current_specs().any(|current| current.volumes.contains_key(name));
        if let Some((slot, _)) = slot.filter(|_| is_new && *name != implied) {
            let reason = format!(
                "the data of {at} is in volume {}: name this volume {implied}, or add \
                 `disposable: [{at}]` to start empty",
                volume_name(local_name(&before.name), slot, &implied)
            );
            return Err(invalid(&format!("volumes.{name}"), reason));
        }
    }
    Ok(())
}

fn explain_databases(service: &str, databases: &BTreeSet<&String>) -> Option<String> {
    let paths = listed(databases);
    (!databases.is_empty()).then(|| {
        format!(
            "{service} has written SQLite data to {paths}, which is in no volume: apply its file \
             with `keep: [{paths}]`, or with `disposable: [{paths}]` if that data may be deleted"
        )
    })
}

/// List paths as the items of a YAML sequence.
fn listed(paths: &BTreeSet<&String>) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "._/-".contains(c);
    let item = |path: &&String| {
        if path.chars().all(is_plain) {
            (*path).clone()
        } else {
            format!("'{}'", path.replace('\'', "''"))
        }
    };
    paths.iter().take(NAMED_MAX).map(item).collect::<Vec<_>>().join(", ")
}

fn invalid(field: &str, reason: String) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), why: reason }
}
