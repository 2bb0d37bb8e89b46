//! Where a blocking caller waits for its response. The caller also runs its request, as far as it
//! can without the runtime.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, RwLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use zlayer_net::caller_socket::WaitInCaller;
use zlayer_raft::SyncInCaller;
use zlayer_requests::{AdminError, AdminResponse};

/// The answer to one `ServerNode::submit` or `ServerNode::admin_request`.
#[derive(Debug)]
pub struct Completion {
    /// The caller's number of the request.
    pub ticket: u64,
    /// The answer, or the failure.
    pub result: Result<AdminResponse, AdminError>,
}

/// Receives the completion of one request. The waiting thread is woken directly, without an event
/// loop in between.
#[derive(Default)]
pub struct ResponseSlot {
    state: Mutex<SlotState>,
    filled: Condvar,
}

#[derive(Default)]
struct SlotState {
    /// The request, until the waiting thread takes it.
    unstarted: Option<Unstarted>,
    completion: Option<Completion>,
    /// Whether a thread has waited. A notification is a system call even if none does.
    is_awaited: bool,
}

/// The future of a request, and the runtime that finishes it.
pub(crate) struct Unstarted {
    pub(crate) work: BoxFuture<'static, ()>,
    pub(crate) runtime: Handle,
    /// Whether a [`RuntimeLoan`] exists.
    pub(crate) is_lent: Arc<RwLock<bool>>,
}

/// Permits blocking callers to enter the runtime and poll their own requests. Drop it before the
/// runtime, whose timers panic after a shutdown. The drop waits until no caller is polling.
pub struct RuntimeLoan(Arc<RwLock<bool>>);

impl RuntimeLoan {
    pub(crate) fn new(is_lent: &Arc<RwLock<bool>>) -> Self {
        *is_lent.write().unwrap_or_else(PoisonError::into_inner) = true;
        Self(Arc::clone(is_lent))
    }
}

impl Drop for RuntimeLoan {
    fn drop(&mut self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = false;
    }
}

impl Unstarted {
    /// Leave all the work to the runtime.
    pub(crate) fn spawn(self) {
        self.runtime.spawn(self.work);
    }

    /// Poll the work once in this thread, which waits for a direct connection for at most `limit`,
    /// and for the disk if `may_sync`. The runtime does what is left.
    fn run_in_caller(mut self, limit: Duration, may_sync: bool) {
        let is_lent = self.is_lent.read().unwrap_or_else(PoisonError::into_inner);
        let polled = if *is_lent {
            let _runtime = self.runtime.enter();
            let _waiting = WaitInCaller::allow(limit);
            let _syncing = may_sync.then(SyncInCaller::allow);
            let cx = &mut Context::from_waker(Waker::noop());
            // After a panic the work is dropped, which answers it with "stopped", as in a task.
            catch_unwind(AssertUnwindSafe(|| self.work.as_mut().poll(cx)))
        } else {
            Ok(Poll::Pending)
        };
        drop(is_lent);
        if matches!(polled, Ok(Poll::Pending)) {
            self.spawn();
        }
    }
}

impl ResponseSlot {
    fn state(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keep a request for the first [`ResponseSlot::wait`].
    pub(crate) fn defer(&self, request: Unstarted) {
        self.state().unstarted = Some(request);
    }

    /// Take the request, if it has not been started.
    pub(crate) fn take_unstarted(&self) -> Option<Unstarted> {
        self.state().unstarted.take()
    }

    pub(crate) fn fill(&self, completion: Completion) {
        let mut state = self.state();
        state.completion = Some(completion);
        let is_awaited = state.is_awaited;
        drop(state);
        if is_awaited {
            self.filled.notify_one();
        }
    }

    /// Wait for the completion and take it; `None` if it has not arrived, at the latest after
    /// `limit`.
    ///
    /// The first wait runs the request. If `may_sync`, it may also sync a write of this process's
    /// own log, for which there is no limit.
    pub fn wait(&self, limit: Duration, may_sync: bool) -> Option<Completion> {
        if let Some(request) = self.take_unstarted() {
            request.run_in_caller(limit, may_sync);
            return self.state().completion.take();
        }
        let mut state = self.state();
        state.is_awaited = true;
        let waited =
            self.filled.wait_timeout_while(state, limit, |state| state.completion.is_none());
        waited.unwrap_or_else(PoisonError::into_inner).0.completion.take()
    }
}

impl std::fmt::Debug for ResponseSlot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ResponseSlot").finish_non_exhaustive()
    }
}
