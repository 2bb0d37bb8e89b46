//! Runs a worker's session on a dedicated thread, so that heartbeats do not depend on the embedding
//! program.

use std::collections::VecDeque;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{OwnedFd, RawFd};
use std::path::PathBuf;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use serde::Serialize;
use tokio::runtime::{Builder, Handle};
use zlayer_core::assignment::UpdateError;
use zlayer_core::time::MonoMs;
use zlayer_wire::v1::{Resources, WatchAssignmentsResponse};

use super::artifact_sources::ArtifactSources;
use super::assignments::{Assignments, Running};
use super::channel::{Channel, ChannelSlot, channel_slot};
use super::control::Control;
use super::driver::{Observer, Prepared, run};
use super::event::{SessionEvent, SessionState, SessionStatus};
use super::h2_client::H2Client;
use super::identity::{Trust, check_worker};
use super::leaving::{LockClients, SILENT_AFTER, stop_if_no_server_answers};
use super::logs_answer::LogsAnswer;
use super::loop_watchdog::LoopWatchdog;
use super::options::SessionOptions;
use crate::locks::{CLOSE_PATIENCE, LockClient};
use zlayer_net::artifacts::ArtifactFetch;
use zlayer_net::artifacts::fetch::{Wanted, fetch, keep};
use zlayer_net::artifacts::link::Source;
use zlayer_net::clock::Clock;
use zlayer_net::error::NodeError;
use zlayer_net::streams::{self, Carrier, Ticket};
use zlayer_net::task::boxed;
use zlayer_net::wake_fd::WakeFd;
use zlayer_net::wire_records::report_to_wire;
use zlayer_scheduler::scheduling::NodeReport;

/// Maximum number of undrained events; beyond it the oldest are dropped. Enough for hours of a
/// flapping connection.
const EVENTS_MAX: usize = 1_024;

/// Time that a pending name look-up may delay the end of the thread.
const LOOKUP_GRACE: Duration = Duration::from_millis(100);

/// Time for the report that the worker leaves, if the servers did not confirm its releases.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_millis(200);

/// A worker's session: its timer, its connections and its heartbeats. Dropping it stops it.
pub struct WorkerSession {
    control: Control,
    watchdog: Arc<LoopWatchdog>,
    shared: Arc<ThreadState>,
    cluster_id: String,
    node_id: u64,
    /// The process that the thread lives in.
    process: u32,
    thread: Mutex<Option<JoinHandle<()>>>,
    /// For other requests that share the session's connection and thread.
    channel: Channel,
    runtime: Handle,
    lock_clients: LockClients,
    carrier: ManuallyDrop<Carrier>,
}

/// State that the session's thread and its owner share.
struct ThreadState {
    clock: Clock,
    wake: WakeFd,
    inner: Mutex<Inner>,
    ended: Condvar,
    sources: Mutex<ArtifactSources>,
}

#[derive(Default)]
struct Inner {
    status: SessionStatus,
    events: VecDeque<SessionEvent>,
    events_dropped: u64,
    assignments: Assignments,
    /// Set once the thread has ended the session: true if the server confirmed that the worker
    /// left.
    ended: Option<bool>,
}

impl ThreadState {
    /// Return how to dial each server, the session's own first.
    fn servers(&self) -> Vec<Source> {
        let current = self.lock().status.server.clone();
        self.sources().list(current.as_deref())
    }

    fn sources(&self) -> MutexGuard<'_, ArtifactSources> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The document of [`WorkerSession::state_json`].
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "SessionState"))]
pub struct StateView<'a> {
    state: SessionState,
    server: Option<&'a str>,
    ttl_ms: u64,
    next_beat_in_ms: Option<u64>,
    lease_remaining_ms: Option<u64>,
    beats: u64,
    acks: u64,
    reconnects: u64,
    unanswered: u64,
    lapses: u64,
    draining: bool,
    revision: u64,
    events_dropped: u64,
    last_error: Option<&'a str>,
}

