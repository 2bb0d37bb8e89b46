//! Refuses a change after which a program would run on other data than its own, unless the request
//! accepts the change for that volume.

use std::fmt::Write;

use super::diff::{Mount, VolumeDiff};
use crate::command::Refusal;
use crate::names::qualified::local_name;
use crate::service::{ServiceRecord, Spec, Volume};
use crate::state::control_state::State;
use crate::state::rules;

/// Maximum number of conflicts that one refusal describes. The API cuts long messages.
const DESCRIBED_MAX: usize = 2;

/// A change of one volume that needs the user's consent.
#[derive(Debug)]
struct Conflict<'a> {
    service: &'a ServiceRecord,
    /// The volume's name in the declaration.
    volume: &'a str,
    /// What would happen, and the edit that avoids it.
    text: String,
}

impl State {
    /// Check a new declaration of one service or job. This state does not have `after` yet.
    ///
    /// # Errors
    /// [`Refusal::Invalid`] that describes the conflicts whose volumes are not in `accepted`.
    pub fn check_volume_changes(
        &self,
        after: &ServiceRecord,
        accepted: &[String],
    ) -> Result<(), Refusal> {
        let conflicts = self.conflicts(&self.declaration_diff(after), accepted);
        let Some(first) = conflicts.first() else { return Ok(()) };
        Err(rules::invalid(format!("volumes.{}", first.volume), describe(&conflicts)))
    }

    /// Check an application's newest release in `after`. This state does not have it yet.
    ///
    /// # Errors
    /// As [`State::check_volume_changes`].
    pub fn check_release_volume_changes(
        &self,
        after: &Self,
        name: &str,
        accepted: &[String],
    ) -> Result<(), Refusal> {
        let conflicts = self.conflicts(&self.release_diff(after, name), accepted);
        let Some(first) = conflicts.first() else { return Ok(()) };
        let field = format!("{}: volumes.{}", local_name(&first.service.name), first.volume);
        Err(rules::invalid(&field, describe(&conflicts)))
    }

    /// Return the first conflict of each volume that is not in `accepted`.
    fn conflicts<'a>(&'a self, diff: &VolumeDiff<'a>, accepted: &[String]) -> Vec<Conflict<'a>> {
        let mut found: Vec<_> =
            diff.added.iter().filter_map(|new| self.takeover(diff, new)).collect();
        found.extend(
            diff.replacements()
                .filter_map(|(source, target)| Some(self.rename(&source.mount, target?))),
        );
        for after in diff.declared() {
            found.extend(self.lost_data(after));
        }
        let mut conflicts = Vec::<Conflict<'a>>::new();
        for conflict in found {
            let is_known = conflicts.iter().any(|known| {
                known.service.name == conflict.service.name && known.volume == conflict.volume
            });
            if !is_known && accepted.iter().all(|name| name != conflict.volume) {
                conflicts.push(conflict);
            }
        }
        conflicts
    }

    /// Detect that a newly declared volume is that of an unrelated or a removed service.
    fn takeover<'a>(&self, diff: &VolumeDiff<'a>, new: &Mount<'a>) -> Option<Conflict<'a>> {
        let is_temporary =
            |service: &ServiceRecord| service.job_spec().is_some_and(|job| job.temporary);
        let mut users = self.other_users(&diff.changes, new);
        users.retain(|user| !is_temporary(user));
        let name = self.displayed_name(new);
        let text = match users.first() {
            // `run --like` gives a temporary job the volumes of the service that the user names.
            Some(_) if is_temporary(new.service) => return None,
            Some(_) if users.iter().any(|user| self.is_related(diff, new, user)) => return None,
            Some(user) => format!(
                "the shared volume {name} is used by {}, which is from another folder or \
                 application: for separate data, give the volume another name",
                local_name(&user.name)
            ),
            None if self.is_empty_or_own(diff, new) || self.had_volume(diff, new) => return None,
            None => format!(
                "volume {name} already exists, and may hold the data of another application: to \
                 start empty, give the volume another name"
            ),
        };
        Some(Conflict { service: new.service, volume: new.name, text })
    }

    /// Whether the user of a shared volume is in the same application as a new user. Outside
    /// applications, their files must be in the same folder.
    fn is_related(&self, diff: &VolumeDiff<'_>, new: &Mount<'_>, user: &ServiceRecord) -> bool {
        match (diff.app, self.application_of(user)) {
            (Some(own), Some(theirs)) => own.name == theirs.name,
            _ => user
                .source_folder()
                .is_some_and(|folder| new.service.source_folder() == Some(folder)),
        }
    }

    /// Whether each slot of a volume has no data, or was last used by a service of the same origin.
    fn is_empty_or_own(&self, diff: &VolumeDiff<'_>, new: &Mount<'_>) -> bool {
        let origin = diff.released.unwrap_or(self).volume_origin(new.service);
        let slots = self.volumes().slots_of(&new.key).map(|(_, volumes)| volumes);
        slots.filter(|volumes| volumes.names.contains_key(new.name)).all(|volumes| {
            let origins = volumes.origins.get(new.name);
            origins.zip(origin.as_ref()).is_some_and(|(origins, own)| origins.contains(own))
        })
    }

