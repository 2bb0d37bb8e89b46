//! The connection of one transfer, and its messages.
//!
//! A message is JSON after its length in two bytes. The server sends first: an [`Answer`] says
//! whether it has capacity for the caller. Then the caller sends one [`Request`], and the
//! connection ends with it.

use std::fs::File;
use std::io::{self, BufReader, IoSlice, Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::{AlertDescription, ClientConnection, StreamOwned};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::error::{ArtifactError, Reason};
use crate::peer_identity;
use crate::tls::ARTIFACT_ALPN;

/// Bytes that are read or written at once. System calls cost little at this size.
pub(crate) const CHUNK_BYTES: usize = 256 << 10;

/// Timeout for connecting, and for each step of the handshake. The same as for a session's dial.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Time without a byte after which a transfer has failed. The other end may be waiting for its
/// disk.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The slowest replication between servers that a worker waits for, in bytes per second.
const COPY_RATE_MIN: u64 = 5 << 20;

/// An incoming connection after its handshake.
pub type Accepted = tokio_rustls::server::TlsStream<tokio::net::TcpStream>;

/// What a caller asks of a server.
#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    /// The artifact's digest, in hexadecimal.
    pub sha256: String,
    /// What to do with the artifact.
    pub verb: Verb,
}

/// The operation on an artifact. Workers may only use `Get`, `Check` and `Keep`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    /// Download: the response is the size, followed by the bytes from `offset` on.
    Get {
        /// The first byte to send.
        offset: u64,
    },
    /// Upload: the response is the number of bytes that the server already has. The caller sends
    /// the rest, and a second response confirms that the file is verified and on disk.
    Put {
        /// The file's size in bytes.
        size: u64,
    },
    /// As `Put`, for the outputs of a task of the lane with this fence. The second answer says that
    /// a majority has the file.
    Keep {
        /// The file's size in bytes.
        size: u64,
        /// The lane's fence.
        fence: u64,
    },
    /// Look up the artifact: the response is its size.
    Find,
    /// The caller got bytes with another hash: the server verifies its copy, and deletes it if it
    /// is damaged.
    Check,
}

/// A number of bytes, or why the request failed.
pub type Answer = Result<u64, ArtifactError>;

/// A server to dial.
#[derive(Clone)]
pub struct Source {
    /// The server's name in error messages.
    pub label: String,
    /// `host:port`, in the order in which they are tried.
    pub addresses: Vec<String>,
    /// The cluster and the id that the server's certificate must have; `None` accepts any server.
    pub expected: Option<(String, u64)>,
    /// The name that the server's certificate must have.
    pub name: rustls::pki_types::ServerName<'static>,
    /// The caller's identity and trusted CAs.
    pub tls: Arc<rustls::ClientConfig>,
}

impl Source {
    /// Check that the server at an address is the expected one.
    pub(crate) fn check(
        &self,
        chain: Option<&[rustls::pki_types::CertificateDer<'_>]>,
        address: SocketAddr,
    ) -> io::Result<()> {
        let Some((cluster_id, id)) = &self.expected else { return Ok(()) };
        match peer_identity::server_identity(chain, cluster_id).map_err(io::Error::other)?.node_id {
            actual_id if actual_id == *id => Ok(()),
            actual_id => Err(io::Error::other(format!(
                "expected another server at {address}, found server {actual_id}"
            ))),
        }
    }
}

/// A socket with a read buffer: rustls alone would make a system call for each record, or more.
struct Buffered(BufReader<TcpStream>);

impl Buffered {
    fn new(socket: TcpStream) -> Self {
        Self(BufReader::with_capacity(CHUNK_BYTES, socket))
    }
}

impl Read for Buffered {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl Write for Buffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.get_mut().write_vectored(parts)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// One end of a transfer's connection. Every call blocks, for [`IDLE_TIMEOUT`] at most.
pub struct Link(Box<dyn Stream>);

impl Link {
    /// Take over an incoming connection from the async runtime.
    ///
    /// # Errors
    /// The socket can't be made blocking.
    pub fn accepted(accepted: Accepted) -> io::Result<Self> {
        let (socket, session) = accepted.into_inner();
        let socket = socket.into_std()?;
        socket.set_nonblocking(false)?;
        set_timeouts(&socket, IDLE_TIMEOUT)?;
        Ok(Self(Box::new(StreamOwned::new(session, Buffered::new(socket)))))
    }

