#![allow(clippy::unwrap_used)] // A test fails by panicking.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};
use zlayer_raft::AppendRequests;
use zlayer_wire::raft::{RelaySessionsRequest, RelaySessionsResponse};

use super::*;
use crate::service::{HyperService, RequestHandler, ResponseStream};

/// Answers each heartbeat with its text and the number of its stream. The response to `slow` takes
/// a minute, and the response to `refused` ends the stream.
#[derive(Default)]
struct Follower {
    streams: AtomicU32,
}

impl RequestHandler for Follower {
    fn appends(&self, _: u64, requests: AppendRequests) -> ResponseStream<Bytes> {
        let number = self.streams.fetch_add(1, Ordering::Relaxed) + 1;
        Box::pin(stream::unfold(Some(requests), move |requests| async move {
            let mut requests = requests?;
            let text = String::from_utf8(requests.next().await?.into()).unwrap();
            if text == "slow" {
                sleep(Duration::from_secs(60)).await;
            }
            let response = Bytes::from(format!("{text} on {number}"));
            Some((Ok(response), (text != "refused").then_some(requests)))
        }))
    }

    fn call(&self, _: u64, _: Bytes) -> BoxFuture<'static, Bytes> {
        Box::pin(pending())
    }

    fn forward(&self, _: u64, _: Bytes) -> BoxFuture<'static, Result<Bytes, Status>> {
        Box::pin(pending())
    }

    fn sessions(
        &self,
        _: u64,
        _: Streaming<RelaySessionsRequest>,
    ) -> Result<ResponseStream<RelaySessionsResponse>, Status> {
        Err(Status::unimplemented("a follower serves no sessions"))
    }
}

/// A leader with an in-memory connection to a [`Follower`].
struct Leader {
    client: PeerServiceClient<H2Client>,
    heartbeats: HeartbeatStream,
    connection: u64,
}

impl Leader {
    async fn connect() -> Self {
        let (near, far) = tokio::io::duplex(1 << 16);
        let follower: Arc<dyn RequestHandler> = Arc::new(Follower::default());
        let handler = Arc::new(OnceLock::from(follower));
        let service = HyperService::new(1, &handler, Handle::current());
        let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
        tokio::spawn(server.serve_connection(TokioIo::new(far), service));
        let opened =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(near));
        let (requests, connection) = opened.await.unwrap();
        tokio::spawn(connection);
        let origin = http::Uri::from_static("https://follower");
        let client = PeerServiceClient::with_origin(H2Client::direct(requests), origin);
        Self { client, heartbeats: HeartbeatStream::default(), connection: 1 }
    }

    async fn send(&self, text: &'static str) -> Bytes {
        self.heartbeats.exchange(self.client.clone(), self.connection, text.into()).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_share_a_stream_until_the_connection_is_replaced() {
    let mut leader = Leader::connect().await;
    assert_eq!(leader.send("first").await, "first on 1");
    assert_eq!(leader.send("second").await, "second on 1");
    leader.connection += 1;
    assert_eq!(leader.send("third").await, "third on 2");
}

#[tokio::test(start_paused = true)]
async fn a_late_response_does_not_answer_the_next_heartbeat() {
    let leader = Leader::connect().await;
    leader.send("first").await;
    assert!(timeout(Duration::from_secs(1), leader.send("slow")).await.is_err());
    sleep(Duration::from_secs(120)).await;
    assert_eq!(leader.send("next").await, "next on 2");
}

#[tokio::test(start_paused = true)]
async fn the_heartbeat_after_a_refusal_is_not_lost() {
    let leader = Leader::connect().await;
    assert_eq!(leader.send("refused").await, "refused on 1");
    assert_eq!(leader.send("next").await, "next on 2");
}
