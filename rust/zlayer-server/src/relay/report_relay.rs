//! Sends the reports of this server's workers to the leader, and records their inventories in the
//! log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{interval, sleep};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::feature_level::FeatureLevel;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::service::KEPT_PATHS_LEVEL;
use zlayer_net::task::boxed;
use zlayer_requests::{AdminResponse, WorkerReportsRequest};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::state::Services;

use super::forward::Forwarder;

/// Delay before a failed request is retried. The next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Delay before a rejected inventory is proposed again.
const REFUSED_INTERVAL: Duration = Duration::from_secs(2);

/// In mode `static`, the interval at which all reports are sent again, because the leader may have
/// restarted unnoticed.
const REPEAT_INTERVAL: Duration = Duration::from_secs(2);

/// Maximum number of inventories proposed concurrently: one group commit of the log.
const PROPOSALS_MAX: usize = 64;

/// The task that relays reports and inventories.
pub(crate) struct ReportRelay {
    pub(crate) services: Arc<Services>,
    pub(crate) forwarder: Arc<Forwarder>,
}

impl ReportRelay {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let mut leadership = self.services.leadership.clone();
        let reports = &self.services.sessions.worker_reports;
        let has_raft = self.services.sessions.mode.has_common_log();
        let mut repeat = interval(REPEAT_INTERVAL);
        // The leader's feature level when fields were last removed from reports. They are sent
        // again once it rises.
        let mut stripped_at: Option<FeatureLevel> = None;
        loop {
            tokio::select! {
                () = self.services.common.stopping.cancelled() => return,
                Ok(()) = leadership.changed() => reports.reset(),
                _ = repeat.tick(), if !has_raft => reports.reset(),
                () = reports.changed() => {}
                () = sleep(RETRY_INTERVAL), if stripped_at.is_some() => {}
            }
            if stripped_at.take_if(|level| self.level_of_leader() > *level).is_some() {
                reports.reset();
            }
            self.send_inventories().await;
            while self.send_reports(&mut stripped_at).await {}
        }
    }

    fn level_of_leader(&self) -> FeatureLevel {
        self.services.sessions.mode.level_of_leader(&self.services.common)
    }

    /// Send the next batch of reports. Returns whether there may be more.
    async fn send_reports(&self, stripped_at: &mut Option<FeatureLevel>) -> bool {
        let mut reports = self.services.sessions.worker_reports.take();
        if reports.is_empty() || self.services.common.stopping.is_cancelled() {
            return false;
        }
        let level = self.level_of_leader();
        if level < KEPT_PATHS_LEVEL {
            for (_, report) in &mut reports {
                if !std::mem::take(&mut report.written).is_empty() {
                    stripped_at.get_or_insert(level);
                }
            }
        }
        let request = WorkerReportsRequest { reports };
        let sent = ControlRequest::WorkerReports(request.clone());
        if let Err(error) = self.forwarder.submit(sent).await {
            tracing::debug!(%error, "the leader did not get the reports of workers; they are sent again");
            self.services.sessions.worker_reports.put_back(&request.reports);
            sleep(RETRY_INTERVAL).await;
        }
        true
    }

    async fn send_inventories(&self) {
        let inventories = self.services.sessions.worker_reports.take_inventories();
        for chunk in inventories.chunks(PROPOSALS_MAX) {
            join_all(chunk.iter().map(|(node, inventory)| self.record(*node, inventory.as_ref())))
                .await;
        }
    }

    /// Record an inventory, and retry later if that fails.
    async fn record(&self, node_id: NodeId, inventory: Option<&Inventory>) {
        let command = Command::NoteInventory { node_id, inventory: inventory.cloned() };
        let error = match self.forwarder.submit(ControlRequest::Command(command)).await {
            Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) => refusal.to_string(),
            Ok(_) => return,
            Err(error) => error.to_string(),
        };
        tracing::debug!(node_id, error, "the inventory of a worker is not recorded yet");
        self.services.sessions.worker_reports.hold_refused(node_id, inventory.cloned());
        let services = Arc::clone(&self.services);
        tokio::spawn(boxed(async move {
            sleep(REFUSED_INTERVAL).await;
            // A node that was removed in the meantime has no session, so it is not retried.
            let is_member = services.common.state.with_state(|state| state.node(node_id).is_some());
            services.sessions.worker_reports.retry_refused(node_id, is_member);
        }));
    }
}
