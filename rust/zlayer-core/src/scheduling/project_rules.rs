//! The rules of a project, applied to a request before the leader decides on it.

use std::collections::BTreeSet;

use super::decision::ServiceRequest;
use super::owners;
use crate::command::Refusal;
use crate::job::JobVerb;
use crate::project::{DEFAULT, ProjectRecord, local_name, project_of};
use crate::service::{ServiceRecord, ServiceVerb};
use crate::state::{State, service_refusal};

/// Return the request with its project's settings in the spec that it applies, if any.
pub(super) fn admitted(state: &State, request: &ServiceRequest) -> Result<ServiceRequest, Refusal> {
    let mut request = request.clone();
    let project = state.existing_project(project_of(&request.name))?;
    if let ServiceVerb::Apply { spec, .. } = &mut request.verb
        && project.name != DEFAULT
    {
        project.admit(spec).map_err(|error| service_refusal(&request.name, error))?;
    }
    Ok(request)
}

/// Check a service as it is once a request is carried out.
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
    let Some(before) = before else { return Ok(()) };
    check_version(project, &request.verb, before, after)?;
    if request.force { Ok(()) } else { owners::check(state, &request.actor, before, after) }
}

/// Knowing a hash is not enough to get the artifact.
fn check_artifacts(
    state: &State,
    project: &str,
    before: Option<&ServiceRecord>,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let known: BTreeSet<_> = before.into_iter().flat_map(ServiceRecord::stored).collect();
    let mut new = after.stored().filter(|one| !known.contains(one));
    new.find(|(sha256, _)| !state.has_artifact(project, sha256)).map_or(Ok(()), |(sha256, _)| {
        let why = format!("project {project} has not uploaded {sha256}: name a local path");
        Err(Refusal::Invalid { field: "artifact".into(), why })
    })
}

/// Refuse to start more of a version that the project's settings have left behind.
fn check_version(
    project: &ProjectRecord,
    verb: &ServiceVerb,
    before: &ServiceRecord,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let target = after.rollout.target();
    let version = match verb {
        ServiceVerb::Restart
        | ServiceVerb::Start
        | ServiceVerb::RollBack { .. }
        | ServiceVerb::Job(JobVerb::Trigger) => target,
        ServiceVerb::Scale { .. } | ServiceVerb::ScaleBy { .. } if after.wanted > before.wanted => {
            target
        }
        ServiceVerb::Job(JobVerb::Retry { run }) => {
            let run = after.job.as_ref().and_then(|job| job.runs.get(&run.unwrap_or(job.last_run)));
            run.map_or(target, |run| run.version)
        }
        _ => return Ok(()),
    };
    if after.spec(version).is_ok_and(|spec| project.has_admitted(spec)) {
        return Ok(());
    }
    let why = format!(
        "the settings of {} have changed since this version of {} was applied: apply its file again",
        project.name,
        local_name(&after.name)
    );
    Err(Refusal::Invalid { field: "project".into(), why })
}
