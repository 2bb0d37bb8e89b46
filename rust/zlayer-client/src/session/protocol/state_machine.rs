//! The protocol's state, and what it does with each input.

use std::sync::Arc;

use zlayer_core::time::MonoMs;
use zlayer_net::wire_records::in_long_form;
use zlayer_wire::v1::{ReplicaReport, ReportStatusRequest, ReportStatusResponse, Resources};

use super::candidate::Candidate;
use super::messages::{Effect, Input, LinkId, SessionConfig};
use super::primary::{Beat, Primary};
use crate::session::backoff::{Backoff, Jitter};
use crate::session::event::{SessionEvent, SessionState, SessionStatus};
use crate::session::failure::{Failure, FailureKind};
use crate::session::servers::Servers;

/// One session: its state, and the decisions about it.
#[derive(Debug)]
pub(crate) struct Protocol {
    pub(super) config: SessionConfig,
    pub(super) primary: Option<Primary>,
    pub(super) candidate: Option<Candidate>,
    pub(super) backoff: Backoff,
    pub(super) jitter: Jitter,
    pub(super) servers: Servers,
    /// Number of dials so far.
    pub(super) links: u64,
    /// Number of sessions so far.
    pub(super) sessions: u64,
    /// Number of the newest identity.
    pub(super) identity: u64,
    pub(super) resources: Option<Resources>,
    /// The newest report of replicas, and its number; 0 before the first.
    pub(super) replicas: (u64, Option<ReplicaReport>),
    /// `reconnect_spread_ms` of the last answer.
    pub(super) spread_ms: u64,
    /// TTL plus grace of the last response; `None` before the first.
    pub(super) window_ms: Option<u64>,
    /// Until this time a server may process an abandoned hello, which supersedes the session.
    pub(super) abandoned_hello_until: MonoMs,
    /// The owner has received `Connected`, and no `Disconnected` since.
    pub(super) announced: bool,
    pub(super) status: SessionStatus,
}

impl Protocol {
    /// A session that dials at once. `seed` determines its waits.
    pub(crate) fn new(now: MonoMs, config: SessionConfig, seed: u64) -> Self {
        let mut jitter = Jitter::new(seed);
        // Workers with the same list start at different servers.
        let servers = Servers::new(&config.servers, &config.learned, |last| jitter.upto(last));
        let backoff = Backoff::new(Jitter::new(jitter.upto(u64::MAX)));
        Self {
            config,
            primary: None,
            candidate: Some(Candidate::waiting(now)),
            backoff,
            jitter,
            servers,
            links: 0,
            sessions: 0,
            identity: 0,
            resources: None,
            replicas: (0, None),
            spread_ms: 0,
            window_ms: None,
            abandoned_hello_until: MonoMs::default(),
            announced: false,
            status: SessionStatus::default(),
        }
    }

    /// Return state and counters.
    pub(crate) fn status(&self) -> SessionStatus {
        let mut status = self.status.clone();
        if let Some(primary) = &self.primary {
            status.server = Some(Arc::clone(&primary.server));
            status.next_beat = match primary.beat {
                Beat::Planned { at } => Some(at),
                Beat::Sent { .. } => None,
            };
        }
        status
    }

    /// Whether the session has ended permanently.
    pub(crate) fn is_over(&self) -> bool {
        self.status.state == SessionState::Stopped
    }

    /// Return the deadline for the next [`Input::Tick`]; `None` if no tick is needed.
    pub(crate) fn next_wakeup(&self) -> Option<MonoMs> {
        let beat = self.primary.as_ref().and_then(|primary| match primary.beat {
            Beat::Planned { .. } => primary.next_report(&self.replicas),
            Beat::Sent { at, overdue: false } => Some(at.plus(self.config.timing.ack_timeout_ms)),
            Beat::Sent { overdue: true, .. } => None,
        });
        let watch = self.primary.as_ref().and_then(|primary| primary.watch_at);
        let candidate = self.candidate.as_ref().map(Candidate::until);
        [beat, watch, candidate].into_iter().flatten().min()
    }

