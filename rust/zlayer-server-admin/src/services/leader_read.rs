//! Reads on the leader, after a quorum has confirmed its leadership.
//!
//! Each read is boxed, so that all of them share one copy of the code that runs it on the planner's
//! thread.

use std::sync::Arc;

use zlayer_core::command::Outcome;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;
use zlayer_raft::{LeaderId, ProposeError, StateView};
use zlayer_requests::{AdminError, AdminResponse, Handled, Reply};
use zlayer_scheduler::scheduling::Planner;

use super::scheduler::{leader_or_error, plan};
use super::state::Services;

/// A read that returns `None` while the planner can't respond yet.
type BoxedRead = Box<dyn FnOnce(&Services, LeaderId, MonoMs) -> Option<AdminResponse> + Send>;

/// Run a read on a blocking thread.
pub(crate) async fn read<T>(
    services: &Arc<Services>,
    read: impl FnOnce(&Services, LeaderId, MonoMs) -> Reply<T> + Send + 'static,
) -> Handled<T> {
    let boxed: BoxedRead =
        Box::new(|services, leader, now| Some(read(services, leader, now).untyped()));
    run(services, None, boxed).await.map(Reply::retyped)
}

/// Run a read with the planner, after bringing the planner up to date. `read` returns `None` while
/// the planner can't respond yet. The request is refused if `project` does not exist.
pub(crate) async fn read_planner<T>(
    services: &Arc<Services>,
    project: Option<String>,
    read: impl FnOnce(&mut Planner, &StateView, MonoMs) -> Option<Reply<T>> + Send + 'static,
) -> Handled<T> {
    let boxed: BoxedRead = Box::new(|services, leader, now| {
        let state = &services.common.state;
        let reply = services.planner.with(state, leader, now, |planner| read(planner, state, now));
        // Bringing the planner up to date may have made jobs due.
        services.planner_wake.notify_one();
        reply.map(Reply::untyped)
    });
    run(services, project, boxed).await.map(Reply::retyped)
}

async fn run(
    services: &Arc<Services>,
    project: Option<String>,
    read: BoxedRead,
) -> Result<AdminResponse, AdminError> {
    services.common.log.confirm_leader().await?;
    let leader = leader_or_error(services)?;
    let missing_project = |state: &State| state.existing_project(project.as_deref()?).err();
    if let Some(refusal) = services.common.state.with_state(missing_project) {
        return Ok(Outcome::Refused { refusal }.into());
    }
    let response =
        plan(services, move |services| read(services, leader, services.common.clock.now())).await;
    Ok(response.map_err(|error| ProposeError::stopped(&error))?.ok_or(ProposeError::NoLeader)?)
}
