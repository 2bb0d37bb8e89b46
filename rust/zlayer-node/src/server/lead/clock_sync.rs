//! Asks the other servers for their wall clocks, over the round trip of a request, on every server. The answers have their
//! disks and versions too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use zlayer_core::record::NodeId;
use zlayer_core::time::UnixMs;
use zlayer_raft::{Replicated, Target};

use crate::peers::PeerTransport;
use crate::requests::{AdminError, AdminRequest, AdminResponse};
use crate::server::common::Common;
use crate::server::control_request::ControlRequest;

/// Time between two samples while the clocks agree. Chosen: a wrong clock is told of within seconds, for nothing.
const SETTLED_INTERVAL: Duration = Duration::from_secs(5);

/// Time between two samples while they do not.
const UNSETTLED_INTERVAL: Duration = Duration::from_millis(500);

/// Longest wait for an answer. Chosen: a slower one says little.
const ANSWER_LIMIT: Duration = Duration::from_secs(1);

/// The task that samples the other servers' clocks.
pub(crate) struct ClockSync {
    pub(crate) common: Common,
    pub(crate) replicated: Arc<Replicated>,
    pub(crate) transport: Arc<PeerTransport>,
}

impl ClockSync {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.common.stopping.clone();
        let clock = Arc::clone(&self.common.cluster_clock);
        loop {
            let members = self.replicated.members().peers;
            let others = members.into_iter().filter(|(id, _)| *id != self.common.node_id);
            let samples = join_all(others.map(|(id, peer)| self.sample(id, peer.raft_addr)));
            tokio::select! {
                () = stopping.cancelled() => return,
                _ = samples => {}
            }
            let pause = if clock.is_settled() { SETTLED_INTERVAL } else { UNSETTLED_INTERVAL };
            tokio::select! {
                () = stopping.cancelled() => return,
                () = sleep(pause) => {}
            }
        }
    }

    /// Ask one server. An older one does not know the request, and its clock is not used.
    async fn sample(&self, id: NodeId, addr: String) {
        let Ok(request) = serde_json::to_vec(&ControlRequest::Admin(AdminRequest::Clock {})) else {
            return;
        };
        let target = Target { id, addr };
        let sent = self.common.clock.now();
        let answer = timeout(ANSWER_LIMIT, self.transport.forward(&target, Bytes::from(request)));
        let Ok(Ok(answer)) = answer.await else { return };
        let received = self.common.clock.now();
        let answer: Result<Result<AdminResponse, AdminError>, _> = serde_json::from_slice(&answer);
        if let Ok(Ok(AdminResponse::Document(document))) = answer
            && let Some(wall_ms) = document["wall_ms"].as_u64()
        {
            self.common.cluster_clock.note(id, UnixMs(wall_ms), sent, received);
            self.common.disks.note(id, serde_json::from_value(document["disk"].clone()).ok());
            let text = |key: &str| document[key].as_str().unwrap_or_default();
            self.common.servers_software.note(id, text("version"), text("commit"));
        }
    }
}
