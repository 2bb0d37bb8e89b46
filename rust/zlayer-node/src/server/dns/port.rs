//! The DNS port: UDP and TCP on one address. It has a thread of its own, so that queries never delay heartbeats or the tick.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::thread::JoinHandle;
use std::time::Duration;

use hickory_proto::op::ResponseCode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::runtime::Builder;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use zlayer_core::feature_level::ANNOUNCED_FROM;
use zlayer_core::state::State;

use super::answer::{Transport, answer};
use super::udp;
use super::zone::Zone;
use crate::accept::{self, BoundListener, Listener};
use crate::admission::Admission;
use crate::error::NodeError;
use crate::inherited::ForkEntry;
use crate::limits::RateLimits;
use crate::requests::TablePosition;
use crate::server::services::state::Services;
use crate::server::supervision::panic_text;

/// Most bytes of a query. Chosen: the longest name with EDNS options and padding fits.
const QUERY_BYTES_MAX: usize = 1_232;

/// Queries a second, in all and from one source; further ones get no answer. Chosen: a part of one core.
const QUERIES_PER_SECOND: (u32, u32) = (20_000, 2_000);

/// TCP connections, in all and from one source; the oldest one makes room for a new one. Chosen.
const CONNECTIONS_MAX: (usize, usize) = (256, 32);

/// Time for a query over TCP to arrive and for its answer to be taken. Chosen, as RFC 7766 suggests.
const IDLE_LIMIT: Duration = Duration::from_secs(10);

/// Changes that are read from the feed under one lock. Chosen.
const PAGE_MAX: usize = 1_000;

/// The sockets, bound and not yet served.
pub(crate) struct DnsPort {
    udp: (ForkEntry, std::net::UdpSocket),
    tcp: BoundListener,
}

/// The thread that serves them. Dropping it closes the port.
pub(crate) struct DnsThread {
    stop: CancellationToken,
    thread: Option<JoinHandle<()>>,
}

impl DnsPort {
    /// Bind `ip:port`.
    ///
    /// # Errors
    /// [`NodeError`] that names the address.
    pub(crate) fn bind(address: &str) -> Result<Self, NodeError> {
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
    pub(crate) fn start(self, services: &Arc<Services>) -> DnsThread {
        let (common, stop) = (&services.common, services.common.stopping.child_token());
        let (per_second, per_source) = QUERIES_PER_SECOND;
        let responder = Arc::new(Responder {
            services: Arc::clone(services),
            zone: RwLock::default(),
            rates: RateLimits::new(common.clock.now(), per_second, per_source),
            turn: AtomicUsize::new(0),
        });
        let stopped = stop.clone();
        let thread = std::thread::Builder::new().name("zlayer-dns".into()).spawn(move || {
            let why = match catch_unwind(AssertUnwindSafe(|| self.serve(&responder, &stopped))) {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(panic) => panic_text(&*panic).to_owned(),
            };
            responder.services.common.fail(format!("the DNS port: {why}"));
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
                never = responder.follow_feed() => match never {},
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

/// What the thread's tasks share.
struct Responder {
    services: Arc<Services>,
    /// None until the feed has had all services. It is kept while there is no leader.
    zone: RwLock<Option<Zone>>,
    rates: RateLimits,
    turn: AtomicUsize,
}

impl Responder {
    async fn follow_feed(&self) -> Infallible {
        let feed = &self.services.feed;
        let (mut changes, mut position) = (feed.subscribe(), TablePosition::default());
        loop {
            changes.borrow_and_update();
            let (mut pages, mut has_more) = (Vec::new(), true);
            while has_more && let Some(page) = feed.read(position, |_| true, PAGE_MAX) {
                (position, has_more) = (page.position, page.more);
                pages.push(page);
            }
            if pages.iter().any(|page| page.reset || !page.changes.is_empty()) {
                let mut zone = self.zone.write().unwrap_or_else(PoisonError::into_inner);
                zone.get_or_insert_default().follow(pages);
            }
            // The sender lives as long as the server.
            let _ = changes.changed().await;
        }
    }

    fn respond(&self, query: &[u8], source: IpAddr, transport: Transport) -> Option<Vec<u8>> {
        let (common, metrics) = (&self.services.common, &self.services.sessions.metrics);
        if !self.rates.admit(common.clock.now(), source) {
            metrics.dns_port.refused_connections.add("query_rate");
            return None;
        }
        // Below that level nodes have no addresses, and every service would seem to have no endpoints.
        let has_addresses = common.state.with_state(State::feature_level) >= ANNOUNCED_FROM;
        let zone = self.zone.read().unwrap_or_else(PoisonError::into_inner);
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        // Scrambled: a client that asks for A and AAAA in turn would otherwise get only every second rotation.
        let turn = ((turn as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) as usize;
        let (bytes, code) =
            answer(zone.as_ref().filter(|_| has_addresses), query, transport, turn)?;
        metrics.dns_answers.add(match code {
            ResponseCode::NoError => "noerror",
            ResponseCode::NXDomain => "nxdomain",
            ResponseCode::ServFail => "servfail",
            ResponseCode::Refused => "refused",
            _ => "invalid",
        });
        Some(bytes)
    }

    async fn serve_udp(&self, socket: &UdpSocket) -> Infallible {
        let mut query = [0; QUERY_BYTES_MAX];
        loop {
            // An error concerns one datagram, and its client asks again.
            if let Ok((length, path)) = udp::receive(socket, &mut query).await
                && let Some(response) =
                    self.respond(&query[..length], path.source.ip(), Transport::Udp)
            {
                let _ = udp::send(socket, &response, &path).await;
            }
        }
    }

    async fn serve_tcp(self: &Arc<Self>, mut listener: Listener) -> Infallible {
        let admission = Admission::new(CONNECTIONS_MAX.0, CONNECTIONS_MAX.1);
        loop {
            let (stream, source) = listener.accept(&self.services.sessions.metrics.dns_port).await;
            let Ok(stream) = TcpStream::from_std(stream) else { continue };
            let (responder, mut place) = (Arc::clone(self), admission.admit(source.ip()));
            tokio::spawn(async move {
                let refused = &responder.services.sessions.metrics.dns_port.refused_connections;
                tokio::select! {
                    limit = place.closed() => refused.add(limit),
                    () = responder.serve_connection(stream, source.ip()) => {}
                }
            });
        }
    }

    async fn serve_connection(&self, mut stream: TcpStream, source: IpAddr) {
        while let Ok(Some(())) = timeout(IDLE_LIMIT, self.exchange(&mut stream, source)).await {}
    }

    /// Read one query and write its answer; none if the connection is to be closed.
    async fn exchange(&self, stream: &mut TcpStream, source: IpAddr) -> Option<()> {
        let mut buffer = [0; QUERY_BYTES_MAX];
        let query = buffer.get_mut(..usize::from(stream.read_u16().await.ok()?))?;
        stream.read_exact(query).await.ok()?;
        let response = self.respond(query, source, Transport::Tcp)?;
        let length = u16::try_from(response.len()).ok()?.to_be_bytes();
        stream.write_all(&[length.as_slice(), &response].concat()).await.ok()
    }
}
