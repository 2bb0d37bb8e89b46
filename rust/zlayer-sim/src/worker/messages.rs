//! The messages, inputs and actions of a session.

/// Number of a dial and of the connection that results from it; unique for one worker.
pub(crate) type LinkId = u32;

/// A report of a worker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) seq: u32,
    pub(crate) hello: bool,
    pub(crate) leaving: bool,
}

/// The server's answer to a report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Answer {
    pub(crate) seq: u32,
    pub(crate) ttl_ms: u64,
    pub(crate) grace_ms: u64,
    pub(crate) next_beat_in_ms: u64,
    pub(crate) reconnect_spread_ms: u64,
    /// End of the lease, in the server's awake time. Only the invariants use it.
    pub(crate) lease_end: u64,
}

/// Why a dial or a link ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    /// The connection was lost or the dial failed: dial again after a backoff.
    Lost,
    /// The server asked for a new connection: dial immediately.
    Aged,
    /// The worker was superseded or removed: retry slowly.
    Refused,
}

/// An input of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    Tick,
    Opened(LinkId),
    Ended(LinkId, Ending),
    Acked(LinkId, Answer),
    NewIdentity,
    Leave,
}

/// An action that the session asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Dial(LinkId),
    Send(LinkId, Report),
    Close(LinkId),
}
