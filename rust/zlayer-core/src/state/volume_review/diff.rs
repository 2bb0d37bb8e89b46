//! Compares the volumes that are declared before and after a change, and recognizes renames.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::application::ApplicationRecord;
use crate::names::qualified::local_name;
use crate::service::{Intent, Kind, ServiceRecord, Spec, Volume, shared_key, volume_name};
use crate::state::control_state::State;

/// Maximum number of old volumes, and of new volumes, that are compared with each other to find
/// renames.
const COMPARED_MAX: usize = 200;

/// The record of each changed service after the change, by its qualified name; none if the change removes it.
type Changes<'a> = BTreeMap<&'a str, Option<&'a ServiceRecord>>;

/// What a declaration or a release does to volumes.
#[derive(Debug, Default)]
pub(super) struct VolumeDiff<'a> {
    /// The application of the changed services, as it is before the change.
    pub(super) app: Option<&'a ApplicationRecord>,
    /// For a release, the state that has it.
    pub(super) released: Option<&'a State>,
    pub(super) changes: Changes<'a>,
    /// The volumes that none of the changed services declared before.
    pub(super) added: Vec<Mount<'a>>,
    /// The volumes that stay declared, each with the slots whose data no replica uses afterwards.
    pub(super) scaled_down: Vec<(Mount<'a>, Vec<u32>)>,
    pub(super) sources: Vec<Source<'a>>,
    /// The index in `added` of the volume that replaces a source, by the source's index.
    pub(super) successors: BTreeMap<usize, usize>,
}

/// A named or shared volume, as one service declares it.
#[derive(Debug, Clone)]
pub(super) struct Mount<'a> {
    pub(super) service: &'a ServiceRecord,
    pub(super) spec: &'a Spec,
    pub(super) name: &'a str,
    pub(super) volume: &'a Volume,
    /// The name under which the cluster records the volume's slots.
    pub(super) key: String,
}

/// A volume with data, which a new volume may replace.
#[derive(Debug)]
pub(super) struct Source<'a> {
    pub(super) mount: Mount<'a>,
    /// The volume's slots that have data.
    pub(super) slots: Vec<u32>,
    /// Whether no service declares the volume after the change.
    pub(super) is_unused: bool,
    /// Whether the data may belong to another application, in which case no copy is suggested.
    pub(super) is_foreign: bool,
}

impl<'a> Mount<'a> {
    /// Return the mount of a volume that a version of `service` declares; none for a host path.
    pub(super) fn new(service: &'a ServiceRecord, spec: &'a Spec, name: &'a str) -> Option<Self> {
        let volume = spec.volumes.get(name).filter(|volume| volume.host.is_none())?;
        let key =
            if volume.shared { shared_key(&service.name, name) } else { service.name.clone() };
        Some(Self { service, spec, name, volume, key })
    }

    /// Return the mounts of the service's most recently declared version.
    fn declared_by(service: &'a ServiceRecord) -> impl Iterator<Item = Self> {
        let spec = service.spec(service.declared()).ok();
        spec.into_iter().flat_map(move |spec| {
            spec.volumes.keys().filter_map(move |name| Self::new(service, spec, name))
        })
    }

    pub(super) fn is_same_volume(&self, other: &Self) -> bool {
        self.key == other.key && self.name == other.name
    }

    fn is_of_same_service(&self, other: &Self) -> bool {
        self.service.name == other.service.name
    }

    /// Whether the service wants a replica that uses this slot of the volume.
    pub(super) fn uses_slot(&self, slot: u32) -> bool {
        self.volume.shared || self.spec.kind == Kind::PerNode || slot < self.service.wanted
    }

    pub(super) fn slot_name(&self, slot: u32) -> String {
        volume_name(&self.key, slot, self.name)
    }

    /// Return the signs that one mount is a rename of the other, the strongest sign first.
    fn rename_evidence(&self, other: &Self) -> [bool; 4] {
        let image = |mount: &Self| mount.spec.image.as_ref().map(|image| image.reference.as_str());
        [
            self.is_of_same_service(other),
            self.spec.run == other.spec.run && image(self) == image(other),
            self.name == other.name,
            self.volume.at.is_some() && self.volume.at == other.volume.at,
        ]
    }
}

