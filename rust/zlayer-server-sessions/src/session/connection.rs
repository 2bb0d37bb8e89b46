//! The shared state of a worker connection, for the tasks that serve it, the engine and the API.

use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::Wake;

use tokio::sync::Semaphore;
use zlayer_core::liveness::{Ack, ConnectionEnd, Granted, SessionId};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_net::limits::SharedRate;
use zlayer_net::peer_identity::WorkerIdentity;
use zlayer_net::refusal::SessionRefusal;
use zlayer_requests::options::ServerLimits;
use zlayer_wire::v1::Resources;
use zlayer_wire::v1::watch_assignments_response::Kind;

use super::inner_waker::InnerWaker;
use super::meter::SocketState;

/// Maximum number of one connection's batched transactions that run concurrently; further batches
/// wait. It is a small share of a leader's pending proposals, so that one caller can't crowd out
/// the others.
const BATCHED_MAX: usize = 512;

/// Maximum number of requests queued for a worker that does not read its watch.
const REQUESTS_MAX: usize = 1_024;

/// How the peer has connected. It is one byte, because every worker pays for a connection's size.
#[derive(Debug, Clone, Copy)]
enum ConnectionKind {
    Tls,
    DirectTls,
    Guest,
    DirectGuest,
}

/// A worker connection. It carries at most one session at a time.
#[derive(Debug)]
pub struct Connection {
    /// Unique in this process, from 1.
    pub id: u64,
    /// Node id of the certificate.
    pub node_id: NodeId,
    /// Fence of the replica, if the certificate is that of a replica on this node. It counts as a
    /// client.
    pub replica: Option<u64>,
    /// End of the certificate's validity.
    pub not_after: UnixMs,
    /// Address of the peer.
    pub address: SocketAddr,
    /// Whether the certificate is a client's.
    pub is_client: AtomicBool,
    kind: ConnectionKind,
    /// Whether the node drains; sent to the worker in each ack.
    pub draining: AtomicBool,
    /// Whether the worker runs on the machine that is recorded for the node.
    pub(crate) is_holder: AtomicBool,
    /// The state shared with the connection's socket.
    pub socket: Arc<SocketState>,
    /// Number of the refusal that ends the connection; 0 while it is open.
    ending: AtomicU8,
    /// Number of the refusal that answers every request; 0 while requests are served.
    refused: AtomicU8,
    /// Id of the open session; 0 for none.
    session: AtomicU64,
    /// When the worker's next heartbeat is due, by this server's clock; 0 before the first ack.
    next_beat: AtomicU64,
    /// TTL + grace of the last ack, in seconds; 0 if it is not known.
    window_secs: AtomicU16,
    /// The latest end of any lease granted to the worker, in seconds of this server's clock.
    lease_end_secs: AtomicU32,
    /// Id of the server that the next ack asks the worker to move to; 0 for none.
    move_to: AtomicU16,
    /// Whether the node's departure has been committed.
    left: AtomicBool,
    /// Whether the node's assignments may have changed since its watch last read them.
    assignments_changed: AtomicBool,
    /// Whether `HostWatch` monitors the worker's host.
    host_watched: AtomicBool,
    /// Whether the watch must send a message, to probe the worker's host.
    probe: AtomicBool,
    /// Number of streams that keep the connection open.
    held_open: AtomicU32,
    /// Whether calls on locks and values were made.
    makes_calls: AtomicBool,
    /// Whether a call on locks or values was made since the idle timer was set.
    called: AtomicBool,
    /// Allocated on first use.
    extras: OnceLock<Box<Extras>>,
    /// Wakes the task that drives the connection.
    pub inner_waker: InnerWaker,
}

/// The state of a connection that heartbeats and assignments do not need.
#[derive(Debug)]
pub struct Extras {
    /// Requests for logs or streams that the worker's watch has not sent yet.
    requests: Mutex<VecDeque<Kind>>,
    /// Number of reports since this struct was allocated.
    reports: AtomicU32,
    /// Permits for the connection's batched transactions that are running.
    pub batched: Semaphore,
}

/// A connection is the waker of its own socket, timers and streams.
impl Wake for Connection {
    fn wake(self: Arc<Self>) {
        self.inner_waker.wake();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.inner_waker.wake();
    }
}

