//! The two gRPC streams between a worker and a server: the session, which carries the worker's
//! status reports, and the watch, which delivers its assignments.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use tonic::{Status, Streaming};
use zlayer_wire::v1::control_plane_service_client::ControlPlaneServiceClient;
use zlayer_wire::v1::{
    ReportStatusRequest, ReportStatusResponse, WatchAssignmentsRequest, WatchAssignmentsResponse,
};

use super::failure::Failure;
use super::h2_client::H2Client;
use super::h2_connection::H2Connection;
use super::link_event::LinkEvent;
use super::outbox::{Outbox, outbox};

pub(super) type Client = ControlPlaneServiceClient<H2Client>;
type Opening<T> = Pin<Box<dyn Future<Output = Result<Streaming<T>, Status>> + Send>>;

/// An HTTP/2 connection with its two streams.
pub(super) struct GrpcLink {
    client: Client,
    outbox: Outbox<ReportStatusRequest>,
    acks: Inbound<ReportStatusResponse>,
    watch: Inbound<WatchAssignmentsResponse>,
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
                    Err(status) => return self.fail(Failure::from_status(&status)),
                },
                Self::Open(stream) => match ready!(Pin::new(stream.as_mut()).poll_next(cx)) {
                    Some(Ok(message)) => return Poll::Ready(Ok(message)),
                    Some(Err(status)) => return self.fail(Failure::from_status(&status)),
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

impl GrpcLink {
    /// Open the report stream, without a report on it yet.
    pub(super) fn start(client: Client, connection: H2Connection) -> Self {
        let (outbox, reports) = outbox();
        let mut calling = client.clone();
        let opening =
            async move { calling.report_status(reports).await.map(tonic::Response::into_inner) };
        let acks = Inbound::Opening(Box::pin(opening));
        Self { client, outbox, acks, watch: Inbound::Closed, connection }
    }

    /// Send a report, replacing any that is still queued.
    pub(super) fn send(&self, report: ReportStatusRequest) {
        self.outbox.put(report);
    }

    /// Open the watch; one that is open is replaced.
    pub(super) fn watch(&mut self, request: WatchAssignmentsRequest) {
        let mut client = self.client.clone();
        let opening =
            async move { client.watch_assignments(request).await.map(tonic::Response::into_inner) };
        self.watch = Inbound::Opening(Box::pin(opening));
    }

    /// Poll for the next event. Acks go before assignments.
    pub(super) fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<LinkEvent> {
        let ended = Pin::new(&mut self.connection).poll(cx);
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

    /// Replace a failure by the socket's own error, which is more precise, unless the server gave
    /// the cause.
    fn explain(&self, failure: Failure) -> Failure {
        match self.connection.socket_error() {
            Some(reason) if !failure.by_server => Failure::lost(reason),
            _ => failure,
        }
    }

    /// End both streams and the connection, with a GOAWAY if that can be sent quickly.
    pub(super) async fn close(self: Box<Self>) {
        let Self { client, outbox, acks, watch, connection } = *self;
        drop((client, outbox, acks, watch));
        connection.finish().await;
    }
}
