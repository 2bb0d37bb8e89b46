//! Notes on effects of a change that the user may not expect.

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::rollout::Phase;
use zlayer_core::service::{Intent, ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::Decision;

use super::rollback_remarks;

/// Return the notes on a change that has not been applied to `state` yet.
pub(super) fn on_change(state: &State, decision: &Decision, verb: &ServiceVerb) -> Vec<String> {
    let after = &decision.service;
    let warnings = volume_warnings(state, after, verb);
    let Some(before) = state.service(&after.name) else { return warnings };
    let remarks = match verb {
        _ if after.intent == Intent::Remove => [dependents(state, after), kept_volumes(after)],
        ServiceVerb::Apply { .. } => [moved_tag_note(before, after), replacements(decision)],
        ServiceVerb::RollBack { to } => {
            [Some(rollback_remarks::describe(before, *to)), replacements(decision)]
        }
        ServiceVerb::Restart => [None, replacements(decision)],
        _ => [None, None],
    };
    let mut remarks: Vec<String> = remarks.into_iter().flatten().chain(warnings).collect();
    // A release adds these notes once, for all of its services.
    if verb.application().is_none() {
        let exposures = state.exposed_paths(&[(&*after.name, after.declared_route())].into());
        remarks.extend(exposures.iter().map(|exposure| format!("warning: {exposure}")));
        let is_lowered = matches!(verb, ServiceVerb::Apply { .. }) && after.wanted < before.wanted;
        remarks.extend(is_lowered.then(|| scale_override_note(before, after)));
    }
    remarks
}

/// Warn of the volumes that a new declaration leaves unused. A release has these warnings for all
/// of its services together.
fn volume_warnings(state: &State, after: &ServiceRecord, verb: &ServiceVerb) -> Vec<String> {
    let declares = matches!(verb, ServiceVerb::Apply { .. } | ServiceVerb::RollBack { .. });
    if !declares || verb.application().is_some() {
        return Vec::new();
    }
    let warnings = state.volume_warnings(after);
    warnings.into_iter().map(|warning| format!("warning: {}", warning.text)).collect()
}

/// Return a note that the declaration overrides the current replica count.
pub(super) fn scale_override_note(before: &ServiceRecord, after: &ServiceRecord) -> String {
    format!(
        "`replicas` scales it from {} to {}; without that key, a service keeps its number",
        before.wanted, after.wanted
    )
}

/// Warn about removing a service or job that others need.
fn dependents(state: &State, service: &ServiceRecord) -> Option<String> {
    let mut all = state.dependents(service);
    let names: Vec<&str> = all.by_ref().take(10).collect();
    let more = if all.next().is_some() { " and others" } else { "" };
    (!names.is_empty()).then(|| {
        format!(
            "still needed by {}{more}: apply it again, or take it out of their `needs`",
            names.join(", ")
        )
    })
}

fn kept_volumes(service: &ServiceRecord) -> Option<String> {
    let spec = service.spec(service.rollout.target()).ok()?;
    let has_any = spec.has_named_volumes() || spec.has_shared_volumes();
    let list = Advice::new(AdviceVerb::VolumeLs, &service.name);
    has_any.then(|| format!("its volumes stay: {list} lists them"))
}

/// Explain a new version that comes from a moved image tag, and not from a change of the file.
fn moved_tag_note(before: &ServiceRecord, after: &ServiceRecord) -> Option<String> {
    let old = before.spec(before.declared()).ok()?.image.as_ref()?;
    let new = after.spec(after.declared()).ok()?.image.as_ref()?;
    let (arch, digest) =
        new.digests.iter().find(|(arch, digest)| old.digests.get(*arch) != Some(digest))?;
    let was = old.digests.get(arch).filter(|_| old.reference == new.reference)?;
    let effect = if after.job.is_some() { "makes a new version" } else { "restarts the service" };
    Some(format!(
        "the tag {} has moved from {was} to {digest}, which {effect}; with `pull: once`, that happens only with `--pull` or `--build`",
        new.reference
    ))
}

/// Announce that replicas will be replaced, if the first step starts and stops none because their
/// nodes first prepare the version.
fn replacements(Decision { service, change, .. }: &Decision) -> Option<String> {
    let target = service.rollout.target();
    let count = service
        .replicas()
        .filter(|(_, replica)| replica.version != target && !replica.stopping)
        .count();
    let is_rolling = matches!(service.rollout.phase, Phase::Rolling | Phase::RollingBack);
    let is_quiet = change.starts().next().is_none() && change.stop.is_empty();
    (count > 0 && is_rolling && is_quiet && service.intent == Intent::Run)
        .then(|| format!("{count} to be replaced with version {target}"))
}