impl Source<'_> {
    /// Return the slot of `target` that takes the data of one of this volume's slots.
    pub(super) fn target_slot(&self, slot: u32, target: &Mount<'_>) -> Option<u32> {
        let is_per_node = |mount: &Mount<'_>| mount.spec.kind == Kind::PerNode;
        if target.volume.shared {
            return (self.slots.first() == Some(&slot)).then_some(0);
        }
        (is_per_node(&self.mount) == is_per_node(target) && target.uses_slot(slot)).then_some(slot)
    }
}

impl<'a> VolumeDiff<'a> {
    /// Return the services that the change declares, as they are afterwards.
    pub(super) fn declared(&self) -> impl Iterator<Item = &'a ServiceRecord> {
        self.changes.values().flatten().copied()
    }

    /// Return each source with the volume that most likely replaces it.
    pub(super) fn replacements(&self) -> impl Iterator<Item = (&Source<'a>, Option<&Mount<'a>>)> {
        self.sources.iter().enumerate().map(|(index, source)| {
            (source, self.successors.get(&index).map(|target| &self.added[*target]))
        })
    }
}

impl State {
    /// Compare one service or job with its new declaration. This state does not have `after` yet.
    pub(super) fn declaration_diff<'a>(&'a self, after: &'a ServiceRecord) -> VolumeDiff<'a> {
        let before = self.declared_service(&after.name);
        let changes: Changes<'a> = [(after.name.as_str(), Some(after))].into();
        let has_mounts = |service| Mount::declared_by(service).next().is_some();
        if !has_mounts(after) && !before.is_some_and(has_mounts) {
            return VolumeDiff { changes, ..VolumeDiff::default() };
        }
        self.volume_diff(before.and_then(|before| self.application_of(before)), changes, &[])
    }

    /// Compare an application with its newest release in `after`. This state does not have it yet.
    pub(super) fn release_diff<'a>(&'a self, after: &'a Self, name: &str) -> VolumeDiff<'a> {
        let Some((app, release)) =
            after.application(name).and_then(|app| Some((app, app.newest()?)))
        else {
            return VolumeDiff::default();
        };
        let mut changes = Changes::new();
        let mut left_over = Vec::new();
        for member in after.members(app) {
            let member_name = local_name(&member.name);
            if release.part(member_name).is_some() {
                changes.insert(&member.name, Some(member));
            } else if release.prune.iter().any(|pruned| pruned == member_name) {
                changes.insert(&member.name, None);
            } else {
                left_over.push(&**member);
            }
        }
        let before = self.application(name).map(AsRef::as_ref);
        VolumeDiff { released: Some(after), ..self.volume_diff(before, changes, &left_over) }
    }

    /// Compare the volumes before and after `changes`. `left_over` are the members of `app` that
    /// are no longer in its files but keep running: they may have been renamed without pruning.
    fn volume_diff<'a>(
        &'a self,
        app: Option<&'a ApplicationRecord>,
        changes: Changes<'a>,
        left_over: &[&'a ServiceRecord],
    ) -> VolumeDiff<'a> {
        let old_services = changes.keys().filter_map(|name| self.declared_service(name));
        let old_mounts: Vec<_> = old_services.flat_map(Mount::declared_by).collect();
        let new_mounts: Vec<_> =
            changes.values().flatten().copied().flat_map(Mount::declared_by).collect();
        let mut added = Vec::<Mount<'a>>::new();
        for new in &new_mounts {
            if !old_mounts.iter().chain(&added).any(|other| other.is_same_volume(new)) {
                added.push(new.clone());
            }
        }

