//! Dials the Unix socket of the process that serves a data folder.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader, ReadBuf};
use tokio::net::UnixStream;
use zlayer_net::caller_socket::CallerSocket;
use zlayer_net::frames::{FrameKind, FrameWriter, WINDOW_BYTES};
use zlayer_net::inherited::ForkEntry;
use zlayer_net::task::boxed;

use super::compact_link::CompactLink;
use super::direct_connection::DirectConnection;
use super::h2_client::H2Client;
use super::h2_connection::H2ConnectionTask;

/// Connect as a guest, and wait for the server's greeting. Until then, a stopping server could drop
/// the connection without saying which calls it has read.
///
/// # Errors
/// No server listens, or it has closed the connection.
pub(crate) async fn dial_as_guest(path: &Path) -> io::Result<(H2Client, H2ConnectionTask)> {
    let mut socket = UnixStream::connect(path).await?;
    skip_greeting(&mut socket).await?;
    let (requests, mut link) = CompactLink::start(GuestSocket(socket));
    let path = path.to_owned();
    let requests =
        requests.with_direct_connections(Box::new(move || boxed(dial_direct(path.clone()))));
    let driving = std::future::poll_fn(move |cx| link.poll_calls(cx));
    Ok((requests, H2ConnectionTask(tokio::spawn(driving))))
}

async fn dial_direct(path: PathBuf) -> io::Result<Option<DirectConnection>> {
    let socket = Arc::new(OwnedFd::from(UnixStream::connect(path).await?.into_std()?));
    let fork_entry = ForkEntry::new(socket.as_raw_fd());
    let mut stream = CallerSocket::new(Arc::clone(&socket));
    skip_greeting(&mut stream).await?;
    let mut request = FrameWriter::default();
    request.bytes(FrameKind::Direct, &[]);
    stream.write_all(&request.into_bytes()).await?;
    skip_greeting(&mut stream).await?;
    let stream = BufReader::with_capacity(WINDOW_BYTES, stream);
    Ok(Some(DirectConnection::new(fork_entry, socket, Box::new(stream))))
}

async fn skip_greeting(socket: &mut (dyn AsyncRead + Send + Unpin)) -> io::Result<()> {
    let length = socket.read_u32().await?;
    socket.take(length.into()).read_to_end(&mut Vec::new()).await.map(drop)
}

/// A socket that discards what it can't send to a server that has closed. The server's last frames
/// are still to be read then, and the end of the connection follows them.
struct GuestSocket(UnixStream);

impl AsRawFd for GuestSocket {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl AsyncRead for GuestSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for GuestSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes).map(|written| {
            written.or_else(|error| match error.kind() {
                io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => Ok(bytes.len()),
                _ => Err(error),
            })
        })
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
