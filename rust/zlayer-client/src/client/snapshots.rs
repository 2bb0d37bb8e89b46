//! A client's snapshots: all values of a prefix at one revision, read from one stream.

use tokio::time::timeout;
use tonic::Streaming;
use zlayer_raft::ProposeError;
use zlayer_requests::ValueAnswer;
use zlayer_wire::v1;

use super::calls::{CALL_TIMEOUT, Calls, Failed, Repeat, unless_unimplemented};
use super::documents::stored_value;

/// How many streams may break off before a snapshot fails. Each new stream starts from the
/// beginning, at a new revision.
const ATTEMPTS_MAX: usize = 3;

/// Read a snapshot.
pub(super) async fn read(
    calls: &Calls,
    prefix: String,
    stale: bool,
) -> Result<ValueAnswer, Failed> {
    for _ in 0..ATTEMPTS_MAX {
        let opened = calls.call(Repeat::Idempotent, |mut client| {
            let request = v1::SnapshotValuesRequest { prefix: prefix.clone(), stale };
            async move { unless_unimplemented(client.snapshot_values(request).await) }
        });
        let Some(stream) = opened.await? else { return Ok(ValueAnswer::Unsupported) };
        if let Some(snapshot) = collect(stream).await {
            return Ok(snapshot);
        }
    }
    Err(Err(ProposeError::NoLeader.into()))
}

/// Join the parts of a snapshot; `None` if the stream ends or stalls before the last part.
async fn collect(mut stream: Streaming<v1::SnapshotValuesResponse>) -> Option<ValueAnswer> {
    let mut values = Vec::new();
    loop {
        let part = timeout(CALL_TIMEOUT, stream.message()).await.ok()?.ok()??;
        values.extend(part.values.into_iter().map(stored_value));
        if !part.more {
            return Some(ValueAnswer::Snapshot { values, revision: part.revision });
        }
    }
}
