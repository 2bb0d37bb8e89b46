//! The rules of a project, applied to a request before the leader decides on it.

use std::collections::BTreeSet;

use zlayer_core::command::Refusal;
use zlayer_core::job::JobVerb;
use zlayer_core::project::{DEFAULT, project_of};
use zlayer_core::service::{ServiceRecord, ServiceVerb, shared_key};
use zlayer_core::state::{State, service_refusal};

use super::decision::ServiceRequest;
use super::owners;

/// Return the request with its project's settings in the spec that it applies, if any.
pub(super) fn admitted(state: &State, request: &ServiceRequest) -> Result<ServiceRequest, Refusal> {
    let author = request.member();
    let mut request = request.clone();
    let project = state.existing_project(project_of(&request.name))?;
    if let ServiceVerb::Apply { spec, .. } = &mut request.verb {
        spec.owner.clear();
        if project.name != DEFAULT {
            project.admit(spec, author).map_err(|error| service_refusal(&request.name, error))?;
        }
    }
    Ok(request)
}

/// Check a request against its project's rules. `after` is the service with the request applied.
pub(super) fn check(
    state: &State,
    request: &ServiceRequest,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let project = state.existing_project(project_of(&request.name))?;
    if project.name == DEFAULT {
        return Ok(());
    }
    let before = state.service(&request.name).map(AsRef::as_ref);
    // A dry run has uploaded nothing.
    if matches!(request.verb, ServiceVerb::Apply { .. }) && !request.dry_run {
        check_artifacts(state, &project.name, before, after)?;
    }
    let check_recorded =
        || check_recorded_volumes(state, request, before, after).map_err(owner_refusal);
    let Some(before) = before else { return check_recorded() };
    check_version(state, request, before, after)?;
    // Protect the volumes of other members: the account of the next version would become the owner
    // of all their data.
    if matches!(request.verb, ServiceVerb::Apply { .. } | ServiceVerb::Remove) && !request.is_admin
    {
        let action = "replace or remove it, because it has volumes";
        request.member().check_volumes(before, action).map_err(owner_refusal)?;
    }
    check_recorded()?;
    if request.force { Ok(()) } else { owners::check(state, &request.actor, before, after) }
}

/// Refuse to start a version on a volume that belongs to another member's account: the version's
/// account would become the owner of all its data.
fn check_recorded_volumes(
    state: &State,
    request: &ServiceRequest,
    before: Option<&ServiceRecord>,
    after: &ServiceRecord,
) -> Result<(), String> {
    let applied = matches!(request.verb, ServiceVerb::Apply { .. }).then(|| after.declared());
    let version = applied.or_else(|| started_version(&request.verb, before?, after));
    let spec = version.and_then(|version| after.spec(version).ok());
    let Some(spec) = spec.filter(|_| !request.is_admin) else { return Ok(()) };
    let member = request.member();
    let volumes = state.volumes();
    let is_named = |name: &str| spec.named_volumes().any(|volume| volume == name);
    member.check_recorded(&after.name, volumes.slots_of(&after.name), is_named)?;
    let mut keys = spec.shared_volumes().map(|name| shared_key(&after.name, name));
    keys.try_for_each(|key| member.check_recorded(&key, volumes.slots_of(&key), |_| true))
}

/// Reject artifacts that the project has not uploaded: knowing a hash must not be enough to get
/// one.
fn check_artifacts(
    state: &State,
    project: &str,
    before: Option<&ServiceRecord>,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let known: BTreeSet<_> = before.into_iter().flat_map(ServiceRecord::stored_artifacts).collect();
    let mut new = after.stored_artifacts().filter(|artifact| !known.contains(artifact));
    new.find(|(sha256, _)| !state.has_artifact(project, sha256)).map_or(Ok(()), |(sha256, _)| {
        let reason = format!("project {project} has not uploaded {sha256}: name a local path");
        Err(Refusal::Invalid { field: "artifact".into(), why: reason })
    })
}

/// Refuse to start more of a version that runs as another member's account, or that is outdated.
fn check_version(
    state: &State,
    request: &ServiceRequest,
    before: &ServiceRecord,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let Some(version) = started_version(&request.verb, before, after) else { return Ok(()) };
    let spec = after.spec(version).map_err(|error| service_refusal(&after.name, error))?;
    if !request.is_admin {
        let action = "start it; apply its file to run it as yourself";
        request.member().check_use(&after.name, spec, action).map_err(owner_refusal)?;
    }
    // Resuming only continues a rollout that was admitted when it started.
    let outdated = state.outdated(after, version).filter(|_| request.verb != ServiceVerb::Resume);
    outdated.map_or(Ok(()), |reason| {
        Err(Refusal::Invalid {
            field: "project".into(),
            why: format!("{reason}: apply its file again"),
        })
    })
}

/// Return the stored version that a request would start replicas or tasks of; `None` if the request
/// starts none.
fn started_version(
    verb: &ServiceVerb,
    before: &ServiceRecord,
    after: &ServiceRecord,
) -> Option<u64> {
    let target = after.rollout.target();
    match verb {
        ServiceVerb::Restart
        | ServiceVerb::Start
        | ServiceVerb::Resume
        | ServiceVerb::RollBack { .. }
        | ServiceVerb::Job(JobVerb::Trigger) => Some(target),
        ServiceVerb::Scale { .. } | ServiceVerb::ScaleBy { .. } if after.wanted > before.wanted => {
            Some(target)
        }
        ServiceVerb::Job(JobVerb::Retry { run }) => {
            let run = after.job.as_ref().and_then(|job| job.runs.get(&run.unwrap_or(job.last_run)));
            Some(run.map_or(target, |run| run.version))
        }
        _ => None,
    }
}

fn owner_refusal(reason: String) -> Refusal {
    Refusal::Invalid { field: "owner".into(), why: reason }
}