    /// Handle one input, and append the resulting effects to `out`.
    pub(crate) fn handle(&mut self, now: MonoMs, input: Input, out: &mut Vec<Effect>) {
        if self.is_over() {
            return;
        }
        match input {
            Input::Tick => {}
            Input::Opened(link) => self.send_hello(now, link, out),
            Input::Ended(link, failure) => self.ended(now, link, self.classify(now, failure), out),
            Input::Acked(link, ack) => self.acked(now, link, &ack, out),
            Input::Assigned(link, revision) => self.assigned(link, revision, out),
            Input::BeatRequested => self.beat_soon(now),
            Input::ServerList(link, servers) => self.handle_server_list(now, link, &servers, out),
            Input::WatchEnded(link, failure) => {
                self.watch_ended(now, link, self.classify(now, failure), out);
            }
            Input::Resources(resources) => self.resources = Some(resources),
            Input::Replicas(report) => {
                self.replicas = (self.replicas.0 + 1, Some(report));
            }
            Input::NewIdentity => self.new_identity(now, out),
            Input::Containers(support) => {
                self.config
                    .inventory
                    .iter_mut()
                    .for_each(|inventory| inventory.containers = support as u32);
                // Only a hello carries the inventory.
                self.new_identity(now, out);
            }
            Input::ServerSilent => self.server_silent(now, out),
            Input::Leave => self.leave(now, out),
            Input::Stop => self.stop(now, out),
        }
        self.advance(now, out);
    }

    /// Do everything that is due.
    fn advance(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        if self.is_over() {
            return;
        }
        self.beat_if_due(now, out);
        self.watch_if_due(now, out);
        self.advance_candidate(now, out);
    }

    fn beat_if_due(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        // A hello in flight may reach the leader after the leave, and would make the node Ready
        // again. So the leave waits until that hello is answered or has failed.
        let leaving = self.status.state == SessionState::Leaving && !self.has_sent_hello();
        let ack_timeout_ms = self.config.timing.ack_timeout_ms;
        let Some(primary) = &mut self.primary else { return };
        let is_last = leaving && !primary.leaving;
        let next = primary.next_report(&self.replicas);
        match primary.beat {
            Beat::Planned { .. } if next.is_some_and(|at| now >= at) || is_last => {}
            // The report that the worker leaves does not wait for the answer to a beat.
            Beat::Sent { overdue: false, .. } if is_last => {}
            Beat::Sent { at, overdue: false } if now.since(at) >= ack_timeout_ms => {
                primary.beat = Beat::Sent { at, overdue: true };
                self.status.unanswered += 1;
                self.ack_overdue(
                    now,
                    format!("no answer to a heartbeat within {ack_timeout_ms} ms"),
                    out,
                );
                return;
            }
            Beat::Planned { .. } | Beat::Sent { .. } => return,
        }
        let changed = self.resources.filter(|_| primary.resources != self.resources);
        if changed.is_some() {
            primary.resources = changed;
        }
        let has_changed =
            std::mem::replace(&mut primary.replicas, self.replicas.0) != self.replicas.0;
        let replicas = has_changed.then(|| self.replicas.1.clone()).flatten();
        let replicas = if primary.reads_healthy { replicas } else { replicas.map(in_long_form) };
        primary.sent = now;
        primary.seq += 1;
        primary.leaving = leaving;
        primary.beat = Beat::Sent { at: now, overdue: false };
        let report = ReportStatusRequest {
            seq: primary.seq,
            node_id: 0,
            hello: None,
            resources: changed,
            leaving,
            replicas,
        };
        self.status.beats += 1;
        out.push(Effect::Send(primary.link, Box::new(report)));
    }

    /// Act as if a heartbeat had gone unanswered, unless one has.
    fn server_silent(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        if let Some(primary) = &mut self.primary
            && !matches!(primary.beat, Beat::Sent { overdue: true, .. })
        {
            primary.beat = Beat::Sent { at: primary.sent, overdue: true };
            self.ack_overdue(now, "no answer to the release of locks".into(), out);
        }
    }

    /// Dial another server because the primary does not answer, though it may still do so.
    fn ack_overdue(&mut self, now: MonoMs, reason: String, out: &mut Vec<Effect>) {
        self.announce_loss(reason, out);
        if let Some(primary) = &self.primary {
            self.servers.leave(&primary.server, &mut self.jitter);
        }
        self.dial_soon(now);
    }

    fn acked(
        &mut self,
        now: MonoMs,
        link: LinkId,
        ack: &ReportStatusResponse,
        out: &mut Vec<Effect>,
    ) {
        if self.handle_candidate_ack(now, link, ack, out) {
            return;
        }
        let Some(primary) = &mut self.primary else { return };
        if primary.link != link || primary.seq != ack.seq {
            return;
        }
        let Beat::Sent { at, overdue } = primary.beat else { return };
        primary.beat = Beat::planned(now, at, ack, self.config.timing.ack_timeout_ms);
        primary.may_report_at_once = ack.may_report_at_once;
        if primary.leaving {
            return self.handle_leave_ack(now, ack, at, out);
        }
        self.record_ack(ack, at);
        if overdue {
            self.announce_session(out);
            // The primary answered before another connection took over. Keep a candidate whose
            // hello is sent: the server may have processed the hello already.
            if !self.wants_candidate() && !self.has_sent_hello() {
                self.drop_candidate(now, out);
            }
        } else if !ack.move_to.is_empty() && self.status.state != SessionState::Leaving {
            self.move_to(now, &ack.move_to);
        }
    }

