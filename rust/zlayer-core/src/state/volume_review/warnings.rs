//! Warnings about the volumes that a change leaves unused, with the commands that carry their data over to new volumes.

use super::diff::{Mount, Source, VolumeDiff};
use crate::advice::{Advice, AdviceVerb};
use crate::names::qualified::local_name;
use crate::service::ServiceRecord;
use crate::state::control_state::State;

/// Maximum number of warnings about one change. One more line counts the rest.
const WARNINGS_MAX: usize = 20;

/// Maximum number of volumes that one warning names.
const NAMED_MAX: usize = 3;

/// A warning about the volumes of one service or job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeWarning {
    /// Name of the service or job, within its project.
    pub service: String,
    /// The human-readable warning.
    pub text: String,
}

impl Mount<'_> {
    fn warning(&self, text: String) -> VolumeWarning {
        VolumeWarning { service: local_name(&self.service.name).to_owned(), text }
    }
}

impl State {
    /// Warn of the volumes that a new declaration of one service or job leaves unused. This state does not have `after` yet.
    pub fn volume_warnings(&self, after: &ServiceRecord) -> Vec<VolumeWarning> {
        self.warn_of_volumes(&self.declaration_diff(after))
    }

    /// Warn of the volumes that an application's newest release in `after` leaves unused. This state does not have it yet.
    pub fn release_volume_warnings(&self, after: &Self, name: &str) -> Vec<VolumeWarning> {
        self.warn_of_volumes(&self.release_diff(after, name))
    }

    fn warn_of_volumes(&self, diff: &VolumeDiff<'_>) -> Vec<VolumeWarning> {
        let mut warnings: Vec<_> =
            diff.declared().filter_map(|after| self.hostname_warning(after)).collect();
        let scaled_down = diff.scaled_down.iter();
        warnings.extend(scaled_down.filter_map(|(mount, slots)| unused_warning(mount, slots)));
        for (source, target) in diff.replacements() {
            warnings.extend(self.source_warnings(source, target));
        }
        let is_unpaired =
            |(index, _): &(usize, _)| diff.successors.values().all(|other| other != index);
        let unpaired = diff.added.iter().enumerate().filter(is_unpaired);
        warnings.extend(unpaired.filter_map(|(_, new)| self.namesake_warning(new)));
        truncate_warnings(warnings)
    }

    /// Warn of a new host name, which leaves the data under the old name unused.
    fn hostname_warning(&self, after: &ServiceRecord) -> Option<VolumeWarning> {
        let text = self.hostname_change(self.declared_service(&after.name)?, after)?;
        Some(VolumeWarning { service: local_name(&after.name).to_owned(), text })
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
