//! The response stream of `ReportStatus`: polls the worker's reports and yields the acks.
//!
//! It has no task and no channel of its own. The connection's task polls it, so a beat goes from
//! the socket to the lease and back within one task.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::oneshot;
use tokio::time::{Sleep, sleep};
use tonic::{Status, Streaming};
use zlayer_core::liveness::{Ack, ConnectionEnd, Event, Handover, SessionId};
use zlayer_core::node::address::Origin;
use zlayer_core::record::FIRST_WORKER_ID;
use zlayer_core::time::MonoMs;
use zlayer_net::refusal::{Refused, SessionRefusal};
use zlayer_net::wire_records::{inventory_from_wire, report_from_wire};
use zlayer_scheduler::scheduling::NodeReport;
use zlayer_wire::v1::{Hello, ReportStatusRequest, ReportStatusResponse};

use super::call::{self, Deadline, QUOTED_MAX};
use super::claims::{Claim, Ruling};
use super::connection::CallSource;
use super::state::Sessions;
use crate::leases::engine::EngineLease;
use crate::leases::open_error::SessionOpenError;
use crate::software::Software;

/// Burst of reports, in seconds of the allowed rate. It allows an unanswered heartbeat to be
/// repeated immediately.
const BURST_SECONDS: u32 = 4;

/// Maximum delay of an ack for throttling, in milliseconds: one step of the lowest rate, and half
/// of a worker's ack timeout.
const HOLD_MAX_MS: u64 = 1_000;

/// Maximum number of one session's reports that wait for the leader's ack; further ones are not
/// read. This is more than the rate limit lets a worker send at once (`BURST_SECONDS` of reports).
const AWAITED_MAX: usize = 64;

/// Timeout for a departure to become durable. It exceeds a proposal's timeout, so that the
/// departure can be proposed twice.
pub const LEAVING_LIMIT: Duration = Duration::from_secs(15);

/// One session of a worker, whose transport yields the reports as `I`.
pub struct ReportStream<I = Streaming<ReportStatusRequest>> {
    sessions: Arc<Sessions>,
    caller: CallSource,
    session: SessionId,
    /// The worker's reports.
    pub inbound: I,
    phase: SessionPhase,
    deadline: Option<Pin<Box<Sleep>>>,
    /// Timer that ends the stream if the worker's departure is not committed in time.
    leaving_limit: Option<Pin<Box<Sleep>>>,
    /// Delays acks to throttle a worker whose replicas change faster than it may report.
    hold: Option<Pin<Box<Sleep>>>,
    /// Sequence number of the newest report.
    seq: u64,
    /// Sequence numbers of the reports that have no answer yet.
    awaited: VecDeque<u64>,
    /// This server's own ack, as the leader, for all reports in `awaited`.
    granted: Option<Ack>,
    /// The last ack that was sent.
    last: Option<Ack>,
}

enum SessionPhase {
    /// The first report has not come yet.
    Fresh,
    /// The first report waits for a ruling on whether its machine may use the node's identity.
    Claiming(Box<(ReportStatusRequest, oneshot::Receiver<Ruling>)>),
    /// The worker's machine is confirmed to be the node.
    Admitted,
    /// Reports renew the lease, here or at the leader. The incarnation is for a new lease after an
    /// expiry.
    Open { lease: Option<EngineLease>, incarnation: u64 },
    /// The worker is leaving. Its last report is acknowledged once the departure is committed.
    Leaving,
    /// The stream has ended.
    Done,
}

impl<I> ReportStream<I> {
    /// Create a stream that has not read its first report yet.
    pub fn new(
        sessions: Arc<Sessions>,
        caller: CallSource,
        session: SessionId,
        inbound: I,
        deadline: Option<Deadline>,
    ) -> Self {
        let phase = SessionPhase::Fresh;
        let deadline = deadline.map(Deadline::sleep);
        Self {
            sessions,
            caller,
            session,
            inbound,
            phase,
            deadline,
            leaving_limit: None,
            hold: None,
            seq: 0,
            awaited: VecDeque::new(),
            granted: None,
            last: None,
        }
    }

