//! Warnings about the volumes that a change leaves unused, with the commands that carry their data over to new volumes.

use std::cmp::Reverse;

use zlayer_collections::{SortedMap, SortedSet};

use super::control_state::State;
use crate::advice::{Advice, AdviceVerb};
use crate::application::ApplicationRecord;
use crate::names::qualified::{local_name, project_of};
use crate::service::{Intent, Kind, ServiceRecord, Spec, Volume, shared_key, volume_name};

/// Maximum number of warnings about one change. One more line counts the rest.
const WARNINGS_MAX: usize = 20;

/// Maximum number of volumes that one warning names.
const NAMED_MAX: usize = 3;

/// Maximum number of old volumes, and of new volumes, that are compared with each other to find
/// renames.
const COMPARED_MAX: usize = 200;

/// A warning about the volumes of one service or job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeWarning {
    /// Name of the service or job, within its project.
    pub service: String,
    /// The human-readable warning.
    pub text: String,
}

/// The record of each changed service after the change, by its qualified name; none if the change removes it.
type Changes<'a> = SortedMap<&'a str, Option<&'a ServiceRecord>>;

/// A named or shared volume, as one service declares it.
#[derive(Debug)]
struct Mount<'a> {
    service: &'a ServiceRecord,
    spec: &'a Spec,
    name: &'a str,
    volume: &'a Volume,
    /// The name under which the cluster records the volume's slots.
    key: String,
}

/// A volume with data, which a new volume may replace.
#[derive(Debug)]
struct Source<'a> {
    mount: Mount<'a>,
    /// The volume's slots that have data.
    slots: Vec<u32>,
    /// Whether no service declares the volume after the change.
    is_unused: bool,
    /// Whether the data may belong to another application, in which case no copy is suggested.
    is_foreign: bool,
}

impl<'a> Mount<'a> {
    /// Return the mounts of the service's most recently declared version.
    fn declared_by(service: &'a ServiceRecord) -> impl Iterator<Item = Self> {
        let spec = service.spec(service.declared()).ok();
        spec.into_iter().flat_map(move |spec| {
            let managed = spec.volumes.iter().filter(|(_, volume)| volume.host.is_none());
            managed.map(move |(name, volume)| {
                let key = if volume.shared {
                    shared_key(&service.name, name)
                } else {
                    service.name.clone()
                };
                Self { service, spec, name, volume, key }
            })
        })
    }

    fn is_same_volume(&self, other: &Self) -> bool {
        self.key == other.key && self.name == other.name
    }

    fn is_of_same_service(&self, other: &Self) -> bool {
        self.service.name == other.service.name
    }

    /// Whether the service wants a replica that uses this slot of the volume.
    fn uses_slot(&self, slot: u32) -> bool {
        self.volume.shared || self.spec.kind == Kind::PerNode || slot < self.service.wanted
    }

    fn slot_name(&self, slot: u32) -> String {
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

    fn warning(&self, text: String) -> VolumeWarning {
        VolumeWarning { service: local_name(&self.service.name).to_owned(), text }
    }
}

impl Source<'_> {
    /// Return the slot of `target` that takes the data of one of this volume's slots.
    fn target_slot(&self, slot: u32, target: &Mount<'_>) -> Option<u32> {
        let is_per_node = |mount: &Mount<'_>| mount.spec.kind == Kind::PerNode;
        if target.volume.shared {
            return (self.slots.first() == Some(&slot)).then_some(0);
        }
        (is_per_node(&self.mount) == is_per_node(target) && target.uses_slot(slot)).then_some(slot)
    }
}

impl State {
    /// Warn of the volumes that a new declaration of one service or job leaves unused. This state does not have `after` yet.
    pub fn volume_warnings(&self, after: &ServiceRecord) -> Vec<VolumeWarning> {
        let before = self.declared_service(&after.name);
        let has_mounts = |service| Mount::declared_by(service).next().is_some();
        if !has_mounts(after) && !before.is_some_and(has_mounts) {
            return self.hostname_warning(after).into_iter().collect();
        }
        let app = before.and_then(|before| self.application_of(before));
        self.warn_of_volumes(app, &[(after.name.as_str(), Some(after))].into(), &[])
    }

