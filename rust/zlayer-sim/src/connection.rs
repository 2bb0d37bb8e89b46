//! Model of a TCP connection: a channel in each direction, and two ends that can close without the
//! other end knowing.

use zlayer_core::liveness::{SessionId, SessionLease};

use crate::Ms;
use crate::worker::{Answer, LinkId};

/// A connection, from the moment the worker dials.
pub(crate) struct Connection {
    pub(crate) link: LinkId,
    /// The worker's end is open, or is dialling.
    pub(crate) worker_open: bool,
    /// The server's handshake is in progress.
    pub(crate) handshaking: bool,
    /// The server's end, once the handshake is done.
    pub(crate) served: Option<ServerEnd>,
    pub(crate) up: Channel,
    pub(crate) down: Channel,
    /// Time at which the server reads this socket after a sleep.
    pub(crate) read_at: Ms,
    /// The timeouts after which the kernels drop this connection are already scheduled.
    pub(crate) dying: bool,
}

/// One direction of a connection. Messages arrive in the order in which they were sent.
#[derive(Default)]
pub(crate) struct Channel {
    /// Earliest arrival of the next message.
    pub(crate) free_at: Ms,
    /// A message was lost, so no later message arrives either.
    pub(crate) dead: bool,
}

/// The server's end of a connection.
pub(crate) struct ServerEnd {
    /// Id of the session, once the stream is open.
    pub(crate) session: Option<SessionId>,
    pub(crate) phase: Phase,
    /// Time at which the next heartbeat is due.
    pub(crate) slot: Option<Ms>,
}

/// Phase of a session on the server.
pub(crate) enum Phase {
    /// No report has been received yet.
    Fresh,
    Open {
        lease: SessionLease,
        incarnation: u64,
    },
    /// The worker has reported `leaving`; `answer` is sent once that is durable.
    Leaving {
        answer: Answer,
    },
}

impl Connection {
    pub(crate) fn new(link: LinkId) -> Self {
        Self {
            link,
            worker_open: true,
            handshaking: false,
            served: None,
            up: Channel::default(),
            down: Channel::default(),
            read_at: 0,
            dying: false,
        }
    }

    /// Return whether both ends have dropped the connection.
    pub(crate) fn is_gone(&self) -> bool {
        !self.worker_open && self.served.is_none() && !self.handshaking
    }
}
