//! The health of a server.

use zlayer_core::record::NodeId;

use super::backups::BackupReport;
use super::disk::Disk;
use super::health::HealthState::{Degraded, Down, Unknown};
use super::health::Verdict;

/// Silence after which a server is down, milliseconds. This is twenty heartbeats.
const SILENT_MS: u64 = 2_000;

/// Maximum number of entries by which a server may lag, far more than the writes in flight under
/// full load.
const LAG_MAX: u64 = 10_000;

/// The leader's contact with a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contact {
    /// There is no leader to ask.
    NoLeader,
    /// The age of the server's last response, in milliseconds; 0 for the leader itself.
    Heard(u64),
    /// The server has not answered this leader. A running server does so within a heartbeat of the
    /// election.
    Never,
    /// The server can't be reached, or refuses the leader, for this reason.
    Refused(String),
}

/// The facts about a server that determine its health.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerFacts {
    /// Id of the server.
    pub id: NodeId,
    /// The server's name; may be empty.
    pub name: String,
    /// Whether the server votes.
    pub is_voter: bool,
    /// The leader's contact with the server.
    pub contact: Contact,
    /// Number of log entries by which the server lags behind the leader.
    pub lag: u64,
    /// The server's wall clock differs from the cluster's time.
    pub is_clock_wrong: bool,
    /// The server refuses changes, because it can't save a snapshot.
    pub is_log_full: bool,
    /// The server's disk; `None` if the server has not reported it.
    pub disk: Option<Disk>,
    /// Ids of the servers that can't reach this one.
    pub unreached_by: Vec<NodeId>,
    /// The server's scheduled backups; `None` if it has reported no schedule.
    pub backups: Option<BackupReport>,
}

impl ServerFacts {
    /// Whether the server has responded to the leader recently.
    pub fn answers(&self) -> bool {
        matches!(self.contact, Contact::Heard(silent_ms) if silent_ms <= SILENT_MS)
    }

    /// Whether leadership can be transferred to the server.
    pub fn can_lead(&self) -> bool {
        self.is_voter && self.answers()
    }

    /// Judge the server.
    pub fn verdict(&self) -> Verdict {
        match &self.contact {
            Contact::NoLeader => Verdict::alarm(Unknown, "there is no leader"),
            Contact::Refused(reason) => {
                Verdict::alarm(Down, format!("it does not answer: {reason}"))
            }
            _ if !self.answers() => Verdict::alarm(Down, "it does not answer the leader"),
            _ => match (self.fault(), self.backup_failure()) {
                (Some((reason, _)), backups) => {
                    Verdict::alarm(Degraded, reason).with_detail(backups)
                }
                (None, Some(backups)) => Verdict::alarm(Degraded, backups),
                (None, None) => Verdict::ok(),
            },
        }
    }

    /// Return a short phrase for the server's alarm.
    pub(super) fn headline(&self) -> String {
        match self.fault() {
            _ if !self.answers() => format!("server {} does not answer", self.id),
            Some((_, headline)) => headline,
            None => format!("the backups of server {} fail", self.id),
        }
    }

    fn backup_failure(&self) -> Option<String> {
        let error = self.backups.as_ref()?.error.as_ref()?;
        Some(format!("its backups fail: {error}"))
    }

    /// Return the reason and the headline for a fault of a server that responds.
    fn fault(&self) -> Option<(String, String)> {
        let Self { id, lag, .. } = self;
        if let Some(trouble) = self.disk.and_then(Disk::trouble) {
            Some((trouble, format!("the disk of server {id} is full")))
        } else if self.is_log_full {
            let reason = "it refuses changes, because it can't save a snapshot";
            Some((reason.to_owned(), format!("the log of server {id} is full")))
        } else if !self.unreached_by.is_empty() {
            let ids: Vec<_> = self.unreached_by.iter().map(ToString::to_string).collect();
            let servers =
                format!("server{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "));
            let reason =
                format!("{servers} can't reach its Raft port: check its address and firewalls");
            Some((reason, format!("{servers} can't reach server {id}")))
        } else if self.is_clock_wrong {
            Some(("its clock is wrong".to_owned(), format!("the clock of server {id} is wrong")))
        } else {
            (*lag > LAG_MAX)
                .then(|| (format!("it is {lag} entries behind"), format!("server {id} is behind")))
        }
    }
}
