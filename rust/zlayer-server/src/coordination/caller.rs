//! The worker, client, replica or guest that makes a call: checks its grants, and ties the call to
//! its connection.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::sync::SemaphorePermit;
use tokio::time::timeout;
use tonic::{Request, Status};
use zlayer_client::call_refusal;
use zlayer_core::access::grant::{Grant, allows};
use zlayer_core::command::Refusal;
use zlayer_core::project::{DEFAULT, project_of};
use zlayer_core::record::NodeId;
use zlayer_net::refusal::SessionRefusal;
use zlayer_raft::ProposeError;
use zlayer_server_sessions::session::call::{self, Deadline};
use zlayer_server_sessions::session::connection::{CallSource, Connection, NodeUsage};
use zlayer_server_sessions::session::state::Sessions;

/// Maximum wait for a leader before a read fails. It covers several elections, as for writes.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(5);

/// The prefix of session locks, which are held for the lifetime of one process. The id of its
/// worker or client follows the prefix. The caller needs no grant for these locks.
const SESSION_PREFIX: &str = "session";

/// Maximum number of fences that are remembered for an identity. A limit is needed because expired locks
/// are never removed from the set.
const ACQUIRED_MAX: usize = 1_024;

/// The identity that makes a call. The connection stays open while this exists.
pub(super) struct Caller {
    pub(super) sessions: Arc<Sessions>,
    connection: Arc<Connection>,
    usage: Arc<NodeUsage>,
    /// The caller's deadline for the call.
    deadline: Option<Deadline>,
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.connection.release_hold();
    }
}

impl Caller {
    /// Extract the caller from a request.
    ///
    /// # Errors
    /// The caller's connection is refusing all requests.
    pub(super) fn from_request<T>(
        sessions: &Arc<Sessions>,
        request: &mut Request<T>,
    ) -> Result<Self, Status> {
        let source = call::caller(sessions, request)?;
        Ok(Self::new(sessions, source, request.extensions_mut().remove::<Deadline>()))
    }

    /// Return the caller of a frequent call in frames, which has no deadline.
    ///
    /// # Errors
    /// As [`Caller::from_request`].
    pub(super) fn from_source(
        sessions: &Arc<Sessions>,
        source: &CallSource,
    ) -> Result<Self, Status> {
        call::check_served(sessions, &source.connection)?;
        Ok(Self::new(sessions, source.clone(), None))
    }

    fn new(sessions: &Arc<Sessions>, source: CallSource, deadline: Option<Deadline>) -> Self {
        let CallSource { connection, usage } = source;
        connection.record_call();
        connection.hold_open();
        Self { sessions: Arc::clone(sessions), connection, usage, deadline }
    }

    /// Fence of the replica, if the caller is one.
    pub(super) fn replica(&self) -> Option<u64> {
        self.connection.replica
    }

    /// Id of the worker or client, or of a replica's node.
    pub(super) fn node_id(&self) -> NodeId {
        self.connection.node_id
    }

    /// Return the project of a replica; `default` for a worker or client.
    ///
    /// # Errors
    /// The replica is no longer assigned.
    pub(super) fn project(&self) -> Result<String, Status> {
        let Some(fence) = self.replica() else { return Ok(DEFAULT.to_owned()) };
        let project = self.sessions.common.state.with_state(|state| {
            let (service, _) = state.assigned_version(self.node_id(), fence)?;
            Some(project_of(&service.name).to_owned())
        });
        project.ok_or_else(|| SessionRefusal::Removed.status())
    }

    /// Whether this is a worker, which has a lease.
    pub(super) fn is_node(&self) -> bool {
        !self.connection.is_client.load(Ordering::Relaxed)
    }

    /// Return the grant that the caller needs for a lock; `None` for one of its own session locks.
    pub(super) fn grant_for_lock(&self, name: &str) -> Option<Grant> {
        // A guest has every grant, so the limit on locks without one is not for guests.
        let needs_grant = self.connection.is_guest() || !name.starts_with(&self.session_prefix());
        needs_grant.then(|| Grant::for_lock(name))
    }

    /// Return the name prefix of the caller's own session locks.
    pub(super) fn session_prefix(&self) -> String {
        match self.replica() {
            Some(fence) => format!("{SESSION_PREFIX}/{}-{fence}/", self.node_id()),
            None => format!("{SESSION_PREFIX}/{}/", self.node_id()),
        }
    }

    /// Remember that the caller holds or awaits the lock with this fence.
    pub(super) fn record_acquired(&self, fence: u64) {
        let mut fences = self.usage.acquired.lock().unwrap_or_else(PoisonError::into_inner);
        fences.insert(fence);
        if fences.len() > ACQUIRED_MAX {
            fences.pop_first();
        }
    }

    /// Forget a fence, and return whether the caller acquired it through this server.
    pub(super) fn take_acquired(&self, fence: u64) -> bool {
        self.usage.acquired.lock().unwrap_or_else(PoisonError::into_inner).remove(&fence)
    }

