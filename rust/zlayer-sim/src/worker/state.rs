//! The state of a session.

use super::candidate::Candidate;
use super::messages::{Answer, LinkId};
use super::timing::{ACK_TIMEOUT_MS, BEAT_MIN_MS};
use crate::Ms;

#[derive(Debug, Clone, Copy)]
pub(super) enum Beat {
    Planned { at: Ms },
    Sent { at: Ms, overdue: bool },
}

impl Beat {
    /// Schedule the next heartbeat as the server asked, but never in a tight loop and never after
    /// the TTL. The server counts from when it received the report, so a late answer is counted
    /// from when the report was sent.
    pub(super) fn planned(now: Ms, sent: Ms, answer: &Answer, trusts_late_answers: bool) -> Self {
        let after_ms = answer.next_beat_in_ms.min(answer.ttl_ms).max(BEAT_MIN_MS);
        let from = if now - sent <= ACK_TIMEOUT_MS || trusts_late_answers { now } else { sent };
        Self::Planned { at: (from + after_ms).max(now + BEAT_MIN_MS) }
    }
}

/// The link that carries the session.
#[derive(Debug)]
pub(super) struct Primary {
    pub(super) link: LinkId,
    pub(super) identity: u32,
    pub(super) seq: u32,
    pub(super) beat: Beat,
    pub(super) leaving: bool,
}

/// Status of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Status {
    Running,
    Refused,
    Leaving,
    Stopped,
}

/// Session of one worker process.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) incarnation: u64,
    pub(super) primary: Option<Primary>,
    pub(super) candidate: Option<Candidate>,
    pub(super) failures: u32,
    pub(super) links: LinkId,
    pub(super) identity: u32,
    /// Reconnect spread of the last answer.
    pub(super) spread_ms: u64,
    pub(super) lease_until: Option<Ms>,
    /// Until this time, an abandoned hello may still supersede the session.
    pub(super) gave_up_until: Ms,
    pub(super) announced: bool,
    pub(super) status: Status,
    pub(super) bugs: WorkerBugs,
}

/// Planted bugs of the worker.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct WorkerBugs {
    /// Wait for the answer to a beat without a timeout.
    pub(crate) no_ack_timeout: bool,
    /// After a late answer, time the next heartbeat from its arrival.
    pub(crate) trusts_late_answers: bool,
    /// Treat every refusal as final, even one that the worker caused itself.
    pub(crate) believes_refusals: bool,
}
