//! How the connection of a node's session ended: what people are told beside the reason of a change.

use std::fmt;

use serde::{Deserialize, Serialize};

/// How a connection ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConnectionEnd {
    /// It is not known: a server of an earlier version told of it.
    #[default]
    Unknown,
    /// The other end closed it in order.
    Closed,
    /// The other end, or something on the way, reset it: its process ended, or does not know the connection.
    Reset,
    /// The other end acknowledged nothing for too long.
    TimedOut,
    /// There was no way to the other end.
    Unreachable,
    /// It carried something that is not allowed.
    Invalid,
    /// The server ended it.
    Ended,
    /// The server that it led to is gone.
    ServerLost,
    /// Its process was replaced, or does not answer probes.
    NoAnswer,
    /// It carried more bytes than a connection without grants may.
    ByteRate,
    /// It carried more bytes than a connection with grants may.
    ByteRateWithGrants,
    /// Its node sent more reports than the limit.
    ReportRate,
    /// It carried a report above the size limit.
    ReportSize,
    /// Its node opened more connections than the limit, and it was the oldest.
    ConnectionCount,
    /// It exceeded a limit of HTTP/2 on cancelled streams or small frames.
    FrameFlood,
}

impl ConnectionEnd {
    /// All of them.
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

    /// Return the one with this number, which is its position; one of a later version is not known.
    pub fn numbered(number: u32) -> Self {
        Self::ALL.get(number as usize).copied().unwrap_or_default()
    }

    /// Whether the other end has closed or reset the connection, so that the network is not at fault.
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

    /// Return the number.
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
    fn numbers_lead_back() {
        for end in ConnectionEnd::ALL {
            assert_eq!(ConnectionEnd::numbered(end.number()), end);
        }
        assert_eq!(ConnectionEnd::numbered(99), ConnectionEnd::Unknown);
    }
}
