//! The state of the servers' scheduled backups.

use serde::{Deserialize, Serialize};
use zlayer_core::record::NodeId;
use zlayer_core::time::UnixMs;

/// What a server reports about its scheduled backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupReport {
    /// When the server's newest backup was made, in Unix milliseconds; null if it has none.
    pub newest_ms: Option<UnixMs>,
    /// Why the backup that is due has not been made; null while the schedule is kept.
    pub error: Option<String>,
}

/// The scheduled backups of all servers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct BackupSummary {
    /// When the newest backup was made, in Unix milliseconds; null if no server has one.
    pub newest_ms: Option<UnixMs>,
    /// Id of the server that has the newest backup.
    pub newest_on: Option<NodeId>,
    /// Ids of the servers whose backups fail. Their verdicts have the causes.
    pub failing: Vec<NodeId>,
}

impl BackupSummary {
    pub(super) fn add(&mut self, server: NodeId, report: &BackupReport) {
        if report.newest_ms > self.newest_ms {
            self.newest_ms = report.newest_ms;
            self.newest_on = Some(server);
        }
        if report.error.is_some() {
            self.failing.push(server);
        }
    }
}
