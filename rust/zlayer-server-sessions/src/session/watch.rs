//! The response stream of `WatchAssignments`: the changes of a worker's assignments since its last
//! revision, and the list of servers whenever it changes.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use zlayer_core::record::Liveness;
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{RenewalRequest, ServerList, WatchAssignmentsResponse};

use super::assignments::responses;
use super::call::{self, Deadline};
use super::connection::Connection;
use super::state::Sessions;

/// Interval for checking whether this server has applied the revision that the worker has seen.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(20);

/// Number of checks, ten seconds in all, after which the worker's revision is assumed never to have
/// existed in this cluster.
const CATCH_UP_CHECKS: u32 = 500;

/// Reports per replica that are exempt from the rate limit: one for its task's outcome, and one for
/// its end.
const REPORTS_PER_REPLICA: usize = 2;

/// The conditions that a watch waits for before its first response.
struct Opening {
    /// Revision that the worker has seen.
    last_revision: u64,
    /// Done when this server has applied what the cluster had acknowledged before this watch began.
    fresh: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// The timer of the next check and the number of checks left, while this server is behind the
    /// worker's revision.
    catch_up: Option<(Pin<Box<Sleep>>, u32)>,
}

/// The progress of a watch.
enum Progress {
    /// Boxed, because this state lasts a moment and the watch lasts for hours.
    Opening(Box<Opening>),
    /// The revision that the worker has.
    Sent(u64),
}

/// The assignments of one worker.
pub struct AssignmentStream {
    sessions: Arc<Sessions>,
    connection: Arc<Connection>,
    deadline: Option<Pin<Box<Sleep>>>,
    progress: Progress,
    /// Parts of a response that are to be sent.
    parts: VecDeque<WatchAssignmentsResponse>,
    /// Whether there may be requests for output or streams.
    has_requests: bool,
    /// The list of servers that was last sent on this stream.
    servers_sent: Arc<Vec<String>>,
    /// The last value of `ServerList::renewals` that this stream has handled.
    renewals_seen: u64,
    done: bool,
}

impl AssignmentStream {
    pub(crate) fn new(
        sessions: Arc<Sessions>,
        connection: Arc<Connection>,
        last_revision: u64,
        deadline: Option<Deadline>,
    ) -> Self {
        connection.hold_open();
        let deadline = deadline.map(Deadline::sleep);
        let fresh: Pin<Box<dyn Future<Output = ()> + Send>> =
            Box::pin(sessions.freshness.confirm());
        let opening = Opening { last_revision, fresh: Some(fresh), catch_up: None };
        Self {
            sessions,
            connection,
            deadline,
            progress: Progress::Opening(Box::new(opening)),
            parts: VecDeque::new(),
            has_requests: false,
            servers_sent: Arc::default(),
            renewals_seen: 0,
            done: false,
        }
    }

    /// Revision that the worker has; none before the first response.
    fn sent(&self) -> Option<u64> {
        match self.progress {
            Progress::Opening(_) => None,
            Progress::Sent(revision) => Some(revision),
        }
    }

    /// The next response, if there is one.
    fn next(&mut self, cx: &mut Context<'_>) -> Option<WatchAssignmentsResponse> {
        if self.parts.is_empty() && self.should_load(cx) {
            self.load_assignments();
        }
        if let Some(part) = self.parts.pop_front() {
            if self.parts.is_empty() {
                // Free the buffer, so that an idle watch uses no memory for responses.
                self.parts = VecDeque::new();
            }
            return Some(part);
        }
        if self.has_requests {
            match self.connection.next_request() {
                Some(request) => return Some(self.response_without_assignments(request)),
                None => self.has_requests = false,
            }
        }
        self.sent()?;
        let list = &self.sessions.server_list;
        if self.connection.take_probe() || list.differs_from(&self.servers_sent) {
            let servers = list.load();
            self.servers_sent = Arc::clone(&servers);
            let listed = self.response_without_assignments(Kind::Servers(ServerList {
                addresses: servers.to_vec(),
            }));
            // Include the address here: a worker that reconnects from another address may get no
            // assignment update.
            let source_address = self.sessions.addresses.get(&self.connection).to_string();
            return Some(WatchAssignmentsResponse { source_address, ..listed });
        }
        let renewals = self.sessions.server_list.renewals();
        if renewals == std::mem::replace(&mut self.renewals_seen, renewals) {
            return None;
        }
        let node = self.connection.node_id;
        let not_after = self.connection.not_after;
        let within_ms =
            self.sessions.common.state.with_state(|state| state.renewal_due(node, not_after))?;
        Some(self.response_without_assignments(Kind::Renewal(RenewalRequest { within_ms })))
    }