    /// Whether another connection than the primary is needed. A worker that is leaving needs none
    /// for a new identity.
    pub(super) fn wants_candidate(&self) -> bool {
        self.primary.as_ref().is_none_or(|primary| {
            (primary.identity != self.identity && self.status.state != SessionState::Leaving)
                || matches!(primary.beat, Beat::Sent { overdue: true, .. })
        })
    }

    /// Whether the candidate's hello is sent.
    pub(super) fn has_sent_hello(&self) -> bool {
        self.candidate.as_ref().is_some_and(Candidate::has_sent_hello)
    }

    /// Store the values of an ack. The lease is counted from when the report was sent, so it ends
    /// here before it ends on the server.
    pub(super) fn record_ack(&mut self, ack: &ReportStatusResponse, sent: MonoMs) {
        if self.status.lease_until.is_some_and(|until| sent > until) {
            self.status.lapses += 1;
        }
        self.status.acks += 1;
        self.status.ttl_ms = ack.ttl_ms;
        self.status.draining = ack.draining;
        let window_ms = ack.ttl_ms.saturating_add(ack.grace_ms);
        self.window_ms = Some(window_ms);
        self.status.lease_until = Some(sent.plus(window_ms));
        self.spread_ms = ack.reconnect_spread_ms;
    }

    fn assigned(&mut self, link: LinkId, revision: u64, out: &mut Vec<Effect>) {
        let Some(primary) = self.primary.as_mut().filter(|primary| primary.link == link) else {
            return;
        };
        primary.watch_backoff.reset();
        self.status.revision = revision;
        out.push(Effect::Emit(SessionEvent::Assignments { revision }));
    }

    fn handle_server_list(
        &mut self,
        now: MonoMs,
        link: LinkId,
        servers: &[String],
        out: &mut Vec<Effect>,
    ) {
        let Some(primary) = self.primary.as_mut().filter(|primary| primary.link == link) else {
            return;
        };
        primary.watch_backoff.reset();
        let is_repeated =
            std::mem::replace(&mut primary.has_server_list, true) || servers.is_empty();
        if let Some(servers) = self.servers.learn(servers) {
            out.push(Effect::Emit(SessionEvent::Servers { servers }));
        } else if is_repeated {
            primary.probed = Some(now);
        }
    }

    fn watch_ended(&mut self, now: MonoMs, link: LinkId, failure: Failure, out: &mut Vec<Effect>) {
        let hello_sent = self.has_sent_hello();
        let Some(primary) = self.primary.as_mut().filter(|primary| primary.link == link) else {
            return;
        };
        match failure.kind {
            // The candidate's hello has superseded this session.
            FailureKind::Refused | FailureKind::Superseded if hello_sent => {}
            FailureKind::Removed
            | FailureKind::Refused
            | FailureKind::Superseded
            | FailureKind::Copied => {
                self.refused(now, failure, out);
            }
            // The report stream ends with the same status, or the connection with it.
            FailureKind::Aged => {}
            FailureKind::Lost => {
                let wait_ms = primary.watch_backoff.after_failure(&self.config.timing, u64::MAX);
                primary.watch_at = Some(now.plus(wait_ms));
            }
        }
    }

    fn watch_if_due(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        let Some(primary) = &mut self.primary else { return };
        if primary.watch_at.take_if(|at| now >= *at).is_some() {
            out.push(Effect::Watch(primary.link, self.status.revision));
        }
    }

    fn new_identity(&mut self, now: MonoMs, out: &mut Vec<Effect>) {
        self.identity += 1;
        if !self.wants_candidate() {
            return;
        }
        if self.is_refused() {
            self.status.state = SessionState::Connecting;
        }
        self.drop_candidate(now, out);
        if let Some(primary) = &self.primary {
            self.servers.return_to(&primary.server);
        }
        self.dial_soon(now);
    }

    pub(super) fn announce_session(&mut self, out: &mut Vec<Effect>) {
        let Some(primary) = &self.primary else { return };
        if !std::mem::replace(&mut self.announced, true) {
            let server = primary.server.to_string();
            out.push(Effect::Emit(SessionEvent::Connected { server }));
        }
        if self.status.state != SessionState::Leaving {
            self.status.state = SessionState::Connected;
        }
    }

    pub(super) fn announce_loss(&mut self, reason: String, out: &mut Vec<Effect>) {
        self.status.last_error = Some(reason.clone());
        if std::mem::replace(&mut self.announced, false) {
            out.push(Effect::Emit(SessionEvent::Disconnected { why: reason }));
        }
        if self.status.state == SessionState::Connected {
            self.status.state = SessionState::Connecting;
        }
    }
}
