//! The DNS port: UDP and TCP on one address. It has a thread of its own, so that queries never
//! delay heartbeats or the tick.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hickory_proto::op::ResponseCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::runtime::Builder;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use zlayer_net::accept::{self, BoundListener, Listener};
use zlayer_net::admission::Admission;
use zlayer_net::error::NodeError;
use zlayer_net::inherited::ForkEntry;
use zlayer_net::limits::RateLimits;
use zlayer_net::task::boxed;
use zlayer_server_sessions::supervision::panic_text;

use super::answer::{Transport, answer};
use super::live_zone::LiveZone;
use super::udp;
use crate::services::state::Services;

/// Maximum size of a query in bytes. The longest name fits, with EDNS options and padding.
const QUERY_BYTES_MAX: usize = 1_232;

/// Maximum queries per second, in total and per source; further ones get no answer. They take a
/// fraction of one core.
const QUERIES_PER_SECOND: (u32, u32) = (20_000, 2_000);

/// Maximum TCP connections, in total and per source; a new one evicts the oldest.
const CONNECTIONS_MAX: (usize, usize) = (256, 32);

/// Timeout for a query over TCP to arrive and for its answer to be sent, as RFC 7766 suggests.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// Time for which a query waits for the endpoints of a service that was not watched. Resolvers give
/// up after 2 to 5 s.
const ENDPOINTS_WAIT: Duration = Duration::from_millis(1_500);

/// Maximum number of UDP queries that wait for endpoints; further ones fail immediately.
const WAITING_MAX: usize = 1_024;

/// The UDP and TCP sockets, after binding and before serving starts.
pub struct DnsPort {
    udp: (ForkEntry, std::net::UdpSocket),
    tcp: BoundListener,
}

/// The thread that serves DNS. Dropping it closes the port.
pub struct DnsThread {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl DnsPort {
    /// Bind `ip:port`.
    ///
    /// # Errors
    /// [`NodeError`] that names the address.
    pub fn bind(address: &str) -> Result<Self, NodeError> {
        let parsed = address.parse::<SocketAddr>();
        let parsed =
            parsed.map_err(|error| NodeError::option("dns", format!("{address}: {error}")))?;
        let failed =
            |error| NodeError::io(format!("listen for DNS on {address} (dns.bind)"), error);
        let udp = udp::bind(parsed).map_err(failed)?;
        let tcp = accept::bind(&udp.local_addr().map_err(failed)?.to_string())?;
        Ok(Self { udp: (ForkEntry::new(udp.as_raw_fd()), udp), tcp })
    }

    /// Answer queries until the server stops. A failure stops the server.
    pub fn start(self, services: &Arc<Services>) -> DnsThread {
        let common = &services.common;
        let stop = services.common.stopping.child_token();
        let (per_second, per_source) = QUERIES_PER_SECOND;
        let responder = Arc::new(Responder {
            services: Arc::clone(services),
            zone: LiveZone::default(),
            rates: RateLimits::new(common.clock.now(), per_second, per_source),
            turn: AtomicUsize::new(0),
        });
        let stopped = stop.clone();
        let thread = std::thread::Builder::new().name("zlayer-dns".into()).spawn(move || {
            let reason = match catch_unwind(AssertUnwindSafe(|| self.serve(&responder, &stopped))) {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(panic) => panic_text(&*panic).to_owned(),
            };
            responder.services.common.fail(format!("the DNS port: {reason}"));
        });
        let thread = thread.map_err(|error| common.fail(format!("the DNS port: {error}")));
        DnsThread { stop, thread: thread.ok() }
    }

    fn serve(self, responder: &Arc<Responder>, stop: &CancellationToken) -> io::Result<()> {
        Builder::new_current_thread().enable_all().build()?.block_on(async {
            let udp = (self.udp.0, UdpSocket::from_std(self.udp.1)?);
            let tcp = Listener::new(self.tcp)?;
            tokio::select! {
                () = stop.cancelled() => Ok(()),
                never = responder.zone.follow(&responder.services) => match never {},
                never = responder.serve_udp(&udp.1) => match never {},
                never = responder.serve_tcp(tcp) => match never {},
            }
        })
    }
}

impl Drop for DnsThread {
    fn drop(&mut self) {
        self.stop.cancel();
        if let Some(thread) = self.thread.take() {
            // The thread has reported its own panic.
            let _ = thread.join();
        }
    }
}

/// The state that the DNS thread's tasks share.
struct Responder {
    services: Arc<Services>,
    zone: LiveZone,
    rates: RateLimits,
    turn: AtomicUsize,
}

impl Responder {
    /// Count a query, and return whether it is within the rate limits.
    fn admit(&self, source: IpAddr) -> bool {
        let is_admitted = self.rates.admit(self.services.common.clock.now(), source);
        if !is_admitted {
            self.services.sessions.metrics.dns_port.refused_connections.add("query_rate");
        }
        is_admitted
    }

