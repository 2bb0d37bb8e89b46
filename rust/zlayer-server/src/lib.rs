//! The server of the worker tier: worker port, sessions, leases, and the control log that several
//! servers agree on.
//!
//! One server is the leader: its engine decides which nodes are alive. The others, its followers,
//! relay their workers' reports to it.
//!
//! ```text
//!  zlayer-control thread                           zlayer-io threads
//!  control: accept ───────── socket ─────────────> port: ClientHello, TLS, identity, HTTP/2
//!  lead::ticker <─ effects ─ leases::engine <─ open, end ─ session: report and watch streams
//!     │  └──> control log          └── leases <──── each beat (without a lock) ──┘
//!     └─ begins and ends leadership
//!                                        zlayer-peers threads
//!  follower: session::local_sessions ── relay::leader_relay ══ mTLS ══> relay::follower_stream ──> engine of the leader
//!
//!  embedding program ── ServerNode ── admin: requests, views, metrics
//! ```
//!
//! Each folder uses only those to its right: `lead` > `port` > `coordination` > `relay`. All of them
//! build on `zlayer-server-admin` and `zlayer-server-sessions`, and `shared` combines the states.

mod control;
mod coordination;
mod lead;
mod port;
mod relay;
#[cfg(feature = "schema")]
pub mod schema;
mod scoped_server;
mod shared;
mod start;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::os::fd::{OwnedFd, RawFd};
use std::path::Path;
use std::pin::Pin;
use std::sync::mpsc::channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::Handle;
use zlayer_client::completions::{Completion, ResponseSlot};
use zlayer_client::locks::{CLOSE_PATIENCE, HoldClock, LockRequest};
use zlayer_core::access::scope::Scope;
use zlayer_core::command::{Command, HeldLock};
use zlayer_core::record::NodeId;
use zlayer_core::state::EventsQuery;
use zlayer_core::state::{ValueListing, ValueRead, ValueReading};
use zlayer_net::client_verifier;
use zlayer_net::clock::Clock;
use zlayer_net::error::NodeError;
use zlayer_net::task::boxed;
use zlayer_net::tls;
use zlayer_raft::ControlLog;
use zlayer_requests::answers::material::MaterialOrder;
use zlayer_requests::options::ServerOptions;
use zlayer_requests::{AdminRequest, AdminResponse, NodesQuery, TokensQuery};
use zlayer_requests::{StoredValue, ValueWrite};
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::admin::{
    api_token_views, ca_views, members, project_views, token_views, value_watch, views,
};
use zlayer_server_admin::control_request::ControlRequest;

use coordination::lock_calls;
use relay::timeouts::submit_within;
pub use scoped_server::ScopedServer;
use shared::Shared;
use start::{RunningControl, ServerParts, Started, start};

/// The shutdown timeout when a server is dropped.
const DROP_TIMEOUT: Duration = Duration::from_secs(1);

/// A running server. Dropping it shuts it down.
pub struct ServerNode {
    parts: ServerParts,
    running: Mutex<Option<RunningControl>>,
    value_watches: value_watch::Watches,
    /// Id of the process that started the threads, to detect a fork.
    process: u32,
}

impl ServerNode {
    /// Start a server; return once the worker port listens.
    ///
    /// # Errors
    /// [`NodeError`] when an option, the identity, the address or the control log can't be used. No
    /// thread is left running then.
    pub fn start(options: &ServerOptions) -> Result<Self, NodeError> {
        Self::with_clocks(options, Clock::new(), HoldClock::new())
    }

    /// As [`ServerNode::start`], with a custom clock for all leases, including those of the locks
    /// that this server holds.
    ///
    /// # Errors
    /// As [`ServerNode::start`].
    pub fn with_clock(options: &ServerOptions, clock: Clock) -> Result<Self, NodeError> {
        Self::with_clocks(options, clock, HoldClock::reading(move || clock.elapsed()))
    }

