//! The list of projects, and the work of an owner, as JSON.

use zlayer_core::access::scope::Scope;
use zlayer_core::job::JobRecord;
use zlayer_core::project::{Member, ProjectRecord, local_name};
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;
use zlayer_requests::answers::projects::{Access, OwnedItem, OwnedWork, ProjectView, ProjectViews};

use super::state::Admin;
use super::views::bytes;

const OUTDATED_MAX: usize = 100;

/// Maximum number of an owner's services and jobs that are listed. The rest are only counted.
const OWNED_MAX: usize = 100;

/// All projects, or the one with this name.
pub fn projects(admin: &Admin, name: Option<&str>) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let wanted =
            state.projects().filter(|project| name.is_none_or(|name| name == project.name));
        bytes(&ProjectViews { items: wanted.map(|project| view(state, project)).collect() })
    })
}

fn view<'a>(state: &'a State, settings: &'a ProjectRecord) -> ProjectView<'a> {
    let name = settings.name.as_str();
    let work = || state.services_in(name, "");
    let is_outdated = |service: &ServiceRecord| {
        !is_finished_job(service) && state.outdated(service, service.rollout.target()).is_some()
    };
    let outdated =
        work().filter(|service| is_outdated(service)).map(|service| local_name(&service.name));
    let tokens = state.api_tokens().filter(|token| token.project.as_deref() == Some(name));
    ProjectView {
        settings,
        uid: state.project_uid(name),
        is_uid_in_use: state.has_project_uids(),
        revision: state.project_revision(name),
        services: work().filter(|service| service.job.is_none()).count(),
        jobs: work().filter(|service| service.job.is_some()).count(),
        tokens: tokens.map(|token| token.name.as_str()).collect(),
        outdated: outdated.take(OUTDATED_MAX).collect(),
    }
}

/// The services and jobs that an owner has running, queued or scheduled.
pub fn owned_work(admin: &Admin, scope: &Scope, owner: &str) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let within = state.services_after("").filter(|service| scope.contains(&service.name));
        let mut all = within.filter_map(|service| owned(scope, service, owner));
        let items: Vec<_> = all.by_ref().take(OWNED_MAX).collect();
        bytes(&OwnedWork { total: items.len() + all.count(), items })
    })
}

fn owned<'a>(scope: &Scope, service: &'a ServiceRecord, owner: &str) -> Option<OwnedItem<'a>> {
    let is_author =
        |version| service.versions.get(&version).is_some_and(|record| record.by == owner);
    let is_declared = service.intent != Intent::Remove
        && (is_author(service.rollout.target()) || is_author(service.declared()));
    let job = service.job.as_ref();
    let unfinished = job.into_iter().flat_map(JobRecord::unfinished);
    let runs: Vec<u64> =
        unfinished.filter(|(_, run)| service.owner_of(run) == owner).map(|(run, _)| run).collect();
    let next_run_ms = job.and_then(|job| job.next_run_ms).filter(|_| is_declared);
    let user = service.spec(service.rollout.target()).ok().filter(|spec| spec.owner == owner);
    let user = user.and_then(|spec| spec.user.as_deref());
    let is_active = (is_declared && job.is_none()) || next_run_ms.is_some() || !runs.is_empty();
    let name = scope.name(&service.name);
    is_active.then_some(OwnedItem { name, is_job: job.is_some(), next_run_ms, runs, user })
}

/// Check whether a project member who is no admin may enter the replica with this fence or, without
/// a fence, use the service's volumes.
pub fn access(admin: &Admin, name: &str, fence: Option<u64>, member: Member<'_>) -> Vec<u8> {
    let service = admin.common.state.with_state(|state| state.service(name).cloned());
    let checked = service.as_deref().map_or(Ok(None), |service| match fence {
        Some(fence) => member.check_entry(service, fence),
        None => member.check_volumes(service, "use its volumes").map(|()| None),
    });
    let checked = checked.and_then(|lanes| {
        let recorded = |state: &State| {
            member.check_recorded(name, state.volumes().slots_of(name), |_| fence.is_none())
        };
        admin.common.state.with_state(recorded).map(|()| lanes)
    });
    let (refusal, lanes) =
        checked.map_or_else(|reason| (Some(reason), None), |lanes| (None, lanes));
    bytes(&Access { exists: service.is_some(), refusal, lanes })
}

/// Whether the service is a job that has no unfinished or scheduled run.
fn is_finished_job(service: &ServiceRecord) -> bool {
    let job = service.job.as_ref();
    job.is_some_and(|job| job.next_run_ms.is_none() && job.unfinished().next().is_none())
}
