//! Session ends that do not suggest a failed worker, and how long the worker has to reconnect.

/// Time allowed for one dial, milliseconds. It covers a handshake under load, and is still close to
/// the time that detecting a dead host takes.
const DIAL_MS: u64 = 3_000;

/// Time until a worker gives up a connection to a silent host, milliseconds: its TCP user timeout,
/// and one keepalive interval.
const NOTICE_MS: u64 = 15_000;

/// Why a worker is expected to open a new session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// The server asked the worker to reconnect, so the worker dials immediately.
    Asked,
    /// The server's process exited, so the worker dials within the reconnect spread.
    ServerEnded,
    /// The server went silent without closing the connection, so the worker has to detect that
    /// first.
    ServerSilent,
}

impl Handover {
    /// Return the time after which a worker that has not returned is Suspect, milliseconds. Its
    /// lease is not extended.
    pub(super) fn reconnect_timeout_ms(self, spread_ms: u64) -> u64 {
        // Allow 1.5 times the spread, because the last workers to dial need time to connect.
        let dials_ms = spread_ms + spread_ms / 2;
        match self {
            Self::Asked => DIAL_MS,
            Self::ServerEnded => DIAL_MS + dials_ms,
            Self::ServerSilent => DIAL_MS + dials_ms + NOTICE_MS,
        }
    }
}
