//! The link that carries the session, and the time of its next heartbeat.

use std::sync::Arc;

use zlayer_core::time::MonoMs;
use zlayer_wire::v1::{ReplicaReport, ReportStatusResponse, Resources};

use super::messages::LinkId;
use crate::session::backoff::Backoff;

/// Minimum time between a response and the next heartbeat. It limits the rate whatever a faulty
/// server sends.
pub(super) const BEAT_MIN_MS: u64 = 20;

/// Minimum gap before a report that is sent early because replicas changed. It stays below the
/// server's rate limit for reports.
const CHANGE_GAP_MS: u64 = 110;

/// The minimum gap for a report with task outcomes, while the server allows it: a user may be
/// waiting for a short job.
const OUTCOMES_GAP_MS: u64 = 2;

/// The link that carries the session.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub(super) struct Primary {
    pub(super) link: LinkId,
    pub(super) server: Arc<str>,
    /// Number of the identity that the link was dialled with.
    pub(super) identity: u64,
    /// `seq` of the last report.
    pub(super) seq: u64,
    pub(super) beat: Beat,
    /// The resource usage that the server has, including the report in flight.
    pub(super) resources: Option<Resources>,
    /// Sequence number of the newest replica report that the server has, including the one in
    /// flight.
    pub(super) replicas: u64,
    /// When the last report was sent.
    pub(super) sent: MonoMs,
    /// The last answer allowed the next report at once.
    pub(super) may_report_at_once: bool,
    /// The server reads the short form of healthy replicas.
    pub(super) reads_healthy: bool,
    /// The last report said that the worker leaves.
    pub(super) leaving: bool,
    /// When to open the watch; None while it is open.
    pub(super) watch_at: Option<MonoMs>,
    pub(super) watch_backoff: Backoff,
    /// Whether the watch has brought a list of servers.
    pub(super) has_server_list: bool,
    /// When the server last repeated that list, which it does to probe a silent host.
    pub(super) probed: Option<MonoMs>,
}

impl Primary {
    /// Return the time of the next report, if none is in flight.
    ///
    /// # Arguments
    /// * `replicas` - the newest report of replicas, and its number: one that the server does not have is sent early.
    pub(super) fn next_report(&self, replicas: &(u64, Option<ReplicaReport>)) -> Option<MonoMs> {
        match self.beat {
            Beat::Planned { at } if replicas.0 != self.replicas => {
                let has_outcomes =
                    replicas.1.as_ref().is_some_and(|report| !report.outcomes.is_empty());
                let gap_ms = if has_outcomes && self.may_report_at_once {
                    OUTCOMES_GAP_MS
                } else {
                    CHANGE_GAP_MS
                };
                Some(at.min(self.sent.plus(gap_ms)))
            }
            Beat::Planned { at } => Some(at),
            Beat::Sent { .. } => None,
        }
    }
}

/// State of the heartbeat: planned, or sent and not answered yet.
#[derive(Debug, Clone, Copy)]
pub(super) enum Beat {
    Planned { at: MonoMs },
    Sent { at: MonoMs, overdue: bool },
}

impl Beat {
    /// Plan the next heartbeat for the time that the server gave, but never in a tight loop and
    /// never after the TTL. The server counts from its receipt of the report: an answer that came
    /// late, or was read late by a process that had been stopped, is counted from the sending of
    /// the report.
    pub(super) fn planned(
        now: MonoMs,
        sent: MonoMs,
        ack: &ReportStatusResponse,
        ack_timeout_ms: u64,
    ) -> Self {
        let after_ms = ack.next_beat_in_ms.min(ack.ttl_ms).max(BEAT_MIN_MS);
        let from = if now.since(sent) <= ack_timeout_ms { now } else { sent };
        Self::Planned { at: from.plus(after_ms).max(now.plus(BEAT_MIN_MS)) }
    }
}
