//! How the connection of a node's session ended. Users see this next to the reason for a liveness
//! change.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How a connection ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectionEnd {
    /// Unknown, because a server of an earlier version reported the end.
    #[default]
    Unknown,
    /// The peer closed the connection cleanly.
    Closed,
    /// The peer or a middlebox reset the connection: the peer's process exited, or does not know
    /// the connection.
    Reset,
    /// The other end acknowledged nothing for too long.
    TimedOut,
    /// There was no route to the peer.
    Unreachable,
    /// The connection carried invalid data.
    Invalid,
    /// The server closed the connection.
    Ended,
    /// The server that held the connection is gone.
    ServerLost,
    /// The peer's process was replaced, or does not answer probes.
    NoAnswer,
    /// The connection exceeded the byte rate allowed without grants.
    ByteRate,
    /// The connection exceeded the byte rate allowed with grants.
    ByteRateWithGrants,
    /// The node sent more reports than the limit allows.
    ReportRate,
    /// The connection carried a report above the size limit.
    ReportSize,
    /// The node exceeded its connection limit, and this connection was the oldest.
    ConnectionCount,
    /// The connection exceeded a limit of HTTP/2 on cancelled streams or small frames.
    FrameFlood,
}

impl ConnectionEnd {
    /// All variants, in order of their numbers.
    pub const ALL: [Self; 15] = [
        Self::Unknown,
        Self::Closed,
        Self::Reset,
        Self::TimedOut,
        Self::Unreachable,
        Self::Invalid,
        Self::Ended,
        Self::ServerLost,
        Self::NoAnswer,
        Self::ByteRate,
        Self::ByteRateWithGrants,
        Self::ReportRate,
        Self::ReportSize,
        Self::ConnectionCount,
        Self::FrameFlood,
    ];

    /// Return the variant with this number; `Unknown` for a number from a later version.
    pub fn numbered(number: u32) -> Self {
        Self::ALL.get(number as usize).copied().unwrap_or_default()
    }

    /// Whether the other end has closed or reset the connection, so that the network is not at
    /// fault.
    pub fn is_by_peer(self) -> bool {
        matches!(self, Self::Closed | Self::Reset)
    }

    /// Whether the server ended the connection because of a limit.
    pub fn is_limit(self) -> bool {
        matches!(
            self,
            Self::ByteRate
                | Self::ByteRateWithGrants
                | Self::ReportRate
                | Self::ReportSize
                | Self::ConnectionCount
                | Self::FrameFlood
        )
    }

    /// Return the variant's number; the inverse of [`Self::numbered`].
    pub fn number(self) -> u32 {
        self as u32
    }
}

impl fmt::Display for ConnectionEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "connection lost",
            Self::Closed => "connection closed by peer",
            Self::Reset => "connection reset by peer",
            Self::TimedOut => "connection timed out",
            Self::Unreachable => "no route to peer",
            Self::Invalid => "connection with invalid data",
            Self::Ended => "connection ended by the server",
            Self::ServerLost => "its server is gone",
            Self::NoAnswer => "no answer to probes",
            Self::ByteRate => "connection over the limit bytes_per_second_per_worker",
            Self::ByteRateWithGrants => "connection over the limit bytes_per_second_with_grants",
            Self::ReportRate => "reports over the limit beats_per_second_per_worker",
            Self::ReportSize => "report over the limit message_bytes_max",
            Self::ConnectionCount => "connections over the limit connections_per_node_max",
            Self::FrameFlood => "connection over the HTTP/2 limit on resets and small frames",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variants_round_trip_through_their_numbers() {
        for end in ConnectionEnd::ALL {
            assert_eq!(ConnectionEnd::numbered(end.number()), end);
        }
        assert_eq!(ConnectionEnd::numbered(99), ConnectionEnd::Unknown);
    }
}
