//! Ends of a session that are no evidence against its worker, and the time that the worker has to return.

/// Time for one dial, milliseconds: a handshake under load, and still about the time in which a dead host is noticed.
const DIAL_MS: u64 = 3_000;

/// Time until a worker gives up a connection to a silent host, milliseconds: its TCP user timeout, and one keepalive interval.
const NOTICE_MS: u64 = 15_000;

/// Why a worker is expected to open a new session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Handover {
    /// Its server asked it to, so it dials at once.
    Asked,
    /// Its server's process has ended, so it dials within the reconnect spread.
    ServerEnded,
    /// Its server fell silent and closed nothing, so it has to notice that first.
    ServerSilent,
}

impl Handover {
    /// Return the time after which a worker that has not returned is Suspect, milliseconds. Its lease is not extended.
    pub(super) fn return_ms(self, spread_ms: u64) -> u64 {
        // Half as much again: the last workers to dial need time for it.
        let all_ms = spread_ms + spread_ms / 2;
        match self {
            Self::Asked => DIAL_MS,
            Self::ServerEnded => DIAL_MS + all_ms,
            Self::ServerSilent => DIAL_MS + all_ms + NOTICE_MS,
        }
    }
}
