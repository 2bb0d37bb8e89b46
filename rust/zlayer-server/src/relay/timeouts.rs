//! Requests of the embedding program that have a timeout of their own.

use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep_until, timeout_at};
use zlayer_raft::{MembershipError, ProposeError};
use zlayer_requests::{AdminError, AdminResponse};
use zlayer_server_admin::control_request::ControlRequest;

use super::forward::{Forwarder, RETRY_INTERVAL, is_not_leader};

/// Submit a request, and retry it for as long as there is no leader. At the timeout, the outcome of
/// a write that may have reached a leader is unknown.
pub(crate) fn submit_within(
    forwarder: &Forwarder,
    request: ControlRequest,
    timeout: Duration,
) -> BoxFuture<'_, Result<AdminResponse, AdminError>> {
    let give_up = Instant::now() + timeout;
    Box::pin(async move {
        let mut leadership = forwarder.admin.common.leadership();
        loop {
            let has_leader = leadership.wait_for(|now| now.leader.is_some());
            if timeout_at(give_up, has_leader).await.is_err() {
                break;
            }
            match timeout_at(give_up, forwarder.submit(request.clone())).await {
                Ok(result) if is_not_leader(&result) || is_no_quorum(&result) => {}
                Ok(result) => return result,
                Err(_) if request.policy().effect.is_write() => {
                    let why = "no leader answered in time".into();
                    return Err(ProposeError::Unknown { why }.into());
                }
                Err(_) => break,
            }
            sleep_until(give_up.min(Instant::now() + RETRY_INTERVAL)).await;
            if Instant::now() >= give_up {
                break;
            }
        }
        Err(ProposeError::NoLeader.into())
    })
}

fn is_no_quorum(result: &Result<AdminResponse, AdminError>) -> bool {
    matches!(result, Err(AdminError::Members(MembershipError::NoQuorum { .. })))
}
