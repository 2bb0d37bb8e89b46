//! DNS over UDP. Nothing here blocks, so a slow upstream server never delays a local answer.

use std::io;
use std::mem::MaybeUninit;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};

use super::answer::{Action, MESSAGE_BYTES_MAX, Transport, decide};
use super::upstreams::Upstreams;

/// Maximum number of forwarded queries in flight. Further ones are dropped, and clients retry. This
/// bounds one replica's share of the node's ports, and of the queue of the node's resolver.
const FORWARDED_QUERIES_MAX: usize = 128;

pub(super) struct UdpServer {
    socket: UdpSocket,
    in_flight: Vec<Attempt>,
}

/// A query for the upstream servers.
struct Forwarded {
    client: SocketAddr,
    query: Vec<u8>,
    /// The response to send if no upstream server responds.
    failure: Vec<u8>,
    upstreams: Upstreams,
}

/// A query that waits for one upstream server, on a random port of its own.
struct Attempt {
    forwarded: Forwarded,
    socket: UdpSocket,
    deadline: Instant,
}

impl UdpServer {
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        Ok(Self { socket, in_flight: Vec::new() })
    }

    /// Return the sockets to poll.
    pub(super) fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        self.in_flight.iter().map(|attempt| &attempt.socket).chain([&self.socket]).map(AsFd::as_fd)
    }

    /// Return the time until the first forwarded query times out.
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        let deadline = self.in_flight.iter().map(|attempt| attempt.deadline).min()?;
        Some(deadline.saturating_duration_since(Instant::now()))
    }

    /// Handle responses, timeouts and one query. `ready` has an item for each of [`Self::sockets`].
    pub(super) fn advance(&mut self, ready: &[bool]) {
        let now = Instant::now();
        for (attempt, &is_ready) in std::mem::take(&mut self.in_flight).into_iter().zip(ready) {
            if is_ready {
                self.receive_response(attempt);
            } else if attempt.deadline <= now {
                self.ask_next_upstream(attempt.forwarded);
            } else {
                self.in_flight.push(attempt);
            }
        }
        self.receive_query();
    }

    fn receive_query(&mut self) {
        let mut buffer = [0; MESSAGE_BYTES_MAX as usize];
        let Ok((length, client)) = self.socket.recv_from(&mut buffer) else { return };
        let query = buffer[..length].to_vec();
        match decide(&query, Transport::Udp) {
            Some(Action::Respond(response)) => self.respond(&response, client),
            Some(Action::Forward { failure }) if self.in_flight.len() < FORWARDED_QUERIES_MAX => {
                let upstreams = Upstreams::read();
                self.ask_next_upstream(Forwarded { client, query, failure, upstreams });
            }
            Some(Action::Forward { .. }) | None => {}
        }
    }

    fn receive_response(&mut self, attempt: Attempt) {
        // Uninitialised, so that only the pages that a response fills take memory.
        let mut buffer: Box<[MaybeUninit<u8>]> = Box::new_uninit_slice(u16::MAX.into());
        let received = recv(&attempt.socket, &mut *buffer, RecvFlags::empty());
        let Forwarded { client, query, upstreams, .. } = &attempt.forwarded;
        let id = &query[..2];
        match received.map(|((response, _), _)| response) {
            Ok(response) if !response.starts_with(id) => self.in_flight.push(attempt),
            Ok(response) if upstreams.accepts(response) => self.respond(response, *client),
            Err(Errno::AGAIN) => self.in_flight.push(attempt),
            _ => self.ask_next_upstream(attempt.forwarded),
        }
    }

    fn ask_next_upstream(&mut self, mut forwarded: Forwarded) {
        while let Some((server, timeout)) = forwarded.upstreams.next() {
            if let Ok(socket) = send(&forwarded.query, server) {
                let deadline = Instant::now() + timeout;
                return self.in_flight.push(Attempt { forwarded, socket, deadline });
            }
        }
        self.respond(&forwarded.failure, forwarded.client);
    }

    fn respond(&self, response: &[u8], client: SocketAddr) {
        // A client retries if a datagram is lost.
        let _ = self.socket.send_to(response, client);
    }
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
