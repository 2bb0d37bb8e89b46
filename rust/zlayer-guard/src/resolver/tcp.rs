//! DNS over TCP. Clients use it rarely, for long answers, so each connection gets a thread.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use super::answer::{Action, MESSAGE_BYTES_MAX, Transport, decide};
use super::upstreams::{SilentServers, Upstreams, is_conclusive};

/// Maximum number of open connections. Further ones are closed at once.
const RESOLVER_CONNECTIONS_MAX: usize = 64;

/// How long a client may leave its connection idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

static SILENT: SilentServers = SilentServers::new();

pub(super) struct TcpServer {
    listener: TcpListener,
    /// Each connection holds a clone, so the reference count tells how many are open.
    permits: Arc<()>,
}

impl TcpServer {
    pub(super) fn new(listener: TcpListener) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        Ok(Self { listener, permits: Arc::default() })
    }

    /// Accept one connection. Any error closes that connection, and affects no other.
    pub(super) fn accept(&self) {
        if let Ok((client, _)) = self.listener.accept()
            && Arc::strong_count(&self.permits) <= RESOLVER_CONNECTIONS_MAX
        {
            let permit = Arc::clone(&self.permits);
            let _ = std::thread::Builder::new().spawn(move || {
                let _ = serve(&client);
                drop(permit);
            });
        }
    }
}

impl AsFd for TcpServer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.listener.as_fd()
    }
}

fn serve(client: &TcpStream) -> io::Result<()> {
    configure(client, IDLE_TIMEOUT)?;
    loop {
        let query = read_message(client, MESSAGE_BYTES_MAX)?;
        let response = match decide(&query, Transport::Tcp) {
            Some(Action::Respond(response)) => response,
            Some(Action::Forward(fallbacks)) => match forward(&query) {
                Some(response) => fallbacks.relay(&response).to_vec(),
                None => fallbacks.failure,
            },
            None => return Ok(()),
        };
        write_message(client, &response)?;
    }
}

fn forward(query: &[u8]) -> Option<Vec<u8>> {
    let mut upstreams = Upstreams::read(&SILENT);
    loop {
        let (server, timeout) = upstreams.next()?;
        let Ok(response) = ask(server, query, timeout) else {
            SILENT.add(server);
            continue;
        };
        SILENT.remove(server);
        if is_conclusive(&response) || upstreams.is_exhausted() {
            return Some(response);
        }
    }
}

fn ask(server: SocketAddr, query: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let stream = TcpStream::connect_timeout(&server, timeout)?;
    configure(&stream, timeout)?;
    write_message(&stream, query)?;
    read_message(&stream, u16::MAX)
}

fn configure(stream: &TcpStream, timeout: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))
}

fn read_message(mut stream: &TcpStream, bytes_max: u16) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 2];
    stream.read_exact(&mut prefix)?;
    let length = u16::from_be_bytes(prefix);
    if length > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut message = vec![0; length.into()];
    stream.read_exact(&mut message)?;
    Ok(message)
}

fn write_message(mut stream: &TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat())
}
