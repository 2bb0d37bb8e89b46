//! Calls whose caller has set a timeout.
//!
//! The caller gets its answer at the timeout, but an attempt in flight runs to its end. Only a whole
//! attempt finds out that a server is silent or cut off, and moves the client to another one.

use std::pin::pin;

use tokio::time::{Instant, timeout_at};
use zlayer_raft::ProposeError;

use super::calls::Calls;
use super::requests::ClientRequest;
use super::transactions::WriteCall;
use crate::completions::{PendingCompletion, PendingWrites};

/// Carry out a read, and answer by `give_up`.
pub(super) async fn read(
    calls: Calls,
    request: ClientRequest,
    give_up: Instant,
    pending: PendingCompletion,
) {
    let last_attempt = give_up.max(calls.deadline());
    if !is_connected_by(&calls, give_up).await {
        return pending.complete(Err(ProposeError::NoLeader.into()));
    }
    let calls = calls.until(last_attempt);
    let mut reading = pin!(calls.answer(request));
    if let Ok(answer) = timeout_at(give_up, &mut reading).await {
        return pending.complete(answer);
    }
    pending.complete(Err(ProposeError::NoLeader.into()));
    drop(reading.await);
}

/// Carry out writes, and answer by `give_up`. No attempt begins after that.
pub(super) async fn write(calls: Calls, call: WriteCall, give_up: Instant, pending: PendingWrites) {
    let count = call.write_count();
    if !is_connected_by(&calls, give_up).await {
        return pending.complete(vec![Err(ProposeError::NoLeader.into()); count]);
    }
    let calls = calls.until(give_up);
    let mut writing = pin!(call.send(&calls));
    if let Ok(answers) = timeout_at(give_up, &mut writing).await {
        return pending.complete(answers);
    }
    let unknown = ProposeError::Unknown { why: "no server answered in time".into() };
    pending.complete(vec![Err(unknown.into()); count]);
    drop(writing.await);
}

async fn is_connected_by(calls: &Calls, give_up: Instant) -> bool {
    timeout_at(give_up, calls.channel.connection()).await.is_ok()
}
