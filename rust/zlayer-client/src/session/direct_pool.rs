//! The direct connections beside one shared connection. They are an optimisation: a call that gets
//! none takes the shared connection, and never waits for a dial.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use zlayer_net::caller_socket::WaitInCaller;
use zlayer_net::task::boxed;
use zlayer_wire::calls;
use zlayer_wire::v1::ListServersRequest;

use super::direct_connection::{Broken, DirectConnection};
use super::framed_calls::Received;

/// Maximum number of a client's direct connections. Further threads share one connection, on which
/// their writes are batched.
const CONNECTIONS_MAX: usize = 4;

/// Two blocking calls on the shared connection within this time are worth a direct connection.
const FREQUENT: Duration = Duration::from_secs(1);

/// Time after which one call takes the shared connection, so that the server does not close that
/// connection as idle.
const SHARED_IDLE_MAX: Duration = Duration::from_secs(20);

/// Time after which an unused direct connection is given up, well before the server closes it.
const DIRECT_IDLE_MAX: Duration = Duration::from_secs(30);

/// Time limit of a dial, and the time from a dial that fails to the next.
const DIAL_INTERVAL: Duration = Duration::from_secs(10);

/// Opens a direct connection to the shared connection's server; `None` if that server is too old.
pub(super) type DialDirect =
    Box<dyn Fn() -> BoxFuture<'static, io::Result<Option<DirectConnection>>> + Send + Sync>;

/// Lends direct connections to blocking callers. Dropping it closes them.
pub(super) struct DirectPool {
    dial: DialDirect,
    /// A permit for each connection that may be opened. Closed if the server is too old.
    permits: Arc<Semaphore>,
    state: Mutex<PoolState>,
}

struct PoolState {
    /// The most recently used is last.
    idle: Vec<Pooled>,
    /// When a blocking call last took the shared connection.
    shared_at: Option<Instant>,
    next_dial: Instant,
}

impl PoolState {
    fn since_shared(&self, now: Instant) -> Duration {
        self.shared_at.map_or(Duration::MAX, |then| now - then)
    }

    /// Take an idle connection, unless the shared connection is due for a call.
    fn take_idle(&mut self, now: Instant) -> Option<Pooled> {
        while self.since_shared(now) < SHARED_IDLE_MAX {
            let pooled = self.idle.pop()?;
            if now - pooled.used_at < DIRECT_IDLE_MAX {
                return Some(Pooled { used_at: now, ..pooled });
            }
        }
        None
    }
}

struct Pooled {
    connection: DirectConnection,
    used_at: Instant,
    _permit: OwnedSemaphorePermit,
}

/// A call on a direct connection. Dropping it before the end of its response closes the connection.
pub(super) struct DirectCall {
    pool: Arc<DirectPool>,
    /// `None` once the connection is back in the pool.
    pooled: Option<Pooled>,
}

impl DirectCall {
    /// Wait for the next part of the response, or for its end.
    pub(super) async fn receive(&mut self) -> Result<Received, Broken> {
        let received = self.pooled.as_mut().ok_or(Broken::Lost)?.connection.receive().await?;
        if matches!(received, Received::End(_)) {
            self.pool.state().idle.extend(self.pooled.take());
        }
        Ok(received)
    }
}

impl DirectPool {
    /// Create an empty pool.
    pub(super) fn new(dial: DialDirect) -> Arc<Self> {
        let state = PoolState { idle: Vec::new(), shared_at: None, next_dial: Instant::now() };
        let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let pool = Arc::new(Self { dial, permits, state: Mutex::new(state) });
        tokio::spawn(boxed(close_unused(Arc::downgrade(&pool))));
        pool
    }

    fn state(&self) -> MutexGuard<'_, PoolState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Send a request on a direct connection. Returns `None` if the server has not got it, so that
    /// it has to take the shared connection.
    pub(super) async fn send(self: &Arc<Self>, request: &[u8]) -> Option<DirectCall> {
        let mut pooled = self.take()?;
        pooled.connection.send(request).await.ok()?;
        Some(DirectCall { pool: Arc::clone(self), pooled: Some(pooled) })
    }

    /// Make a call that may be repeated in this thread alone, which waits for at most `limit` or
    /// until a signal arrives. Returns the response's body if the call has succeeded.
    pub(super) fn try_call(&self, request: &[u8], limit: Duration) -> Option<Bytes> {
        let mut pooled = self.state().take_idle(Instant::now())?;
        let _waiting = WaitInCaller::allow(limit);
        let body = pooled.connection.call(request).now_or_never()?.ok()?;
        self.state().idle.push(pooled);
        body
    }

    /// Take an idle connection for a blocking caller. Without one, dial for later calls.
    fn take(self: &Arc<Self>) -> Option<Pooled> {
        if !WaitInCaller::is_allowed() {
            return None;
        }
        let now = Instant::now();
        let mut state = self.state();
        while let Some(pooled) = state.take_idle(now) {
            if pooled.connection.is_open() {
                return Some(pooled);
            }
        }
        let since_shared = state.since_shared(now);
        state.shared_at = Some(now);
        if since_shared < FREQUENT
            && now >= state.next_dial
            && let Ok(permit) = Arc::clone(&self.permits).try_acquire_owned()
        {
            state.next_dial = now + DIAL_INTERVAL;
            tokio::spawn(boxed(add_connection(Arc::downgrade(self), (self.dial)(), permit)));
        }
        None
    }
}

/// Close unused connections, because each keeps one of the server's few threads.
async fn close_unused(pool: Weak<DirectPool>) {
    loop {
        tokio::time::sleep(DIRECT_IDLE_MAX).await;
        let Some(pool) = pool.upgrade() else { return };
        pool.state().idle.retain(|pooled| pooled.used_at.elapsed() < DIRECT_IDLE_MAX);
    }
}

async fn add_connection(
    pool: Weak<DirectPool>,
    dialling: BoxFuture<'static, io::Result<Option<DirectConnection>>>,
    permit: OwnedSemaphorePermit,
) {
    let opening = async {
        let Some(mut connection) = dialling.await.ok()? else {
            permit.semaphore().close();
            return None;
        };
        // A server without a free thread closes the connection, which a write must not find out.
        let request = calls::encode_request("ListServers", &ListServersRequest {});
        connection.call(&request).await.ok()?.map(|_| connection)
    };
    let Ok(Some(connection)) = timeout(DIAL_INTERVAL, opening).await else {
        return tracing::debug!("got no direct connection; blocking calls use the shared one");
    };
    if let Some(pool) = pool.upgrade() {
        let now = Instant::now();
        let mut state = pool.state();
        state.next_dial = now;
        state.idle.push(Pooled { connection, used_at: now, _permit: permit });
    }
}
