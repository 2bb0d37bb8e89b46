//! Finds the addresses on which TCP ports are listening, using `/proc/net`.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use crate::policy::listening::Scope;

/// How long the socket tables are cached, in milliseconds: many replicas may be starting
/// concurrently.
const FRESH_MS: u64 = 1_000;

/// The state `LISTEN`.
const LISTEN: &str = "0A";

pub(crate) const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// The listening sockets of this machine.
#[derive(Default)]
pub(crate) struct Listeners {
    sockets: Vec<SocketAddr>,
    read_at: Option<u64>,
}

impl Listeners {
    /// Run `inspect` on the machine's listeners, or on those of a replica's network namespace.
    /// `None` if that namespace is gone.
    pub(crate) fn within<T>(
        &mut self,
        namespace: Option<&Path>,
        inspect: impl FnOnce(&mut Self) -> T,
    ) -> Option<T> {
        let listeners = if namespace.is_some() { &mut Self::default() } else { self };
        super::network::within(namespace, || inspect(listeners)).ok()
    }

    /// The addresses at which the port may answer, the likeliest first; 127.0.0.1 if nothing
    /// listens on it.
    pub(crate) fn addresses(&mut self, now: u64, port: u16) -> Vec<IpAddr> {
        self.refresh(now, 0);
        let mut addresses = Vec::new();
        for socket in self.sockets.iter().filter(|socket| socket.port() == port) {
            match socket.ip().to_canonical() {
                IpAddr::V4(Ipv4Addr::UNSPECIFIED) => addresses.push(LOOPBACK),
                // The table does not show whether the socket also accepts IPv4.
                IpAddr::V6(Ipv6Addr::UNSPECIFIED) => {
                    addresses.extend([LOOPBACK, Ipv6Addr::LOCALHOST.into()]);
                }
                address => addresses.push(address),
            }
        }
        if addresses.is_empty() {
            addresses.push(LOOPBACK);
        }
        addresses.sort_by_key(|address| (!address.is_loopback(), *address));
        addresses.dedup();
        addresses
    }

    /// Where the port listens. The socket tables are reread unless they were read after `since`.
    pub(crate) fn scope(&mut self, now: u64, since: u64, port: u16) -> Scope {
        self.refresh(now, since);
        let on_port = || self.sockets.iter().filter(|socket| socket.port() == port);
        match on_port().next() {
            None => Scope::Nowhere,
            Some(_) if on_port().all(|socket| socket.ip().to_canonical().is_loopback()) => {
                Scope::Loopback
            }
            Some(_) => Scope::Network,
        }
    }

    fn refresh(&mut self, now: u64, since: u64) {
        if self.read_at.is_none_or(|at| at <= since || now >= at + FRESH_MS) {
            self.sockets = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().flat_map(read).collect();
            self.read_at = Some(now);
        }
    }
}

/// Reads a table up to its first connection: listeners come first, and connections can be very
/// many.
fn read(path: &str) -> Vec<SocketAddr> {
    let Ok(file) = File::open(path) else { return Vec::new() };
    BufReader::new(file).lines().skip(1).map_while(|line| listener(&line.ok()?)).collect()
}

/// The local address of a line that describes a listener. It is written as 32-bit words in the
/// machine's byte order.
fn listener(line: &str) -> Option<SocketAddr> {
    let mut fields = line.split_ascii_whitespace();
    let (words, port) = fields.nth(1)?.split_once(':')?;
    if fields.nth(1)? != LISTEN {
        return None;
    }
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(bytes.as_slice()) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes.as_slice()).ok()?),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}
