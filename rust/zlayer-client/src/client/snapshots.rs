//! A client's reads at one revision, each from one stream.

use tokio::time::timeout;
use tonic::{Response, Status};
use zlayer_core::state::ValueRead;
use zlayer_raft::ProposeError;
use zlayer_requests::ValueAnswer;
use zlayer_wire::{Message, v1};

use super::calls::{CALL_TIMEOUT, Calls, Failed, Repeat, unless_unimplemented};
use super::documents::stored_value;
use crate::session::Parts;
use crate::session::channel::Client;
use crate::value_messages::read_message;

/// How many streams may break off before a read fails. Each new stream starts from the beginning, at
/// a new revision.
const ATTEMPTS_MAX: usize = 3;

/// Read all values with a prefix, with the call that servers of 0.6.0 have too.
pub(super) async fn read_prefix(
    calls: &Calls,
    prefix: String,
    stale: bool,
) -> Result<ValueAnswer, Failed> {
    let open = |mut client: Client| {
        let request = v1::SnapshotValuesRequest { prefix: prefix.clone(), stale };
        async move { unless_unimplemented(client.snapshot_values(request).await) }
    };
    read_stream(calls, open, |part| v1::ReadValuesResponse { part: Some(part), number: 0 }).await
}

/// Carry out any read.
pub(super) async fn read(
    calls: &Calls,
    read: ValueRead,
    stale: bool,
) -> Result<ValueAnswer, Failed> {
    let request = v1::ReadValuesRequest { stale, kind: Some(read_message(read)) };
    let open = |mut client: Client| {
        let request = request.clone();
        async move { unless_unimplemented(client.read_values(request).await) }
    };
    read_stream(calls, open, std::convert::identity).await
}

async fn read_stream<T: Message + Default, F>(
    calls: &Calls,
    open: impl Fn(Client) -> F,
    convert: fn(T) -> v1::ReadValuesResponse,
) -> Result<ValueAnswer, Failed>
where
    F: Future<Output = Result<Response<Option<Parts<T>>>, Status>> + Send,
{
    for _ in 0..ATTEMPTS_MAX {
        let Some(stream) = calls.call(Repeat::Idempotent, &open).await? else {
            return Ok(ValueAnswer::Unsupported);
        };
        if let Some(answer) = collect(stream, convert).await {
            return Ok(answer);
        }
    }
    Err(Err(ProposeError::NoLeader.into()))
}

/// Join the parts of a result; `None` if the stream ends or stalls before the last part.
async fn collect<T: Message + Default>(
    mut stream: Parts<T>,
    convert: fn(T) -> v1::ReadValuesResponse,
) -> Option<ValueAnswer> {
    let mut values = Vec::new();
    let answer = loop {
        let response = convert(timeout(CALL_TIMEOUT, stream.message()).await.ok()?.ok()??);
        let Some(part) = response.part else { break ValueAnswer::Number(response.number) };
        values.extend(part.values.into_iter().map(stored_value));
        if !part.more {
            break ValueAnswer::Snapshot { values, revision: part.revision };
        }
    };
    // The end follows at once. Without reading it, the call would be cancelled.
    drop(timeout(CALL_TIMEOUT, stream.message()).await);
    Some(answer)
}
