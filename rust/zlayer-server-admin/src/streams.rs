//! Connects each stream that a worker opens to the caller that waits for it, on this server or
//! another.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::{Instant, timeout};
use zlayer_core::record::NodeId;
use zlayer_net::artifacts::link::Accepted;
use zlayer_net::streams::{Carrier, OPEN_LIMIT, Ticket, allow_stalls, carry, pair};
use zlayer_net::tls::STREAM_ALPN;

use super::artifacts::serve::Caller;
use super::artifacts::state::Artifacts;

/// A caller whose worker has not opened the stream yet.
struct WaitingCaller {
    node: NodeId,
    since: Instant,
    socket: UnixStream,
}

/// The streams of one server.
pub struct Streams {
    own_id: NodeId,
    /// Used to connect to the other servers.
    artifacts: Arc<Artifacts>,
    waiting: Mutex<HashMap<u64, WaitingCaller>>,
    carrier: Carrier,
}

impl Streams {
    /// Create an empty table of streams.
    pub fn new(own_id: NodeId, artifacts: Arc<Artifacts>) -> Self {
        Self { own_id, artifacts, waiting: Mutex::default(), carrier: Carrier::default() }
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<u64, WaitingCaller>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Register a caller for the stream `id` from a node, and return the caller's socket.
    ///
    /// # Errors
    /// The socket can't be created.
    pub fn expect(&self, node: NodeId, id: u64) -> io::Result<OwnedFd> {
        let (socket, caller_end) = pair()?;
        let mut waiting = self.waiting();
        waiting.retain(|_, caller| caller.since.elapsed() < OPEN_LIMIT);
        waiting.insert(id, WaitingCaller { node, since: Instant::now(), socket });
        Ok(caller_end)
    }

    /// Take over a connection that carries a stream or an artifact. `permit` is held until the
    /// stream ends. Does not block.
    pub fn serve(
        self: &Arc<Self>,
        mut accepted: Accepted,
        caller: Caller,
        permit: impl Send + 'static,
    ) {
        if accepted.get_ref().1.alpn_protocol() != Some(STREAM_ALPN) {
            return self.artifacts.serve(accepted, caller);
        }
        let streams = Arc::downgrade(self);
        self.carrier.spawn(async move {
            let _permit = permit;
            allow_stalls(accepted.get_ref().0)?;
            let mut ticket = timeout(OPEN_LIMIT, Ticket::read(&mut accepted)).await??;
            if let Caller::Worker(node) = caller {
                ticket.node = node;
            }
            // This reference is dropped before copying starts, so that dropping the server's
            // reference can end all streams.
            let streams = streams.upgrade().ok_or(io::ErrorKind::NotFound)?;
            if let Some(socket) = streams.take(ticket) {
                drop(streams);
                return carry(tokio::net::UnixStream::from_std(socket)?, accepted).await;
            }
            let next = streams.artifacts.source_of(ticket.server);
            drop(streams);
            match (next, caller) {
                (Some(next), Caller::Worker(_)) => ticket.deliver(&next, accepted).await,
                _ => Err(io::Error::other("no caller waits for it")),
            }
        });
    }

    /// Remove and return the socket of the caller that a ticket is for, if that caller waits on
    /// this server.
    fn take(&self, ticket: Ticket) -> Option<UnixStream> {
        let mut waiting = self.waiting();
        waiting
            .get(&ticket.id)
            .filter(|caller| (self.own_id, caller.node) == (ticket.server, ticket.node))?;
        waiting.remove(&ticket.id).map(|caller| caller.socket)
    }
}
