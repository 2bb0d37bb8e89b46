//! One connection to a server: the report stream and, once the session is open, the watch.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use tonic::{Status, Streaming};
use zlayer_wire::v1::control_plane_service_client::ControlPlaneServiceClient;
use zlayer_wire::v1::{
    ReportStatusRequest, ReportStatusResponse, SendLogsRequest, WatchAssignmentsRequest,
    WatchAssignmentsResponse,
};

use super::dial::dial;
use super::failure::Failure;
use super::h2_connection::{H2Client, H2Connection};
use super::identity::{Identity, Trust};
use super::outbox::{Outbox, outbox};

/// Largest message that is accepted from a server, in bytes.
const MESSAGE_BYTES_MAX: usize = 4 * 1024 * 1024;

/// Answers to requests for logs that are sent at once; the others wait. Chosen: a heartbeat takes turns with each of them.
const SENDING_MAX: usize = 4;

type Client = ControlPlaneServiceClient<H2Client>;
type Sending = Pin<Box<dyn Future<Output = ()> + Send>>;
type Opening<T> = Pin<Box<dyn Future<Output = Result<Streaming<T>, Status>> + Send>>;

/// An event on a link.
#[derive(Debug)]
pub enum LinkEvent {
    /// An answer to a report.
    Ack(ReportStatusResponse),
    /// An event of the watch.
    Assignments(WatchAssignmentsResponse),
    /// The watch ended while the session goes on.
    WatchEnded(Failure),
    /// The session is over. No event follows.
    Ended(Failure),
}

/// An open connection with its streams.
pub struct Link {
    requests: H2Client,
    client: Client,
    outbox: Outbox<ReportStatusRequest>,
    acks: Inbound<ReportStatusResponse>,
    watch: Inbound<WatchAssignmentsResponse>,
    /// Answers to requests for output that are on their way or wait for their turn.
    sending: Vec<Sending>,
    connection: H2Connection,
}

/// The response stream of one call.
enum Inbound<T> {
    Closed,
    Opening(Opening<T>),
    Open(Box<Streaming<T>>),
}

impl<T> Inbound<T> {
    fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, Failure>> {
        loop {
            match self {
                Self::Closed => return Poll::Pending,
                Self::Opening(opening) => match ready!(opening.as_mut().poll(cx)) {
                    Ok(stream) => *self = Self::Open(Box::new(stream)),
                    Err(status) => return self.fail(Failure::of_status(&status)),
                },
                Self::Open(stream) => match ready!(Pin::new(stream.as_mut()).poll_next(cx)) {
                    Some(Ok(message)) => return Poll::Ready(Ok(message)),
                    Some(Err(status)) => return self.fail(Failure::of_status(&status)),
                    None => return self.fail(Failure::lost("the server ended the stream")),
                },
            }
        }
    }

    fn fail(&mut self, failure: Failure) -> Poll<Result<T, Failure>> {
        *self = Self::Closed;
        Poll::Ready(Err(failure))
    }
}

impl Link {
    /// Dial a server and open the report stream, without a report on it yet.
    ///
    /// # Errors
    /// [`Failure`] in plain words, without the address.
    pub async fn open(
        address: &str,
        trust: &Trust,
        identity: &Identity,
        user_timeout: Duration,
    ) -> Result<Self, Failure> {
        let (requests, connection) = dial(address, trust, identity, user_timeout).await?;
        let client = ControlPlaneServiceClient::with_origin(requests.clone(), trust.origin())
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
        let (outbox, reports) = outbox();
        let mut calling = client.clone();
        let opening =
            async move { calling.report_status(reports).await.map(tonic::Response::into_inner) };
        let acks = Inbound::Opening(Box::pin(opening));
        let (watch, sending) = (Inbound::Closed, Vec::new());
        Ok(Self { requests, client, outbox, acks, watch, sending, connection })
    }

    /// Return what makes requests on the connection.
    pub fn requests(&self) -> H2Client {
        self.requests.clone()
    }

    /// Send a report. One that still waits is replaced.
    pub fn send(&self, report: ReportStatusRequest) {
        self.outbox.put(report);
    }

    /// Open the watch after `last_revision`; a watch that is open is replaced.
    pub fn watch(&mut self, last_revision: u64) {
        let mut client = self.client.clone();
        let request = WatchAssignmentsRequest { last_revision };
        let opening =
            async move { client.watch_assignments(request).await.map(tonic::Response::into_inner) };
        self.watch = Inbound::Opening(Box::pin(opening));
    }

    /// Send output of a replica. Whether it came shows to who asked for it.
    pub fn send_logs(&mut self, answer: SendLogsRequest) {
        let mut client = self.client.clone();
        self.sending.push(Box::pin(async move { drop(client.send_logs(answer).await) }));
    }

    /// Poll for the next event. Acks go before assignments.
    pub fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<LinkEvent> {
        let ended = Pin::new(&mut self.connection).poll(cx);
        let mut under_way = 0;
        self.sending.retain_mut(|sending| {
            let is_left = under_way == SENDING_MAX || sending.as_mut().poll(cx).is_pending();
            under_way = SENDING_MAX.min(under_way + usize::from(is_left));
            is_left
        });
        match self.acks.poll_message(cx) {
            Poll::Ready(Ok(ack)) => return Poll::Ready(LinkEvent::Ack(ack)),
            Poll::Ready(Err(failure)) => {
                return Poll::Ready(LinkEvent::Ended(self.explain(failure)));
            }
            Poll::Pending => {}
        }
        match self.watch.poll_message(cx) {
            Poll::Ready(Ok(event)) => return Poll::Ready(LinkEvent::Assignments(event)),
            Poll::Ready(Err(failure)) => return Poll::Ready(LinkEvent::WatchEnded(failure)),
            Poll::Pending => {}
        }
        ended.map(LinkEvent::Ended)
    }

    /// Replace a failure by the socket's own error, which is more precise, unless the server gave the cause.
    fn explain(&self, failure: Failure) -> Failure {
        match self.connection.socket_error() {
            Some(why) if !failure.by_server => Failure::lost(why),
            _ => failure,
        }
    }

    /// End both streams and the connection, with a GOAWAY if the server takes it quickly.
    pub async fn close(self) {
        let Self { requests, client, outbox, acks, watch, sending, connection } = self;
        drop((requests, client, outbox, acks, watch, sending));
        connection.finish().await;
    }
}
