//! The future that drives a client's HTTP/2 connection.
//!
//! hyper would spawn four tasks for a connection with one stream. Here they are part of one future:
//! polling it drives the connection, and dropping it closes the socket at once.

use std::os::fd::AsRawFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::client::conn::http2;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::client::TlsStream;
use tonic::body::Body;
use zlayer_net::inherited::ForkEntry;

use super::error_capturing_io::{CapturedError, ErrorCapturingIo};
use super::failure::{Failure, describe};
use super::h2_client::H2Client;
use super::whole_requests::WholeRequests;

/// Time for queued frames and GOAWAY to go out after a close.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_millis(250);

type Http = Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>;
type ConnectionTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Drives a connection while it is polled; ready when the connection has ended.
pub struct H2Connection {
    /// `None` once the connection has ended.
    http: Option<Http>,
    /// Why the connection ended; `None` while it is open.
    ended: Option<Failure>,
    /// Tasks that hyper has handed over since the last poll.
    new_tasks: TaskList,
    tasks: Vec<ConnectionTask>,
    socket_error: CapturedError,
}

/// hyper's executor: keeps the tasks of a connection for the future that drives it.
#[derive(Clone, Default)]
pub(crate) struct TaskList(Arc<Mutex<Vec<ConnectionTask>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for TaskList {
    fn execute(&self, task: F) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(Box::pin(task));
    }
}

/// Starts HTTP/2 on a socket whose TLS handshake has verified the server.
pub(crate) async fn start(
    socket: TlsStream<TcpStream>,
) -> Result<(H2Client, H2Connection), Failure> {
    let socket_error = CapturedError::default();
    let fork_entry = ForkEntry::new(socket.as_raw_fd());
    let socket = ErrorCapturingIo::new(socket, fork_entry, socket_error.clone());
    let (requests, connection) = start_on(socket, socket_error).await?;
    Ok((H2Client::direct(requests), connection))
}

/// Starts HTTP/2 on any stream of bytes, which keeps its first error in `socket_error`.
async fn start_on(
    socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    socket_error: CapturedError,
) -> Result<(http2::SendRequest<Body>, H2Connection), Failure> {
    let new_tasks = TaskList::default();
    let (requests, http) = builder(new_tasks.clone())
        .handshake(TokioIo::new(WholeRequests::new(socket)))
        .await
        .map_err(|error| Failure::lost(socket_error.get().unwrap_or_else(|| describe(&error))))?;
    let http = Some(Box::pin(http) as Http);
    let tasks = Vec::new();
    Ok((requests, H2Connection { http, ended: None, new_tasks, tasks, socket_error }))
}

/// HTTP/2 settings for one or two quiet streams.
fn builder(tasks: TaskList) -> http2::Builder<TaskList> {
    const WINDOW_BYTES: u32 = 65_535;
    // Large enough for as many streams as a server allows, so that an unread stream blocks no
    // other.
    const CONNECTION_WINDOW_BYTES: u32 = 128 * WINDOW_BYTES;
    const FRAME_BYTES: u32 = 16_384;
    const SEND_BUFFER_BYTES: usize = 16_384;
    const HEADER_LIST_BYTES: u32 = 16_384;
    // The limit until the server's SETTINGS arrive: more streams could be refused.
    const FIRST_STREAMS: usize = 2;
    let mut builder = http2::Builder::new(tasks);
    builder
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_header_list_size(HEADER_LIST_BYTES)
        .initial_max_send_streams(FIRST_STREAMS);
    builder
}

impl Future for H2Connection {
    /// Why the connection ended.
    type Output = Failure;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Failure> {
        let this = &mut *self;
        if let Some(http) = &mut this.http
            && let Poll::Ready(ended) = http.as_mut().poll(cx)
        {
            this.http = None;
            this.ended = Some(Failure::lost(match ended {
                Ok(()) => "the server closed the connection".into(),
                Err(error) => describe(&error),
            }));
        }
        {
            let mut new = this.new_tasks.0.lock().unwrap_or_else(PoisonError::into_inner);
            this.tasks.append(&mut new);
        }
        // The connection's own task is the oldest: polled last, it sends what the others have just
        // queued.
        for at in (0..this.tasks.len()).rev() {
            if this.tasks[at].as_mut().poll(cx).is_ready() {
                drop(this.tasks.remove(at));
            }
        }
        match &this.ended {
            // The tasks have to end as well, so that what is queued goes out.
            Some(_) if !this.tasks.is_empty() => Poll::Pending,
            Some(ended) => {
                Poll::Ready(this.socket_error.get().map_or_else(|| ended.clone(), Failure::lost))
            }
            None => Poll::Pending,
        }
    }
}

impl H2Connection {
    /// The first error of the socket, in plain words, if there was one.
    pub(crate) fn socket_error(&self) -> Option<String> {
        self.socket_error.get()
    }

    /// Drives the connection on a task of its own.
    pub fn spawn(self) -> H2ConnectionTask {
        H2ConnectionTask(tokio::spawn(self))
    }

    /// Closes the connection with a GOAWAY. To be called once its requests and streams are dropped.
    pub async fn finish(self) {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self).await;
    }
}

/// A connection that is driven by a task. Dropping it closes the socket.
#[derive(Debug)]
pub struct H2ConnectionTask(pub(super) JoinHandle<Failure>);

impl H2ConnectionTask {
    /// Wait until the connection has ended.
    pub async fn ended(&mut self) {
        let _ = (&mut self.0).await;
    }

    /// As [`H2Connection::finish`].
    pub async fn finish(mut self) {
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, &mut self.0).await;
    }
}

impl Drop for H2ConnectionTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use std::future::poll_fn;

    use bytes::Bytes;
    use http_body_util::Full;
    use tokio::io::{DuplexStream, ReadBuf};

    use super::*;

    /// Poll a connection until it writes; return what that poll wrote.
    async fn next_write(connection: &mut H2Connection, server: &mut DuplexStream) -> Vec<u8> {
        poll_fn(|cx| {
            assert!(Pin::new(&mut *connection).poll(cx).is_pending());
            let mut buffer = [0; 4096];
            let mut written = ReadBuf::new(&mut buffer);
            let read = Pin::new(&mut *server).poll_read(cx, &mut written);
            read.map(Result::unwrap).map(|()| written.filled().to_vec())
        })
        .await
    }

    #[tokio::test]
    async fn a_request_is_written_at_once_with_its_body_or_without_one() {
        let (socket, mut server) = tokio::io::duplex(4096);
        let (mut requests, mut connection) =
            start_on(socket, CapturedError::default()).await.unwrap();
        next_write(&mut connection, &mut server).await;
        let request = |body| http::Request::post("https://a/b").body(body).unwrap();
        let body = Body::new(Full::new(Bytes::from_static(b"the body")));
        let _first = requests.send_request(request(body));
        assert!(next_write(&mut connection, &mut server).await.ends_with(b"the body"));
        let _second = requests.send_request(request(Body::empty()));
        next_write(&mut connection, &mut server).await;
    }
}
