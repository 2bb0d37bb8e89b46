//! Handles reads of jobs, on the leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use zlayer_core::command::Refusal;
use zlayer_core::names::qualified::local_name;
use zlayer_core::service::ServiceRecord;
use zlayer_requests::answers::jobs::{JobView, JobsPage};
use zlayer_requests::{Handled, JobQuery, JobsQuery, Reply};

use super::leader_read::read;
use super::scheduler::leader_or_error;
use super::state::Services;

/// Maximum wait for a change of a job. It is below the time limit of requests to the leader.
pub const WAIT_MAX: Duration = Duration::from_secs(10);

/// Interval between checks whether this server still leads, while no decisions are made.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Return a page of jobs.
pub(crate) async fn jobs(services: &Arc<Services>, query: JobsQuery) -> Handled<JobsPage> {
    read(services, move |services, leader, now| {
        Reply::new(&services.planner.jobs(&services.common.state, leader, now, &query))
    })
    .await
}

/// Return one job, once it has changed or the wait has timed out.
pub(crate) async fn job(services: &Arc<Services>, query: JobQuery) -> Handled<JobView> {
    let find = || services.common.state.with_state(|state| state.service(&query.name).cloned());
    let end = Instant::now() + Duration::from_millis(query.wait_ms).min(WAIT_MAX);
    let mut decisions = services.decisions.subscribe();
    while Instant::now() < end && find().is_some_and(|job| job.revision == query.after_revision) {
        leader_or_error(services)?;
        // The sender lives as long as the server.
        let _ = timeout_at(end.min(Instant::now() + CHECK_INTERVAL), decisions.changed()).await;
    }
    read(services, move |services, leader, now| {
        let state = &services.common.state;
        let service = state.with_state(|state| state.service(&query.name).cloned());
        let view = check(service, &query).and_then(|job| {
            let view = services.planner.job(state, leader, now, &job, &query);
            view.ok_or_else(|| Refusal::JobNotFound { name: query.name.clone() })
        });
        view.map_or_else(Reply::refused, |view| Reply::new(&view))
    })
    .await
}

/// Return the job if it exists and has the requested run and task.
fn check(
    service: Option<Arc<ServiceRecord>>,
    JobQuery { name, run, task, .. }: &JobQuery,
) -> Result<Arc<ServiceRecord>, Refusal> {
    let not_found = || Refusal::JobNotFound { name: name.clone() };
    let service = service.ok_or_else(not_found)?;
    let job = service.job.as_ref().ok_or_else(not_found)?;
    let name = local_name(name);
    let number = run.unwrap_or(job.last_run);
    let invalid = |field: &str, reason| Err(Refusal::Invalid { field: field.into(), why: reason });
    match (job.runs.get(&number), task) {
        (None, _) if run.is_some() || task.is_some() => {
            invalid("run", job.describe_missing(name, number))
        }
        (Some(run), Some(index)) if *index >= run.count => {
            invalid("task", format!("run {number} of {name} has tasks 0 to {}", run.count - 1))
        }
        _ => Ok(service),
    }
}