    /// Answer a report; `None` if the answer has to wait for the leader or for a commit.
    fn answer(
        &mut self,
        report: &ReportStatusRequest,
    ) -> Result<Option<ReportStatusResponse>, Refused> {
        let connection = &self.caller.connection;
        if report.node_id != 0 && report.node_id != connection.node_id {
            return Err(SessionRefusal::WrongNode.with_text(format!(
                "the report names node {}, the certificate node {}",
                report.node_id, connection.node_id
            )));
        }
        if self.sessions.common.cluster_clock.now() >= connection.not_after {
            return Err(SessionRefusal::CertificateExpired.into());
        }
        let rate = self.sessions.common.limits.beats_per_second_per_worker;
        let burst = rate.saturating_mul(BURST_SECONDS);
        let reports = &self.caller.usage.reports;
        let now = self.sessions.common.clock.now();
        if !reports.take(now, rate, burst) {
            connection.socket.record_end(ConnectionEnd::ReportRate);
            let text =
                format!("more reports than the limit: beats_per_second_per_worker is {rate}");
            return Err(SessionRefusal::TooFast.with_text(text));
        }
        connection.socket.budget.record_report();
        connection.record_report();
        if let Some(claim) = self.new_claim(report) {
            let ruling = self.sessions.claims.submit(claim);
            self.phase = SessionPhase::Claiming(Box::new((report.clone(), ruling)));
            return Ok(None);
        }
        // A worker sends its next report after the answer to this one, so a late answer slows it
        // down.
        if report.replicas.is_some() && report.hello.is_none() && !report.leaving {
            let hold_ms = reports.wait_ms(now, rate, burst / 2).min(HOLD_MAX_MS);
            self.hold = (hold_ms > 0).then(|| Box::pin(sleep(Duration::from_millis(hold_ms))));
        }
        if report.seq != self.seq.wrapping_add(1) {
            return Err(SessionRefusal::Protocol.with_text(format!(
                "the report after seq {} has seq {}: it is 1 in the first report and grows by 1",
                self.seq, report.seq
            )));
        }
        self.seq = report.seq;
        let ack = match &self.phase {
            SessionPhase::Fresh | SessionPhase::Admitted => self.open(report)?,
            SessionPhase::Open { .. } if report.hello.is_some() => {
                let text = "only the first report may have a hello";
                return Err(SessionRefusal::Protocol.with_text(text));
            }
            SessionPhase::Open { lease, incarnation } => {
                let incarnation = *incarnation;
                match lease.as_ref().map(|lease| self.sessions.leases.engine.beat(lease)) {
                    Some(Ok(ack)) => Some(ack),
                    Some(Err(_)) | None => self.reopen(incarnation)?,
                }
            }
            // No report is read in these phases.
            SessionPhase::Claiming(_) | SessionPhase::Leaving | SessionPhase::Done => {
                return Ok(None);
            }
        };
        if let Some(resources) = &report.resources {
            self.caller.usage.resources.store(resources);
            self.sessions.local.record_resources(self.session, resources);
        }
        if let Some(replicas) = &report.replicas {
            let node = self.caller.connection.node_id;
            self.sessions.worker_reports.queue_report(
                node,
                self.session,
                report_from_wire(replicas).packed(),
            );
            // The outcomes of the worker's other tasks wait for this answer.
            if ack.is_none() && !replicas.outcomes.is_empty() && self.may_report_at_once(now) {
                self.sessions.local.hurry();
            }
        }
        if ack.is_some() {
            self.sessions.metrics.beats.add(1);
        }
        if report.leaving {
            self.leave();
        }
        match ack {
            Some(ack) if self.awaited.is_empty() && !report.leaving && self.hold.is_none() => {
                Ok(Some(self.message(report.seq, ack)))
            }
            // The waiting reports came before this one, so its ack applies to them too.
            ack => {
                self.granted = ack;
                self.awaited.push_back(report.seq);
                Ok(None)
            }
        }
    }

    /// If this report opens the session from a machine other than the one recorded for the node,
    /// return that machine's claim to the node's identity. The claim must be approved before the
    /// session opens.
    fn new_claim(&self, report: &ReportStatusRequest) -> Option<Claim> {
        let hello = report.hello.as_ref().filter(|_| matches!(self.phase, SessionPhase::Fresh))?;
        let claim = Claim::from_hello(hello, &self.caller.connection)?;
        let holder =
            self.sessions.common.state.with_state(|state| state.node(claim.node_id)?.machine);
        holder.is_none_or(|holder| !holder.is_same(claim.machine)).then_some(claim)
    }

