//! Builds the responses that describe releases and changes of applications.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::application::{Failure, Part, Release, ReleaseState};
use zlayer_core::names::qualified::local_name;
use zlayer_core::service::{Intent, Route, ServiceRecord, ServiceVerb, Spec};
use zlayer_core::state::{State, VolumeWarning};
use zlayer_requests::answers::applications::{
    ApplicationChanged, PartAction, PartChanged, PartKind, ReleasePart, ReleaseStatus, ReleaseView,
};
use zlayer_requests::answers::names::Qualified;

use super::remarks::scale_override_note;

pub(super) fn kind(is_job: bool) -> PartKind {
    if is_job { PartKind::Job } else { PartKind::Service }
}

pub(super) fn release(release: &Release) -> ReleaseView {
    let (state, failure) = match &release.state {
        ReleaseState::Rolling => (ReleaseStatus::Rolling, None),
        ReleaseState::Succeeded => (ReleaseStatus::Succeeded, None),
        ReleaseState::Failed(failure) => (ReleaseStatus::Failed, Some(failure)),
        ReleaseState::Superseded => (ReleaseStatus::Superseded, None),
    };
    let part = |part: &Part| ReleasePart {
        name: part.name.clone(),
        kind: kind(part.spec.is_job()),
        version: part.version,
        run: part.run,
        changed: part.is_changed,
    };
    ReleaseView {
        number: release.number,
        state,
        reason: failure.map_or_default(Failure::reason),
        failed: failure.map_or_default(|failure| failure.service.clone()),
        returned_to: failure.and_then(|failure| failure.returned_to),
        message: release.note.message.clone(),
        commit: release.note.commit.clone(),
        owner: release.owner.clone(),
        at_ms: release.at_ms,
        ended_ms: release.ended_ms,
        rollback_of: release.rollback_of,
        prune: release.prune.clone(),
        parts: release.parts.iter().map(part).collect(),
    }
}

/// Describe what an entry does to an application, by comparing the states before and after it.
pub(super) fn changed(before: &State, after: &State, name: &str) -> ApplicationChanged {
    let (old, new) = (before.application(name), after.application(name));
    let release = new.and_then(|app| app.newest());
    let members = || old.into_iter().flat_map(|app| before.members(app));
    let concerned: Vec<&ServiceRecord> = match new.zip(release) {
        Some((app, release)) => release
            .parts
            .iter()
            .filter_map(|part| Some(&**after.member(app, &part.name)?))
            .collect(),
        None => members().filter_map(|member| Some(&**after.service(&member.name)?)).collect(),
    };
    let prune = release.map_or_default(|release| release.prune.clone());
    let is_left = |name: &String| {
        release.is_some_and(|release| release.part(name).is_none()) && !prune.contains(name)
    };
    let names = members().map(|member| local_name(&member.name).to_owned());
    let mut notes = Vec::new();
    if let Some(superseded) =
        old.and_then(|app| app.newest()).filter(|release| release.ended_ms.is_none())
    {
        notes.push(format!("release {} had not ended, and is given up", superseded.number));
    }
    for member in &concerned {
        notes.extend(member_note(before, after, member));
        notes.extend(scale_warning(before, member));
        notes.extend(route_gap_warning(before, member, &concerned));
    }
    let exposures = before.exposed_paths(&changed_routes(before, after, name));
    notes.extend(exposures.iter().map(|exposure| format!("warning: {exposure}")));
    let volume_warnings = before.release_volume_warnings(after, name).into_iter();
    notes.extend(
        volume_warnings
            .map(|VolumeWarning { service, text }| format!("warning: {service}: {text}")),
    );
    let mut specs = members().flat_map(|member| member.current_specs());
    if release.is_none() && specs.any(Spec::has_named_volumes) {
        let list = Advice::new(AdviceVerb::VolumeLs, name);
        notes.push(format!("the volumes of what is removed stay: {list} lists them"));
    }
    ApplicationChanged {
        name: Qualified(name.to_owned()),
        release: release.map(|release| release.number),
        rollback_of: release.and_then(|release| release.rollback_of),
        parts: concerned.into_iter().map(|member| part_changed(before, member)).collect(),
        left_over: names.filter(is_left).collect(),
        prune,
        notes,
    }
}

