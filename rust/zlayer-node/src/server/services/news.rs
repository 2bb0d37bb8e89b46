//! Requests that wait for changes in the feed of services.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use zlayer_raft::ProposeError;

use super::scheduler::leader_or_error;
use super::state::Services;
use super::table::TablePage;
use crate::requests::{AdminError, AdminResponse, ServiceWatchQuery, TablePosition};

/// Longest wait for changes of services before an answer without any. Chosen: below the time limit of requests to the leader.
const NEWS_LIMIT: Duration = Duration::from_secs(10);

/// Changes of services in one answer. Derived: with the longest names and texts below the largest message between servers.
const NEWS_MAX: usize = 5_000;

/// Wait for changes of services since a position, on the leader.
pub(crate) async fn service_news(
    services: &Services,
    after: TablePosition,
) -> Result<AdminResponse, AdminError> {
    let feed = &services.feed;
    let mut changes = feed.subscribe_request();
    let end = Instant::now() + NEWS_LIMIT;
    loop {
        changes.borrow_and_update();
        let leader = leader_or_error(services)?;
        let is_over = Instant::now() >= end;
        match feed.news(leader, after, NEWS_MAX) {
            Some(page) if is_over || page.reset || !page.changes.is_empty() => {
                return Ok(AdminResponse::document(&page));
            }
            // Workers have yet to tell this leader what they run.
            None if is_over => return Err(ProposeError::NoLeader.into()),
            _ => {}
        }
        // The sender lives as long as the server.
        let _ = timeout_at(end, changes.changed()).await;
    }
}

/// Wait for changes of some services since a position, on any server.
pub(crate) async fn service_watch(
    services: &Services,
    ServiceWatchQuery { mut after, names }: ServiceWatchQuery,
) -> Result<AdminResponse, AdminError> {
    let mut changes = services.feed.subscribe_request();
    let end = Instant::now() + NEWS_LIMIT;
    let wanted = |service: &str| names.is_empty() || names.iter().any(|name| name == service);
    loop {
        changes.borrow_and_update();
        let is_over = Instant::now() >= end;
        let page = services.feed.read(after, wanted, NEWS_MAX);
        match page.filter(|page| !is_behind(services, &names, page)) {
            Some(page) if is_over || page.reset || !page.changes.is_empty() => {
                return Ok(AdminResponse::document(&page));
            }
            Some(page) => after = page.position,
            None if is_over => return Err(ProposeError::NoLeader.into()),
            None => {}
        }
        // The sender lives as long as the server.
        let _ = timeout_at(end, changes.changed()).await;
    }
}

/// Whether a first listing lacks a named service that the log has: its reader would be told that there is none.
fn is_behind(services: &Services, names: &[String], page: &TablePage) -> bool {
    let is_listed = |name: &str| page.changes.iter().any(|change| *change.service == *name);
    let exists = |name: &str| {
        let state = &services.common.state;
        state.with_state(|state| state.service(name).is_some_and(|one| one.job.is_none()))
    };
    page.reset && !page.more && names.iter().any(|name| !is_listed(name) && exists(name))
}
