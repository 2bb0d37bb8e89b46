//! The node's name servers, to which unknown names are forwarded.

use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::op::{Header, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable;

/// How long to wait for a server before asking the next. glibc and musl wait 5 s for us.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How long to wait for the last server.
const LAST_TIMEOUT: Duration = Duration::from_secs(5);

/// The servers that have not been asked yet. Iterating yields each with its timeout.
pub(super) struct Upstreams(std::vec::IntoIter<SocketAddr>);

impl Upstreams {
    /// Read the daemon's list, which has one `ADDRESS:PORT` on each line.
    pub(super) fn read() -> Self {
        let text = std::fs::read_to_string("upstreams").unwrap_or_default();
        Self(text.lines().filter_map(|line| line.parse().ok()).collect::<Vec<_>>().into_iter())
    }

    /// Whether to relay a response instead of asking the next server.
    pub(super) fn accepts(&self, response: &[u8]) -> bool {
        use ResponseCode::{NotImp, Refused, ServFail};
        Header::from_bytes(response).is_ok_and(|header| {
            self.is_exhausted() || !matches!(header.response_code, NotImp | Refused | ServFail)
        })
    }

    fn is_exhausted(&self) -> bool {
        self.0.as_slice().is_empty()
    }
}

impl Iterator for Upstreams {
    type Item = (SocketAddr, Duration);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.0.next()?, if self.is_exhausted() { LAST_TIMEOUT } else { TIMEOUT }))
    }
}