/// Return the route that each member has after a change of its application, if the change declares
/// or removes that member.
pub(super) fn changed_routes<'a>(
    before: &'a State,
    after: &'a State,
    name: &str,
) -> BTreeMap<&'a str, Option<&'a Route>> {
    let app = after.application(name);
    let release = app.and_then(|app| app.newest());
    let is_removed = |member: &&Arc<ServiceRecord>| {
        release
            .is_none_or(|release| release.prune.iter().any(|name| name == local_name(&member.name)))
    };
    let members = before.application(name).into_iter().flat_map(|app| before.members(app));
    let removed = members.filter(is_removed).map(|member| (&*member.name, None));
    let parts = release.into_iter().flat_map(|release| &release.parts);
    let declared = parts.filter_map(|part| after.member(app?, &part.name));
    declared.map(|member| (&*member.name, member.declared_route())).chain(removed).collect()
}

/// Return a note about an effect on a member that the user may not expect.
fn member_note(before: &State, after: &State, member: &ServiceRecord) -> Option<String> {
    let name = local_name(&member.name);
    let existing = before.service(&member.name)?;
    if member.intent == Intent::Remove {
        return after.dependents(member).next().map(|other| format!("{other} still needs {name}"));
    }
    let Some(app) = before.application_of(existing) else {
        return Some(format!("{name} existed, and is part of the application from now on"));
    };
    let release = app.in_force()?;
    let is_manual = !release.part(name)?.is_declared_by(existing) && existing.job.is_none();
    (is_manual && existing.declared() != member.declared()).then(|| {
        let version = existing.declared();
        let number = release.number;
        format!("this replaces version {version} of {name}, which was not part of release {number}")
    })
}

/// Warn if a release overrides a replica count that was set manually.
fn scale_warning(before: &State, member: &ServiceRecord) -> Option<String> {
    let name = local_name(&member.name);
    let existing = before.service(&member.name)?;
    let declared =
        before.application_of(existing).and_then(|app| app.in_force()?.part(name)?.replicas);
    (existing.wanted != member.wanted && declared != Some(existing.wanted))
        .then(|| format!("warning: {name}: {}", scale_override_note(existing, member)))
}

/// Warn if a route will be down while it moves from one service to another.
fn route_gap_warning(
    before: &State,
    member: &ServiceRecord,
    all: &[&ServiceRecord],
) -> Option<String> {
    let name = local_name(&member.name);
    let existing = before.service(&member.name)?;
    let successors = all.iter().filter(|other| other.takes_route_of(existing));
    let successor = successors.map(|other| local_name(&other.name)).find(|successor| {
        member.waiting.as_ref().is_none_or(|waiting| !waiting.needs.bound.contains_key(*successor))
    })?;
    Some(format!(
        "warning: {successor} takes the route of {name} over, but waits for {name} to be updated first: the route is down until {successor} is healthy"
    ))
}

fn part_changed(before: &State, after: &ServiceRecord) -> PartChanged {
    let outline = |record: &ServiceRecord| (record.declared(), record.wanted, record.intent);
    let last_run = |record: &ServiceRecord| record.job.as_ref().map(|job| job.last_run);
    let action = match before.service(&after.name) {
        None => PartAction::Created,
        Some(_) if after.intent == Intent::Remove => PartAction::Removed,
        Some(existing) if outline(existing) != outline(after) => PartAction::Updated,
        Some(existing) if last_run(existing) != last_run(after) => PartAction::Rerun,
        Some(existing) if existing.job != after.job => PartAction::Retried,
        Some(_) => PartAction::Unchanged,
    };
    let runs_once = after.job_spec().is_some_and(|job| job.schedule.is_none());
    PartChanged {
        name: local_name(&after.name).to_owned(),
        kind: kind(after.job.is_some()),
        action,
        version: after.declared(),
        revision: after.revision,
        run: last_run(after).filter(|_| runs_once),
    }
}

/// Set the commit's revision on the parts that the entry changed.
pub(super) fn set_revision(document: &mut ApplicationChanged, revision: u64) {
    let changed = document.parts.iter_mut().filter(|part| part.action != PartAction::Unchanged);
    changed.for_each(|part| part.revision = revision);
}

/// Return a note on the consequences of changing an application's member directly, without a
/// release.
pub(super) fn direct_change_note(
    state: &State,
    after: &ServiceRecord,
    verb: &ServiceVerb,
) -> Option<String> {
    let existing = state.service(&after.name).filter(|_| verb.application().is_none())?;
    let app = state.application_of(existing)?;
    let name = local_name(&existing.name);
    let release = app.in_force()?;
    let part = release.part(name)?;
    let is_same = existing.declared() == after.declared() || part.is_declared_by(after);
    if is_same && after.intent != Intent::Remove {
        return None;
    }
    let number = release.number;
    let app = local_name(&app.name);
    Some(if release.ended_ms.is_none() && part.decides() {
        format!("release {number} of application {app} is rolling out, and fails with this")
    } else {
        format!("{name} belongs to application {app}, whose next release or rollback undoes this")
    })
}
