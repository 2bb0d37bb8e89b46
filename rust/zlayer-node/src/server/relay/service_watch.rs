//! Answers a watch of services from this server's feed.
//!
//! The feed follows the leader by a moment. A new watch first waits for it to catch up, so a script that has seen a replica become
//! ready also finds it among the endpoints.

use tokio::time::timeout;

use super::forward::Forwarder;
use crate::requests::{
    AdminError, AdminRequest, AdminResponse, SelectedNewsQuery, ServiceSelection,
    ServiceWatchQuery, TablePosition,
};
use crate::server::control_request::ControlRequest;
use crate::server::services::news::{self, CATCH_UP_LIMIT};
use crate::server::services::state::Services;

/// Wait for changes of some services since a position.
pub(super) async fn answer(
    forwarder: &Forwarder,
    services: &Services,
    query: ServiceWatchQuery,
) -> Result<AdminResponse, AdminError> {
    let is_new = query.after == TablePosition::default();
    if is_new {
        // The copy of a server that is cut off may be of any age.
        forwarder.route(ControlRequest::Admin(AdminRequest::Barrier {})).await?;
    }
    let reader = news::reader_of(services, query);
    if is_new && news::leader_selects(services) {
        let caught_up = catch_up(forwarder, services, reader.selection.clone());
        // The last known endpoints are of more use than an error.
        let _ = timeout(CATCH_UP_LIMIT, caught_up).await;
    }
    news::service_watch(services, reader).await
}

/// Wait until the feed has what the leader knows now.
async fn catch_up(forwarder: &Forwarder, services: &Services, selection: ServiceSelection) {
    let request = AdminRequest::SelectedNews(SelectedNewsQuery { after: None, selection });
    if let Ok(AdminResponse::Document(end)) = forwarder.route(ControlRequest::Admin(request)).await
        && let Ok(end) = serde_json::from_value(end)
    {
        services.feed.reach(end).await;
    }
}