        let mut scaled_down = Vec::new();
        let mut sources = Vec::<Source<'a>>::new();
        for old in old_mounts {
            let is_kept =
                |new: &&Mount<'_>| new.is_of_same_service(&old) && new.is_same_volume(&old);
            if let Some(new) = new_mounts.iter().find(is_kept) {
                let mut slots = self.slots_with_data(&old);
                slots.retain(|slot| old.uses_slot(*slot) && !new.uses_slot(*slot));
                scaled_down.push((old, slots));
            } else if !sources.iter().any(|source| source.mount.is_same_volume(&old)) {
                let is_declared = new_mounts.iter().any(|new| new.is_same_volume(&old));
                sources.push(self.source(app, &changes, old, is_declared));
            }
        }
        let staying = left_over.iter().copied().flat_map(Mount::declared_by);
        let staying = staying.filter(|mount| !mount.volume.shared);
        sources.extend(staying.map(|mount| self.source(app, &changes, mount, true)));
        sources.retain(|source| !source.slots.is_empty());
        let successors = self.successors(&sources, &added);
        VolumeDiff { app, released: None, changes, added, scaled_down, sources, successors }
    }

    /// Return a service, unless it is being removed: a new declaration then shares nothing with it but the name.
    pub(super) fn declared_service(&self, name: &str) -> Option<&ServiceRecord> {
        self.service(name).map(AsRef::as_ref).filter(|service| service.intent != Intent::Remove)
    }

    pub(super) fn slots_with_data(&self, mount: &Mount<'_>) -> Vec<u32> {
        let slots = self.volumes().slots_of(&mount.key);
        slots
            .filter(|(_, volumes)| volumes.names.contains_key(mount.name))
            .map(|(slot, _)| slot)
            .collect()
    }

    /// Return the services and jobs outside `changes` that declare the volume of a mount.
    pub(super) fn other_users(
        &self,
        changes: &Changes<'_>,
        mount: &Mount<'_>,
    ) -> Vec<&ServiceRecord> {
        let users = self.users_of(&mount.key).map(AsRef::as_ref);
        users
            .filter(|other: &&ServiceRecord| other.intent != Intent::Remove)
            .filter(|other| mount.volume.shared && !changes.contains_key(&*other.name))
            .filter(|other| Mount::declared_by(other).any(|theirs| theirs.is_same_volume(mount)))
            .collect()
    }

    /// Describe an old volume as a possible source of data. `is_declared` tells whether a changed
    /// service still declares the volume afterwards.
    fn source<'a>(
        &self,
        app: Option<&ApplicationRecord>,
        changes: &Changes<'_>,
        mount: Mount<'a>,
        is_declared: bool,
    ) -> Source<'a> {
        let other_users = self.other_users(changes, &mount);
        let name_of = |app: Option<&ApplicationRecord>| app.map(|app| app.name.clone());
        let is_foreign = app.is_some_and(|app| self.is_older_than(&mount, app))
            || other_users.iter().any(|other| name_of(self.application_of(other)) != name_of(app));
        let is_unused = !is_declared && other_users.is_empty();
        Source { slots: self.slots_with_data(&mount), mount, is_unused, is_foreign }
    }

    /// Whether a volume is known to be older than an application and all of its members, which
    /// means that they reused it by name.
    fn is_older_than(&self, mount: &Mount<'_>, app: &ApplicationRecord) -> bool {
        let slots = self.volumes().slots_of(&mount.key);
        let created = slots.filter_map(|(_, volumes)| volumes.names.get(mount.name)).min();
        let first_versions = self.members(app).map(|member| Some(member.versions.get(&1)?.at_ms));
        let mut beginnings = first_versions.chain([app.release(1).map(|first| first.at_ms)]);
        created.is_some_and(|created| beginnings.all(|began| began.is_some_and(|at| *created < at)))
    }

    /// Return the index in `added` of the volume that most likely replaces each source, by the source's index.
    fn successors(&self, sources: &[Source<'_>], added: &[Mount<'_>]) -> BTreeMap<usize, usize> {
        let mut candidates = Vec::new();
        for (target_index, target) in added.iter().enumerate().take(COMPARED_MAX) {
            let is_empty = self.slots_with_data(target).is_empty();
            for (source_index, source) in sources.iter().enumerate().take(COMPARED_MAX) {
                let likeness @ [same_service, _, same_name, same_path] =
                    source.mount.rename_evidence(target);
                let is_alike = same_service || same_name || same_path;
                // An import into a shared volume that has data would replace the files of its other users.
                let is_candidate = match (is_empty, source.is_unused) {
                    (true, true) => true,
                    (true, false) => is_alike,
                    (false, is_unused) => is_alike && is_unused && !target.volume.shared,
                };
                if is_candidate {
                    candidates.push((Reverse(likeness), !is_empty, source_index, target_index));
                }
            }
        }
        candidates.sort_unstable();
        let mut successors = BTreeMap::new();
        let mut taken = BTreeSet::new();
        for (_, _, source, target) in candidates {
            if !successors.contains_key(&source) && taken.insert(target) {
                successors.insert(source, target);
            }
        }
        successors
    }
}
