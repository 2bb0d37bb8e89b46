//! Records the software versions of this server's workers in the log when they change.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::software::Software;

use super::forward::Forwarder;

/// Interval between checks. Versions are only displayed, so a delay is harmless.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of commands proposed concurrently: one group commit of the log.
const PROPOSALS_MAX: usize = 64;

/// The task that records the versions.
pub(crate) struct SoftwareRelay {
    pub(crate) forwarder: Arc<Forwarder>,
}

impl SoftwareRelay {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        self.forwarder.admin.common.stopping.run_until_cancelled(self.record_regularly()).await;
    }

    async fn record_regularly(&self) {
        let sessions = &self.forwarder.admin.sessions;
        let mut checks = sessions.common.checks.every(CHECK_INTERVAL);
        loop {
            checks.tick().await;
            let due = Vec::from_iter(std::mem::take(&mut *sessions.worker_reports.software.lock()));
            for chunk in due.chunks(PROPOSALS_MAX) {
                join_all(chunk.iter().map(|(node_id, software)| self.record(*node_id, software)))
                    .await;
            }
        }
    }

    /// Record a worker's software. After a failure it is retried, unless the worker has announced a
    /// newer version.
    async fn record(&self, node_id: NodeId, software: &Software) {
        let Software { version, commit } = software.clone();
        let command = Command::NoteSoftware { node_id, version, commit };
        if self.forwarder.submit(ControlRequest::Command(command)).await.is_err() {
            let due = &self.forwarder.admin.sessions.worker_reports.software;
            due.lock().entry(node_id).or_insert_with(|| software.clone());
        }
    }
}
