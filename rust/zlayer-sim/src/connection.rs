//! One connection: two ends, each of which may be open or closed without the other's knowledge, and a channel in each
//! direction.

use zlayer_core::liveness::{SessionId, SessionLease};

use crate::Ms;
use crate::worker::{Answer, LinkId};

/// A dial and the connection that comes of it.
pub(crate) struct Connection {
    pub(crate) link: LinkId,
    /// The worker's end is open, or dials.
    pub(crate) worker_open: bool,
    /// The server's handshake is in progress.
    pub(crate) handshaking: bool,
    /// The server's end, once the handshake is done.
    pub(crate) served: Option<ServerEnd>,
    pub(crate) up: Channel,
    pub(crate) down: Channel,
    /// When the server reads its socket, after a sleep.
    pub(crate) read_at: Ms,
    /// The times are planned at which the kernels notice that it is dead.
    pub(crate) dying: bool,
}

/// One direction of a connection. Messages arrive in the order in which they were sent.
#[derive(Default)]
pub(crate) struct Channel {
    /// Earliest arrival of the next message.
    pub(crate) free_at: Ms,
    /// A message was lost: nothing arrives any more.
    pub(crate) dead: bool,
}

/// The server's end of a connection.
pub(crate) struct ServerEnd {
    /// Id of its session, once the stream is open.
    pub(crate) session: Option<SessionId>,
    pub(crate) phase: Phase,
    /// When its next beat is due.
    pub(crate) slot: Option<Ms>,
}

/// Phase of a session on the server.
pub(crate) enum Phase {
    /// No report was received yet.
    Fresh,
    Open {
        lease: SessionLease,
        incarnation: u64,
    },
    /// It reported `leaving`; `answer` is sent once that is durable.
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

    /// Return whether both ends have forgotten it.
    pub(crate) fn is_gone(&self) -> bool {
        !self.worker_open && self.served.is_none() && !self.handshaking
    }
}
