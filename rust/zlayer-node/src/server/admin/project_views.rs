//! The list of projects, as JSON.

use zlayer_core::project::{DEFAULT, ProjectRecord, local_name};
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;

use super::state::Admin;
use super::views::bytes;
use crate::answers::projects::{ProjectView, ProjectViews};

const OUTDATED_MAX: usize = 100;

/// All projects, or the one with this name.
pub(crate) fn projects(admin: &Admin, name: Option<&str>) -> Vec<u8> {
    admin.common.state.with_state(|state| {
        let wanted = state.projects().filter(|one| name.is_none_or(|name| name == one.name));
        bytes(&ProjectViews { items: wanted.map(|one| view(state, one)).collect() })
    })
}

fn view<'a>(state: &'a State, settings: &'a ProjectRecord) -> ProjectView<'a> {
    let name = settings.name.as_str();
    let work = || state.services_in(name, "");
    let is_outdated = |one: &ServiceRecord| {
        name != DEFAULT
            && !is_over(one)
            && one.spec(one.rollout.target()).is_ok_and(|spec| !settings.has_admitted(spec))
    };
    let outdated = work().filter(|one| is_outdated(one)).map(|one| local_name(&one.name));
    let tokens = state.api_tokens().filter(|token| token.project.as_deref() == Some(name));
    ProjectView {
        settings,
        revision: state.project_revision(name),
        services: work().filter(|one| one.job.is_none()).count(),
        jobs: work().filter(|one| one.job.is_some()).count(),
        tokens: tokens.map(|token| token.name.as_str()).collect(),
        outdated: outdated.take(OUTDATED_MAX).collect(),
    }
}

/// Whether it is a job that will not run again by itself.
fn is_over(service: &ServiceRecord) -> bool {
    let job = service.job.as_ref();
    job.is_some_and(|job| job.next_run_ms.is_none() && job.unfinished().next().is_none())
}