    /// Build a response that carries no change of assignments.
    fn response_without_assignments(&self, kind: Kind) -> WatchAssignmentsResponse {
        let revision = self.sent().unwrap_or(0);
        WatchAssignmentsResponse {
            revision,
            kind: Some(kind),
            ..WatchAssignmentsResponse::default()
        }
    }

    /// Whether the assignments may have changed, and may be sent.
    ///
    /// A reconnected worker starts whatever it is sent, so it must not get stale assignments.
    /// Nothing is sent until this server has caught up with both the cluster and the worker's
    /// revision, and the log has recorded the worker's return. From then on the leader does not
    /// reassign the worker's replicas.
    fn should_load(&mut self, cx: &mut Context<'_>) -> bool {
        let Progress::Opening(opening) = &mut self.progress else {
            return self.connection.take_assignments_changed();
        };
        if let Some(fresh) = &mut opening.fresh {
            if fresh.as_mut().poll(cx).is_pending() {
                return false;
            }
            opening.fresh = None;
        }
        let checks_left = match &mut opening.catch_up {
            Some((next, checks_left)) => {
                if next.as_mut().poll(cx).is_pending() {
                    return false;
                }
                *checks_left
            }
            None => CATCH_UP_CHECKS,
        };
        let (applied, is_lost) = self.sessions.common.state.with_state(|state| {
            let liveness = state.node(self.connection.node_id).map(|node| node.liveness);
            let is_lost = matches!(liveness, Some(Liveness::Unreachable | Liveness::Left));
            (state.applied_index(), is_lost)
        });
        if !is_lost && (applied >= opening.last_revision || checks_left == 0) {
            return true;
        }
        let mut next = Box::pin(sleep(CATCH_UP_INTERVAL));
        // Registers the waker.
        let _ = next.as_mut().poll(cx);
        opening.catch_up = Some((next, checks_left.saturating_sub(1)));
        false
    }

    fn load_assignments(&mut self) {
        // Clear the flag before reading the state, so that a later change is noticed.
        self.connection.take_assignments_changed();
        let (since, is_first) = match &self.progress {
            Progress::Opening(opening) => (opening.last_revision, true),
            Progress::Sent(revision) => (*revision, false),
        };
        let mut parts = self.sessions.common.state.with_state(|state| {
            self.connection.expect_reports(state, &self.sessions.common.limits);
            responses(state, self.connection.node_id, since, is_first)
        });
        if let Some(last) = parts.last_mut() {
            last.source_address = self.sessions.addresses.get(&self.connection).to_string();
        }
        // The first response earns no refund, because a worker could request the same history
        // repeatedly.
        if !is_first
            && let Some(Kind::Delta(delta)) = parts.first().and_then(|part| part.kind.as_ref())
        {
            self.allow_reports(delta.removed.len());
        }
        self.progress = Progress::Sent(parts.last().map_or(since, |last| last.revision));
        self.has_requests = true;
        self.parts = parts.into();
    }

    /// Refund the reports about ended replicas to the rate limit: the cluster caused them.
    fn allow_reports(&self, ended: usize) {
        if ended > 0 {
            let rate = self.sessions.common.limits.beats_per_second_per_worker;
            let count = ended * REPORTS_PER_REPLICA;
            self.sessions.registry.allow_reports(self.connection.node_id, count, rate);
        }
    }
}

impl Stream for AssignmentStream {
    type Item = Result<WatchAssignmentsResponse, Status>;

    /// Registers a waker only for the timers. The connection's task, which polls this stream, is
    /// already woken when the connection ends, or the assignments or the list of servers change.
    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.done {
            return Poll::Ready(None);
        }
        if let Some(refusal) = self.connection.ending() {
            self.done = true;
            return Poll::Ready(Some(Err(refusal.status())));
        }
        if call::is_over(&mut self.deadline, cx) {
            self.done = true;
            return Poll::Ready(Some(Err(call::deadline_exceeded())));
        }
        self.next(cx).map_or(Poll::Pending, |response| Poll::Ready(Some(Ok(response))))
    }
}

impl Drop for AssignmentStream {
    fn drop(&mut self) {
        self.connection.release_hold();
    }
}