impl WorkerSession {
    /// Start the thread and return; it dials until it is stopped.
    ///
    /// # Errors
    /// [`NodeError`] when an option or a certificate can't be used. Nothing runs then.
    pub fn start(options: SessionOptions) -> Result<Self, NodeError> {
        Self::with_clock(options, Clock::counting_suspends())
    }

    /// As [`WorkerSession::start`], with the clock that the lease is counted by.
    ///
    /// # Errors
    /// As [`WorkerSession::start`].
    pub fn with_clock(options: SessionOptions, clock: Clock) -> Result<Self, NodeError> {
        let prepared = Prepared::new(&options)?;
        let start = |error| NodeError::io("start the session's thread", error);
        let runtime = Builder::new_current_thread()
            .enable_all()
            .thread_name("zlayer-lookup")
            .build()
            .map_err(start)?;
        let (slot, channel) = channel_slot();
        let handle = runtime.handle().clone();
        let control = Control::default();
        if let Some(usage) = options.usage {
            control.set_resources(usage.into());
        }
        let advertised = options.inventory.as_ref().map(|inventory| inventory.address.clone());
        let assignments = Assignments::advertising(advertised.unwrap_or_default());
        let shared = Arc::new(ThreadState {
            clock,
            wake: WakeFd::new()?,
            inner: Mutex::new(Inner { assignments, ..Inner::default() }),
            ended: Condvar::new(),
            sources: Mutex::new(ArtifactSources::new(&prepared)),
        });
        let session = run(
            prepared,
            shared.clock,
            control.clone(),
            StateObserver { shared: Arc::clone(&shared), slot },
        );
        let ending = EndGuard(Arc::clone(&shared));
        let thread = std::thread::Builder::new()
            .name("zlayer-session".into())
            .spawn(move || {
                let left = runtime.block_on(session);
                ending.0.lock().ended = Some(left);
                drop(ending);
                runtime.shutdown_timeout(LOOKUP_GRACE);
            })
            .map_err(start)?;
        let SessionOptions { cluster_id, node_id, .. } = options;
        let process = std::process::id();
        let thread = Mutex::new(Some(thread));
        let runtime = handle;
        let carrier = ManuallyDrop::default();
        Ok(Self {
            watchdog: LoopWatchdog::new(control.clone()),
            control,
            shared,
            cluster_id,
            node_id,
            process,
            thread,
            channel,
            runtime,
            lock_clients: LockClients::default(),
            carrier,
        })
    }

    /// The session's connection, and the runtime that calls on it run on.
    pub(crate) fn channel(&self) -> (Channel, Handle) {
        (self.channel.clone(), self.runtime.clone())
    }

    /// Have [`WorkerSession::leave`] release the locks of this client.
    pub(crate) fn close_before_leaving(&self, client: &Arc<LockClient>) {
        self.lock_clients.add(client);
    }

    /// Replace the resource figures that the next report carries.
    pub fn set_resources(&self, resources: Resources) {
        self.control.set_resources(resources);
    }

    /// Report what this worker runs for services, at once if the server's limit of reports allows.
    pub fn set_replicas(&self, report: &NodeReport) {
        self.watchdog.set_replicas(report_to_wire(report));
    }

    /// Record that the owner's event loop is running. After the first call, the node is reported as
    /// stalled whenever 30 s pass without a call.
    pub fn feed_watchdog(&self) {
        self.watchdog.feed(&self.runtime);
    }

    /// Answer a request for output of a replica; `data` is the concatenated data of all records.
    pub fn send_logs(&self, answer: LogsAnswer, data: &[u8]) {
        self.control.send_logs(answer.with_data(data));
    }

