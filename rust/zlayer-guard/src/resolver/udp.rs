//! DNS over UDP. Nothing here blocks, so a slow upstream server never delays a local answer.

use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

use super::answer::{Action, Fallbacks, MESSAGE_BYTES_MAX, Transport, decide};
use super::upstreams::{SilentServers, Upstreams, is_conclusive};

/// Maximum number of forwarded queries in flight. Further ones are dropped, and clients retry. This
/// bounds one replica's share of the node's ports, and of the queue of the node's resolver.
const FORWARDED_QUERIES_MAX: usize = 128;

static SILENT: SilentServers = SilentServers::new();

pub(super) struct UdpServer {
    socket: UdpSocket,
    in_flight: Vec<Forwarded>,
}

/// A query for the upstream servers.
struct Forwarded {
    client: SocketAddr,
    query: Vec<u8>,
    fallbacks: Fallbacks,
    upstreams: Upstreams,
    /// The servers that have yet to respond, each on a random port of its own. A server that is
    /// only slow can still respond after the next has been asked.
    asked: Vec<(SocketAddr, UdpSocket)>,
    /// When the server that was asked last times out.
    deadline: Instant,
    /// Whether the client has its response. The query then stays only to learn which of the asked
    /// servers are alive.
    is_answered: bool,
}

impl UdpServer {
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { socket, in_flight: Vec::new() })
    }

    /// Return the sockets to poll.
    pub(super) fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let asked = self.in_flight.iter().flat_map(|forwarded| &forwarded.asked);
        asked.map(|(_, socket)| socket).chain([&self.socket]).map(AsFd::as_fd)
    }

    /// Return the time until the first forwarded query times out.
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let deadline = self.in_flight.iter().map(|forwarded| forwarded.deadline).min()?;
        Some(deadline.saturating_duration_since(Instant::now()))
    }

    /// Handle responses, timeouts and one query. `ready` has an item for each of [`Self::sockets`].
    pub(super) fn advance(&mut self, ready: &[bool]) {
        let mut ready = ready.iter().copied();
        for forwarded in &mut self.in_flight {
            forwarded.advance(&mut ready, &self.socket);
        }
        self.in_flight.retain(|forwarded| !forwarded.asked.is_empty());
        self.receive_query();
    }

    fn receive_query(&mut self) {
        let mut buffer = [0; MESSAGE_BYTES_MAX as usize];
        let Ok((length, client)) = self.socket.recv_from(&mut buffer) else { return };
        let query = buffer[..length].to_vec();
        match decide(&query, Transport::Udp) {
            Some(Action::Respond(response)) => respond(&self.socket, &response, client),
            Some(Action::Forward(fallbacks)) => self.forward(client, query, fallbacks),
            None => {}
        }
    }

    fn forward(&mut self, client: SocketAddr, query: Vec<u8>, fallbacks: Fallbacks) {
        if self.is_full() {
            self.in_flight.retain(|forwarded| !forwarded.is_answered);
        }
        if self.is_full() {
            return;
        }
        let mut forwarded = Forwarded {
            client,
            query,
            fallbacks,
            upstreams: Upstreams::read(&SILENT),
            asked: Vec::new(),
            deadline: Instant::now(),
            is_answered: false,
        };
        if forwarded.ask_next() {
            self.in_flight.push(forwarded);
        } else {
            respond(&self.socket, &forwarded.fallbacks.failure, client);
        }
    }

    fn is_full(&self) -> bool {
        self.in_flight.len() >= FORWARDED_QUERIES_MAX
    }
}

impl Forwarded {
    /// Handle the responses and the timeout. `ready` yields an item for each of `asked`, which is
    /// empty afterwards if the query is finished.
    fn advance(&mut self, ready: &mut impl Iterator<Item = bool>, listener: &UdpSocket) {
        let latest = self.asked.last().map(|(server, _)| *server);
        for (server, socket) in std::mem::take(&mut self.asked) {
            let is_last = latest == Some(server) && self.upstreams.is_exhausted();
            if ready.next() != Some(true) || !self.receive((server, &socket), is_last, listener) {
                self.asked.push((server, socket));
            }
        }
        let awaited = self.asked.last().map(|(server, _)| *server);
        let is_due = self.deadline <= Instant::now();
        if !self.is_answered && (is_due || awaited != latest) {
            if let Some(server) = awaited.filter(|_| awaited == latest) {
                SILENT.add(server);
            }
            if self.ask_next() {
                return;
            }
            // If the last server has failed, an earlier one may still respond.
            if is_due || self.asked.is_empty() {
                respond(listener, &self.fallbacks.failure, self.client);
                self.is_answered = true;
            }
        }
        if is_due {
            self.asked.clear();
        }
    }

    /// Read a datagram from a server, and return whether that server is done with the query.
    /// An error code reaches the client only if the server `is_last` to be asked.
    fn receive(
        &mut self,
        (server, socket): (SocketAddr, &UdpSocket),
        is_last: bool,
        listener: &UdpSocket,
    ) -> bool {
        // Uninitialised, so that only the pages that a response fills take memory.
        let mut buffer: Box<[MaybeUninit<u8>]> = Box::new_uninit_slice(u16::MAX.into());
        let response = match recv(socket, &mut *buffer, RecvFlags::empty()) {
            Ok(((response, _), _)) if response.starts_with(&self.query[..2]) => response,
            Ok(_) | Err(Errno::AGAIN) => return false,
            Err(_) => {
                SILENT.add(server);
                return true;
            }
        };
        SILENT.remove(server);
        if !self.is_answered && (is_conclusive(response) || is_last) {
            respond(listener, self.fallbacks.relay(response), self.client);
            self.is_answered = true;
        }
        true
    }

    /// Send the query to the next server, and return whether there was one.
    fn ask_next(&mut self) -> bool {
        for (server, timeout) in &mut self.upstreams {
            if let Ok(socket) = send(&self.query, server) {
                self.asked.push((server, socket));
                self.deadline = Instant::now() + timeout;
                return true;
            }
        }
        false
    }
}

fn respond(listener: &UdpSocket, response: &[u8], client: SocketAddr) {
    // A client retries if a datagram is lost.
    let _ = listener.send_to(response, client);
}

fn send(query: &[u8], server: SocketAddr) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.set_nonblocking(true)?;
    socket.connect(server)?;
    socket.send(query)?;
    Ok(socket)
}