    /// Take the ack for the oldest waiting report, if it has arrived. A departing worker's last ack
    /// is held back until the departure is committed.
    fn next_ack(&mut self) -> Option<ReportStatusResponse> {
        let is_leaving = matches!(self.phase, SessionPhase::Leaving);
        if is_leaving && self.awaited.len() == 1 && !self.caller.connection.has_left() {
            return None;
        }
        let seq = *self.awaited.front()?;
        let ack = match self.granted {
            Some(ack) => ack,
            None => match self.sessions.local.take_ack(self.session) {
                None if is_leaving && self.caller.connection.has_left() => self.fallback_ack(),
                ack => ack?,
            },
        };
        self.awaited.pop_front();
        if self.awaited.is_empty() {
            self.granted = None;
        }
        Some(self.message(seq, ack))
    }

    /// The ack for a departing worker whose leader was replaced before answering: the previous ack,
    /// or else the shortest lease.
    fn fallback_ack(&self) -> Ack {
        self.last.unwrap_or_else(|| self.sessions.leases.engine.shortest_lease())
    }

    /// Open the session with its first report.
    fn open(&mut self, report: &ReportStatusRequest) -> Result<Option<Ack>, Refused> {
        let Some(hello) = &report.hello else {
            return Err(SessionRefusal::Protocol.with_text("the first report must have a hello"));
        };
        if hello.incarnation == 0 {
            let text = "the incarnation in the hello is 0: it is a random number of the process";
            return Err(SessionRefusal::Protocol.with_text(text));
        }
        if let Some(feature) = hello.required_features.first() {
            return Err(SessionRefusal::Feature.with_text(format!(
                "this server does not know the required feature {:?}",
                feature.chars().take(QUOTED_MAX).collect::<String>()
            )));
        }
        let session = self.session;
        let connection = Arc::clone(&self.caller.connection);
        self.sessions.local.open(session, hello.incarnation, &connection);
        let ack = match self.reopen(hello.incarnation) {
            Ok(ack) => ack,
            Err(refusal) => {
                self.sessions.local.close(session, ConnectionEnd::Ended, false);
                return Err(refusal.into());
            }
        };
        connection.is_holder.store(hello.machine.is_some(), Ordering::Relaxed);
        self.record_inventory(hello);
        self.record_software(hello);
        self.sessions.hosts.add(&connection);
        connection.hold_open();
        self.sessions.metrics.sessions_opened.add(1);
        Ok(ack)
    }

    /// Have the worker's software version recorded if it has changed. Servers report their versions
    /// to each other separately.
    fn record_software(&self, hello: &Hello) {
        let node = self.caller.connection.node_id;
        let has_changed = |software: &Software| {
            self.sessions.common.state.with_state(|state| {
                let known = state.node(node).map(|record| &record.profile);
                known.is_some_and(|known| {
                    (&known.version, &known.commit) != (&software.version, &software.commit)
                })
            })
        };
        let changed = Software::from_hello(&hello.version)
            .filter(|software| node >= FIRST_WORKER_ID && has_changed(software));
        let mut due = self.sessions.worker_reports.software.lock();
        match changed {
            Some(software) => due.insert(node, software),
            None => due.remove(&node),
        };
    }

    /// Queue the worker's inventory for the log, if it differs from the recorded inventory.
    fn record_inventory(&self, hello: &Hello) {
        let mut inventory = hello.inventory.as_ref().map(inventory_from_wire);
        let connection = &self.caller.connection;
        let origin = Origin { own: hello.local_address.parse().ok(), source: connection.address };
        let node = connection.node_id;
        let (is_known, is_assigned) = self.sessions.common.state.with_state(|state| {
            self.sessions.addresses.assign(state, connection, origin, inventory.as_mut());
            let is_known = state.node(node).is_some_and(|record| record.inventory == inventory);
            (is_known, state.assignments(node).is_some())
        });
        if inventory.is_none() && (is_assigned || !is_known) {
            // The worker ran services before, and will send no replica report now: mark all its
            // assignments as ended.
            let report = NodeReport { revision: u64::MAX, ..NodeReport::default() };
            self.sessions.worker_reports.queue_report(node, self.session, report);
        }
        if !is_known {
            self.sessions.worker_reports.queue_inventory(node, inventory);
        }
    }