    /// Dial a server and send a request; return the link and the first answer.
    ///
    /// # Errors
    /// The server can't be reached, or refuses the request.
    pub fn request(
        source: &Source,
        sha256: &str,
        verb: Verb,
    ) -> Result<(Self, u64), ArtifactError> {
        let mut link = Self::dial(source).map_err(|error| dial_error(&error))?;
        link.receive::<Answer>()??;
        link.send(&Request { sha256: sha256.to_owned(), verb })?;
        let answer = link.receive::<Answer>()??;
        Ok((link, answer))
    }

    fn dial(source: &Source) -> io::Result<Self> {
        let mut failure = io::Error::other("it has no address");
        for address in &source.addresses {
            for address in
                address.to_socket_addrs().map_err(|error| failure = error).into_iter().flatten()
            {
                match Self::open(source, address) {
                    Ok(link) => return Ok(link),
                    Err(error) => failure = error,
                }
            }
        }
        Err(failure)
    }

    fn open(source: &Source, address: SocketAddr) -> io::Result<Self> {
        let socket = TcpStream::connect_timeout(&address, DIAL_TIMEOUT)?;
        socket.set_nodelay(true)?;
        set_timeouts(&socket, DIAL_TIMEOUT)?;
        let mut config = (*source.tls).clone();
        config.alpn_protocols = vec![ARTIFACT_ALPN.to_vec()];
        let mut session = ClientConnection::new(Arc::new(config), source.name.clone())
            .map_err(io::Error::other)?;
        let mut socket = Buffered::new(socket);
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        source.check(session.peer_certificates(), address)?;
        set_timeouts(socket.0.get_ref(), IDLE_TIMEOUT)?;
        Ok(Self(Box::new(StreamOwned::new(session, socket))))
    }

    /// Send one message.
    ///
    /// # Errors
    /// The connection failed.
    pub fn send(&mut self, message: &impl Serialize) -> Result<(), ArtifactError> {
        let mut send = || {
            let json = serde_json::to_vec(message)?;
            let length = u16::try_from(json.len()).map_err(io::Error::other)?;
            self.0.write_all(&[&length.to_be_bytes(), json.as_slice()].concat())?;
            self.0.flush()
        };
        send().map_err(|error| ArtifactError::network(&error))
    }

    /// Receive one message.
    ///
    /// # Errors
    /// The connection failed, or the message is malformed.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T, ArtifactError> {
        let mut length = [0; 2];
        self.read_exact(&mut length)?;
        let mut json = vec![0; u16::from_be_bytes(length).into()];
        self.read_exact(&mut json)?;
        serde_json::from_slice(&json).map_err(|error| ArtifactError::network(&error.into()))
    }

    /// Fill `buffer` with the next bytes.
    ///
    /// # Errors
    /// The connection failed or ended early.
    pub fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), ArtifactError> {
        self.0.read_exact(buffer).map_err(|error| ArtifactError::network(&error))
    }

    /// Receive the response to an upload of this size. It may be late, since the server first
    /// replicates the file.
    pub(crate) fn receive_upload_response(&mut self, size: u64) -> Answer {
        let until = Instant::now() + IDLE_TIMEOUT + Duration::from_secs(size / COPY_RATE_MIN);
        loop {
            let started = Instant::now();
            match self.receive() {
                Err(_) if started.elapsed() >= IDLE_TIMEOUT / 2 && Instant::now() < until => {}
                answer => return answer?,
            }
        }
    }

    /// Send a file from an offset to its end.
    ///
    /// # Errors
    /// The disk or the connection failed, or the transfer was cancelled.
    pub fn send_file(
        &mut self,
        path: &Path,
        offset: u64,
        cancel: &CancellationToken,
    ) -> Result<(), ArtifactError> {
        let disk = |error| ArtifactError::disk(path, &error);
        let network = |error| ArtifactError::network(&error);
        let mut file = File::open(path).map_err(disk)?;
        file.seek(SeekFrom::Start(offset)).map_err(disk)?;
        let mut chunk = vec![0; CHUNK_BYTES];
        while !cancel.is_cancelled() {
            match file.read(&mut chunk).map_err(disk)? {
                0 => return self.0.flush().map_err(network),
                count => self.0.write_all(&chunk[..count]).map_err(network)?,
            }
        }
        Err(ArtifactError::cancelled())
    }
}

fn set_timeouts(socket: &TcpStream, limit: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(limit))?;
    socket.set_write_timeout(Some(limit))
}

fn dial_error(error: &io::Error) -> ArtifactError {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
            ArtifactError::new(Reason::Unavailable, "it is too old for artifacts: upgrade it")
        }
        _ => ArtifactError::network(error),
    }
}
