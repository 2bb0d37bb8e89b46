//! Sends the leader's heartbeats to one server over a stream that stays open.
//!
//! Every linearizable read waits for a round of heartbeats. A message on an open stream costs both
//! ends much less than a call, which has headers, trailers and tasks of its own.

use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use futures_util::stream::poll_fn;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};
use zlayer_client::session::H2Client;
use zlayer_wire::raft::peer_service_client::PeerServiceClient;
use zlayer_wire::raft::{AppendEntriesRequest, AppendEntriesResponse};

/// Keeps a stream between two heartbeats.
///
/// A heartbeat takes the stream, and puts it back only once it has its response. So a heartbeat
/// that times out or is cancelled closes the stream, and its late response can't confirm a later
/// read.
#[derive(Default)]
pub(super) struct HeartbeatStream(Mutex<Option<OpenStream>>);

/// A stream on which every request has been answered.
struct OpenStream {
    /// Sequence number of the connection that carries the stream.
    connection: u64,
    requests: mpsc::UnboundedSender<AppendEntriesRequest>,
    responses: Streaming<AppendEntriesResponse>,
}

impl HeartbeatStream {
    /// Send a heartbeat, and return its response. `connection` is the number of the connection of
    /// `client`.
    pub(super) async fn exchange(
        &self,
        mut client: PeerServiceClient<H2Client>,
        connection: u64,
        body: Bytes,
    ) -> Result<Bytes, Status> {
        let request = AppendEntriesRequest { body };
        let idle = self.idle().take().filter(|stream| stream.connection == connection);
        // The other server ends a stream after a refusal. A repeated heartbeat does no harm.
        if let Some(stream) = idle
            && stream.requests.send(request.clone()).is_ok()
            && let Ok(response) = self.receive(stream).await
        {
            return Ok(response);
        }
        let (requests, mut queue) = mpsc::unbounded_channel();
        // This can't fail: the receiver is still in scope.
        let _ = requests.send(request);
        let opened = client.append_entries(poll_fn(move |cx| queue.poll_recv(cx))).await?;
        self.receive(OpenStream { connection, requests, responses: opened.into_inner() }).await
    }

    /// Wait for the response to a stream's request, and then keep the stream.
    async fn receive(&self, mut stream: OpenStream) -> Result<Bytes, Status> {
        let response = stream.responses.message().await?;
        let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
        *self.idle() = Some(stream);
        Ok(response.body)
    }

    fn idle(&self) -> MutexGuard<'_, Option<OpenStream>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