    /// Whether a kept version of the service, or a kept release of its application, declared the
    /// volume under the same host name.
    fn had_volume(&self, diff: &VolumeDiff<'_>, new: &Mount<'_>) -> bool {
        let declares = |spec: &Spec| {
            Mount::new(new.service, spec, new.name).is_some_and(|old| old.is_same_volume(new))
                && spec.hostname() == new.spec.hostname()
        };
        let before = self.declared_service(&new.service.name);
        let mut versions = before.into_iter().flat_map(|service| service.versions.values());
        let releases = diff.app.into_iter().flat_map(|app| &app.releases);
        let mut parts = releases
            .flat_map(|release| &release.parts)
            .filter(|part| new.volume.shared || part.name == local_name(&new.service.name));
        versions.any(|version| declares(&version.spec)) || parts.any(|part| declares(&part.spec))
    }

    fn rename<'a>(&self, old: &Mount<'_>, new: &Mount<'a>) -> Conflict<'a> {
        let start =
            if self.slots_with_data(new).is_empty() { "start empty" } else { "have older data" };
        let text = format!(
            "volume {} would {start}, and the data would stay behind in {}: to keep the data, \
             keep the names of the service and the volume",
            self.displayed_name(new),
            self.displayed_name(old)
        );
        Conflict { service: new.service, volume: new.name, text }
    }

    /// Detect the data that an existing service would no longer find: other storage takes the
    /// place of a volume, or the host name changes.
    fn lost_data<'a>(&'a self, after: &'a ServiceRecord) -> Vec<Conflict<'a>> {
        let Some(before) = self.declared_service(&after.name) else { return Vec::new() };
        let (Ok(old), Ok(new)) = (before.spec(before.declared()), after.spec(after.declared()))
        else {
            return Vec::new();
        };
        let mut conflicts = Vec::new();
        let mut hostname_change = self.hostname_change(before, after);
        for (name, volume) in &old.volumes {
            let location = match (Mount::new(before, old, name), &volume.host) {
                (Some(mount), _) if !self.slots_with_data(&mount).is_empty() => {
                    format!("volume {}", self.displayed_name(&mount))
                }
                (_, Some(host)) if !volume.read_only => format!("the node's {host}"),
                _ => continue,
            };
            if let Some((successor, description)) = displacement(name, volume, new) {
                let text = format!(
                    "{description} would take the place of {location}, which has the data: to \
                     keep the data, declare the volume as before"
                );
                conflicts.push(Conflict { service: after, volume: successor, text });
            } else if let Some(text) = hostname_change.take_if(|_| new.volumes.contains_key(name)) {
                conflicts.push(Conflict { service: after, volume: name, text });
            }
        }
        conflicts
    }

    /// Return the name that `volume ls` shows for the first slot of a volume.
    fn displayed_name(&self, mount: &Mount<'_>) -> String {
        let slot = self.slots_with_data(mount).first().copied().unwrap_or(0);
        local_name(&mount.slot_name(slot)).to_owned()
    }
}

/// Return what `spec` has in the place of an earlier volume, if that is other storage: the name by
/// which a user accepts the change, and a description. The place is the volume's path, or else its
/// name.
fn displacement<'a>(name: &'a str, old: &Volume, spec: &'a Spec) -> Option<(&'a str, String)> {
    if let Some(at) = old.at.as_ref().filter(|at| spec.mounts.contains_key(*at)) {
        return Some((name, format!("the shipped files at {at}")));
    }
    let at_same_path = spec.volumes.iter().find(|(_, new)| new.at.is_some() && new.at == old.at);
    let (new_name, new) =
        at_same_path.or_else(|| spec.volumes.iter().find(|(new_name, _)| *new_name == name))?;
    let description = match (&old.host, &new.host) {
        // A path of the host is the user's own choice of data.
        (Some(_), Some(_)) => return None,
        (None, None) if new_name == name && new.shared == old.shared => return None,
        (None, Some(host)) => format!("the node's {host}"),
        (_, None) => format!("volume {new_name}"),
    };
    Some((new_name.as_str(), description))
}

fn describe(conflicts: &[Conflict<'_>]) -> String {
    let described = &conflicts[..conflicts.len().min(DESCRIBED_MAX)];
    let texts: Vec<&str> = described.iter().map(|conflict| conflict.text.as_str()).collect();
    let mut names: Vec<&str> = described.iter().map(|conflict| conflict.volume).collect();
    names.sort_unstable();
    names.dedup();
    let mut text = format!("{}. If that is intended, apply once with", texts.join("; "));
    for name in names {
        let _ = write!(text, " --accept-volume {name}");
    }
    if conflicts.len() > described.len() {
        let _ = write!(text, ", and check the next {}", conflicts.len() - described.len());
    }
    text
}
