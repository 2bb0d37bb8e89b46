//! Sends the reports of this server's workers to the leader, and records their inventories in the
//! log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{interval, sleep};
use zlayer_core::command::{Command, Outcome};
use zlayer_core::events::incident::{DAEMON_REPORTS_LEVEL, INCIDENTS_LEVEL};
use zlayer_core::feature_level::{ANNOUNCED_FROM, FeatureLevel};
use zlayer_core::job::{HISTORY_LEVEL, RESULTS_LEVEL};
use zlayer_core::record::network_report::NETWORK_REPORTS_LEVEL;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::service::{REPLACEMENTS_LEVEL, VOLUME_IDENTITY_LEVEL};
use zlayer_core::state::State;
use zlayer_net::task::boxed;
use zlayer_requests::{AdminResponse, WorkerReportsRequest};
use zlayer_scheduler::scheduling::{PACKED_LEVEL, ReplicaCause};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::services::state::Services;

use super::forward::Forwarder;

/// Delay before a failed request is retried. The next leader is usually known by then.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Delay before a rejected inventory is proposed again. The feature level may have risen by then.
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
                () = sleep(RETRY_INTERVAL), if reports.has_deferred() || stripped_at.is_some() => {}
            }
            if stripped_at.take_if(|level| self.level_of_leader() > *level).is_some() {
                reports.reset();
            }
            reports.release_deferred(self.services.common.state.with_state(State::feature_level));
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
        let mut is_stripped = false;
        if level < REPLACEMENTS_LEVEL {
            for replica in reports.iter_mut().flat_map(|(_, report)| &mut report.replicas) {
                replica.cause.take_if(|cause| *cause == ReplicaCause::Probe);
            }
        }
        if level < DAEMON_REPORTS_LEVEL {
            for (_, report) in &mut reports {
                is_stripped |= std::mem::take(&mut report.daemon_silent);
                is_stripped |= !std::mem::take(&mut report.deferred_deletions).is_empty();
            }
        }
        if level < NETWORK_REPORTS_LEVEL {
            for (_, report) in &mut reports {
                is_stripped |= report.network.take().is_some();
            }
        }
        if level < INCIDENTS_LEVEL {
            for (_, report) in &mut reports {
                is_stripped |= std::mem::take(&mut report.guard_silent);
                is_stripped |= report.guard_death.take().is_some();
            }
        }
        if level < VOLUME_IDENTITY_LEVEL {
            for (_, report) in &mut reports {
                is_stripped |= !std::mem::take(&mut report.volumes).is_empty();
            }
        }
        if is_stripped {
            stripped_at.get_or_insert(level);
        }
        if level < PACKED_LEVEL {
            for (_, report) in &mut reports {
                report.unpack();
            }
        }
        if level < RESULTS_LEVEL {
            for (_, report) in &mut reports {
                report.drop_results();
            }
        }
        if level < HISTORY_LEVEL {
            for outcome in reports.iter_mut().flat_map(|(_, report)| &mut report.outcomes) {
                outcome.usage = None;
            }
        }
        if level < ANNOUNCED_FROM {
            for (_, report) in &mut reports {
                report.restarting = false;
            }
            for replica in reports.iter_mut().flat_map(|(_, report)| &mut report.replicas) {
                replica.cause = None;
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