    fn with_clocks(
        options: &ServerOptions,
        clock: Clock,
        hold_clock: Arc<HoldClock>,
    ) -> Result<Self, NodeError> {
        let Started { parts, running } = start(options, clock, hold_clock)?;
        Ok(Self {
            parts,
            running: Mutex::new(Some(running)),
            value_watches: value_watch::Watches::default(),
            process: std::process::id(),
        })
    }

    /// Accept guests on a new Unix socket at `path`. Call this at most once.
    ///
    /// # Errors
    /// The socket can't be bound.
    pub fn admit_guests(&self, path: &Path) -> std::io::Result<()> {
        self.parts.guests.listen(path)
    }

    /// Address of the port for other servers; `None` on a single server.
    pub fn raft_addr(&self) -> Option<SocketAddr> {
        self.parts.net.as_ref().map(|net| net.local_addr())
    }

    /// Return a view of the server that is limited to one scope.
    pub fn scoped(&self, scope: Scope) -> ScopedServer<'_> {
        ScopedServer { parts: &self.parts, scope }
    }

    /// [`ScopedServer::admin_request`] for the whole cluster. [`ServerNode::drain`] returns the response.
    pub fn admin_request(&self, ticket: u64, request: AdminRequest) {
        self.scoped(Scope::All).admin_request(ticket, request);
    }

    fn shared(&self) -> &Shared {
        &self.parts.shared
    }

    fn admin(&self) -> &Admin {
        &self.parts.shared.admin
    }

    /// The servers as this one knows them, in the form of [`AdminRequest::Members`]; no items on a
    /// single server.
    pub fn members_json(&self) -> Vec<u8> {
        members::members_json(self.admin(), self.parts.replicated.as_ref())
    }

    /// Address of the worker port.
    pub fn local_addr(&self) -> SocketAddr {
        self.parts.local_addr
    }

    /// Propose a command, forwarding it if another server is the leader. [`ServerNode::drain`]
    /// returns the response under the same ticket, once the command is durable and applied, is
    /// refused, or has failed. Never blocks.
    pub fn submit(&self, ticket: u64, command: Command) {
        self.submit_within(ticket, command, None);
    }

    /// As [`ServerNode::submit`]. A `timeout` replaces the default wait for a leader, and also
    /// limits the wait for its response.
    pub fn submit_within(&self, ticket: u64, command: Command, timeout: Option<Duration>) {
        self.request(&self.parts.commands, ticket, ControlRequest::Command(command), timeout);
    }

    /// Wait until reads on this server see every write that was acknowledged before the call.
    /// `ticket` and `timeout` are as for [`ServerNode::submit_within`].
    pub fn read_barrier(&self, ticket: u64, timeout: Option<Duration>) {
        let barrier = ControlRequest::Admin(AdminRequest::Barrier {});
        self.request(&self.parts.control, ticket, barrier, timeout);
    }

    fn request(
        &self,
        runtime: &Handle,
        ticket: u64,
        request: ControlRequest,
        timeout: Option<Duration>,
    ) {
        if let Some(pending) = self.parts.completions.begin(ticket) {
            let forwarder = Arc::clone(&self.parts.forwarder);
            self.parts.completions.start(
                Some(ticket),
                runtime,
                boxed(async move {
                    pending.complete(match timeout {
                        None => forwarder.submit(request).await,
                        Some(timeout) => submit_within(&forwarder, request, timeout).await,
                    });
                }),
            );
        }
    }

    /// The control log, for a caller in Rust that awaits its proposals.
    pub fn log(&self) -> Arc<dyn ControlLog> {
        Arc::clone(&self.shared().common.log)
    }

    /// Acquire a lock, and renew its lease until it is released or lost. There are two responses.
    /// The first, under `ticket`, comes when the lock is acquired or the attempt fails. The second,
    /// under `ended`, comes when the lock is no longer held: `{"lost": reason}`, where the reason
    /// is null after a release. Neither a held nor an awaited lock counts as a command in flight.
    pub fn acquire_lock(&self, ticket: u64, ended: u64, request: LockRequest) {
        let ServerParts { lock_client, completions, control, .. } = &self.parts;
        if let Some(holding) = lock_client.hold(completions, ticket, ended, request) {
            completions.start(Some(ticket), control, boxed(holding));
        }
    }

    /// Withdraw the acquisition with this ticket: leave the queue, or release the lock if it has
    /// been granted. The response under `ended` comes once that is done.
    pub fn cancel_acquire(&self, ticket: u64) {
        self.parts.lock_client.cancel(ticket);
    }

    /// Stop renewing a lock that a write has released; see `LockClient::forget`.
    pub fn forget_lock(&self, lock: &HeldLock, reports_end: bool) {
        self.parts.lock_client.forget(lock, reports_end);
    }

    /// Whether a lock is still held, by the clock.
    pub fn holds_lock(&self, lock: &HeldLock) -> bool {
        self.parts.lock_client.is_held(lock)
    }

    /// Release a lock.
    pub fn release_lock(&self, ticket: u64, lock: HeldLock) {
        // Not counted: a refused release would leave the lock held, and renewed.
        let pending = self.parts.completions.begin_uncounted(ticket);
        let releasing = self.parts.lock_client.release(lock);
        let releasing = boxed(async move { pending.complete(releasing.await) });
        self.parts.completions.start(Some(ticket), &self.parts.control, releasing);
    }

    /// Release every lock, leave every queue, and refuse further acquisitions. Blocks until the
    /// cluster has confirmed all of that; returns false once it has not responded for 1.5 s.
    pub fn close_locks(&self) -> bool {
        self.parts.lock_client.close(CLOSE_PATIENCE)
    }

    /// Whether [`ServerNode::close_locks`] was called.
    pub fn is_closing(&self) -> bool {
        self.parts.lock_client.is_closing()
    }

    /// Wait until a queued lock request is granted, or has left the queue. [`ServerNode::drain`]
    /// returns `{"claim": …}` with `held`, `gone`, or `waiting` if `limit` has passed.
    pub fn await_lock(&self, ticket: u64, lock: HeldLock, limit: Duration) {
        let pending = self.parts.completions.begin_uncounted(ticket);
        let shared = Arc::clone(&self.parts.shared);
        self.parts.control.spawn(boxed(async move {
            pending.complete(Ok(lock_calls::await_claim(&shared.common, &lock, limit).await));
        }));
    }

    /// Submit independent writes, in as few log entries as possible. [`ServerNode::drain`] returns
    /// the response to each write under its ticket. `timeout` is as for
    /// [`ServerNode::submit_within`].
    pub fn write(&self, writes: Vec<(u64, ValueWrite)>, timeout: Option<Duration>) {
        let (pending, writes) = self.parts.completions.begin_all(writes);
        let forwarder = Arc::clone(&self.parts.forwarder);
        self.parts.completions.start(
            pending.only_ticket(),
            &self.parts.commands,
            boxed(async move {
                let commands = writes.into_iter().map(Command::from);
                pending.complete(match timeout {
                    None => forwarder.submit_writes(commands.collect()).await,
                    Some(timeout) => {
                        let submit = |write| {
                            submit_within(&forwarder, ControlRequest::Command(write), timeout)
                        };
                        join_all(commands.map(submit)).await
                    }
                });
            }),
        );
    }

    /// Read the value of a key from this server's state.
    pub fn stored_value(&self, key: &str) -> Option<StoredValue> {
        let state = &self.shared().common.state;
        state.with_state(|state| Some(StoredValue::new(state.value(key)?, state.expiry_time())))
    }

    /// Carry out a read on this server's state.
    pub fn read_values(&self, read: &ValueRead) -> ValueReading {
        self.shared().common.read_values(read)
    }

    /// Whether any key may be due. This is a cheap test before [`Self::must_expire_before`].
    pub fn has_due_values(&self) -> bool {
        self.shared().common.has_due_values()
    }

    /// Whether [`Command::ExpireValues`] must be committed before a linearizable read.
    pub fn must_expire_before(&self, read: &ValueRead) -> bool {
        self.shared().common.must_expire_before(read)
    }

    /// Whether a read of this server's state is linearizable without a barrier.
    pub fn is_always_current(&self) -> bool {
        self.shared().common.is_always_current()
    }

    /// Wait for the next changes of a watch on the keys that begin with `prefix`. A new watch
    /// starts after the revision `seen`, whose mark is `mark`. [`ServerNode::drain`] returns the
    /// changes, as a JSON document if `as_json` is set.
    pub fn next_values(
        &self,
        ticket: u64,
        watch: u64,
        prefix: String,
        (seen, mark): (u64, u64),
        as_json: bool,
    ) {
        let pending = self.parts.completions.begin_uncounted(ticket);
        let shared = Arc::clone(&self.parts.shared);
        let watch = self.value_watches.get(watch);
        self.parts.control.spawn(boxed(async move {
            pending.complete(Ok(match watch.next(&shared.admin, prefix, seen, mark).await {
                Some(part) if as_json => value_watch::document(&part),
                Some(part) => value_watch::changes(&part),
                None => zlayer_core::command::Outcome::Done.into(),
            }));
        }));
    }

    /// End a watch of values.
    pub fn close_watch(&self, watch: u64) {
        self.value_watches.close(watch);
    }

    /// File descriptor that is readable while responses, new events or a fatal error are pending.
    /// It stays open as long as `self` exists.
    pub fn wake_fd(&self) -> RawFd {
        self.shared().common.wake.fd()
    }

    /// Take at most `max` responses. The wake descriptor stays readable only if more are pending.
    pub fn drain(&self, max: usize) -> Vec<Completion> {
        self.shared().common.wake.clear();
        let (completions, more) = self.parts.completions.take(max);
        if more {
            self.shared().common.wake.wake();
        }
        completions
    }

    /// Deliver the response to `ticket` to the returned slot instead of [`Self::drain`]. Call this
    /// before the request.
    pub fn expect_response(&self, ticket: u64) -> Arc<ResponseSlot> {
        self.parts.completions.expect(ticket)
    }

    /// Undo [`Self::expect_response`], for a caller that has stopped waiting.
    pub fn forget_response(&self, ticket: u64) {
        self.parts.completions.forget(ticket);
    }

    /// [`ScopedServer::nodes_json`] for the whole cluster.
    pub fn nodes_json(&self, query: &NodesQuery) -> Vec<u8> {
        self.scoped(Scope::All).nodes_json(query)
    }

    /// [`ScopedServer::node_json`] for the whole cluster.
    pub fn node_json(&self, id: NodeId) -> Option<Vec<u8>> {
        self.scoped(Scope::All).node_json(id)
    }

    /// A page of the clients with ids above `after`: `{"items": […], "revision": n}`.
    pub fn clients_json(&self, after: NodeId, limit: usize) -> Vec<u8> {
        views::clients(self.admin(), after, limit)
    }

    /// A page of tokens, by id, without any secret: `{"items": […], "revision": n}`.
    pub fn tokens_json(&self, query: &TokensQuery) -> Vec<u8> {
        token_views::tokens(self.admin(), query)
    }

    /// One token, in the form of an item of [`ServerNode::tokens_json`] without `uses`.
    pub fn token_json(&self, jti: &str) -> Option<Vec<u8>> {
        token_views::token(self.admin(), jti)
    }

    /// All API tokens, without any secret: `{"items": […], "revision": n}`.
    pub fn api_tokens_json(&self) -> Vec<u8> {
        api_token_views::api_tokens(self.admin())
    }

    /// The API token whose secret has this SHA-256, in the form of an item of
    /// [`ServerNode::api_tokens_json`].
    pub fn secret_holder_json(&self, hash: &str) -> Option<Vec<u8>> {
        api_token_views::secret_holder(self.admin(), hash)
    }

    /// All projects, or the one with this name: `{"items": […]}`.
    pub fn projects_json(&self, name: Option<&str>) -> Vec<u8> {
        project_views::projects(self.admin(), name)
    }

    /// Whether there is such a project.
    pub fn has_project(&self, name: &str) -> bool {
        self.admin().common.state.with_state(|state| state.project(name).is_some())
    }

    /// The number of projects, `default` included.
    pub fn project_count(&self) -> usize {
        self.admin().common.state.with_state(|state| state.projects().count())
    }

    /// Wait for a worker's next authorized request for private material. [`ServerNode::drain`]
    /// returns the request as a document.
    pub fn next_material_request(&self, ticket: u64) {
        let pending = self.parts.completions.begin_uncounted(ticket);
        let sessions = Arc::clone(&self.shared().sessions);
        self.parts.control.spawn(boxed(async move {
            let request = sessions.material_requests.next().await;
            pending.complete(Ok(AdminResponse::document(&request)));
        }));
    }

    /// Decrypt a secret for the embedding program's own use. The response is `{"text": …}`, with
    /// null if the secret can't be decrypted.
    pub fn open_secret(&self, ticket: u64, name: String) {
        let pending = self.parts.completions.begin_uncounted(ticket);
        let sessions = Arc::clone(&self.shared().sessions);
        self.parts.control.spawn(boxed(async move {
            let opened = async {
                let state = &sessions.common.state;
                let value = state.with_state(|state| Some(state.secret(&name)?.value.clone()))?;
                let order = MaterialOrder::Secret { name, value };
                String::from_utf8(sessions.material_requests.ask(0, 0, order).await?.ok()?).ok()
            };
            let text = opened.await;
            pending.complete(Ok(AdminResponse::Document(serde_json::json!({"text": text}))));
        }));
    }

    /// Respond to a request for material with the content, or with the reason why it is
    /// unavailable.
    pub fn answer_material(&self, id: u64, produced: Result<Vec<u8>, String>) {
        self.shared().sessions.material_requests.answer(id, produced);
    }

    /// Return the caller's end of a stream to a node. [`AdminRequest::OpenStream`] with the same
    /// `id` asks the node to open the other end.
    ///
    /// # Errors
    /// The socket pair can't be created.
    pub fn expect_stream(&self, node: NodeId, id: u64) -> std::io::Result<OwnedFd> {
        self.shared().port.streams.expect(node, id)
    }

    /// The state of the CA: the rotation in progress, or the certificate that the last rotation
    /// produced.
    pub fn ca_json(&self) -> Vec<u8> {
        ca_views::ca(self.admin())
    }

    /// The members that keep the CA rotation from advancing to its next stage.
    pub fn ca_waiting_json(&self) -> Vec<u8> {
        ca_views::ca_waiting(self.admin())
    }

    /// A page of the ids of the nodes or servers that a token admitted:
    /// `{"items": [id…], "revision": n}`.
    pub fn token_nodes_json(&self, jti: &str, after: NodeId, limit: usize) -> Option<Vec<u8>> {
        token_views::token_nodes(self.admin(), jti, after, limit)
    }

    /// The number of nodes in the control state.
    pub fn node_count(&self) -> usize {
        self.shared().common.state.with_state(zlayer_core::state::State::node_count)
    }

    /// The id that a token gave to the machine with this key.
    pub fn token_node(&self, jti: &str, key_hash: &str) -> Option<NodeId> {
        token_views::token_node(self.admin(), jti, key_hash)
    }

    /// The record of a lock that is held.
    pub fn lock_json(&self, name: &str) -> Option<Vec<u8>> {
        views::lock(self.admin(), name)
    }

    /// A key's record, with its value in base64.
    pub fn value_json(&self, key: &str) -> Option<Vec<u8>> {
        views::value(self.admin(), key)
    }

    /// A page of the keys that begin with `prefix`, after `after`:
    /// `{"items": […], "revision": index}`.
    pub fn values_json(&self, prefix: &str, after: &str, limit: usize) -> Vec<u8> {
        views::values(self.admin(), prefix, after, limit)
    }

    /// The values of a listing, in the format of a page.
    pub fn listing_json(&self, listing: &ValueListing) -> Vec<u8> {
        views::listed_values(self.admin(), listing, listing.remaining())
    }

    /// The locks that are held: `{"items": […], "revision": index of the last change}`.
    pub fn locks_json(&self) -> Vec<u8> {
        views::locks(self.admin())
    }

    /// [`ScopedServer::events_json`] for the whole cluster.
    pub fn events_json(&self, query: &EventsQuery) -> Vec<u8> {
        self.scoped(Scope::All).events_json(query)
    }

    /// Newest event revision.
    pub fn revision(&self) -> u64 {
        self.shared().common.state.with_state(zlayer_core::state::State::revision)
    }

    /// Why the server has stopped on its own, permanently; `None` while it runs.
    pub fn stopped(&self) -> Option<String> {
        self.shared().common.failure()
    }

    /// Whether the server stopped because it was removed from the cluster.
    pub fn was_removed(&self) -> bool {
        self.shared().common.was_removed()
    }

    /// Whether the server stopped because another machine runs with its id.
    pub fn was_copied(&self) -> bool {
        self.shared().common.was_copied()
    }

    /// [`ScopedServer::status_json`] for the whole cluster.
    pub fn status_json(&self) -> Vec<u8> {
        self.scoped(Scope::All).status_json()
    }

    /// The cluster's time, Unix milliseconds.
    pub fn cluster_time_ms(&self) -> u64 {
        self.shared().common.cluster_clock.now().0
    }

    /// Counters and gauges by name, as one flat object.
    pub fn metrics_json(&self) -> Vec<u8> {
        views::metrics(self.admin(), &self.shared().port.gauges())
    }

    /// Use a new identity or CA for new connections; open connections are unaffected.
    ///
    /// # Errors
    /// [`NodeError::Identity`]; the old identity stays in use then.
    pub fn set_identity(
        &self,
        certificate_pem: &str,
        key_pem: &str,
        ca_pem: &str,
    ) -> Result<(), NodeError> {
        let cluster_id = &self.shared().common.cluster_id;
        let workers = client_verifier::for_workers(cluster_id, ca_pem)?;
        let config = tls::server_config(cluster_id, certificate_pem, key_pem, workers)?;
        if let Some(net) = &self.parts.net {
            net.set_identity(certificate_pem, key_pem, ca_pem)?;
        }
        self.shared().port.tls.store(config);
        Ok(())
    }

    /// Transfer the leadership to the most up-to-date voter, if this server leads. Returns whether
    /// another server has become the leader. In mode `static`, notify the other nodes that this
    /// node is stopping instead. Call this before a shutdown to avoid an election. Blocks for at
    /// most `timeout`.
    pub fn hand_over(&self, timeout: Duration) -> bool {
        let (done, result) = channel();
        let task: Pin<Box<dyn Future<Output = bool> + Send>> =
            match (&self.parts.replicated, &self.shared().static_cluster) {
                (Some(replicated), _) => {
                    Box::pin(members::hand_over(Arc::clone(replicated), timeout))
                }
                (None, Some(cluster)) => {
                    let cluster = Arc::clone(cluster);
                    Box::pin(async move { cluster.leave().await })
                }
                (None, None) => return false,
            };
        self.parts.control.spawn(boxed(async move {
            // Fails only if the wait below has timed out.
            let _ = done.send(task.await);
        }));
        result.recv_timeout(timeout).unwrap_or(false)
    }

    /// Close the port, end the sessions, flush the log and end the threads. Workers are asked to
    /// try another server; none is recorded as lost. Idempotent; waits for about `timeout` at most.
    pub fn shutdown(&self, timeout: Duration) {
        let running = self.running.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(running) = running else { return };
        tracing::info!("the server is stopping");
        // The guests' writes in flight still need the log.
        self.parts.guests.dismiss(timeout / 2);
        self.shared().common.stopping.cancel();
        running.join(timeout);
        tracing::info!("the server has stopped");
    }
}

impl Drop for ServerNode {
    fn drop(&mut self) {
        // A forked child has the handle, but not the threads: it must not wait for them.
        if std::process::id() == self.process {
            self.shutdown(DROP_TIMEOUT);
        }
    }
}
