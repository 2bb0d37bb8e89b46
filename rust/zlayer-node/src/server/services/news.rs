//! Requests that wait for changes in the feed of services.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};
use zlayer_core::command::Outcome;
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::service::ServiceRecord;
use zlayer_raft::{LeaderId, ProposeError};

use super::feed_reader::{FeedReader, Shown, selected};
use super::scheduler::leader_or_error;
use super::state::Services;
use super::table::TablePage;
use crate::requests::{
    AdminError, AdminResponse, SelectedNewsQuery, ServiceSelection, ServiceWatchQuery,
    TablePosition,
};

/// Longest wait for changes of services before an answer without any. Chosen: below the time limit of requests to the leader.
const NEWS_LIMIT: Duration = Duration::from_secs(10);

/// Longest time for which a new watch waits for the leader's newest state. Then it begins with what its server has. Chosen: several
/// looks of a busy leader.
pub(crate) const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);

/// Changes of services in one answer. Derived: with the longest names and texts below the largest message between servers.
const NEWS_MAX: usize = 5_000;

/// Feature level of the first release whose leader can be asked for some services, or for the replicas of a node.
const SELECTION_LEVEL: FeatureLevel = 7;

/// Whether the leader knows those requests. Neither is in the log, so they do not wait for the active level.
pub(crate) fn leader_selects(services: &Services) -> bool {
    !services.sessions.mode.is_leader_below(&services.common, SELECTION_LEVEL)
}

/// Wait for changes of all services since a position, on the leader. Followers of earlier releases ask this.
pub(crate) async fn service_news(
    services: &Services,
    after: TablePosition,
) -> Result<AdminResponse, AdminError> {
    let selection = ServiceSelection::within(None);
    selected_news(services, SelectedNewsQuery { after: Some(after), selection }).await
}

/// Have some services in the table, and wait for its changes since a position, on the leader.
pub(crate) async fn selected_news(
    services: &Services,
    SelectedNewsQuery { after, selection }: SelectedNewsQuery,
) -> Result<AdminResponse, AdminError> {
    let Some(after) = after else {
        let leader = leader_or_error(services)?;
        services.feed.select(&selection);
        return Ok(match timeout(CATCH_UP_LIMIT, services.feed.refreshed(leader)).await {
            Ok(Some(end)) => AdminResponse::document(&end),
            Ok(None) | Err(_) => Outcome::Done.into(),
        });
    };
    let reader = FeedReader::new(selection, Shown::Everything, after);
    let page = wait(services, reader, NEWS_MAX, || leader_or_error(services).map(Some)).await?;
    Ok(AdminResponse::document(&page))
}

/// Wait for a reader's next changes, on any server.
pub(crate) async fn service_watch(
    services: &Services,
    reader: FeedReader,
) -> Result<AdminResponse, AdminError> {
    Ok(AdminResponse::document(&next_page(services, reader, NEWS_MAX).await?))
}

/// Make the reader for a watch.
pub(crate) fn reader_of(
    services: &Services,
    ServiceWatchQuery { after, names, project, port, names_only }: ServiceWatchQuery,
) -> FeedReader {
    let (mut selection, shown) = if names_only {
        (ServiceSelection::default(), Shown::Names)
    } else if names.is_empty() {
        (ServiceSelection::within(project), Shown::Selected)
    } else {
        (ServiceSelection::named(names), Shown::Selected)
    };
    if let Some(port) = port {
        selection = services.common.state.with_state(|state| {
            let found = selected(state, &selection).filter(|service| has_port(service, &port));
            ServiceSelection::named(found.map(|service| service.name.as_str()))
        });
    }
    FeedReader::new(selection, shown, after)
}

/// Whether any kept version has a port of this name.
fn has_port(service: &ServiceRecord, name: &str) -> bool {
    let mut ports = service.versions.values().flat_map(|version| version.spec.declared_ports());
    ports.any(|port| port.name == name)
}

/// Wait for a reader's next page of this server's table; one without changes comes after [`NEWS_LIMIT`].
pub(super) async fn next_page(
    services: &Services,
    reader: FeedReader,
    limit: usize,
) -> Result<TablePage, AdminError> {
    wait(services, reader, limit, || Ok(None)).await
}

async fn wait(
    services: &Services,
    mut reader: FeedReader,
    limit: usize,
    leader: impl Fn() -> Result<Option<LeaderId>, AdminError>,
) -> Result<TablePage, AdminError> {
    let mut changes = services.feed.subscribe_request();
    let end = Instant::now() + NEWS_LIMIT;
    loop {
        changes.borrow_and_update();
        let is_over = Instant::now() >= end;
        match services.feed.read_as(leader()?, &mut reader, &services.common.state, limit) {
            Some(page) if is_over || page.reset || !page.changes.is_empty() => return Ok(page),
            // Workers have yet to tell the leader what they run.
            None if is_over => return Err(ProposeError::NoLeader.into()),
            _ => {}
        }
        // The sender lives as long as the server.
        let _ = timeout_at(end, changes.changed()).await;
    }
}
