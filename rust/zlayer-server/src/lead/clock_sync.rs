//! Samples the other servers' wall clocks. This runs on every server. The responses also carry disk
//! usage, versions and the state of backups, and show which servers can reach each other.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use zlayer_core::record::NodeId;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_peers::PeerTransport;
use zlayer_raft::{Replicated, Target};
use zlayer_requests::{AdminError, AdminRequest, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::common::Common;

/// Sampling interval while the clocks agree. A wrong clock is reported within seconds, at almost no
/// cost.
const SETTLED_INTERVAL: Duration = Duration::from_secs(5);

/// Sampling interval while the clocks disagree, or while some servers may be unable to reach each
/// other.
const UNSETTLED_INTERVAL: Duration = Duration::from_millis(500);

/// Timeout for a response. A slower one would say little about the clock.
const RESPONSE_LIMIT: Duration = Duration::from_secs(1);

/// The task that samples the other servers' clocks.
pub(crate) struct ClockSync {
    pub(crate) common: Common,
    pub(crate) replicated: Arc<Replicated>,
    pub(crate) transport: Arc<PeerTransport>,
}

impl ClockSync {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        self.common.stopping.run_until_cancelled(self.sample_regularly()).await;
    }

    async fn sample_regularly(&self) {
        let mut checks = self.common.checks.every(UNSETTLED_INTERVAL);
        let mut due = Instant::now();
        loop {
            checks.tick().await;
            let mut others = self.replicated.members().peers;
            others.remove(&self.common.node_id);
            let ids: Vec<NodeId> = others.keys().copied().collect();
            let are_reached = self.common.reach().settle(&ids);
            if are_reached && self.common.cluster_clock.is_settled() && Instant::now() < due {
                continue;
            }
            due = Instant::now() + SETTLED_INTERVAL;
            join_all(others.into_iter().map(|(id, peer)| self.sample(id, peer.raft_addr))).await;
            if self.common.reach().is_copy(self.common.clock.now()) {
                return self.common.fail_copied();
            }
        }
    }

    /// Sample one server.
    async fn sample(&self, id: NodeId, addr: String) {
        let Ok(request) = serde_json::to_vec(&ControlRequest::Admin(AdminRequest::Clock {})) else {
            return;
        };
        let target = Target { id, addr };
        let sent = self.common.clock.now();
        let answer = timeout(RESPONSE_LIMIT, self.transport.forward(&target, Bytes::from(request)));
        let answer = match answer.await {
            Ok(Ok(answer)) => answer,
            Ok(Err(error)) => return self.record_failure(&target, sent, &error.to_string()),
            Err(_) => return self.record_failure(&target, sent, "no answer in time"),
        };
        let received = self.common.clock.now();
        let answer: Result<Result<AdminResponse, AdminError>, _> = serde_json::from_slice(&answer);
        if let Ok(Ok(AdminResponse::Document(document))) = answer
            && let Some(wall_ms) = document["wall_ms"].as_u64()
        {
            self.common.cluster_clock.record_reading(id, UnixMs(wall_ms), sent, received);
            self.common.disks.record(id, serde_json::from_value(document["disk"].clone()).ok());
            let backups = serde_json::from_value(document["backups"].clone()).ok();
            self.common.backups.record(id, backups);
            let text = |key: &str| document[key].as_str().unwrap_or_default();
            self.common.servers_software.record(id, text("version"), text("commit"));
            let report = serde_json::from_value(document["reach"].clone()).ok();
            if self.common.reach().record_answer(id, received, report) {
                tracing::info!(server = id, "another server can be reached again");
            }
        }
    }

    fn record_failure(&self, target: &Target, sent: MonoMs, reason: &str) {
        if self.common.reach().record_failure(target.id, sent, self.common.clock.now()) {
            let server = target.id;
            let raft_addr = target.addr.as_str();
            tracing::warn!(server, raft_addr, why = reason, "can't reach another server");
        }
    }
}
