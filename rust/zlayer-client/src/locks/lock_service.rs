//! The lock operations of the cluster, independent of how a holder reaches it.

use zlayer_core::command::HeldLock;
use zlayer_requests::{AdminError, AdminResponse};

use super::lock_request::LockRequest;

/// Maximum number of locks in one request to renew or to await, which is then about 100 KiB.
pub const LOCKS_PER_CALL: usize = 1_000;

/// The answer to a command about locks.
pub type Answer = Result<AdminResponse, AdminError>;

/// The cluster, as a holder of locks sees it.
#[tonic::async_trait]
pub trait LockService: Send + Sync + 'static {
    /// Ask for a lock, and wait in its queue if `queue`. Idempotent for the same holder.
    async fn acquire(&self, request: &LockRequest, queue: bool) -> Answer;

    /// Release a lock, or leave its queue.
    async fn release(&self, lock: HeldLock) -> Answer;

    /// Renew leases; return the locks that are neither held nor waited for any more.
    ///
    /// # Errors
    /// A human-readable reason why the result is unknown.
    async fn renew(&self, locks: Vec<HeldLock>) -> Result<Vec<HeldLock>, String>;

    /// Wait, without a timeout, until a queued lock request is granted; false if the request has
    /// left the queue.
    async fn is_granted(&self, lock: &HeldLock) -> bool;

    /// Leave a silent server sooner from now on, because the program is closing.
    fn hurry(&self) {}
}