    /// Return the plan for the assigned replicas, given the running ones, as one JSON object; null
    /// before the first assignments have arrived.
    pub fn plan_json(&self, running: &Running) -> Vec<u8> {
        let inner = self.shared.lock();
        // Numbers and texts always serialise.
        serde_json::to_vec(&inner.assignments.plan(running)).unwrap_or_default()
    }

    /// Open a connection with a new certificate, then close the old one, without a gap. Returns
    /// once the certificate is read; [`SessionState`] and the events show the rest.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when the certificate, key or CA can't be used; the old ones stay in
    /// use.
    pub fn set_identity(
        &self,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<(), NodeError> {
        check_worker(&self.cluster_id, self.node_id, certificate_pem)?;
        let trust = Trust::of_servers(&self.cluster_id, ca_pem)?;
        let identity = trust.client(certificate_pem, key_pem)?;
        self.shared.sources().credential = (trust.clone(), identity.clone());
        self.control.set_identity(trust, identity);
        Ok(())
    }

    /// Announce which containers the worker can run now. The session moves to a new connection for
    /// that.
    pub fn set_containers(&self, support: zlayer_core::node::container_support::ContainerSupport) {
        self.control.set_containers(support);
    }

    /// Start fetching an artifact into the file `path`, from any server. It fails after `patience`
    /// without progress.
    ///
    /// # Errors
    /// [`NodeError`] when no thread can be started.
    pub fn fetch_artifact(
        &self,
        sha256: String,
        size: u64,
        path: PathBuf,
        patience: Duration,
    ) -> Result<ArtifactFetch, NodeError> {
        let shared = Arc::clone(&self.shared);
        ArtifactFetch::start(move |cancel| {
            let wanted = Wanted { sha256: &sha256, size, path: &path, spare_bytes: 0, patience };
            fetch(&wanted, || shared.servers(), cancel)
        })
    }

    /// Start storing the file `path` as the outputs of a task of the lane `fence`. Each server is
    /// tried once.
    ///
    /// # Errors
    /// [`NodeError`] when no thread can be started.
    pub fn keep_output(
        &self,
        sha256: String,
        size: u64,
        path: PathBuf,
        fence: u64,
    ) -> Result<ArtifactFetch, NodeError> {
        let servers = self.shared.servers();
        ArtifactFetch::start(move |cancel| keep((&sha256, size), (&path, fence), &servers, cancel))
    }

    /// Deliver a stream to the caller that waits at `server` under `id`; return this end of it.
    ///
    /// # Errors
    /// No socket can be made. A stream that can't be delivered just ends.
    pub fn open_stream(&self, server: u64, id: u64) -> io::Result<OwnedFd> {
        let (carried, local_end) = streams::pair()?;
        let source = self.shared.servers().swap_remove(0);
        let ticket = Ticket { server, id, node: self.node_id };
        self.carrier.spawn(async move {
            ticket.deliver(&source, tokio::net::UnixStream::from_std(carried)?).await
        });
        Ok(local_end)
    }

    /// Return the session's state and counters as one JSON object.
    pub fn state_json(&self) -> Vec<u8> {
        let inner = self.shared.lock();
        let now = self.shared.clock.now();
        let left_ms = |at: Option<MonoMs>| at.map(|at| at.since(now));
        let status = &inner.status;
        let view = StateView {
            state: if inner.ended.is_some() { SessionState::Stopped } else { status.state },
            server: status.server.as_deref(),
            ttl_ms: status.ttl_ms,
            next_beat_in_ms: left_ms(status.next_beat),
            lease_remaining_ms: left_ms(status.lease_until),
            beats: status.beats,
            acks: status.acks,
            reconnects: status.reconnects,
            unanswered: status.unanswered,
            lapses: status.lapses,
            draining: status.draining,
            revision: status.revision,
            events_dropped: inner.events_dropped,
            last_error: status.last_error.as_deref(),
        };
        // A struct of numbers and texts always serialises.
        serde_json::to_vec(&view).unwrap_or_default()
    }

    /// A descriptor that is readable while events wait. Lives as long as `self`.
    pub fn wake_fd(&self) -> RawFd {
        self.shared.wake.fd()
    }

    /// Take at most `max` events, and make the descriptor unreadable unless more wait.
    pub fn drain(&self, max: usize) -> Vec<SessionEvent> {
        self.shared.wake.clear();
        let mut inner = self.shared.lock();
        let count = inner.events.len().min(max);
        let taken = inner.events.drain(..count).collect();
        if !inner.events.is_empty() {
            self.shared.wake.wake();
        }
        taken
    }

    /// Release the worker's locks, report that it leaves, wait for the answer, and end; true if the
    /// answer came within `timeout`. If no server answers at all, this gives up within 2 s.
    pub fn leave(&self, timeout: Duration) -> bool {
        let servers = self.shared.servers().into_iter().map(|source| source.label).collect();
        let credential = self.shared.sources().credential.clone();
        let control = self.control.clone();
        self.runtime.spawn(boxed(stop_if_no_server_answers(control, servers, credential)));
        if !self.lock_clients.close(SILENT_AFTER) {
            self.control.report_silent_server();
        }
        let has_released = self.lock_clients.close(timeout.max(CLOSE_PATIENCE));
        let timeout = if has_released { timeout } else { timeout.min(LAST_REPORT_TIMEOUT) };
        self.control.leave();
        let inner = self.shared.lock();
        let (inner, _) = self
            .shared
            .ended
            .wait_timeout_while(inner, timeout, |inner| inner.ended.is_none())
            .unwrap_or_else(PoisonError::into_inner);
        let left = inner.ended;
        drop(inner);
        self.stop();
        left == Some(true)
    }

    /// End the session without a report to the server, and wait for its thread.
    pub fn stop(&self) {
        self.control.stop();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(thread) = thread {
            // The thread has printed its panic, if there was one.
            let _ = thread.join();
        }
    }
}

impl Drop for WorkerSession {
    fn drop(&mut self) {
        // A fork copies the handle but not the thread: a child would wait for it for ever.
        if std::process::id() == self.process {
            self.stop();
            drop(std::mem::take(&mut *self.carrier));
        }
    }
}

/// Stores events and status of the session for its owner.
struct StateObserver {
    shared: Arc<ThreadState>,
    slot: ChannelSlot,
}

impl Observer for StateObserver {
    fn event(&mut self, event: SessionEvent) {
        if let SessionEvent::Servers { servers } = &event {
            self.shared.sources().learned.clone_from(servers);
        }
        let mut inner = self.shared.lock();
        if inner.events.len() == EVENTS_MAX {
            inner.events.pop_front();
            inner.events_dropped += 1;
        }
        inner.events.push_back(event);
        drop(inner);
        self.shared.wake.wake();
    }

    fn status(&mut self, status: &SessionStatus) {
        self.shared.lock().status.clone_from(status);
    }

    fn connected(&mut self, connection: Option<(H2Client, http::Uri)>) {
        self.slot.put(connection);
    }

    fn watch_begins(&mut self) {
        self.shared.lock().assignments.begin_watch();
    }

    fn assigned(&mut self, response: WatchAssignmentsResponse) -> Result<Option<u64>, UpdateError> {
        self.shared.lock().assignments.apply_response(response)
    }

    fn addressed(&mut self, address: &str) {
        let changed = self.shared.lock().assignments.set_source_address(address);
        if let Some(revision) = changed {
            self.event(SessionEvent::Assignments { revision });
        }
    }
}

/// Marks the session as ended when it is dropped, also by a panic of the thread, so that nobody
/// waits for it.
struct EndGuard(Arc<ThreadState>);

impl Drop for EndGuard {
    fn drop(&mut self) {
        self.0.lock().ended.get_or_insert(false);
        self.0.ended.notify_all();
        self.0.wake.wake();
    }
}
