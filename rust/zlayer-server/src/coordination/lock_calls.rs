//! Lock operations for a server's own process.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;
use zlayer_client::locks::{Answer, LockRequest, LockService};
use zlayer_core::command::{Command, HeldLock};
use zlayer_core::record::LockMode;
use zlayer_requests::answers::coordination::LockTurn;
use zlayer_requests::{AdminRequest, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::common::Common;
use zlayer_wire::v1;

use crate::relay::forward::Forwarder;
pub(crate) use zlayer_requests::answers::coordination::Claim;

/// Sends lock requests to the leader, through this server's forwarder.
pub(crate) struct ServerLocks(Arc<Forwarder>);

impl ServerLocks {
    pub(crate) fn new(forwarder: &Arc<Forwarder>) -> Self {
        Self(Arc::clone(forwarder))
    }
}

/// Return the command that acquires a lock, which is exclusive if there is no `mode`.
pub(super) fn acquire_command(request: v1::AcquireLockRequest, mode: Option<LockMode>) -> Command {
    let v1::AcquireLockRequest { name, holder, owner, ttl_ms, queue } = request;
    match mode {
        Some(mode) => Command::AcquireInMode { name, holder, owner, ttl_ms, queue, mode },
        None => Command::AcquireLock { name, holder, owner, ttl_ms, queue },
    }
}

/// Renew leases on the leader; return the locks that are neither held nor waited for any more.
///
/// # Errors
/// A human-readable reason why the result is unknown.
pub(crate) async fn renew(
    forwarder: &Forwarder,
    items: Vec<HeldLock>,
) -> Result<Vec<HeldLock>, String> {
    let request = ControlRequest::Admin(AdminRequest::RenewLocks { items });
    match forwarder.submit(request).await {
        Ok(AdminResponse::Document(mut answer)) => {
            serde_json::from_value(answer["gone"].take()).map_err(|error| error.to_string())
        }
        Ok(other) => Err(format!("{other:?}")),
        Err(error) => Err(error.to_string()),
    }
}

/// Return this server's view of a holder or waiter. A request that this server has not applied yet
/// counts as waiting.
pub(crate) fn claim(common: &Common, lock: &HeldLock) -> Claim {
    common.state.with_state(|state| match state.lock(&lock.name) {
        Some(held) if held.is_held_with(lock.fence) => Claim::Held,
        Some(held) if held.ttl_of(lock.fence).is_some() => Claim::Waiting,
        _ if state.applied_index() < lock.fence => Claim::Waiting,
        _ => Claim::Gone,
    })
}

/// Wait at most `limit` until the claim is no longer waiting. Return the claim as a document.
pub(crate) async fn await_claim(
    common: &Common,
    lock: &HeldLock,
    limit: Duration,
) -> AdminResponse {
    let turn = common.state.lock_turn(vec![lock.fence]);
    let decided = async {
        while claim(common, lock) == Claim::Waiting {
            turn.decided().await;
        }
    };
    let _ = timeout(limit, decided).await;
    AdminResponse::document(&LockTurn { claim: claim(common, lock) })
}

#[tonic::async_trait]
impl LockService for ServerLocks {
    async fn acquire(&self, request: &LockRequest, queue: bool) -> Answer {
        let LockRequest { name, holder, owner, ttl_ms, mode, .. } = request.clone();
        let command =
            acquire_command(v1::AcquireLockRequest { name, holder, owner, ttl_ms, queue }, mode);
        self.0.submit(ControlRequest::Command(command)).await
    }

    async fn release(&self, lock: HeldLock) -> Answer {
        let command = Command::ReleaseLocks { items: vec![lock] };
        self.0.submit(ControlRequest::Command(command)).await
    }

    async fn renew(&self, locks: Vec<HeldLock>) -> Result<Vec<HeldLock>, String> {
        renew(&self.0, locks).await
    }

    async fn is_granted(&self, lock: &HeldLock) -> bool {
        let turn = self.0.admin.common.state.lock_turn(vec![lock.fence]);
        loop {
            match claim(&self.0.admin.common, lock) {
                Claim::Held => return true,
                Claim::Gone => return false,
                Claim::Waiting => turn.decided().await,
            }
        }
    }
}

#[cfg(test)]
mod tests;
