//! Answers of the cluster as JSON, in the form that a server's own process reads them in.

use serde_json::{Value, json};
use zlayer_core::record::Value as Bytes;
use zlayer_wire::v1::{self, service_item::Now};

/// Convert a value.
pub(super) fn value(value: v1::Value) -> Value {
    json!({
        "key": value.key,
        "value": Bytes(value.value),
        "revision": value.revision,
        "created_revision": value.created_revision,
    })
}

/// Convert a part of a watch of values. `reopened`: it does not go on with the part before, whose stream has ended.
pub(super) fn value_changes(news: v1::WatchValuesResponse, reopened: bool) -> Value {
    let changes = news.changes.into_iter().filter_map(|change| {
        let value = change.value?;
        let (key, revision) = (value.key.clone(), value.revision);
        let now = (!change.deleted).then(|| self::value(value));
        Some(json!({"key": key, "revision": revision, "value": now}))
    });
    json!({
        "changes": changes.collect::<Vec<_>>(),
        "revision": news.revision,
        "reset": news.reset,
        "more": news.more,
        "reopened": reopened,
    })
}

/// Convert a node.
pub(super) fn node(node: &v1::Node) -> Value {
    json!({
        "id": node.id,
        "name": node.name,
        "state": node.state,
        "reason": node.reason,
        "since_ms": node.since_ms,
        "labels": node.labels,
        // As text: it has 64 bits, and JSON readers keep 53.
        "incarnation": node.incarnation.to_string(),
        "cordoned": node.cordoned,
        "replicas": node.replicas,
    })
}

/// Convert a part of a watch of events.
pub(super) fn events(news: v1::WatchEventsResponse) -> Value {
    let events = news.events.into_iter().map(|event| {
        json!({
            "revision": event.revision,
            "at_ms": event.at_ms,
            "kind": event.kind,
            "node_id": event.node_id,
            "node_name": event.node_name,
            "service": event.service,
            "reason": event.reason,
            "detail": event.detail,
            "actor": event.actor,
            "node": event.node.as_ref().map(node),
        })
    });
    json!({
        "items": events.collect::<Vec<_>>(),
        "revision": news.revision,
        "lost": news.lost,
    })
}

/// Convert a part of a watch of services.
pub(super) fn service_changes(news: v1::WatchServicesResponse) -> Value {
    let changes = news.changes.into_iter().map(|change| {
        let item = change.now.map(|now| match now {
            Now::Summary(service) => json!({"service": {
                "version": service.version,
                "wanted": service.wanted,
                "ready": service.ready,
                "phase": service.phase,
            }}),
            Now::Replica(replica) => json!({"replica": {
                "slot": replica.slot,
                "version": replica.version,
                "node_id": replica.node_id,
                "node_name": replica.node_name,
                "state": replica.state,
                "restarts": replica.restarts,
                "detail": replica.detail,
                "ports": replica.ports,
            }}),
        });
        json!({"service": change.service, "fence": change.fence, "item": item})
    });
    json!({"changes": changes.collect::<Vec<_>>(), "reset": news.reset, "more": news.more})
}
