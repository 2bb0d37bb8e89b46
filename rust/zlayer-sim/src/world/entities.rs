//! Entities and events of a world.

use zlayer_core::liveness::SessionId;
use zlayer_core::record::NodeId;

use crate::Ms;
use crate::connection::Connection;
use crate::rng::SimRng;
use crate::scenario::Fault;
use crate::worker::{Answer, Ending, LinkId, Report, Worker};

/// Id of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ConnectionId {
    pub(crate) worker: u32,
    pub(crate) link: LinkId,
}

/// A message from a worker's end.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ToServer {
    Dial,
    Report(Report),
    /// The worker closed the connection.
    Fin,
}

/// A message from the server's end.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ToWorker {
    Opened,
    Answer(Answer),
    End(Ending),
}

/// An event of the simulation.
#[derive(Debug, Clone, Copy)]
pub(crate) enum SimEvent {
    /// A worker's timer fires.
    Wake { worker: u32 },
    /// A message has reached the server's socket.
    AtServer { id: ConnectionId, up: ToServer },
    /// A message has reached a worker's socket.
    AtWorker { id: ConnectionId, down: ToWorker },
    /// The server has finished a TLS handshake.
    Accepted { id: ConnectionId },
    /// The server's kernel gives up a connection.
    GivenUp { id: ConnectionId },
    /// A connection has reached its maximum age.
    Old { id: ConnectionId, session: SessionId },
    /// The server's process ticks. `boot`: number of the process.
    Tick { boot: u64 },
    /// The oldest proposal is durable.
    Durable { boot: u64 },
    /// The server continues after a pause.
    Resume,
    /// A new server process starts.
    Boot,
    /// A worker's process continues after a pause.
    Unpause { worker: u32 },
    /// A worker's process vanishes with its host.
    Vanish { worker: u32 },
    /// A worker's connections are reset.
    Reset { worker: u32 },
    /// A worker's process starts.
    Start { worker: u32 },
    /// A worker's process stops permanently.
    End { worker: u32 },
    /// The next fault of a kind is due.
    InjectFault(Fault),
    /// A second has passed.
    Audit,
    /// Fault injection ends.
    Calm,
}

/// One machine that runs a worker process.
pub(crate) struct Host {
    pub(crate) node: NodeId,
    pub(crate) process: Process,
    pub(crate) session: Worker,
    /// Connections that the host's kernel still tracks.
    pub(crate) connections: Vec<Connection>,
    /// No packet to or from this host passes until this time.
    pub(crate) cut_until: Ms,
    /// Time at which the worker's timer fires next.
    pub(crate) wake_at: Option<Ms>,
    /// Messages that are buffered while the worker is stopped.
    pub(crate) inbox: Vec<(LinkId, ToWorker)>,
    /// Length of a stop that begins once the worker has sent its next report.
    pub(crate) stops_after_report: Option<Ms>,
    /// The host runs a duplicate of another worker's identity, and is never restarted.
    pub(crate) is_duplicate: bool,
    /// The worker will not be started again.
    pub(crate) is_over: bool,
}

/// State of a worker's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Process {
    Running,
    Paused,
    Off,
}

/// Random numbers of each consumer.
pub(crate) struct RngStreams {
    pub(crate) faults: SimRng,
    pub(crate) network: SimRng,
    pub(crate) server: SimRng,
    pub(crate) workers: SimRng,
}
