//! How a new link is dialled, sends its hello, and takes over the session.

use std::sync::Arc;

use zlayer_core::time::MonoMs;
use zlayer_net::wire_records::in_long_form;
use zlayer_wire::v1::{Hello, ReportStatusRequest, ReportStatusResponse};

use super::candidate::{Candidate, HelloSent};
use super::messages::{Effect, LinkId};
use super::primary::{BEAT_MIN_MS, Beat, Primary};
use super::state_machine::Protocol;
use crate::session::backoff::{Backoff, Jitter};
use crate::session::event::SessionState;
use crate::session::failure::{Failure, FailureKind};

/// Minimum timeout of a dial, however near the lease's end is: enough for a handshake over a slow
/// network.
const DIAL_MIN_MS: u64 = 1_000;

/// Time for which a server may still process an abandoned hello, which supersedes the session. It
/// exceeds the longest default TTL.
const ABANDONED_HELLO_MS: u64 = 660_000;

impl Protocol {
    /// Dial now, unless a dial is in progress.
    pub(super) fn dial_soon(&mut self, now: MonoMs) {
        if self.candidate.as_ref().is_none_or(|candidate| candidate.link().is_none()) {
            self.candidate = Some(Candidate::waiting(now));
        }
    }

    /// Dial the server that the worker is asked to move to. The current session continues until
    /// that server answers a hello, and stays if it never does.
    pub(super) fn move_to(&mut self, now: MonoMs, server: &str) {
        let is_connected = self.primary.as_ref().is_some_and(|primary| *primary.server == *server);
        if self.candidate.is_none() && !is_connected && self.servers.choose(server) {
            self.dial_soon(now);
        }
    }

    pub(super) fn drop_candidate(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        out.extend(self.abandon(now).and_then(|candidate| candidate.link()).map(Effect::Close));
    }

    /// Drop the candidate, but remember that its hello may be in flight. An older server that has
    /// processed the hello counts the session as lost when the connection ends, so send a heartbeat
    /// immediately to correct that.
    fn abandon(&mut self, now: MonoMs) -> Option<Candidate> {
        let candidate = self.candidate.take()?;
        if candidate.has_sent_hello() {
            self.abandoned_hello_until = now.plus(ABANDONED_HELLO_MS);
            self.beat_soon(now);
        }
        Some(candidate)
    }

    /// Send the next heartbeat now, unless one is in flight.
    pub(super) fn beat_soon(&mut self, now: MonoMs) {
        if let Some(Primary { beat: Beat::Planned { at }, .. }) = &mut self.primary {
            *at = now.plus(BEAT_MIN_MS).min(*at);
        }
    }

    pub(super) fn advance_candidate(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        // Loop, because a stage such as a wait of 0 ms ends as soon as it begins.
        while let Some(candidate) = self.candidate.as_ref().filter(|stage| stage.until() <= now) {
            match candidate.link() {
                None => self.start_dial(now, out),
                Some(link) => {
                    out.push(Effect::Close(link));
                    self.candidate_failed(now, Failure::lost("no answer to a dial in time"), out);
                }
            }
        }
    }

    fn start_dial(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        self.links += 1;
        let link = LinkId(self.links);
        let server = self.servers.next();
        let identity = self.identity;
        let until = now.plus(self.dial_timeout_ms(now));
        out.push(Effect::Dial(link, Arc::clone(&server)));
        self.candidate = Some(Candidate::Dialling { link, server, identity, until });
    }

    /// Return a third of what is left of the lease, within bounds: a dead server must not use up
    /// the time for the others.
    fn dial_timeout_ms(&self, now: MonoMs) -> u64 {
        let longest = self.config.timing.dial_timeout_ms;
        match self.lease_left_ms(now) {
            Some(left) => (left / 3).clamp(DIAL_MIN_MS.min(longest), longest),
            None => longest,
        }
    }

    /// Return the maximum wait between two dials. The waits must not use up the current lease, nor
    /// the lease that a new leader grants after an outage, which may be only TTL plus grace. So one
    /// round over all servers waits for at most half of that.
    fn wait_cap_ms(&self, now: MonoMs) -> u64 {
        let lease_cap = self.lease_left_ms(now).map(|left| left / 4);
        let round_cap = self.window_ms.map(|window| window / (2 * self.servers.count() as u64));
        lease_cap.into_iter().chain(round_cap).min().unwrap_or(u64::MAX)
    }

