//! The node's name servers, to which unknown names are forwarded.

use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use hickory_proto::op::{Header, ResponseCode};
use hickory_proto::serialize::binary::BinDecodable;

/// How long glibc, musl and Go wait for us, unless the node's `resolv.conf` says otherwise.
const DEFAULT_CLIENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest wait for a server before the next is asked.
const TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// How long to wait for the last server.
const LAST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a server that has not responded is asked last. Then it gets its place back, because an
/// earlier server may know names that a later one does not.
const SILENCE_MEMORY: Duration = Duration::from_secs(30);

/// The servers that have not responded over one transport, each with the time of its timeout.
pub(super) struct SilentServers(Mutex<Vec<(SocketAddr, Instant)>>);

impl SilentServers {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Vec::new()))
    }

    pub(super) fn add(&self, server: SocketAddr) {
        self.remove(server);
        self.current().push((server, Instant::now()));
    }

    pub(super) fn remove(&self, server: SocketAddr) {
        self.current().retain(|(silent, _)| *silent != server);
    }

    fn contains(&self, server: SocketAddr) -> bool {
        self.current().iter().any(|(silent, _)| *silent == server)
    }

    fn current(&self) -> MutexGuard<'_, Vec<(SocketAddr, Instant)>> {
        let mut servers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        servers.retain(|(_, since)| since.elapsed() < SILENCE_MEMORY);
        servers
    }
}

/// The servers that have not been asked yet. Iterating yields each with its timeout.
pub(super) struct Upstreams {
    servers: std::vec::IntoIter<SocketAddr>,
    timeout: Duration,
}

impl Upstreams {
    /// Read the daemon's list, and put the `silent` servers last.
    pub(super) fn read(silent: &SilentServers) -> Self {
        let text = std::fs::read_to_string("upstreams").unwrap_or_default();
        let all = text.lines().filter_map(|line| line.parse::<SocketAddr>().ok());
        let (last, mut servers): (Vec<_>, Vec<_>) =
            all.partition(|server| silent.contains(*server));
        servers.extend(last);
        let seconds = text.lines().find_map(|line| line.strip_prefix("timeout ")?.parse().ok());
        let client_timeout = seconds.map_or(DEFAULT_CLIENT_TIMEOUT, Duration::from_secs);
        // Every server gets its turn before the client gives up.
        let timeout = TIMEOUT_MAX.min(client_timeout / servers.len().max(1) as u32);
        Self { servers: servers.into_iter(), timeout }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.servers.as_slice().is_empty()
    }
}

impl Iterator for Upstreams {
    type Item = (SocketAddr, Duration);

    fn next(&mut self) -> Option<Self::Item> {
        Some((self.servers.next()?, if self.is_exhausted() { LAST_TIMEOUT } else { self.timeout }))
    }
}

/// Whether a response settles its query, so that no other server needs to be asked.
pub(super) fn is_conclusive(response: &[u8]) -> bool {
    use ResponseCode::{NotImp, Refused, ServFail};
    Header::from_bytes(response)
        .is_ok_and(|header| !matches!(header.response_code, NotImp | Refused | ServFail))
}
