//! Locks, values and watches for a worker or a client. Responses are delivered through a completion
//! queue, as on a server.

use std::os::fd::RawFd;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::FutureExt;
use serde::Deserialize;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use zlayer_core::command::HeldLock;
use zlayer_net::clock::Clock;
use zlayer_net::error::NodeError;
use zlayer_net::task::boxed;
use zlayer_net::wake_fd::WakeFd;
use zlayer_requests::{AdminResponse, ValueWrite};

use super::calls::Calls;
use super::connector::Connector;
use super::direct_reads::DirectReads;
use super::remote_locks::RemoteLocks;
use super::requests::ClientRequest;
use super::watches::{Watched, Watches};
use super::{guest_connector, timeouts, transactions};
use crate::completions::{Completion, Completions, ResponseSlot};
use crate::locks::{CLOSE_PATIENCE, HoldClock, LockClient, LockRequest};
use crate::session::channel::{Channel, channel_slot};
use crate::session::{Identity, Jitter, Servers, Trust, WorkerSession, check_caller, parse_server};

/// Maximum number of pending requests, as on a server.
const REQUESTS_MAX: usize = 4_096;

/// Options of a client with a connection of its own. As JSON.
#[derive(Clone, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ClientOptions {
    /// Trust domain of every certificate.
    pub cluster_id: String,
    /// `host:port` of each server.
    pub servers: Vec<String>,
    /// Servers that [`ClusterClient::next_servers`] returned in an earlier run, dialled in addition
    /// to `servers`.
    #[serde(default)]
    pub learned: Vec<String>,
    /// Id of the client, as in its certificate.
    pub node_id: u64,
    /// Certificate chain, leaf first.
    pub certificate_pem: String,
    /// Its private key.
    pub key_pem: String,
    /// Certificates that the servers' certificates must be signed by.
    pub ca_pem: String,
}

/// The thread, identity and server list of a client that has its own connection instead of a
/// worker's.
struct OwnConnection {
    cluster_id: String,
    node_id: u64,
    identity: watch::Sender<(Trust, Identity)>,
    configured: watch::Sender<Vec<String>>,
    error: watch::Receiver<String>,
    learned: watch::Receiver<Vec<String>>,
    renewals: Arc<Mutex<watch::Receiver<u64>>>,
    thread: Option<JoinHandle<()>>,
    /// The process that the thread lives in.
    process: u32,
}

/// Asks the cluster for locks, values and nodes. After it is dropped, its locks expire with their
/// TTL.
pub struct ClusterClient {
    runtime: Handle,
    calls: Calls,
    lock_client: Arc<LockClient>,
    watches: Arc<Watches>,
    completions: Arc<Completions>,
    wake: Arc<WakeFd>,
    /// Cancelled when the client is stopped.
    stopping: CancellationToken,
    standalone: Option<OwnConnection>,
    /// Whether a guest has a connection; `None` for other clients.
    is_connected: Option<watch::Receiver<bool>>,
}

impl ClusterClient {
    /// Start a client with a thread and a connection of its own; the connection is opened by the
    /// first request.
    ///
    /// # Errors
    /// [`NodeError`] when an option or a certificate can't be used. Nothing runs then.
    pub fn start(options: &ClientOptions) -> Result<Self, NodeError> {
        Self::with_hold_clock(options, HoldClock::new())
    }

    /// As [`ClusterClient::start`], with the clock that the leases of its locks are counted by.
    ///
    /// # Errors
    /// As [`ClusterClient::start`].
    pub fn with_clock(options: &ClientOptions, clock: Clock) -> Result<Self, NodeError> {
        Self::with_hold_clock(options, HoldClock::reading(move || clock.elapsed()))
    }

    fn with_hold_clock(options: &ClientOptions, clock: Arc<HoldClock>) -> Result<Self, NodeError> {
        let ClientOptions { cluster_id, node_id, certificate_pem, key_pem, ca_pem, .. } = options;
        let servers = parse_servers(&options.servers)?;
        let known = options.learned.iter().filter_map(|server| parse_server(server).ok());
        let known: Vec<String> = known.collect();
        check_caller(cluster_id, *node_id, certificate_pem)?;
        let trust = Trust::of_servers(cluster_id, ca_pem)?;
        let identity = trust.client(certificate_pem, key_pem)?;
        let (identity, identities) = watch::channel((trust, identity));
        let (errors, error) = watch::channel(String::new());
        let (slot, channel) = channel_slot();
        let runtime = new_runtime()?;
        let mut client = Self::over(channel, runtime.handle().clone(), clock)?;
        let mut jitter = Jitter::new(u64::from(std::process::id()) ^ *node_id);
        let (configured, reconfigured) = watch::channel(servers.clone());
        // Start at a random server, so that clients with the same configuration spread out.
        let servers = Servers::new(&servers, &known, |last| jitter.upto(last));
        let (learned, learning) = watch::channel(known);
        let (renewal, renewals) = watch::channel(0);
        let calls = client.calls.clone();
        let connector = Connector {
            servers,
            configured: reconfigured,
            calls,
            learned,
            renewal,
            identity: identities,
            slot,
            jitter,
            error: errors,
        };
        let thread = client.start_thread(runtime, connector.run())?;
        client.standalone = Some(OwnConnection {
            cluster_id: cluster_id.clone(),
            node_id: *node_id,
            identity,
            configured,
            error,
            learned: learning,
            renewals: Arc::new(Mutex::new(renewals)),
            thread: Some(thread),
            process: std::process::id(),
        });
        Ok(client)
    }