    /// As [`Caller::check`], for a lock.
    pub(super) async fn check_lock(&self, name: &str) -> Result<(), Status> {
        match self.grant_for_lock(name) {
            Some(needed) => self.check(needed).await,
            None => self.check_assigned().await,
        }
    }

    /// Check that a replica is still assigned, for a call that needs no grant.
    async fn check_assigned(&self) -> Result<(), Status> {
        let Some(fence) = self.replica() else { return Ok(()) };
        let state = &self.sessions.common.state;
        let is_assigned =
            || state.with_state(|state| state.replica_grants(self.node_id(), fence).is_some());
        if !is_assigned() {
            self.catch_up().await?;
        }
        if is_assigned() { Ok(()) } else { Err(SessionRefusal::Removed.status()) }
    }

    /// Check that the caller has a grant. Before refusing, this server catches up with the cluster,
    /// because the caller may have enrolled a moment ago.
    ///
    /// # Errors
    /// The caller lacks the grant, which the status names.
    pub(super) async fn check(&self, needed: Grant) -> Result<(), Status> {
        if self.check_now(needed.clone()).is_err() {
            self.catch_up().await?;
            self.check_now(needed)?;
        }
        // The grant may be newer than the connection.
        let rate = self.sessions.common.limits.bytes_per_second_with_grants;
        self.connection.socket.budget.raise_for_grants(rate);
        Ok(())
    }

    /// As [`Caller::check`], for reading each of these keys or prefixes.
    pub(super) async fn check_reads(&self, prefixes: &[String]) -> Result<(), Status> {
        if !self.connection.is_guest() {
            for prefix in prefixes {
                self.check(Grant::ReadValues(prefix.clone())).await?;
            }
        }
        Ok(())
    }

    /// Check a grant against the state that this server has applied so far.
    ///
    /// # Errors
    /// The caller lacks the grant, which the status names, or has been removed.
    pub(super) fn check_now(&self, needed: Grant) -> Result<(), Status> {
        if self.connection.is_guest() {
            return Ok(());
        }
        self.sessions.common.state.with_state(|state| {
            if let Some(fence) = self.replica() {
                let node_id = self.node_id();
                let grants = state.replica_grants(node_id, fence);
                if allows(grants.ok_or_else(|| SessionRefusal::Removed.status())?, &needed) {
                    return Ok(());
                }
                let refusal = Refusal::NotGranted { node_id, grant: needed };
                return Err(call_refusal::status_from_refusal(&refusal));
            }
            // The connection of an identity that was removed ends a moment later.
            state.identity(self.node_id()).ok_or_else(|| SessionRefusal::Removed.status())?;
            state
                .check_grant(self.node_id(), needed)
                .map_err(|refusal| call_refusal::status_from_refusal(&refusal))
        })
    }

    /// Wait until this server has applied every write that was acknowledged before the call.
    ///
    /// # Errors
    /// There is no leader.
    pub(super) async fn catch_up(&self) -> Result<(), Status> {
        // A node in mode `static` has a log of its own, but first copies the others' state.
        if self.sessions.mode.has_common_log() && self.sessions.common.is_always_current() {
            return Ok(());
        }
        // Boxed, so that the future of every call stays small.
        let confirmed = Box::pin(timeout(CATCH_UP_LIMIT, self.sessions.freshness.confirm())).await;
        confirmed.map_err(|_| call_refusal::status_from_error(&ProposeError::NoLeader.into()))
    }

    /// Wait until the connection has capacity for this many transactions of a batch. The permit
    /// reserves it until dropped.
    pub(super) async fn reserve_transactions(
        &self,
        transactions: usize,
    ) -> Option<SemaphorePermit<'_>> {
        // The semaphore is never closed.
        self.connection.extras().batched.acquire_many(transactions as u32).await.ok()
    }

    /// Return the status with which the connection is closing, if it is.
    pub(super) fn ending(&self) -> Option<Status> {
        self.connection.ending().map(SessionRefusal::status)
    }

    /// Wait for `work`, unless the connection closes or the call's deadline passes first.
    ///
    /// # Errors
    /// The status of the closing connection, or `DEADLINE_EXCEEDED`.
    pub(super) async fn until_end<T>(&self, work: impl Future<Output = T>) -> Result<T, Status> {
        let mut work = pin!(work);
        let mut deadline = self.deadline.map(Deadline::sleep);
        // The connection's end wakes its task, which polls this future.
        poll_fn(|cx| {
            if let Some(status) = self.ending() {
                return Poll::Ready(Err(status));
            }
            if call::is_over(&mut deadline, cx) {
                return Poll::Ready(Err(call::deadline_exceeded()));
            }
            work.as_mut().poll(cx).map(Ok)
        })
        .await
    }
}
