//! Answers a watch of services from this server's feed.
//!
//! The feed follows the leader by a moment. A new watch first waits for it to catch up, so a script that has seen a replica become
//! ready also finds it among the endpoints.

use tokio::time::timeout;

use crate::requests::{
    AdminError, AdminRequest, AdminResponse, SelectedNewsQuery, ServiceWatchQuery, TablePosition,
};
use crate::server::services::news::{self, CATCH_UP_LIMIT};
use crate::server::services::state::Services;

/// Wait for changes of some services since a position.
pub(super) async fn answer<Answer: Future<Output = Result<AdminResponse, AdminError>>>(
    services: &Services,
    query: ServiceWatchQuery,
    ask_leader: impl Fn(AdminRequest) -> Answer,
) -> Result<AdminResponse, AdminError> {
    let is_new = query.after == TablePosition::default();
    if is_new {
        // The copy of a server that is cut off may be of any age.
        ask_leader(AdminRequest::Barrier {}).await?;
    }
    let reader = news::reader_of(services, query);
    if is_new && news::leader_selects(services) {
        let query = SelectedNewsQuery { after: None, selection: reader.selection.clone() };
        let caught_up = async {
            if let Ok(AdminResponse::Document(end)) =
                ask_leader(AdminRequest::SelectedNews(query)).await
                && let Ok(end) = serde_json::from_value(end)
            {
                services.feed.reach(end).await;
            }
        };
        // The last known endpoints are of more use than an error.
        let _ = timeout(CATCH_UP_LIMIT, caught_up).await;
    }
    news::service_watch(services, reader).await
}