    /// Warn of the volumes that an application's newest release in `after` leaves unused. This state does not have it yet.
    pub fn release_volume_warnings(&self, after: &Self, name: &str) -> Vec<VolumeWarning> {
        let Some((app, release)) =
            after.application(name).and_then(|app| Some((app, app.newest()?)))
        else {
            return Vec::new();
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
        self.warn_of_volumes(self.application(name).map(AsRef::as_ref), &changes, &left_over)
    }

    /// Warn about the volumes that `changes` leave unused. `left_over` are the members of `app`
    /// that are no longer in its files but keep running: they may have been renamed without
    /// pruning.
    fn warn_of_volumes(
        &self,
        app: Option<&ApplicationRecord>,
        changes: &Changes<'_>,
        left_over: &[&ServiceRecord],
    ) -> Vec<VolumeWarning> {
        let old_mounts = || {
            changes
                .keys()
                .filter_map(|name| self.declared_service(name))
                .flat_map(Mount::declared_by)
        };
        let new_mounts: Vec<_> =
            changes.values().flatten().copied().flat_map(Mount::declared_by).collect();
        let old_volumes: SortedSet<_> = old_mounts().map(|old| (old.key, old.name)).collect();
        let mut added: Vec<&Mount<'_>> = Vec::new();
        for new in
            new_mounts.iter().filter(|new| !old_volumes.contains(&(new.key.clone(), new.name)))
        {
            if !added.iter().any(|other| other.is_same_volume(new)) {
                added.push(new);
            }
        }

        let mut warnings: Vec<_> =
            changes.values().flatten().filter_map(|after| self.hostname_warning(after)).collect();
        let mut sources = Vec::<Source<'_>>::new();
        for old in old_mounts() {
            let is_kept =
                |new: &&Mount<'_>| new.is_of_same_service(&old) && new.is_same_volume(&old);
            if let Some(new) = new_mounts.iter().find(is_kept) {
                let mut scaled_down = self.slots_with_data(&old);
                scaled_down.retain(|slot| old.uses_slot(*slot) && !new.uses_slot(*slot));
                warnings.extend(unused_warning(&old, &scaled_down));
            } else if !sources.iter().any(|source| source.mount.is_same_volume(&old)) {
                let is_declared = new_mounts.iter().any(|new| new.is_same_volume(&old));
                sources.push(self.source(app, changes, old, is_declared));
            }
        }
        let staying = left_over.iter().copied().flat_map(Mount::declared_by);
        let staying = staying.filter(|mount| !mount.volume.shared);
        sources.extend(staying.map(|mount| self.source(app, changes, mount, true)));
        sources.retain(|source| !source.slots.is_empty());

        let successors = self.successors(&sources, &added);
        for (index, source) in sources.iter().enumerate() {
            let target = successors.get(&index).map(|target| added[*target]);
            warnings.extend(self.source_warnings(source, target));
        }
        let is_unpaired = |(index, _): &(usize, _)| successors.values().all(|other| other != index);
        let unpaired = added.iter().enumerate().filter(is_unpaired);
        warnings.extend(unpaired.filter_map(|(_, new)| self.namesake_warning(new)));
        truncate_warnings(warnings)
    }

    /// Warn of a new host name, which leaves the data under the old name unused.
    fn hostname_warning(&self, after: &ServiceRecord) -> Option<VolumeWarning> {
        let text = self.hostname_change(self.declared_service(&after.name)?, after)?;
        Some(VolumeWarning { service: local_name(&after.name).to_owned(), text })
    }

    /// Return a service, unless it is being removed: a new declaration then shares nothing with it but the name.
    fn declared_service(&self, name: &str) -> Option<&ServiceRecord> {
        self.service(name).map(AsRef::as_ref).filter(|service| service.intent != Intent::Remove)
    }

    fn slots_with_data(&self, mount: &Mount<'_>) -> Vec<u32> {
        let slots = self.volumes().slots_of(&mount.key);
        slots
            .filter(|(_, volumes)| volumes.names.contains_key(mount.name))
            .map(|(slot, _)| slot)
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
        let project = mount.volume.shared.then(|| project_of(&mount.key));
        let other_users: Vec<_> = (project.into_iter())
            .flat_map(|project| self.services_in(project, ""))
            .filter(|other| other.intent != Intent::Remove && !changes.contains_key(&*other.name))
            .filter(|other| Mount::declared_by(other).any(|theirs| theirs.is_same_volume(&mount)))
            .collect();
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
    fn successors(&self, sources: &[Source<'_>], added: &[&Mount<'_>]) -> SortedMap<usize, usize> {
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
        let mut successors = SortedMap::new();
        let mut taken = SortedSet::new();
        for (_, _, source, target) in candidates {
            if !successors.contains_key(&source) && taken.insert(target) {
                successors.insert(source, target);
            }
        }
        successors
    }

    fn source_warnings(
        &self,
        source: &Source<'_>,
        target: Option<&Mount<'_>>,
    ) -> Vec<VolumeWarning> {
        let mut warnings = Vec::new();
        let mut unreplaced = Vec::new();
        for &slot in &source.slots {
            match target.and_then(|target| Some((target, source.target_slot(slot, target)?))) {
                Some((target, target_slot)) => {
                    warnings.push(self.replacement_warning((source, slot), (target, target_slot)));
                }
                None => unreplaced.push(slot),
            }
        }
        warnings.extend(unused_warning(&source.mount, &unreplaced).filter(|_| source.is_unused));
        warnings
    }

    fn replacement_warning(
        &self,
        (source, source_slot): (&Source<'_>, u32),
        (target, target_slot): (&Mount<'_>, u32),
    ) -> VolumeWarning {
        let from = source.mount.slot_name(source_slot);
        let to = target.slot_name(target_slot);
        let recorded = self.volumes().of_slot(&target.key, target_slot);
        let (start, import) =
            if recorded.is_some_and(|volumes| volumes.names.contains_key(target.name)) {
                ("has its own data", AdviceVerb::VolumeReplace)
            } else {
                ("starts empty", AdviceVerb::VolumeFill)
            };
        let old = local_name(&from);
        let new = local_name(&to);
        let fate = if source.is_unused { "is left unused" } else { "keeps its data" };
        let advice = if source.is_foreign {
            format!("The data in {old} may be another application's")
        } else {
            let archive = format!("{old}.tar");
            let export = Advice::new(AdviceVerb::VolumeExport, &from).with(&archive);
            let import = Advice::new(import, &to).with(&archive);
            format!("If {new} needs that data, run {export} and then {import} after the rollout")
        };
        target.warning(format!("volume {new} {start}, and {old} {fate}. {advice}"))
    }

    /// Warn about a new service that starts with an empty volume, although a removed service of the
    /// same name left other volumes behind. The warning offers no command to copy their data,
    /// because the cluster does not record which application the old volumes belonged to.
    fn namesake_warning(&self, new: &Mount<'_>) -> Option<VolumeWarning> {
        let service = &new.service.name;
        let mut recorded =
            self.volumes().slots_of(service).flat_map(|(_, existing)| existing.names.keys());
        let has_others =
            recorded.any(|name| new.spec.named_volumes().all(|existing| existing != name));
        let is_new = self.declared_service(service).is_none();
        (is_new && has_others && self.slots_with_data(new).is_empty()).then(|| {
            new.warning(format!(
                "volume {} starts empty. A removed service of this name has left other volumes, which may be another \
                 application's: {} lists them",
                new.name,
                Advice::new(AdviceVerb::VolumeLs, service),
            ))
        })
    }
}

fn unused_warning(mount: &Mount<'_>, slots: &[u32]) -> Option<VolumeWarning> {
    let name_of = |slot: &u32| local_name(&mount.slot_name(*slot)).to_owned();
    let names = slots.iter().take(NAMED_MAX).map(name_of).collect::<Vec<_>>().join(", ");
    let subject = match slots.len() {
        0 => return None,
        1 => format!("volume {names} is"),
        2..=NAMED_MAX => format!("volumes {names} are"),
        count => format!("volumes {names} and {} more are", count - NAMED_MAX),
    };
    let list = Advice::new(AdviceVerb::VolumeLs, &mount.key);
    Some(mount.warning(format!("{subject} left unused. The data is kept, and {list} lists it")))
}

fn truncate_warnings(mut warnings: Vec<VolumeWarning>) -> Vec<VolumeWarning> {
    let omitted = warnings.len().saturating_sub(WARNINGS_MAX);
    if omitted > 1 {
        warnings.truncate(WARNINGS_MAX + 1);
        warnings[WARNINGS_MAX].text =
            format!("{omitted} more warnings about volumes are not shown");
    }
    warnings
}
