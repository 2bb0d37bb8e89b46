//! Converts node records to the messages that workers and clients read.

use zlayer_core::record::NodeRecord;
use zlayer_core::state::State;
use zlayer_server_admin::admin::views::{node_state, replicas_on};
use zlayer_wire::v1;

/// Return the name of an enum variant as it appears in JSON.
pub(super) fn name(variant: &impl serde::Serialize) -> String {
    let value = serde_json::to_value(variant).unwrap_or_default();
    value.as_str().unwrap_or_default().to_owned()
}

/// Convert the core's record of a node.
pub(super) fn message(state: &State, record: &NodeRecord) -> v1::Node {
    v1::Node {
        id: record.id,
        name: record.name.clone(),
        state: node_state(record).name().to_owned(),
        reason: name(&record.reason),
        since_ms: record.since_ms.0,
        labels: record.all_labels().into_owned().into_iter().collect(),
        incarnation: record.incarnation,
        cordoned: record.cordoned,
        replicas: u32::try_from(replicas_on(state, record.id)).unwrap_or(u32::MAX),
        address: record.address().unwrap_or_default().to_owned(),
    }
}
