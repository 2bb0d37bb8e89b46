//! A session's handling of its inputs: heartbeats, answers and new certificates.

use super::candidate::Candidate;
use super::messages::{Action, Answer, Input, LinkId, Report};
use super::state::{Beat, Status, Worker, WorkerBugs};
use super::timing::ACK_TIMEOUT_MS;
use crate::Ms;
use crate::rng::SimRng;

impl Worker {
    /// Create a session that dials immediately. `links` is the last link number used by earlier
    /// processes.
    pub(crate) fn new(now: Ms, incarnation: u64, links: LinkId, bugs: WorkerBugs) -> Self {
        Self {
            incarnation,
            primary: None,
            candidate: Some(Candidate::Waiting { until: now }),
            failures: 0,
            links,
            identity: 0,
            spread_ms: 0,
            lease_until: None,
            gave_up_until: 0,
            announced: false,
            status: Status::Running,
            bugs,
        }
    }

    /// Return the newest link number.
    pub(crate) fn links(&self) -> LinkId {
        self.links
    }

    /// Return whether the session has ended permanently.
    pub(crate) fn is_over(&self) -> bool {
        self.status == Status::Stopped
    }

    /// Return the deadline for the next call with [`Input::Tick`].
    pub(crate) fn next_wakeup(&self) -> Option<Ms> {
        let beat = self.primary.as_ref().and_then(|primary| match primary.beat {
            Beat::Planned { at } => Some(at),
            Beat::Sent { at, overdue: false } => Some(at + self.ack_timeout_ms()),
            Beat::Sent { overdue: true, .. } => None,
        });
        let candidate = self.candidate.as_ref().map(Candidate::until);
        [beat, candidate].into_iter().flatten().min()
    }

    /// Handle one input and append the resulting actions to `out`.
    pub(crate) fn handle(
        &mut self,
        now: Ms,
        input: Input,
        rng: &mut SimRng,
        out: &mut Vec<Action>,
    ) {
        if self.is_over() {
            return;
        }
        match input {
            Input::Tick => {}
            Input::Opened(link) => self.send_hello(now, link, out),
            Input::Ended(link, reason) => self.handle_link_end(now, link, reason, rng, out),
            Input::Acked(link, answer) => self.acked(now, link, &answer, out),
            Input::NewIdentity => self.new_identity(now, out),
            Input::Leave => self.leave(now, out),
        }
        if !self.is_over() {
            self.beat_if_due(now, out);
            self.advance_candidate(now, rng, out);
        }
    }

    fn ack_timeout_ms(&self) -> Ms {
        if self.bugs.no_ack_timeout { Ms::MAX / 4 } else { ACK_TIMEOUT_MS }
    }

    fn beat_if_due(&mut self, now: Ms, out: &mut Vec<Action>) {
        let leaving = self.status == Status::Leaving;
        let timeout_ms = self.ack_timeout_ms();
        let Some(primary) = &mut self.primary else { return };
        let goodbye = leaving && !primary.leaving;
        match primary.beat {
            Beat::Planned { at } if now >= at || goodbye => {}
            // A leaving report does not wait for the answer to a beat.
            Beat::Sent { overdue: false, .. } if goodbye => {}
            Beat::Sent { at, overdue: false } if now - at >= timeout_ms => {
                primary.beat = Beat::Sent { at, overdue: true };
                // The answer may still come; meanwhile another link is dialled.
                self.announced = false;
                self.dial_now(now);
                return;
            }
            Beat::Planned { .. } | Beat::Sent { .. } => return,
        }
        primary.seq += 1;
        primary.leaving = leaving;
        primary.beat = Beat::Sent { at: now, overdue: false };
        let report = Report { seq: primary.seq, hello: false, leaving };
        out.push(Action::Send(primary.link, report));
    }

    fn acked(&mut self, now: Ms, link: LinkId, answer: &Answer, out: &mut Vec<Action>) {
        if self.handle_candidate_ack(now, link, answer, out) {
            return;
        }
        let Some(primary) = &mut self.primary else { return };
        if primary.link != link || primary.seq != answer.seq {
            return;
        }
        let Beat::Sent { at, overdue } = primary.beat else { return };
        primary.beat = Beat::planned(now, at, answer, self.bugs.trusts_late_answers);
        if primary.leaving {
            return self.stop(now, out);
        }
        self.record_answer(answer, at);
        if overdue {
            self.announced = true;
            // The link recovered before its replacement was open. Keep a candidate that has sent
            // its hello, because the server may already have received it.
            let greets = matches!(self.candidate, Some(Candidate::Greeting { .. }));
            if !self.wants_candidate() && !greets {
                self.drop_candidate(now, out);
            }
        }
    }

    /// Count the lease from when the report was sent, so that it ends before the server's lease
    /// does.
    pub(super) fn record_answer(&mut self, answer: &Answer, sent: Ms) {
        self.lease_until = Some(sent + answer.ttl_ms + answer.grace_ms);
        self.spread_ms = answer.reconnect_spread_ms;
    }

    /// Return whether the primary link needs to be replaced.
    pub(super) fn wants_candidate(&self) -> bool {
        self.primary.as_ref().is_none_or(|primary| {
            primary.identity != self.identity
                || matches!(primary.beat, Beat::Sent { overdue: true, .. })
        })
    }

    fn new_identity(&mut self, now: Ms, out: &mut Vec<Action>) {
        self.identity += 1;
        if self.status == Status::Refused {
            self.status = Status::Running;
        }
        self.drop_candidate(now, out);
        self.dial_now(now);
    }
}
