//! Handles reads of services, on the leader.

use std::sync::Arc;

use zlayer_core::command::Refusal;
use zlayer_requests::answers::services::{ServiceView, ServicesPage};
use zlayer_requests::{Handled, Reply, ServiceQuery, ServicesQuery};

use super::leader_read::read;
use super::scheduler::leader_or_error;
use super::state::Services;

/// Return a page of services.
pub(crate) async fn services(
    services: &Arc<Services>,
    query: ServicesQuery,
) -> Handled<ServicesPage> {
    read(services, move |services, leader, now| {
        Reply::new(&services.planner.services(&services.common.state, leader, now, &query))
    })
    .await
}

/// Return one service with its replicas.
pub(crate) async fn service(services: &Services, query: &ServiceQuery) -> Handled<ServiceView> {
    services.common.log.confirm_leader().await?;
    let leader = leader_or_error(services)?;
    let now = services.common.clock.now();
    let Some(mut view) = services.planner.service(&services.common.state, leader, now, query)
    else {
        return Ok(Reply::refused(Refusal::ServiceNotFound { name: query.name.clone() }));
    };
    view.superseded =
        services.common.state.with_state(|state| state.superseded(&query.name).cloned());
    view.details.changes_waiting = services.changes.waiting(&query.name);
    Ok(Reply::new(&view))
}