    /// Return what is left of the lease, while it runs.
    fn lease_left_ms(&self, now: MonoMs) -> Option<u64> {
        self.status.lease_until.map(|until| until.since(now)).filter(|left| *left > 0)
    }

    pub(super) fn send_hello(&mut self, now: MonoMs, opened: LinkId, out: &mut Vec<Effect>) {
        let (link, server, identity, until) = match &self.candidate {
            Some(Candidate::Dialling { link, server, identity, until }) if *link == opened => {
                (*link, Arc::clone(server), *identity, *until)
            }
            _ => return,
        };
        let leaving = self.status.state == SessionState::Leaving;
        let sent = now;
        let resources = self.resources;
        let replicas = self.replicas.0;
        self.candidate = Some(Candidate::HelloSent(HelloSent {
            link,
            server,
            identity,
            until,
            sent,
            resources,
            replicas,
            leaving,
        }));
        let hello = Hello {
            incarnation: self.config.incarnation,
            version: self.config.version.clone(),
            required_features: Vec::new(),
            inventory: self.config.inventory.clone(),
            // The driver fills this in from the socket.
            local_address: String::new(),
            machine: self.config.machine.clone(),
        };
        let replicas = self.replicas.1.clone().map(in_long_form);
        let hello = Some(hello);
        let report =
            ReportStatusRequest { seq: 1, node_id: 0, hello, resources, leaving, replicas };
        self.status.beats += 1;
        out.push(Effect::Send(link, Box::new(report)));
    }

    /// Handle the answer to a hello: the candidate becomes the primary. Returns false if the ack is
    /// not for the candidate's hello.
    pub(super) fn handle_candidate_ack(
        &mut self,
        now: MonoMs,
        link: LinkId,
        ack: &ReportStatusResponse,
        out: &mut Vec<Effect>,
    ) -> bool {
        let hello_sent = match self.candidate.take() {
            Some(Candidate::HelloSent(hello)) if hello.link == link && ack.seq == 1 => hello,
            other => {
                self.candidate = other;
                return false;
            }
        };
        let old = self.primary.replace(Primary {
            link,
            server: hello_sent.server,
            identity: hello_sent.identity,
            seq: 1,
            beat: Beat::planned(now, hello_sent.sent, ack, self.config.timing.ack_timeout_ms),
            resources: hello_sent.resources,
            replicas: hello_sent.replicas,
            sent: hello_sent.sent,
            may_report_at_once: ack.may_report_at_once,
            reads_healthy: ack.reads_healthy,
            leaving: hello_sent.leaving,
            watch_at: Some(now),
            watch_backoff: Backoff::new(Jitter::new(self.jitter.upto(u64::MAX))),
            has_server_list: false,
            probed: None,
        });
        if let Some(old) = old {
            out.push(Effect::Close(old.link));
        }
        if hello_sent.leaving {
            self.handle_leave_ack(now, ack, hello_sent.sent, out);
            return true;
        }
        self.record_ack(ack, hello_sent.sent);
        if self.sessions > 0 {
            self.status.reconnects += 1;
        }
        self.sessions += 1;
        self.backoff.reset();
        self.status.last_error = None;
        self.announce_session(out);
        if self.wants_candidate() {
            self.dial_soon(now);
        }
        true
    }

    /// Handle a dial or hello of the candidate that failed. Its link is gone, or is being closed.
    pub(super) fn candidate_failed(
        &mut self,
        now: MonoMs,
        failure: Failure,
        out: &mut Vec<Effect>,
    ) {
        let failed = if failure.by_server { self.candidate.take() } else { self.abandon(now) };
        let server = failed.as_ref().and_then(Candidate::server);
        let refused = matches!(
            failure.kind,
            FailureKind::Removed | FailureKind::Refused | FailureKind::Superseded
        );
        if (refused && !self.announced) || failure.kind == FailureKind::Copied {
            return self.refused(now, failure, out);
        }
        let why = match server {
            Some(server) => format!("{server}: {}", failure.why),
            None => failure.why,
        };
        if self.primary.is_none() {
            self.announce_loss(why, out);
        } else {
            self.status.last_error = Some(why);
        }
        if !self.wants_candidate() {
            return;
        }
        self.servers.advance();
        let wait_ms = if refused || self.is_refused() {
            self.backoff.after_refusal(&self.config.timing)
        } else {
            let cap_ms = self.wait_cap_ms(now);
            self.backoff.after_failure(&self.config.timing, cap_ms)
        };
        self.candidate = Some(Candidate::waiting(now.plus(wait_ms)));
    }
}