    /// Start the client of a guest, which stays connected to whichever process listens on the Unix
    /// socket at `path`.
    ///
    /// # Errors
    /// [`NodeError::Io`] when the process has no descriptor or thread left.
    pub fn start_guest(path: PathBuf) -> Result<Self, NodeError> {
        let (slot, channel) = channel_slot();
        let runtime = new_runtime()?;
        let mut client = Self::over(channel, runtime.handle().clone(), HoldClock::new())?;
        let (connected, is_connected) = watch::channel(false);
        client.is_connected = Some(is_connected);
        client.start_thread(runtime, guest_connector::keep_connected(path, slot, connected))?;
        Ok(client)
    }

    /// Start the thread that runs `runtime` and `connecting`, until the client stops.
    fn start_thread(
        &self,
        runtime: Runtime,
        connecting: impl Future<Output = ()> + Send + 'static,
    ) -> Result<JoinHandle<()>, NodeError> {
        let running = self.stopping.clone().run_until_cancelled_owned(boxed(connecting));
        let loan = self.completions.lend_runtime();
        let thread = std::thread::Builder::new().name("zlayer-client".into()).spawn(move || {
            runtime.block_on(running);
            drop(loan);
            runtime.shutdown_background();
        });
        thread.map_err(thread_error)
    }

    /// Make a client that uses a worker's connection, and ends with its session. Its locks are
    /// released when the worker leaves.
    ///
    /// # Errors
    /// [`NodeError::Io`] when the process has no descriptor left.
    pub fn of_worker(session: &WorkerSession) -> Result<Self, NodeError> {
        let (channel, runtime) = session.channel();
        let client = Self::over(channel, runtime, HoldClock::new())?;
        session.close_before_leaving(&client.lock_client);
        Ok(client)
    }

    /// Make a client that uses the connection in this channel. Its tasks run on `runtime`.
    ///
    /// # Errors
    /// [`NodeError::Io`] when the process has no descriptor left.
    fn over(channel: Channel, runtime: Handle, clock: Arc<HoldClock>) -> Result<Self, NodeError> {
        let calls = Calls::new(channel);
        let wake = Arc::new(WakeFd::new()?);
        let completions = Completions::new(REQUESTS_MAX, Arc::clone(&wake));
        let (locks, waiting) = RemoteLocks::new(calls.clone());
        let (lock_client, keeping) = LockClient::new(Arc::new(locks), clock);
        let stopping = CancellationToken::new();
        runtime.spawn(boxed(stop_on_panic(stopping.clone(), waiting)));
        runtime.spawn(boxed(stop_on_panic(stopping.clone(), keeping)));
        let watches = Arc::default();
        Ok(Self {
            runtime,
            calls,
            lock_client,
            watches,
            completions,
            wake,
            stopping,
            standalone: None,
            is_connected: None,
        })
    }

