//! The health document, which a node returns to the probes of the other nodes.

use serde::{Deserialize, Serialize};
use zlayer_core::feature_level::{FeatureLevel, MAX, MIN_RUNNING};
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::state::State;
use zlayer_net::clock::Clock;
use zlayer_scheduler::verdict::{BackupReport, Disk};
use zlayer_server_sessions::common::Common;

use super::cluster::StaticCluster;
use super::peer_lists::{IdRanges, to_ranges};

/// Version of the health document. A node counts as healthy only if it uses the same version.
const PROTOCOL: u32 = 1;

/// The response to a probe. Unknown fields are ignored, because nodes of different releases probe
/// each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HealthDocument {
    /// Version of the document.
    pub(super) protocol: u32,
    /// Id of the node that answers.
    pub(super) node_id: NodeId,
    /// Id of the node's cluster.
    pub(super) cluster_id: String,
    /// Hash of the node's configured peer list.
    pub(super) peers_hash: String,
    /// Ids in the node's peer list.
    #[serde(default)]
    pub(super) peer_ids: IdRanges,
    /// Random id of the node's process. It is a string because it has 64 bits, and JSON numbers
    /// keep only 53.
    pub(super) incarnation: String,
    /// The node's name, for display.
    pub(super) name: String,
    /// Version of its software.
    pub(super) version: String,
    /// Commit that its software was built from; empty if unknown.
    #[serde(default)]
    pub(super) commit: String,
    /// Whether the node has probed all others since it started, and is not stopping.
    pub(super) ready: bool,
    /// Id of the node that it considers the leader.
    pub(super) leader: NodeId,
    /// Hash of its desired state, as text.
    pub(super) desired: String,
    /// Unix time by its wall clock, milliseconds.
    pub(super) wall_ms: u64,
    /// The resources that the node offers to replicas; `None` if it runs none. The fields below
    /// replace those of the same name in it.
    pub(super) inventory: Option<Inventory>,
    /// Highest feature level that it supports.
    #[serde(default)]
    pub(super) feature_level: FeatureLevel,
    /// IP address of its replicas; empty if it runs none.
    #[serde(default)]
    pub(super) address: String,
    /// Model of its GPUs; empty if it is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) gpu_model: String,
    /// Hash of the admin secret of its machine; empty for none.
    #[serde(default)]
    pub(super) secret_hash: String,
    /// Ids of the nodes that did not answer its last probe, for display.
    #[serde(default)]
    pub(super) misses: Option<IdRanges>,
    /// The disk usage of the node's data folder.
    #[serde(default)]
    pub(super) disk: Option<Disk>,
    /// The node's scheduled backups; `None` without a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) backups: Option<BackupReport>,
    /// Which containers it can run.
    #[serde(default)]
    pub(super) containers: ContainerSupport,
}

impl HealthDocument {
    /// Build this node's health document.
    pub fn new(cluster: &StaticCluster, common: &Common) -> Self {
        let inventory =
            |state: &State| state.node(cluster.node_id).and_then(|node| node.inventory.clone());
        let inventory = common.state.with_state(inventory);
        Self {
            protocol: PROTOCOL,
            node_id: cluster.node_id,
            cluster_id: common.cluster_id.clone(),
            peers_hash: cluster.lists.hash.clone(),
            peer_ids: cluster.lists.runs(),
            incarnation: cluster.incarnation.to_string(),
            name: cluster.options.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: common.servers_software.get(cluster.node_id).commit,
            ready: cluster.is_ready(common.clock.now()) && !cluster.departures.has_left(),
            leader: cluster.leader(&common.state),
            desired: common.state.with_state(State::desired_digest).to_string(),
            wall_ms: Clock::unix().0,
            inventory: inventory.clone().map(|inventory| Inventory {
                address_in_doubt: false,
                network: None,
                ..inventory
            }),
            containers: inventory.as_ref().map_or_default(|inventory| inventory.containers),
            gpu_model: inventory.as_ref().map_or_default(|inventory| inventory.gpu_model.clone()),
            address: inventory.map_or_default(|inventory| inventory.address),
            feature_level: MAX,
            secret_hash: cluster.secrets.hash_of(cluster.node_id),
            misses: Some(to_ranges(&cluster.misses())),
            disk: common.disks.get(cluster.node_id),
            backups: common.backups.get(cluster.node_id),
        }
    }

    /// Parse and check the health document of the node `from`, and return it with the node's
    /// incarnation.
    ///
    /// # Errors
    /// Why the node does not count as healthy, for operators.
    pub(super) fn read(
        answer: &[u8],
        from: NodeId,
        cluster_id: &str,
    ) -> Result<(Self, u64), String> {
        let health: Self = serde_json::from_slice(answer)
            .map_err(|error| format!("its health document can't be read: {error}"))?;
        if health.protocol != PROTOCOL {
            return Err(format!(
                "the peer uses version {} of the health check format, but this node uses \
                 {PROTOCOL}",
                health.protocol
            ));
        }
        if health.node_id != from || health.cluster_id != cluster_id {
            return Err(format!(
                "the peer identifies itself as node {} of cluster {}",
                health.node_id, health.cluster_id
            ));
        }
        if health.feature_level < MIN_RUNNING {
            return Err(format!(
                "the peer runs version {}, which can't run beside this one: upgrade it",
                health.version
            ));
        }
        match health.incarnation.parse() {
            Ok(incarnation) => Ok((health, incarnation)),
            Err(_) => Err("its incarnation is not a number".into()),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn an_invalid_health_document_is_rejected_with_the_cause() {
        let good = serde_json::json!({
            "protocol": 1, "node_id": 2, "cluster_id": "zl-a", "peers_hash": "abc", "incarnation": "9",
            "name": "two", "version": "9.9", "ready": true, "leader": 1, "desired": "7",
            "wall_ms": 1, "inventory": null, "feature_level": 9, "of_a_later_version": [],
        });
        let read = |document: &serde_json::Value| {
            HealthDocument::read(document.to_string().as_bytes(), 2, "zl-a")
        };
        assert_eq!(read(&good).unwrap().1, 9);
        for (field, value, expected) in [
            ("protocol", serde_json::json!(2), "version 2"),
            ("node_id", serde_json::json!(3), "node 3"),
            ("cluster_id", serde_json::json!("zl-b"), "zl-b"),
            ("feature_level", serde_json::json!(8), "upgrade it"),
            ("incarnation", serde_json::json!("x"), "incarnation"),
            ("leader", serde_json::json!("x"), "can't be read"),
        ] {
            let mut bad = good.clone();
            bad[field] = value;
            let error = read(&bad).unwrap_err();
            assert!(error.contains(expected), "{field}: {error}");
        }
    }
}
