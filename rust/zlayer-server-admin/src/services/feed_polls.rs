//! Long polls for changes in the feed of services.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};
use zlayer_core::service::ServiceRecord;
use zlayer_raft::ProposeError;
use zlayer_requests::answers::service_watch::SelectedNews;
use zlayer_requests::{
    AdminError, Handled, Reply, SelectedNewsQuery, ServiceSelection, ServiceWatchQuery,
    TablePosition,
};

use super::feed_reader::{FeedReader, Shown, selected};
use super::scheduler::leader_or_error;
use super::state::Services;
use super::table::TablePage;

/// Maximum wait before an empty page is returned. It is below the time limit of requests to the
/// leader.
const NEWS_LIMIT: Duration = Duration::from_secs(10);

/// Maximum time that a new watch waits for the leader's newest state: several refreshes of a busy
/// leader. After that, the watch starts with stale data.
pub const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);

/// Longest wait for changes in a watch that is catching up, so that the watch soon learns that it
/// is current again.
const STALE_WAIT: Duration = Duration::from_millis(500);

/// Maximum number of changes in one response. Even with the longest names and texts, that fits into
/// a message between servers.
const NEWS_MAX: usize = 5_000;

/// Add services to the leader's table, and wait for the table's changes since a position, or for
/// its current end.
pub(crate) async fn selected_news(
    services: &Services,
    SelectedNewsQuery { after, selection }: SelectedNewsQuery,
) -> Handled<SelectedNews> {
    let news = if let Some(after) = after {
        SelectedNews::Changes(leader_page(services, selection, after).await?)
    } else {
        let leader = leader_or_error(services)?;
        services.feed.select(&selection);
        let end = timeout(CATCH_UP_LIMIT, services.feed.refreshed(leader)).await;
        SelectedNews::End(end.ok().flatten())
    };
    Ok(Reply::new(&news))
}

async fn leader_page(
    services: &Services,
    selection: ServiceSelection,
    after: TablePosition,
) -> Result<TablePage, AdminError> {
    let reader = FeedReader::new(selection, Shown::Everything, after);
    wait(services, reader, NEWS_MAX, NEWS_LIMIT, Source::Leader).await
}

/// Wait for the next changes of a watch, on any server.
pub(crate) async fn service_watch(
    services: &Services,
    query: &ServiceWatchQuery,
) -> Handled<TablePage> {
    let shown = if query.names_only { Shown::Names } else { Shown::Selected };
    let reader = FeedReader::new(selection(services, query), shown, query.after);
    let longest = if query.catch_up { STALE_WAIT } else { NEWS_LIMIT };
    let page = wait(services, reader, NEWS_MAX, longest, Source::AnyServer).await?;
    Ok(Reply::new(&TablePage { stale: query.is_behind, ..page }))
}

/// Return the services whose replicas a watch needs.
pub fn selection(services: &Services, query: &ServiceWatchQuery) -> ServiceSelection {
    let selection = if query.names_only {
        ServiceSelection::default()
    } else if query.names.is_empty() {
        ServiceSelection::within(query.project.clone())
    } else {
        ServiceSelection::named(query.names.iter().map(String::as_str))
    };
    let Some(port) = &query.port else { return selection };
    services.common.state.with_state(|state| {
        let with_port = selected(state, &selection).filter(|service| has_port(service, port));
        ServiceSelection::named(with_port.map(|service| service.name.as_str()))
    })
}

/// Whether any retained version has a port with this name.
fn has_port(service: &ServiceRecord, name: &str) -> bool {
    let mut ports = service.versions.values().flat_map(|version| version.spec.declared_ports());
    ports.any(|port| port.name == name)
}

/// Whose table a read accepts.
#[derive(Clone, Copy)]
enum Source {
    /// Only a table that this server has brought up to date as the leader.
    Leader,
    /// Also a follower's copy.
    AnyServer,
}

async fn wait(
    services: &Services,
    mut reader: FeedReader,
    limit: usize,
    longest: Duration,
    source: Source,
) -> Result<TablePage, AdminError> {
    let mut changes = services.feed.subscribe_request();
    let end = Instant::now() + longest;
    loop {
        changes.borrow_and_update();
        let has_timed_out = Instant::now() >= end;
        let leader = match source {
            Source::Leader => Some(leader_or_error(services)?),
            Source::AnyServer => None,
        };
        match services.feed.read_as(leader, &mut reader, &services.common.state, limit) {
            Some(page) if has_timed_out || page.reset || !page.changes.is_empty() => {
                return Ok(page);
            }
            // The leader is still waiting for the workers' reports.
            None if has_timed_out => return Err(ProposeError::NoLeader.into()),
            _ => {}
        }
        // The sender lives as long as the server.
        let _ = timeout_at(end, changes.changed()).await;
    }
}