    /// Answer once the endpoints are known, or [`ENDPOINTS_WAIT`] is over.
    async fn respond_when_known(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let mut changes = self.zone.changes.subscribe();
        let end = Instant::now() + ENDPOINTS_WAIT;
        loop {
            if let Poll::Ready(response) = self.respond(query, transport, Instant::now() < end)? {
                return Some(response);
            }
            let _ = timeout_at(end, changes.changed()).await;
        }
    }

    /// Answer a query, unless it `may_wait` for endpoints that are not known yet; `None` if the
    /// message is not a query.
    fn respond(&self, query: &[u8], transport: Transport, may_wait: bool) -> Option<Poll<Vec<u8>>> {
        let metrics = &self.services.sessions.metrics;
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        // Scramble the counter, or a client that alternates A and AAAA queries would get only every
        // second rotation.
        let turn = ((turn as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize;
        let ((bytes, code), has_zone) =
            self.zone.read(|zone| Some((answer(zone, query, transport, turn)?, zone.is_some())))?;
        if code == ResponseCode::ServFail && has_zone && may_wait {
            return Some(Poll::Pending);
        }
        metrics.dns_answers.add(match code {
            ResponseCode::NoError => "noerror",
            ResponseCode::NXDomain => "nxdomain",
            ResponseCode::ServFail => "servfail",
            ResponseCode::Refused => "refused",
            _ => "invalid",
        });
        Some(Poll::Ready(bytes))
    }

    async fn serve_udp(&self, socket: &UdpSocket) -> Infallible {
        let mut query = [0; QUERY_BYTES_MAX];
        let mut waiting = FuturesUnordered::new();
        loop {
            let received = tokio::select! {
                received = udp::receive(socket, &mut query) => received,
                Some(()) = waiting.next() => continue,
            };
            // An error affects only one datagram, whose client will retry.
            let Some((length, path)) =
                received.ok().filter(|(_, path)| self.admit(path.source.ip()))
            else {
                continue;
            };
            match self.respond(&query[..length], Transport::Udp, waiting.len() < WAITING_MAX) {
                Some(Poll::Ready(response)) => _ = udp::send(socket, &response, &path).await,
                Some(Poll::Pending) => waiting.push(async move {
                    if let Some(response) =
                        self.respond_when_known(&query[..length], Transport::Udp).await
                    {
                        let _ = udp::send(socket, &response, &path).await;
                    }
                }),
                None => {}
            }
        }
    }

    async fn serve_tcp(self: &Arc<Self>, mut listener: Listener) -> Infallible {
        let admission = Admission::new(CONNECTIONS_MAX.0, CONNECTIONS_MAX.1);
        loop {
            let (stream, source) = listener.accept(&self.services.sessions.metrics.dns_port).await;
            let Ok(stream) = TcpStream::from_std(stream) else { continue };
            let responder = Arc::clone(self);
            let mut place = admission.admit(source.ip());
            tokio::spawn(boxed(async move {
                let refused = &responder.services.sessions.metrics.dns_port.refused_connections;
                tokio::select! {
                    limit = place.closed() => refused.add(limit),
                    () = responder.serve_connection(stream, source.ip()) => {}
                }
            }));
        }
    }

    async fn serve_connection(&self, mut stream: TcpStream, source: IpAddr) {
        while let Ok(Some(())) = timeout(IDLE_LIMIT, self.exchange(&mut stream, source)).await {}
    }

    /// Read one query and write its answer; `None` if the connection must be closed.
    async fn exchange(&self, stream: &mut TcpStream, source: IpAddr) -> Option<()> {
        let mut buffer = [0; QUERY_BYTES_MAX];
        let query = buffer.get_mut(..usize::from(stream.read_u16().await.ok()?))?;
        stream.read_exact(query).await.ok()?;
        if !self.admit(source) {
            return None;
        }
        let response = self.respond_when_known(query, Transport::Tcp).await?;
        let length = u16::try_from(response.len()).ok()?.to_be_bytes();
        stream.write_all(&[length.as_slice(), &response].concat()).await.ok()
    }
}