    /// Spawn work whose result goes into the completions. The work is cancelled if the client stops
    /// first.
    fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.start_work(None, work);
    }

    /// As [`Self::spawn`], but a thread that expects the answer to `ticket` begins the work itself.
    fn start_work(&self, ticket: Option<u64>, work: impl Future<Output = ()> + Send + 'static) {
        let work = self.stopping.clone().run_until_cancelled_owned(boxed(work));
        self.completions.start(ticket, &self.runtime, boxed(work.map(drop)));
    }

    /// Carry out a request. [`ClusterClient::drain`] returns its answer under the same ticket.
    /// Never blocks. A `timeout` replaces the default time for which the request is retried.
    pub fn request(&self, ticket: u64, request: ClientRequest, timeout: Option<Duration>) {
        if let Some(pending) = self.completions.begin(ticket) {
            let calls = self.calls.clone();
            match timeout.map(|timeout| Instant::now() + timeout) {
                None => self.start_work(Some(ticket), async move {
                    pending.complete(calls.answer(request).await);
                }),
                Some(give_up) => {
                    self.start_work(Some(ticket), timeouts::read(calls, request, give_up, pending));
                }
            }
        }
    }

    /// Return the first attempts of blocking reads, each of which waits for at most `limit`.
    pub fn direct_reads(&self, limit: Duration) -> DirectReads {
        DirectReads { channel: self.calls.channel.clone(), stopping: self.stopping.clone(), limit }
    }

    /// Execute independent writes, each at most once, in as few calls as possible. Each write gets
    /// a response under its own ticket, at the latest after `timeout`.
    pub fn write(&self, writes: Vec<(u64, ValueWrite)>, timeout: Option<Duration>) {
        let give_up = timeout.map(|timeout| Instant::now() + timeout);
        let (mut pending, writes) = self.completions.begin_all(writes);
        let ticket = pending.only_ticket();
        for call in transactions::write_calls(writes) {
            let calls = self.calls.clone();
            let call_pending = pending.take_first(call.write_count());
            match give_up {
                None => self.start_work(ticket, async move {
                    call_pending.complete(call.send(&calls).await);
                }),
                Some(give_up) => {
                    self.start_work(ticket, timeouts::write(calls, call, give_up, call_pending));
                }
            }
        }
    }

    /// Wait for the next part of the watch with the caller's number `watch`. The response is
    /// delivered like that of a request.
    pub fn next(&self, ticket: u64, watch: u64, watched: Watched) {
        let pending = self.completions.begin_uncounted(ticket);
        // Get the watch here, because it may be closed before the task runs.
        let calls = self.calls.clone();
        let watch = self.watches.get(watch);
        self.spawn(async move {
            if let Some(answer) = watch.next(&calls, watched).await {
                pending.complete(answer);
            }
        });
    }

    /// Wait until the cluster announces other servers than `known`. The response is a document with
    /// their list. A worker's client never gets a response: its session reports the servers.
    pub fn next_servers(&self, ticket: u64, known: Vec<String>) {
        let Some(mut learned) =
            self.standalone.as_ref().map(|standalone| standalone.learned.clone())
        else {
            return;
        };
        let pending = self.completions.begin_uncounted(ticket);
        self.spawn(async move {
            if let Ok(servers) = learned.wait_for(|servers| *servers != known).await {
                pending.complete(Ok(AdminResponse::document(&*servers)));
            }
        });
    }

    /// Wait until the cluster asks for a new certificate. The response is a document with the time
    /// allowed, in milliseconds. A worker's client never gets a response: its session is asked
    /// instead.
    pub fn next_renewal(&self, ticket: u64) {
        let Some(renewals) =
            self.standalone.as_ref().map(|standalone| Arc::clone(&standalone.renewals))
        else {
            return;
        };
        let pending = self.completions.begin_uncounted(ticket);
        self.spawn(async move {
            let mut renewals = renewals.lock().await;
            if renewals.changed().await.is_ok() {
                let within_ms = *renewals.borrow_and_update();
                pending.complete(Ok(AdminResponse::document(&within_ms)));
            }
        });
    }

    /// Wait until a guest has a connection, or until it has none. Other clients never get a
    /// response.
    pub fn wait_connected(&self, ticket: u64, wanted: bool) {
        let Some(mut is_connected) = self.is_connected.clone() else { return };
        let pending = self.completions.begin_uncounted(ticket);
        self.spawn(async move {
            if is_connected.wait_for(|is_connected| *is_connected == wanted).await.is_ok() {
                pending.complete(Ok(AdminResponse::document(&wanted)));
            }
        });
    }

    /// End a watch.
    pub fn close_watch(&self, watch: u64) {
        self.watches.close(watch);
    }

    /// Acquire a lock, and hold it, as `ServerNode::acquire_lock` does.
    pub fn acquire_lock(&self, ticket: u64, ended: u64, request: LockRequest) {
        if let Some(holding) = self.lock_client.hold(&self.completions, ticket, ended, request) {
            self.start_work(Some(ticket), holding);
        }
    }

    /// Withdraw an acquisition, as `ServerNode::cancel_acquire` does.
    pub fn cancel_acquire(&self, ticket: u64) {
        self.lock_client.cancel(ticket);
    }

    /// Stop renewing a lock that a write has released; see `LockClient::forget`.
    pub fn forget_lock(&self, lock: &HeldLock, reports_end: bool) {
        self.lock_client.forget(lock, reports_end);
    }

    /// Whether a lock is still held, by the clock.
    pub fn holds_lock(&self, lock: &HeldLock) -> bool {
        self.lock_client.is_held(lock)
    }

    /// Release a lock.
    pub fn release_lock(&self, ticket: u64, lock: HeldLock) {
        // Not counted: a refused release would leave the lock held, and renewed.
        let pending = self.completions.begin_uncounted(ticket);
        let releasing = self.lock_client.release(lock);
        self.start_work(Some(ticket), async move { pending.complete(releasing.await) });
    }

    /// Release all locks, as `ServerNode::close_locks` does.
    pub fn close_locks(&self) -> bool {
        self.lock_client.close(CLOSE_PATIENCE)
    }

    /// Whether [`ClusterClient::close_locks`] was called, or this client's worker is leaving.
    pub fn is_closing(&self) -> bool {
        self.lock_client.is_closing()
    }

    /// File descriptor that is readable while answers wait. Lives as long as `self`.
    pub fn wake_fd(&self) -> RawFd {
        self.wake.fd()
    }

    /// Take at most `max` answers; the descriptor is unreadable afterwards unless more wait.
    pub fn drain(&self, max: usize) -> Vec<Completion> {
        self.wake.clear();
        let (taken, more) = self.completions.take(max);
        if more {
            self.wake.wake();
        }
        taken
    }

    /// Deliver the response to `ticket` to the returned slot instead of [`Self::drain`]. Call this
    /// before the request.
    pub fn expect_response(&self, ticket: u64) -> Arc<ResponseSlot> {
        self.completions.expect(ticket)
    }

    /// Undo [`Self::expect_response`], for a caller that has stopped waiting.
    pub fn forget_response(&self, ticket: u64) {
        self.completions.forget(ticket);
    }

    /// Why the last server could not be reached; empty if all could. Only for a client with its own
    /// connection.
    pub fn last_error(&self) -> String {
        self.standalone.as_ref().map_or_default(|standalone| standalone.error.borrow().clone())
    }

    /// Use a new certificate from now on. Calls in progress end on the old connection.
    ///
    /// # Errors
    /// [`NodeError::Identity`] when the certificate can't be used, or belongs to another identity;
    /// the old one stays in use.
    pub fn set_identity(
        &self,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<(), NodeError> {
        let Some(standalone) = &self.standalone else { return Ok(()) };
        check_caller(&standalone.cluster_id, standalone.node_id, certificate_pem)?;
        let trust = Trust::of_servers(&standalone.cluster_id, ca_pem)?;
        let identity = trust.client(certificate_pem, key_pem)?;
        standalone.identity.send_replace((trust, identity));
        Ok(())
    }

    /// Replace the configured servers, from the next dial on. An open connection stays.
    ///
    /// # Errors
    /// [`NodeError`] when the list is empty, or an address can't be used.
    pub fn set_servers(&self, servers: &[String]) -> Result<(), NodeError> {
        if let Some(standalone) = &self.standalone {
            standalone.configured.send_replace(parse_servers(servers)?);
        }
        Ok(())
    }

    /// End the client: every request is answered as stopped, and its locks expire with their TTL.
    pub fn stop(&self) {
        self.stopping.cancel();
    }
}