impl Connection {
    /// Create the state of a connection whose handshake has succeeded.
    pub fn new(
        id: u64,
        identity: WorkerIdentity,
        address: SocketAddr,
        socket: Arc<SocketState>,
    ) -> Self {
        Self {
            id,
            node_id: identity.node_id,
            replica: identity.replica,
            not_after: identity.not_after,
            address,
            is_client: AtomicBool::new(identity.replica.is_some()),
            kind: ConnectionKind::Tls,
            draining: AtomicBool::new(false),
            is_holder: AtomicBool::new(false),
            socket,
            ending: AtomicU8::new(0),
            refused: AtomicU8::new(0),
            session: AtomicU64::new(0),
            next_beat: AtomicU64::new(0),
            window_secs: AtomicU16::new(0),
            lease_end_secs: AtomicU32::new(0),
            move_to: AtomicU16::new(0),
            left: AtomicBool::new(false),
            assignments_changed: AtomicBool::new(false),
            host_watched: AtomicBool::new(false),
            probe: AtomicBool::new(false),
            held_open: AtomicU32::new(0),
            makes_calls: AtomicBool::new(false),
            called: AtomicBool::new(false),
            extras: OnceLock::new(),
            inner_waker: InnerWaker::default(),
        }
    }

    /// Create the state of a guest's connection. A guest counts as a client with the id of its
    /// server, and its bytes have no limit.
    pub fn of_guest(id: u64, server: NodeId, address: SocketAddr) -> Self {
        let identity =
            WorkerIdentity { node_id: server, replica: None, not_after: UnixMs(u64::MAX) };
        let connection = Self::new(id, identity, address, Arc::default());
        Self { is_client: AtomicBool::new(true), kind: ConnectionKind::Guest, ..connection }
    }

    /// Whether the peer is a guest of the data folder, which has every grant.
    pub fn is_guest(&self) -> bool {
        matches!(self.kind, ConnectionKind::Guest | ConnectionKind::DirectGuest)
    }

    /// Whether this is a direct connection: an extra one of a blocking caller, on a thread of its own.
    pub fn is_direct(&self) -> bool {
        matches!(self.kind, ConnectionKind::DirectTls | ConnectionKind::DirectGuest)
    }

    /// Record whether this is a direct connection.
    pub fn set_direct(&mut self, is_direct: bool) {
        self.kind = match (self.is_guest(), is_direct) {
            (false, false) => ConnectionKind::Tls,
            (false, true) => ConnectionKind::DirectTls,
            (true, false) => ConnectionKind::Guest,
            (true, true) => ConnectionKind::DirectGuest,
        };
    }

    /// Return the state for batches and requests for output.
    pub fn extras(&self) -> &Extras {
        self.extras.get_or_init(|| {
            Box::new(Extras {
                requests: Mutex::default(),
                reports: AtomicU32::new(0),
                batched: Semaphore::new(BATCHED_MAX),
            })
        })
    }

    /// End every stream with this refusal, and close the connection soon after. Only the first call
    /// has an effect.
    pub fn end(&self, refusal: SessionRefusal) {
        let first =
            self.ending.compare_exchange(0, refusal as u8, Ordering::AcqRel, Ordering::Relaxed);
        if first.is_ok() {
            self.inner_waker.wake();
        }
    }

    /// Refuse every request, but keep the connection open so that the peer gets the status. Without
    /// a stream that keeps it open, the connection is closed as idle.
    pub fn refuse_all(&self, refusal: SessionRefusal) {
        let _ =
            self.refused.compare_exchange(0, refusal as u8, Ordering::AcqRel, Ordering::Relaxed);
    }

    /// Why requests are refused, if they are.
    pub(crate) fn refused(&self) -> Option<SessionRefusal> {
        SessionRefusal::from_u8(self.refused.load(Ordering::Acquire)).or_else(|| self.ending())
    }

    /// Whether the node is unknown to the cluster, or has been removed.
    pub(crate) fn is_not_member(&self) -> bool {
        matches!(self.refused(), Some(SessionRefusal::Removed | SessionRefusal::Unknown))
    }

    /// Why the connection ends, if it does.
    pub fn ending(&self) -> Option<SessionRefusal> {
        SessionRefusal::from_u8(self.ending.load(Ordering::Acquire))
    }

    /// How the connection ended, as the reason for the node's next transition. Called when a
    /// session on it ends.
    pub(crate) fn how_ended(&self) -> ConnectionEnd {
        match self.ending() {
            Some(SessionRefusal::TooManyConnections) => ConnectionEnd::ConnectionCount,
            Some(_) => ConnectionEnd::Ended,
            // The worker has closed only its stream.
            None => self.socket.end().unwrap_or(ConnectionEnd::Closed),
        }
    }

    /// Wake the connection's task, because there is something to send.
    pub fn wake(&self) {
        self.inner_waker.wake();
    }