    /// Grant the session its first lease, or a new lease after an expiry. If another server leads,
    /// request its ack and return `None`.
    fn reopen(&mut self, incarnation: u64) -> Result<Option<Ack>, SessionRefusal> {
        let node_id = self.caller.connection.node_id;
        match self.sessions.leases.open_session(node_id, self.session, incarnation) {
            Ok((lease, ack)) => {
                self.phase = SessionPhase::Open { lease: Some(lease), incarnation };
                self.sessions.local.mark_acked(self.session);
                Ok(Some(ack))
            }
            Err(SessionOpenError::NotLeading) => {
                self.phase = SessionPhase::Open { lease: None, incarnation };
                self.sessions.local.request_ack(self.session);
                // A leadership that began or was confirmed just now may have missed the request.
                if self.sessions.leases.engine.may_answer() {
                    self.reopen(incarnation)
                } else {
                    Ok(None)
                }
            }
            Err(SessionOpenError::Refused(refusal)) => Err(refusal),
        }
    }

    /// Start the worker's departure.
    fn leave(&mut self) {
        self.phase = SessionPhase::Leaving;
        self.leaving_limit = Some(Box::pin(sleep(LEAVING_LIMIT)));
        self.caller.connection.begin_leaving();
        if self.sessions.local.mark_leaving(self.session) {
            let node = self.caller.connection.node_id;
            self.sessions.leases.engine.handle(Event::Leaving { node, session: self.session });
        }
    }

    fn message(&mut self, seq: u64, ack: Ack) -> ReportStatusResponse {
        let is_first = self.last.replace(ack).is_none();
        // Don't ask a worker to move in its first ack.
        let move_to = if is_first { String::new() } else { self.move_to() };
        // Record the grant for the next leader, whichever server is answering now.
        let now = self.sessions.common.clock.now();
        self.caller.connection.record_ack(now, &ack);
        ReportStatusResponse {
            seq,
            ttl_ms: ack.ttl_ms,
            grace_ms: ack.grace_ms,
            next_beat_in_ms: ack.next_beat_in_ms,
            reconnect_spread_ms: ack.reconnect_spread_ms,
            draining: self.caller.connection.draining.load(Ordering::Relaxed),
            move_to,
            may_report_at_once: self.may_report_at_once(now),
            reads_healthy: is_first,
        }
    }

    /// Whether the next report would be answered without a delay.
    fn may_report_at_once(&self, now: MonoMs) -> bool {
        let rate = self.sessions.common.limits.beats_per_second_per_worker;
        let used = (rate.saturating_mul(BURST_SECONDS) / 2).saturating_sub(1);
        self.caller.usage.reports.wait_ms(now, rate, used) == 0
    }

    /// Address of the server that the worker is asked to move to; empty if it is to stay.
    fn move_to(&self) -> String {
        let connection = &self.caller.connection;
        let sessions = &self.sessions;
        let planned_here =
            || sessions.leases.session_mover.take(sessions.common.node_id, connection.node_id);
        let Some(server) = connection.take_move().or_else(planned_here) else {
            return String::new();
        };
        sessions.common.state.with_state(|state| sessions.server_list.move_target(state, server))
    }

    /// End the session from this side. The other streams of the connection end with the same
    /// status.
    fn refuse(&mut self, refused: Refused) -> Status {
        let refusal = refused.why;
        self.sessions.metrics.sessions_refused.add(refusal.name());
        tracing::info!(
            node_id = self.caller.connection.node_id,
            address = %self.caller.connection.address,
            why = refusal.name(),
            "session ended"
        );
        self.finish(refusal == SessionRefusal::Aged);
        self.caller.connection.end(refusal);
        refused.status()
    }

    /// End the session because a report could not be read.
    fn fail(&mut self, status: Status) -> Status {
        let Some(refused) = call::unreadable(&status) else {
            self.finish(false);
            return status;
        };
        let is_too_large = refused.why == SessionRefusal::TooLarge;
        let end = if is_too_large { ConnectionEnd::ReportSize } else { ConnectionEnd::Invalid };
        tracing::info!(node_id = self.caller.connection.node_id, why = %end, "session ended");
        self.finish_as(end, false);
        self.sessions.metrics.sessions_refused.add(refused.why.name());
        refused.status()
    }

