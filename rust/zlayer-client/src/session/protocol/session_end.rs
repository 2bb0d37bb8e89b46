//! How a session ends or is interrupted: lost connections, refusals, leaving.

use zlayer_core::time::MonoMs;
use zlayer_wire::v1::ReportStatusResponse;

use super::candidate::Candidate;
use super::messages::{Effect, LinkId};
use super::primary::{Beat, Primary};
use super::state_machine::Protocol;
use crate::session::event::{SessionEvent, SessionState};
use crate::session::failure::{Failure, FailureKind};

/// Maximum time between a probe and the end of a connection that the server dropped, in
/// milliseconds. Both were sent during the same network outage, and arrive together.
const PROBED_MS: u64 = 1_000;

impl Protocol {
    /// Handle a dial that failed or a link that ended.
    pub(super) fn ended(
        &mut self,
        now: MonoMs,
        link: LinkId,
        failure: Failure,
        out: &mut Vec<Effect>,
    ) {
        if self.candidate.as_ref().is_some_and(|candidate| candidate.link() == Some(link)) {
            self.candidate_failed(now, failure, out);
            return;
        }
        let Some(primary) = self.primary.take_if(|primary| primary.link == link) else { return };
        match failure.kind {
            // The candidate's hello has superseded this session.
            FailureKind::Refused | FailureKind::Superseded if self.has_sent_hello() => {}
            FailureKind::Removed
            | FailureKind::Refused
            | FailureKind::Superseded
            | FailureKind::Copied => {
                self.refused(now, failure, out);
            }
            // The session continues over a new connection to the same server, which expects that.
            FailureKind::Aged => {
                self.servers.return_to(&primary.server);
                self.dial_soon(now);
            }
            FailureKind::Lost => {
                self.plan_reconnect(now, &primary);
                self.announce_loss(failure.why, out);
            }
        }
    }

    /// Distinguish a takeover by another process from a takeover by an abandoned hello of this
    /// process. The first is final, or two processes would keep taking the session from each other.
    /// The second counts as a lost connection.
    pub(super) fn classify(&self, now: MonoMs, failure: Failure) -> Failure {
        if failure.kind == FailureKind::Superseded && now < self.abandoned_hello_until {
            return Failure { kind: FailureKind::Lost, ..failure };
        }
        failure
    }

    /// Plan the dial after a lost connection.
    fn plan_reconnect(&mut self, now: MonoMs, primary: &Primary) {
        let planned = match &self.candidate {
            Some(candidate) if candidate.link().is_some() => return,
            Some(candidate) => Some(candidate.until()),
            None => None,
        };
        // Waiting beyond the next heartbeat's time would use up the grace period.
        let was_cut_off = primary.probed.is_some_and(|at| now.since(at) <= PROBED_MS);
        let spread_ms = match primary.beat {
            Beat::Planned { at } if !was_cut_off => self.spread_ms.min(at.since(now)),
            // A worker that was cut off is not part of a reconnect storm, and must be back before
            // its replicas leave the endpoints.
            Beat::Planned { .. } | Beat::Sent { .. } => 0,
        };
        let leaving = self.status.state == SessionState::Leaving;
        let wait_ms = if leaving { 0 } else { self.backoff.after_loss(spread_ms) };
        self.servers.leave(&primary.server, &mut self.jitter);
        let until = now.plus(wait_ms);
        self.candidate = Some(Candidate::waiting(planned.map_or(until, |at| at.min(until))));
    }

    /// Close everything, and dial rarely from then on; not at all after a takeover by another
    /// process.
    pub(super) fn refused(&mut self, now: MonoMs, failure: Failure, out: &mut Vec<Effect>) {
        self.close_all(now, out);
        self.announced = false;
        self.status.last_error = Some(failure.why.clone());
        let removed = failure.kind == FailureKind::Removed;
        let superseded = matches!(failure.kind, FailureKind::Superseded | FailureKind::Copied);
        out.push(Effect::Emit(SessionEvent::Refused { why: failure.why, removed, superseded }));
        if self.status.state == SessionState::Leaving {
            // The server does not count this worker any more: there is nothing to leave.
            self.status.state = SessionState::Stopped;
            return;
        }
        self.status.state = if removed { SessionState::Removed } else { SessionState::Refused };
        // Two processes with one identity would take the session from each other in turns.
        if superseded {
            return;
        }
        self.servers.advance();
        let wait_ms = self.backoff.after_refusal(&self.config.timing);
        self.candidate = Some(Candidate::waiting(now.plus(wait_ms)));
    }

    pub(super) fn is_refused(&self) -> bool {
        matches!(self.status.state, SessionState::Refused | SessionState::Removed)
    }

    pub(super) fn leave(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        if self.is_refused() {
            return self.stop(now, out);
        }
        self.status.state = SessionState::Leaving;
        if self.primary.is_none() {
            self.dial_soon(now);
        } else if !self.wants_candidate() && !self.has_sent_hello() {
            // The candidate's hello would open a new session after the primary has left.
            self.drop_candidate(now, out);
        }
    }

    /// Handle the answer to the report that the worker leaves.
    pub(super) fn handle_leave_ack(
        &mut self,
        now: MonoMs,
        ack: &ReportStatusResponse,
        sent: MonoMs,
        out: &mut Vec<Effect>,
    ) {
        self.record_ack(ack, sent);
        self.status.left = true;
        self.stop(now, out);
    }

    pub(super) fn stop(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        self.close_all(now, out);
        self.status.state = SessionState::Stopped;
    }

    pub(super) fn close_all(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        self.drop_candidate(now, out);
        if let Some(primary) = self.primary.take() {
            out.push(Effect::Close(primary.link));
        }
    }
}
