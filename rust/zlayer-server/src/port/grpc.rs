//! gRPC on a connection: HTTP/2 and every stream on it, polled together.
//!
//! hyper would spawn a task for each stream. Polled here, a stream costs one boxed future, and a
//! beat one poll of one task.

use std::error::Error;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use hyper::server::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use zlayer_core::liveness::ConnectionEnd;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::connection_service::ConnectionService;
use super::transport::Transport;

type StreamFuture = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Executor for hyper that keeps each stream's future for the connection's own task.
#[derive(Clone, Default)]
pub(crate) struct Streams(Arc<Mutex<Vec<StreamFuture>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Streams {
    fn execute(&self, stream: F) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Box::pin(stream));
    }
}

impl Streams {
    fn take_new(&self, into: &mut Vec<StreamFuture>) {
        let mut new = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !new.is_empty() {
            into.reserve_exact(new.len());
            into.append(&mut new);
        }
    }
}

/// The server's end of gRPC on a socket.
pub(crate) struct Grpc<S> {
    http: http2::Connection<TokioIo<S>, ConnectionService, Streams>,
    pub(super) new_streams: Streams,
    streams: Vec<StreamFuture>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + 'static> Grpc<S> {
    pub(crate) fn new(sessions: &Sessions, socket: S, service: ConnectionService) -> Self {
        let new_streams = Streams::default();
        let http =
            builder(sessions, new_streams.clone()).serve_connection(TokioIo::new(socket), service);
        Self { http, new_streams, streams: Vec::new() }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin + 'static> Transport for Grpc<S> {
    fn poll(&mut self, cx: &mut Context<'_>, connection: &Connection) -> Poll<()> {
        if let Poll::Ready(ended) = Pin::new(&mut self.http).poll(cx) {
            if let Err(error) = ended {
                tracing::debug!(node_id = connection.node_id, %error, "connection");
                let cause = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
                if cause.and_then(h2::Error::reason) == Some(h2::Reason::ENHANCE_YOUR_CALM) {
                    connection.socket.record_end(ConnectionEnd::FrameFlood);
                }
            }
            return Poll::Ready(());
        }
        self.new_streams.take_new(&mut self.streams);
        self.streams.retain_mut(|stream| stream.as_mut().poll(cx).is_pending());
        Poll::Pending
    }

    fn shut_down(&mut self) {
        Pin::new(&mut self.http).graceful_shutdown();
    }
}

/// HTTP/2 with every limit set, and with small buffers: workers send little.
fn builder(sessions: &Sessions, streams: Streams) -> http2::Builder<Streams> {
    // HTTP/2's initial window: a heartbeat has some 50 bytes.
    const WINDOW_BYTES: u32 = 65_535;
    // The smallest frame size limit that HTTP/2 allows.
    const FRAME_BYTES: u32 = 16_384;
    // Buffer size for acks that queue up because the worker is not reading.
    const SEND_BUFFER_BYTES: usize = 16_384;
    // No dynamic table: the two requests of a connection are not worth one.
    const HEADER_TABLE_BYTES: u32 = 0;
    // h2's defaults, set here so that an update of h2 can't raise them.
    const PENDING_RESETS_MAX: usize = 20;
    const ERROR_RESETS_MAX: usize = 256;
    let mut builder = http2::Builder::new(streams);
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(sessions.common.limits.streams_max)
        .max_header_list_size(sessions.common.limits.header_list_bytes_max)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .header_table_size(HEADER_TABLE_BYTES)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .max_local_error_reset_streams(ERROR_RESETS_MAX)
        .auto_date_header(false);
    builder
}