    /// End the session. `hand_over` is true if the worker was asked to reconnect.
    fn finish(&mut self, hand_over: bool) {
        self.finish_as(self.caller.connection.how_ended(), hand_over);
    }

    fn finish_as(&mut self, end: ConnectionEnd, hand_over: bool) {
        let phase = std::mem::replace(&mut self.phase, SessionPhase::Done);
        let node = self.caller.connection.node_id;
        if matches!(phase, SessionPhase::Open { .. } | SessionPhase::Leaving) {
            self.caller.connection.release_hold();
            self.sessions.worker_reports.forget(node, self.session);
            // Record this before closing, so that a new leader learns of the session either as open
            // or as closed.
            if matches!(end, ConnectionEnd::Closed | ConnectionEnd::Reset) && !hand_over {
                let now = self.sessions.common.clock.now();
                self.sessions.local.record_closed(&self.caller.connection, now);
            }
            self.sessions.local.close(self.session, end, hand_over);
        }
        match phase {
            SessionPhase::Open { .. } => {
                self.sessions.metrics.sessions_closed.add(1);
                let request = hand_over.then_some(Handover::Asked);
                self.sessions.leases.session_ended(node, self.session, end, request);
            }
            SessionPhase::Leaving => {
                self.sessions.metrics.sessions_closed.add(1);
                self.sessions.leases.session_ended(node, self.session, end, None);
            }
            SessionPhase::Fresh | SessionPhase::Claiming(_) | SessionPhase::Admitted => {}
            SessionPhase::Done => return,
        }
        self.caller.connection.release_session();
    }
}

impl<I> Stream for ReportStream<I>
where
    I: Stream<Item = Result<ReportStatusRequest, Status>> + Unpin,
{
    type Item = Result<ReportStatusResponse, Status>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            // The connection's task, which polls this stream, is woken when the connection ends or
            // a departure is committed.
            if let SessionPhase::Done = this.phase {
                return Poll::Ready(None);
            }
            if let Some(refusal) = this.caller.connection.ending() {
                return Poll::Ready(Some(Err(this.refuse(refusal.into()))));
            }
            if call::is_over(&mut this.deadline, cx) {
                this.finish(false);
                return Poll::Ready(Some(Err(call::deadline_exceeded())));
            }
            if call::is_over(&mut this.leaving_limit, cx) {
                let text = "the node's departure could not be recorded in time: report it again";
                return Poll::Ready(Some(Err(
                    this.refuse(SessionRefusal::NoLeader.with_text(text))
                )));
            }
            if let Some(hold) = &mut this.hold {
                ready!(hold.as_mut().poll(cx));
                this.hold = None;
            }
            if let Some(ack) = this.next_ack() {
                this.sessions.metrics.acks.add(1);
                if matches!(this.phase, SessionPhase::Leaving) && this.awaited.is_empty() {
                    this.finish(false);
                }
                return Poll::Ready(Some(Ok(ack)));
            }
            if matches!(this.phase, SessionPhase::Leaving) || this.awaited.len() >= AWAITED_MAX {
                return Poll::Pending;
            }
            let next = if let SessionPhase::Claiming(waiting) = &mut this.phase {
                let ruling = ready!(Pin::new(&mut waiting.1).poll(cx));
                let report = std::mem::take(&mut waiting.0);
                if let Err(refused) =
                    ruling.unwrap_or_else(|_| Err(SessionRefusal::Stopping.into()))
                {
                    return Poll::Ready(Some(Err(this.refuse(refused))));
                }
                this.phase = SessionPhase::Admitted;
                Some(Ok(report))
            } else {
                ready!(Pin::new(&mut this.inbound).poll_next(cx))
            };
            match next {
                None => this.finish(false),
                Some(Err(status)) => return Poll::Ready(Some(Err(this.fail(status)))),
                Some(Ok(report)) => match this.answer(&report) {
                    Ok(Some(ack)) => {
                        this.sessions.metrics.acks.add(1);
                        return Poll::Ready(Some(Ok(ack)));
                    }
                    Ok(None) => {}
                    Err(refused) => return Poll::Ready(Some(Err(this.refuse(refused)))),
                },
            }
        }
    }
}

impl<I> Drop for ReportStream<I> {
    fn drop(&mut self) {
        self.finish(false);
    }
}
