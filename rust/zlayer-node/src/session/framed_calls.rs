//! The client side of calls over the compact transport. It lets locks, values, secrets and logs
//! share a session's socket, server and certificate.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use zlayer_collections::SortedMap;

use crate::frames::{
    CREDIT_BYTES, Frame, FrameKind, FrameWriter, PART_BYTES, WINDOW_BYTES, decode_trailers,
};

type BodyFrame = hyper::body::Frame<Bytes>;

/// A message from a call to the owner of the socket.
enum Order {
    Begin(Box<Unsent>),
    Credit(u32),
    Cancel(u32),
}

/// A message from the owner of the socket to a call.
enum Received {
    Part(Bytes),
    End(Bytes),
}

/// A call that is queued until the server's limit on concurrent calls allows it.
struct Unsent {
    number: u32,
    request: Bytes,
    responses: UnboundedSender<Received>,
}

/// Makes calls on one connection.
#[derive(Clone)]
pub(super) struct FramedCaller {
    orders: UnboundedSender<Order>,
    next_number: Arc<AtomicU32>,
}

impl FramedCaller {
    pub(super) fn is_closed(&self) -> bool {
        self.orders.is_closed()
    }

    /// Send a request with one message, and wait until the server has accepted or refused it.
    pub(super) async fn call(
        self,
        request: Request<Body>,
    ) -> Result<Response<FramedBody>, StdError> {
        let (head, body) = request.into_parts();
        let message = body.collect().await?.to_bytes();
        let request = [head.uri.path().as_bytes(), &[0], &message].concat().into();
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let (responses, received) = unbounded_channel();
        // A connection that has ended drops the call, and with it `responses`.
        drop(self.orders.send(Order::Begin(Box::new(Unsent { number, request, responses }))));
        let mut body =
            FramedBody { number, orders: self.orders, received, uncredited: 0, has_ended: false };
        let first = std::future::poll_fn(|cx| body.poll_frame(cx)).await.transpose()?;
        let mut response = Response::new(body);
        *response.headers_mut() =
            first.and_then(|frame| frame.into_trailers().ok()).unwrap_or_default();
        Ok(response)
    }
}

/// The body of a response. Dropping it cancels the call.
pub(super) struct FramedBody {
    number: u32,
    orders: UnboundedSender<Order>,
    received: UnboundedReceiver<Received>,
    /// Bytes that were read since the last credit.
    uncredited: usize,
    has_ended: bool,
}

impl FramedBody {
    pub(super) fn poll_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<BodyFrame>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(match ready!(self.received.poll_recv(cx)) {
            Some(Received::Part(part)) => {
                self.uncredited += part.len();
                while self.uncredited >= CREDIT_BYTES {
                    self.uncredited -= CREDIT_BYTES;
                    drop(self.orders.send(Order::Credit(self.number)));
                }
                Ok(BodyFrame::data(part))
            }
            Some(Received::End(trailers)) => {
                self.has_ended = true;
                Ok(BodyFrame::trailers(decode_trailers(&trailers)))
            }
            None => Err(io::Error::new(io::ErrorKind::BrokenPipe, "connection closed")),
        }))
    }
}

impl Drop for FramedBody {
    fn drop(&mut self) {
        if !self.has_ended {
            drop(self.orders.send(Order::Cancel(self.number)));
        }
    }
}

/// Carries the calls of one connection.
pub(super) struct FramedCalls {
    orders: UnboundedReceiver<Order>,
    unsent: VecDeque<Unsent>,
    /// The unsent parts of started requests. They are sent round-robin, so that a large request
    /// does not delay a renewal.
    sending: VecDeque<(u32, Bytes)>,
    open: SortedMap<u32, UnboundedSender<Received>>,
    open_max: usize,
    /// Bytes of requests that the server has not confirmed.
    unconfirmed: usize,
}

impl FramedCalls {
    pub(super) fn new() -> (FramedCaller, Self) {
        let (sender, orders) = unbounded_channel();
        let (unsent, sending, open) = Default::default();
        let calls = Self { orders, unsent, sending, open, open_max: 1, unconfirmed: 0 };
        (FramedCaller { orders: sender, next_number: Arc::default() }, calls)
    }

    /// Whether a call is unfinished.
    pub(super) fn has_calls(&self) -> bool {
        !self.open.is_empty()
    }

    /// Whether no call is open, and none can be made any more.
    pub(super) fn is_abandoned(&self) -> bool {
        self.orders.is_closed()
    }

    /// Handle a frame from the server. Frames for cancelled calls are dropped.
    pub(super) fn receive(&mut self, frame: &Frame<'_>) -> Result<(), Status> {
        if frame.kind == FrameKind::RequestCredit {
            self.unconfirmed = self.unconfirmed.saturating_sub(CREDIT_BYTES);
            return Ok(());
        }
        let (number, rest) = frame.numbered()?;
        let rest = Bytes::copy_from_slice(rest);
        match frame.kind {
            FrameKind::CallLimit => self.open_max = number as usize,
            FrameKind::Response => {
                drop(self.open.get(&number).map(|sender| sender.send(Received::Part(rest))));
            }
            _ => drop(self.open.remove(&number).map(|sender| sender.send(Received::End(rest)))),
        }
        Ok(())
    }

    /// Queue the calls' outgoing frames, as far as flow control allows.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter) {
        while let Poll::Ready(Some(order)) = self.orders.poll_recv(cx) {
            match order {
                Order::Begin(call) => self.unsent.push_back(*call),
                Order::Credit(number) => out.numbered(FrameKind::ResponseCredit, number, &[]),
                Order::Cancel(number) if self.open.remove(&number).is_some() => {
                    self.sending.retain(|(sending_number, _)| *sending_number != number);
                    out.numbered(FrameKind::Cancel, number, &[]);
                }
                Order::Cancel(number) => self.unsent.retain(|call| call.number != number),
            }
        }
        while self.open.len() < self.open_max
            && let Some(Unsent { number, request, responses }) = self.unsent.pop_front()
        {
            self.open.insert(number, responses);
            self.sending.push_back((number, request));
        }
        while self.unconfirmed < WINDOW_BYTES
            && let Some((number, mut rest)) = self.sending.pop_front()
        {
            let part = rest.split_to(rest.len().min(PART_BYTES));
            self.unconfirmed += part.len();
            if rest.is_empty() {
                out.numbered(FrameKind::Request, number, &part);
            } else {
                out.numbered(FrameKind::RequestPart, number, &part);
                self.sending.push_back((number, rest));
            }
        }
    }
}