fn new_runtime() -> Result<Runtime, NodeError> {
    Builder::new_current_thread()
        .enable_all()
        .thread_name("zlayer-lookup")
        .build()
        .map_err(thread_error)
}

fn thread_error(error: std::io::Error) -> NodeError {
    NodeError::io("start the client's thread", error)
}

fn parse_servers(servers: &[String]) -> Result<Vec<String>, NodeError> {
    if servers.is_empty() {
        return Err(NodeError::option("servers", "must list at least one server"));
    }
    servers.iter().map(|server| parse_server(server)).collect()
}

/// Run a task that locks depend on until the client stops. If the task panics, the client stops,
/// which notifies every holder and waiter.
async fn stop_on_panic(stopping: CancellationToken, task: impl Future<Output = ()>) {
    if AssertUnwindSafe(stopping.run_until_cancelled(task)).catch_unwind().await.is_err() {
        tracing::error!("stopping the client: a lock task panicked");
        stopping.cancel();
    }
}

impl Drop for ClusterClient {
    fn drop(&mut self) {
        self.stop();
        // A fork copies the handle but not the thread: a child would wait for it for ever.
        if let Some(standalone) = &mut self.standalone
            && standalone.process == std::process::id()
            && let Some(thread) = standalone.thread.take()
        {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_of_a_task_of_locks_stops_the_client() {
        let stopping = CancellationToken::new();
        stop_on_panic(stopping.clone(), async { panic!("a bug") }).await;
        assert!(stopping.is_cancelled());
    }
}
