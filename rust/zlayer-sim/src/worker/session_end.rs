//! Ends and interruptions of a session: lost connections, refusals, leaving.

use super::candidate::Candidate;
use super::dialling::slow_retry_ms;
use super::messages::{Action, Ending, LinkId};
use super::state::{Beat, Status, Worker};
use crate::Ms;
use crate::rng::SimRng;

impl Worker {
    /// Handle a failed dial or the end of a link.
    pub(super) fn handle_link_end(
        &mut self,
        now: Ms,
        link: LinkId,
        reason: Ending,
        rng: &mut SimRng,
        out: &mut Vec<Action>,
    ) {
        if self.candidate.is_some_and(|candidate| candidate.link() == Some(link)) {
            return self.candidate_failed(now, reason, rng, out);
        }
        let Some(primary) = self.primary.take_if(|primary| primary.link == link) else { return };
        match reason {
            // The candidate's hello has superseded this session.
            Ending::Refused if matches!(self.candidate, Some(Candidate::Greeting { .. })) => {}
            Ending::Refused if !self.may_be_self_inflicted(now) => self.refused(now, rng, out),
            Ending::Aged => self.dial_now(now),
            Ending::Refused | Ending::Lost => {
                self.schedule_redial(now, primary.beat, rng);
                self.announced = false;
            }
        }
    }

    /// Return whether a refusal may be due to the worker's own abandoned hello.
    pub(super) fn may_be_self_inflicted(&self, now: Ms) -> bool {
        now < self.gave_up_until && !self.bugs.believes_refusals
    }

    /// Schedule the first dial after a lost connection.
    fn schedule_redial(&mut self, now: Ms, beat: Beat, rng: &mut SimRng) {
        let planned = match self.candidate {
            Some(candidate) if candidate.link().is_some() => return,
            Some(candidate) => candidate.until(),
            None => Ms::MAX,
        };
        // Waiting beyond the next heartbeat would use up the grace.
        let spread_ms = match beat {
            Beat::Planned { at } => self.spread_ms.min(at.saturating_sub(now)),
            Beat::Sent { .. } => 0,
        };
        let leaving = self.status == Status::Leaving;
        let wait_ms = if leaving { 0 } else { rng.between(0, spread_ms) };
        self.candidate = Some(Candidate::Waiting { until: planned.min(now + wait_ms) });
    }

    /// Handle a final refusal: close everything and dial rarely, in case the cluster admits the
    /// worker again.
    pub(super) fn refused(&mut self, now: Ms, rng: &mut SimRng, out: &mut Vec<Action>) {
        self.close_all(now, out);
        self.announced = false;
        if self.status == Status::Leaving {
            // There is no session to leave.
            self.status = Status::Stopped;
            return;
        }
        self.status = Status::Refused;
        self.candidate = Some(Candidate::Waiting { until: now + slow_retry_ms(rng) });
    }

    pub(super) fn leave(&mut self, now: Ms, out: &mut Vec<Action>) {
        if self.status == Status::Refused {
            return self.stop(now, out);
        }
        self.status = Status::Leaving;
        if self.primary.is_none() {
            self.dial_now(now);
        }
    }

    pub(super) fn stop(&mut self, now: Ms, out: &mut Vec<Action>) {
        self.close_all(now, out);
        self.status = Status::Stopped;
    }

    fn close_all(&mut self, now: Ms, out: &mut Vec<Action>) {
        self.drop_candidate(now, out);
        out.extend(self.primary.take().map(|primary| Action::Close(primary.link)));
    }
}
