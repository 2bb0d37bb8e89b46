//! Converts the cluster's gRPC responses into the documents that a server's embedding program gets
//! for the same requests.

use std::sync::Arc;

use zlayer_core::record::Value as Bytes;
use zlayer_core::time::UnixMs;
use zlayer_requests::answers::client::{EventDocument, EventsNews, NodeDocument};
use zlayer_requests::answers::names::Qualified;
use zlayer_requests::answers::service_watch::{
    Item, ItemChange, ReplicaSummary, ServiceSummary, ServicesNews,
};
use zlayer_requests::{AdminResponse, ChangedValue, StoredValue, ValueAnswer};
use zlayer_wire::v1::{self, service_item::Now};

/// Convert a value.
pub(super) fn stored_value(value: v1::Value) -> StoredValue {
    let v1::Value { key, value, revision, created_revision, expires_ms, .. } = value;
    let expires_ms = (expires_ms != 0).then_some(UnixMs(expires_ms));
    StoredValue { key, value: Bytes(value), revision, created_revision, expires_ms }
}

/// Convert the values that a read has found.
pub(super) fn values(values: impl IntoIterator<Item = v1::Value>) -> AdminResponse {
    ValueAnswer::Found(values.into_iter().map(stored_value).collect()).into()
}

/// Convert a part of a watch of values. `reopened` means that the previous part's stream has ended,
/// so this part does not continue it.
pub(super) fn value_changes(response: v1::WatchValuesResponse, reopened: bool) -> AdminResponse {
    let v1::WatchValuesResponse { changes, revision, reset, more, .. } = response;
    let changes = changes.into_iter().filter_map(|change| {
        let v1::Value { key, value, revision, .. } = change.value?;
        Some(ChangedValue { key, value: (!change.deleted).then_some(Bytes(value)), revision })
    });
    ValueAnswer::Changes { changes: changes.collect(), revision, reset, more, reopened }.into()
}

/// Convert a node.
pub(super) fn node(node: v1::Node) -> NodeDocument {
    NodeDocument {
        id: node.id,
        name: node.name,
        state: node.state,
        reason: node.reason,
        since_ms: node.since_ms,
        labels: node.labels,
        incarnation: node.incarnation.to_string(),
        cordoned: node.cordoned,
        replicas: node.replicas,
        ip: Some(node.address).filter(|address| !address.is_empty()),
    }
}

/// Convert a part of a watch of events.
pub(super) fn events(response: v1::WatchEventsResponse) -> AdminResponse {
    let events = response.events.into_iter().map(|event| EventDocument {
        revision: event.revision,
        at_ms: event.at_ms,
        kind: event.kind,
        node_id: event.node_id,
        node_name: event.node_name,
        service: event.service,
        reason: event.reason,
        detail: event.detail,
        actor: event.actor,
        node: event.node.map(node),
    });
    AdminResponse::document(&EventsNews {
        items: events.collect(),
        revision: response.revision,
        lost: response.lost,
    })
}

/// Convert a part of a watch of services.
pub(super) fn service_changes(response: v1::WatchServicesResponse) -> AdminResponse {
    let changes = response.changes.into_iter().map(|change| {
        let item = change.now.map(|current| match current {
            Now::Summary(service) => Item::Service(ServiceSummary {
                version: service.version,
                wanted: service.wanted,
                ready: service.ready,
                phase: service.phase,
            }),
            Now::Replica(replica) => Item::Replica(ReplicaSummary {
                slot: replica.slot,
                version: replica.version,
                node_id: replica.node_id,
                node_name: replica.node_name,
                state: replica.state,
                restarts: replica.restarts,
                detail: replica.detail,
                ports: replica.ports.into_iter().map(|(name, port)| (name, port as u16)).collect(),
                address: replica.address,
                is_endpoint: replica.is_endpoint,
                stop_cause: None,
            }),
        });
        ItemChange {
            service: Qualified(change.service.into()),
            fence: change.fence,
            item: item.map(Arc::new),
        }
    });
    AdminResponse::document(&ServicesNews {
        stale: false,
        changes: changes.collect(),
        reset: response.reset,
        more: response.more,
    })
}
