//! Streams changes of services to a worker or client, from this server's feed.

use std::sync::Arc;

use tonic::Status;
use zlayer_core::access::grant::Grant;
use zlayer_core::access::scope::Scope;
use zlayer_core::project::local_name;
use zlayer_requests::{ServiceSelection, TablePosition};
use zlayer_server_admin::services::feed_reader::{FeedReader, Shown};
use zlayer_server_admin::services::state::Services;
use zlayer_server_admin::services::table::{Item, ItemChange, TablePage};
use zlayer_wire::v1::{self, service_item::Now};

use super::caller::Caller;
use super::watching::Cursor;

/// Maximum number of names in one request.
pub(super) const NAMES_MAX: usize = 100;

/// Maximum changes in one response. With the longest names, texts and port lists, it stays below
/// the message size limit.
const CHANGES_MAX: usize = 150;

/// Position of a watch.
pub(super) struct ServiceCursor {
    services: Arc<Services>,
    reader: FeedReader,
}

impl ServiceCursor {
    /// Begin a watch of a project's services with these names; of all its services if there are no
    /// names.
    pub(super) fn new(services: Arc<Services>, project: String, names: &[String]) -> Self {
        let selection = if names.is_empty() {
            ServiceSelection::within(Some(project))
        } else {
            let scope = Scope::Project(project);
            ServiceSelection::named(names.iter().map(|name| scope.qualify(name)))
        };
        Self {
            services,
            reader: FeedReader::new(selection, Shown::Selected, TablePosition::default()),
        }
    }
}

impl Cursor for ServiceCursor {
    type Response = v1::WatchServicesResponse;

    fn next(&mut self, caller: &Caller) -> Result<Option<Self::Response>, Status> {
        caller.check_now(Grant::ReadServices)?;
        // A replica's watch ends with its assignment.
        caller.project()?;
        let Services { feed, common, .. } = &*self.services;
        let Some(page) = feed.read(&mut self.reader, &common.state, CHANGES_MAX) else {
            return Ok(None);
        };
        let TablePage { changes, reset, more, .. } = page;
        let has_news = reset || !changes.is_empty();
        let changes = changes.into_iter().map(message).collect();
        Ok(has_news.then_some(v1::WatchServicesResponse { changes, reset, more }))
    }
}

fn message(change: ItemChange) -> v1::ServiceItem {
    let now = change.item.map(Arc::unwrap_or_clone).map(|item| match item {
        Item::Service(service) => Now::Summary(v1::ServiceSummary {
            version: service.version,
            wanted: service.wanted,
            ready: service.ready,
            phase: service.phase,
        }),
        Item::Replica(replica) => Now::Replica(v1::ReplicaSummary {
            slot: replica.slot,
            version: replica.version,
            node_id: replica.node_id,
            node_name: replica.node_name,
            state: replica.state,
            restarts: replica.restarts,
            detail: replica.detail,
            ports: replica.ports.into_iter().map(|(name, port)| (name, port.into())).collect(),
            address: replica.address,
            is_endpoint: replica.is_endpoint,
        }),
    });
    v1::ServiceItem { service: local_name(&change.service).to_owned(), fence: change.fence, now }
}
