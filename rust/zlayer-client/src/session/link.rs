//! One connection to a server, over either transport: the session and, once that is open, the
//! watch.

use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use zlayer_net::tls::COMPACT_ALPN;
use zlayer_wire::v1::{ReportStatusRequest, SendLogsRequest, WatchAssignmentsRequest};

use super::compact_link::CompactLink;
use super::dial::{Transport, dial_tls};
use super::failure::Failure;
use super::grpc_link::{Client, GrpcLink};
use super::h2_client::H2Client;
use super::h2_connection;
use super::identity::{Identity, Trust};
use super::link_event::{LinkEvent, MESSAGE_BYTES_MAX};

/// Maximum number of log responses sent concurrently; the others wait. A heartbeat shares the
/// connection with each of them.
const SENDING_MAX: usize = 4;

type Sending = Pin<Box<dyn Future<Output = ()> + Send>>;

/// An open connection with its streams.
pub struct Link {
    /// This end of the connection.
    pub(super) local_address: Option<SocketAddr>,
    requests: H2Client,
    client: Client,
    /// Log responses that are in flight or queued.
    sending: Vec<Sending>,
    streams: Streams,
}

/// The session and the watch, over the transport that the server chose.
enum Streams {
    Compact(Box<CompactLink>),
    Grpc(Box<GrpcLink>),
}

impl Link {
    /// Dial a server and open the session, without a report in it yet.
    ///
    /// # Errors
    /// [`Failure`] in plain words, without the address.
    pub async fn open(
        address: &str,
        trust: &Trust,
        identity: &Identity,
        user_timeout: Duration,
        transport: Transport,
    ) -> Result<Self, Failure> {
        let socket =
            dial_tls(address, trust, identity, user_timeout, transport.alpn_protocols()).await?;
        let local_address = socket.get_ref().0.local_addr().ok();
        let client = |requests: &H2Client| {
            Client::with_origin(requests.clone(), trust.origin())
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
        };
        let (requests, streams) = if socket.get_ref().1.alpn_protocol() == Some(COMPACT_ALPN) {
            let (requests, link) = CompactLink::start(socket);
            (requests, Streams::Compact(Box::new(link)))
        } else {
            let (requests, connection) = Box::pin(h2_connection::start(socket)).await?;
            let link = GrpcLink::start(client(&requests), connection);
            (requests, Streams::Grpc(Box::new(link)))
        };
        Ok(Self {
            local_address,
            client: client(&requests),
            requests,
            sending: Vec::new(),
            streams,
        })
    }

    /// Return the transport that the server chose.
    pub fn transport(&self) -> Transport {
        match self.streams {
            Streams::Compact(_) => Transport::Compact,
            Streams::Grpc(_) => Transport::Grpc,
        }
    }

    /// Return the client for requests on the connection. Requests proceed while the link is polled.
    pub fn requests(&self) -> H2Client {
        self.requests.clone()
    }

    /// Send a report with the next poll.
    pub fn send(&mut self, report: ReportStatusRequest) {
        match &mut self.streams {
            Streams::Compact(link) => link.send(&report),
            Streams::Grpc(link) => link.send(report),
        }
    }

    /// Open the watch after `last_revision`; a watch that is open is replaced.
    pub fn watch(&mut self, last_revision: u64) {
        let request = WatchAssignmentsRequest { last_revision };
        match &mut self.streams {
            Streams::Compact(link) => link.watch(request),
            Streams::Grpc(link) => link.watch(request),
        }
    }

    /// Send output of a replica. A failure is ignored here: the requester notices the missing
    /// response.
    pub fn send_logs(&mut self, answer: SendLogsRequest) {
        let mut client = self.client.clone();
        self.sending.push(Box::pin(async move { drop(client.send_logs(answer).await) }));
    }

    /// Poll for the next event.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<LinkEvent> {
        let mut in_flight = 0;
        self.sending.retain_mut(|sending| {
            let is_pending = in_flight == SENDING_MAX || sending.as_mut().poll(cx).is_pending();
            in_flight = SENDING_MAX.min(in_flight + usize::from(is_pending));
            is_pending
        });
        match &mut self.streams {
            Streams::Compact(link) => link.poll_event(cx),
            Streams::Grpc(link) => link.poll_event(cx),
        }
    }

    /// End the streams and the connection, gracefully if that can be done quickly.
    pub async fn close(self) {
        let Self { requests, client, sending, streams, .. } = self;
        drop((requests, client, sending));
        match streams {
            Streams::Compact(link) => link.close().await,
            Streams::Grpc(link) => link.close().await,
        }
    }
}
