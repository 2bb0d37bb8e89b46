//! Lets a new watch of services catch up with the leader.
//!
//! A server's feed lags a moment behind the leader. A new watch first waits for the feed, so a
//! script that has seen a replica become ready also finds it among the endpoints. If the feed does
//! not catch up in time, the watch starts with the last known state, and its page is marked as
//! stale.

use tokio::time::timeout;
use zlayer_requests::{
    AdminError, AdminRequest, AdminResponse, SelectedNewsQuery, ServiceWatchQuery, TablePosition,
};
use zlayer_server_admin::services::feed_polls::{self, CATCH_UP_LIMIT};
use zlayer_server_admin::services::state::Services;

/// Wait for the feed if the watch is new or asks to catch up, and set `query.is_behind`.
pub(super) async fn catch_up<Response: Future<Output = Result<AdminResponse, AdminError>>>(
    services: &Services,
    query: &mut ServiceWatchQuery,
    ask_leader: impl Fn(AdminRequest) -> Response,
) -> Result<(), AdminError> {
    let is_new = query.after == TablePosition::default();
    if is_new {
        // A server that is cut off fails here: its copy may be of any age.
        ask_leader(AdminRequest::Barrier {}).await?;
    }
    if !(is_new || query.catch_up) {
        return Ok(());
    }
    let selection = feed_polls::selection(services, query);
    let caught_up = async {
        let request = AdminRequest::SelectedNews(SelectedNewsQuery { after: None, selection });
        let Ok(AdminResponse::Document(end)) = ask_leader(request).await else { return None };
        services.feed.reach(serde_json::from_value(end).ok()?).await;
        Some(())
    };
    query.is_behind = !matches!(timeout(CATCH_UP_LIMIT, caught_up).await, Ok(Some(())));
    Ok(())
}
