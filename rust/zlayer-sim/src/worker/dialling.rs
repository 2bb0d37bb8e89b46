//! Dialling: the candidate waits, dials, sends its hello and becomes the primary.

use super::candidate::Candidate;
use super::messages::{Action, Answer, Ending, LinkId, Report};
use super::state::{Beat, Primary, Status, Worker};
use super::timing::{
    BACKOFF_BASE_MS, BACKOFF_MAX_MS, DIAL_MIN_MS, DIAL_TIMEOUT_MS, GAVE_UP_MS, SLOW_RETRY_MS,
};
use crate::Ms;
use crate::rng::SimRng;

impl Worker {
    /// Dial now, unless a dial is in progress.
    pub(super) fn dial_now(&mut self, now: Ms) {
        if self.candidate.is_none_or(|candidate| candidate.link().is_none()) {
            self.candidate = Some(Candidate::Waiting { until: now });
        }
    }

    pub(super) fn drop_candidate(&mut self, now: Ms, out: &mut Vec<Action>) {
        out.extend(self.give_up(now).map(Action::Close));
    }

    /// Abandon the candidate, and record that its hello may still be in flight. Returns its link.
    fn give_up(&mut self, now: Ms) -> Option<LinkId> {
        let candidate = self.candidate.take()?;
        if matches!(candidate, Candidate::Greeting { .. }) {
            self.gave_up_until = now + GAVE_UP_MS;
        }
        candidate.link()
    }

    pub(super) fn advance_candidate(&mut self, now: Ms, rng: &mut SimRng, out: &mut Vec<Action>) {
        // A stage may end as soon as it begins, such as a wait of 0 ms.
        while let Some(candidate) = self.candidate.filter(|stage| stage.until() <= now) {
            match candidate.link() {
                None => self.start_dial(now, out),
                Some(link) => {
                    out.push(Action::Close(link));
                    self.candidate_failed(now, Ending::Lost, rng, out);
                }
            }
        }
    }

    fn start_dial(&mut self, now: Ms, out: &mut Vec<Action>) {
        self.links += 1;
        let link = self.links;
        // The timeout is a third of the remaining lease, within bounds.
        let timeout_ms = self
            .lease_left_ms(now)
            .map_or(DIAL_TIMEOUT_MS, |left| (left / 3).clamp(DIAL_MIN_MS, DIAL_TIMEOUT_MS));
        let until = now + timeout_ms;
        self.candidate = Some(Candidate::Dialling { link, identity: self.identity, until });
        out.push(Action::Dial(link));
    }

    /// Return the remaining time of the lease, unless it has expired.
    fn lease_left_ms(&self, now: Ms) -> Option<u64> {
        self.lease_until.map(|until| until.saturating_sub(now)).filter(|left| *left > 0)
    }

    pub(super) fn send_hello(&mut self, now: Ms, opened: LinkId, out: &mut Vec<Action>) {
        let Some(Candidate::Dialling { link, identity, until }) = self.candidate else { return };
        if link != opened {
            return;
        }
        let leaving = self.status == Status::Leaving;
        self.candidate = Some(Candidate::Greeting { link, identity, until, sent: now, leaving });
        out.push(Action::Send(link, Report { seq: 1, hello: true, leaving }));
    }

    /// Handle an answer on the candidate link. Returns false if it does not answer the candidate's
    /// hello.
    pub(super) fn handle_candidate_ack(
        &mut self,
        now: Ms,
        answered: LinkId,
        answer: &Answer,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(Candidate::Greeting { link, identity, sent, leaving, .. }) = self.candidate else {
            return false;
        };
        if link != answered || answer.seq != 1 {
            return false;
        }
        self.candidate = None;
        let beat = Beat::planned(now, sent, answer, self.bugs.trusts_late_answers);
        let old = self.primary.replace(Primary { link, identity, seq: 1, beat, leaving });
        out.extend(old.map(|old| Action::Close(old.link)));
        if leaving {
            self.stop(now, out);
            return true;
        }
        self.record_answer(answer, sent);
        self.failures = 0;
        self.announced = true;
        if self.status == Status::Refused {
            self.status = Status::Running;
        }
        if identity != self.identity {
            self.dial_now(now);
        }
        true
    }

    /// Handle a failed dial or hello of the candidate. Its link is gone, or is being closed.
    pub(super) fn candidate_failed(
        &mut self,
        now: Ms,
        reason: Ending,
        rng: &mut SimRng,
        out: &mut Vec<Action>,
    ) {
        self.give_up(now);
        let refused = reason == Ending::Refused && !self.may_be_self_inflicted(now);
        if refused && !self.announced {
            return self.refused(now, rng, out);
        }
        if self.primary.is_none() {
            self.announced = false;
        }
        if !self.wants_candidate() {
            return;
        }
        let wait_ms = if refused || self.status == Status::Refused {
            slow_retry_ms(rng)
        } else {
            // The backoff must not use up the lease.
            let cap_ms = self.lease_left_ms(now).map_or(Ms::MAX, |left| left / 4);
            self.backoff_ms(cap_ms, rng)
        };
        self.candidate = Some(Candidate::Waiting { until: now + wait_ms });
    }

    /// Draw a wait from 0..=base · 2ⁿ. The upper end is at most the maximum and `cap_ms`, but at
    /// least the base.
    fn backoff_ms(&mut self, cap_ms: Ms, rng: &mut SimRng) -> Ms {
        let doubled = BACKOFF_BASE_MS << self.failures.min(32);
        self.failures += 1;
        let max_ms = doubled.min(BACKOFF_MAX_MS).min(cap_ms.max(BACKOFF_BASE_MS));
        rng.between(0, max_ms)
    }
}

/// Draw a wait of 50..=100 % of the slow retry.
pub(super) fn slow_retry_ms(rng: &mut SimRng) -> Ms {
    rng.between(SLOW_RETRY_MS / 2, SLOW_RETRY_MS)
}