    /// Attach a session to the connection. Returns false if the connection already has a session.
    pub(crate) fn take_session(&self, session: SessionId) -> bool {
        self.session.compare_exchange(0, session.0, Ordering::AcqRel, Ordering::Relaxed).is_ok()
    }

    /// Free the connection for another session, so that the worker may open a report stream again.
    pub(crate) fn release_session(&self) {
        self.session.store(0, Ordering::Release);
    }

    /// Id of the connection's session, if there is one.
    pub(crate) fn session(&self) -> Option<SessionId> {
        Some(SessionId(self.session.load(Ordering::Acquire))).filter(|session| session.0 != 0)
    }

    /// Record the ack that is being sent to the worker.
    pub(crate) fn record_ack(&self, now: MonoMs, ack: &Ack) {
        let window_ms = ack.ttl_ms.saturating_add(ack.grace_ms);
        self.next_beat.store(now.plus(ack.next_beat_in_ms).0, Ordering::Relaxed);
        self.window_secs
            .store(window_ms.div_ceil(1_000).try_into().unwrap_or(0), Ordering::Relaxed);
        let end_secs = now.plus(window_ms).0.div_ceil(1_000).try_into().unwrap_or(u32::MAX);
        self.lease_end_secs.fetch_max(end_secs, Ordering::Relaxed);
    }

    /// Whether a report on this connection has been answered.
    pub(crate) fn was_answered(&self) -> bool {
        self.next_beat.load(Ordering::Relaxed) != 0
    }

    /// Count a report. Counting starts once `extras` is allocated, since nothing reads the count
    /// before that.
    pub(crate) fn record_report(&self) {
        if let Some(extras) = self.extras.get() {
            extras.reports.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Return a number that changes with each report from now on.
    pub(crate) fn reports(&self) -> u32 {
        self.extras().reports.load(Ordering::Relaxed)
    }

    /// The lease that the worker was granted, for a new leader. It is empty before the first ack.
    pub(crate) fn granted(&self, now: MonoMs) -> Granted {
        let next_beat =
            Some(MonoMs(self.next_beat.load(Ordering::Relaxed))).filter(|due| due.0 != 0);
        // Should the last answer be lost, the worker relies on an earlier one, which may have had a
        // longer TTL.
        let left_ms =
            MonoMs(u64::from(self.lease_end_secs.load(Ordering::Relaxed)) * 1_000).since(now);
        let window_ms = u64::from(self.window_secs.load(Ordering::Relaxed)) * 1_000;
        Granted { next_beat, lease_ms: (window_ms > 0).then(|| window_ms.max(left_ms)) }
    }

    /// Ask the worker, in its next ack, to move to `server`.
    pub fn ask_to_move(&self, server: NodeId) {
        // The ids of servers are below 1,000.
        self.move_to.store(server.try_into().unwrap_or(0), Ordering::Relaxed);
    }

    /// Take the id of the server that the worker should move to, if any.
    pub(crate) fn take_move(&self) -> Option<NodeId> {
        if self.move_to.load(Ordering::Relaxed) == 0 {
            return None;
        }
        Some(self.move_to.swap(0, Ordering::Relaxed).into()).filter(|server| *server != 0)
    }

    /// Start a departure, clearing the flag left by an earlier session.
    pub(crate) fn begin_leaving(&self) {
        self.left.store(false, Ordering::Release);
    }

    /// Record that the node's departure has been committed.
    pub fn mark_left(&self) {
        self.left.store(true, Ordering::Release);
        self.inner_waker.wake();
    }

    /// Whether the node's departure has been committed.
    pub fn has_left(&self) -> bool {
        self.left.load(Ordering::Acquire)
    }

    /// Flag the node's assignments as changed, and wake the watch.
    pub fn notify_assignments_changed(&self) {
        self.assignments_changed.store(true, Ordering::Release);
        self.inner_waker.wake();
    }

    /// Whether the node's assignments may have changed since the last call.
    pub(crate) fn take_assignments_changed(&self) -> bool {
        self.assignments_changed.load(Ordering::Relaxed)
            && self.assignments_changed.swap(false, Ordering::AcqRel)
    }

    /// Mark the host as monitored. Returns false if it already was.
    pub(crate) fn begin_host_watch(&self) -> bool {
        !self.host_watched.swap(true, Ordering::Relaxed)
    }

    /// Make the watch send a no-op message, which the host's TCP stack has to acknowledge.
    pub(crate) fn ask_for_probe(&self) {
        self.probe.store(true, Ordering::Release);
        self.inner_waker.wake();
    }

    /// Whether a probe was asked for since the last call.
    pub(crate) fn take_probe(&self) -> bool {
        self.probe.load(Ordering::Relaxed) && self.probe.swap(false, Ordering::AcqRel)
    }

    /// Raise the connection's byte budget to cover reports of the replicas assigned to the node.
    pub fn expect_reports(&self, state: &State, limits: &ServerLimits) {
        let assigned = state.assignments(self.node_id);
        let replicas = assigned.map_or(0, |assignments| assignments.fences().len());
        let has_lanes = assigned.is_some_and(|assignments| assignments.has_lanes());
        let replicas = replicas + usize::from(has_lanes) * super::byte_budget::OUTCOMES_AS_REPLICAS;
        self.socket.budget.expect_replicas(replicas, limits.message_bytes_max);
    }

    /// Queue a request for the worker's watch to send, such as for logs or a stream. It is dropped
    /// if [`REQUESTS_MAX`] are queued.
    pub(crate) fn ask(&self, request: Kind) {
        let mut requests = self.extras().requests.lock().unwrap_or_else(PoisonError::into_inner);
        if requests.len() < REQUESTS_MAX {
            requests.push_back(request);
        }
        self.notify_assignments_changed();
    }

    /// Take the next request.
    pub(crate) fn next_request(&self) -> Option<Kind> {
        self.extras.get()?.requests.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }

    /// Record a call on locks or values.
    pub fn record_call(&self) {
        self.makes_calls.store(true, Ordering::Relaxed);
        self.called.store(true, Ordering::Release);
    }

    /// Whether calls on locks and values were made.
    pub fn makes_calls(&self) -> bool {
        self.makes_calls.load(Ordering::Relaxed)
    }

    /// Whether a call on locks or values was made since this method was last called.
    pub fn take_called(&self) -> bool {
        self.called.load(Ordering::Relaxed) && self.called.swap(false, Ordering::AcqRel)
    }

    /// Count a stream that keeps the connection open.
    pub fn hold_open(&self) {
        self.held_open.fetch_add(1, Ordering::Relaxed);
    }

    /// Undo one [`Connection::hold_open`].
    pub fn release_hold(&self) {
        self.held_open.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether a stream keeps the connection open.
    pub fn is_held_open(&self) -> bool {
        self.held_open.load(Ordering::Relaxed) > 0
    }
}

/// State of a node that outlives its connections, so that a new connection does not reset it.
#[derive(Debug, Default)]
pub struct NodeUsage {
    /// The resources that the node reported last.
    pub(crate) resources: LastResources,
    /// Rate limit of all its reports.
    pub(crate) reports: SharedRate,
    /// Fences of the locks that it has acquired through this server, and not released.
    pub acquired: Mutex<BTreeSet<u64>>,
}

/// The connection that a request came on.
#[derive(Clone)]
pub struct CallSource {
    /// The connection that carries the call.
    pub connection: Arc<Connection>,
    /// The node's use of its limits, across all its connections.
    pub usage: Arc<NodeUsage>,
}

/// The resources that a node reported last. Written by a beat's thread and read by the API without
/// a lock: each value is consistent by itself, but two of them may come from different reports.
#[derive(Debug, Default)]
pub(crate) struct LastResources {
    reported: AtomicBool,
    cpu_millicores: AtomicU32,
    memory_bytes: AtomicU64,
    disk_bytes: AtomicU64,
    disk_free_bytes: AtomicU64,
}

impl LastResources {
    /// Store the resources of a report.
    pub(crate) fn store(&self, resources: &Resources) {
        self.cpu_millicores.store(resources.cpu_millicores, Ordering::Relaxed);
        self.memory_bytes.store(resources.memory_bytes, Ordering::Relaxed);
        self.disk_bytes.store(resources.disk_bytes, Ordering::Relaxed);
        self.disk_free_bytes.store(resources.disk_free_bytes, Ordering::Relaxed);
        self.reported.store(true, Ordering::Relaxed);
    }

    /// The resources; `None` before the first report.
    pub(crate) fn read(&self) -> Option<Resources> {
        self.reported.load(Ordering::Relaxed).then(|| Resources {
            cpu_millicores: self.cpu_millicores.load(Ordering::Relaxed),
            memory_bytes: self.memory_bytes.load(Ordering::Relaxed),
            disk_bytes: self.disk_bytes.load(Ordering::Relaxed),
            disk_free_bytes: self.disk_free_bytes.load(Ordering::Relaxed),
        })
    }
}
