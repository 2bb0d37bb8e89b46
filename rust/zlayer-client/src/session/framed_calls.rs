//! The client side of calls over the compact transport. It lets locks, values, secrets and logs
//! share a session's socket, server and certificate.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::BodyExt;
use tokio::sync::mpsc::error::SendError;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use zlayer_core::command::Refusal;
use zlayer_net::frames::{
    CREDIT_BYTES, Frame, FrameKind, FrameWriter, PART_BYTES, WINDOW_BYTES, decode_trailers,
    encode_trailers,
};
use zlayer_net::refusal::SessionRefusal;

use crate::call_refusal;

type BodyFrame = hyper::body::Frame<Bytes>;

/// Calls that watches must leave free at a server before 0.6.0, which counts watches as calls.
const RESERVED_CALLS: usize = 8;

/// The methods that go ahead of queued calls: a late renewal loses a lock, and a late probe gives
/// up a working server.
const URGENT_METHODS: [&str; 2] = ["/RenewLocks", "/ListServers"];

/// The extension of a request that marks it as a watch which stays open.
#[derive(Clone, Copy)]
pub(crate) struct LongWatch;

/// A message from a call to the owner of the socket.
enum Order {
    Begin(Box<Unsent>),
    Credit(u32),
    Cancel(u32),
}

/// How a call is queued.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CallKind {
    Ordinary,
    /// One of [`URGENT_METHODS`].
    Urgent,
    /// A [`LongWatch`].
    Watch,
}

/// What a call receives.
pub(super) enum Received {
    /// A piece of the response's body.
    Part(Bytes),
    /// The trailers.
    End(Bytes),
}

/// Add a piece to a body. The first piece is not copied.
pub(super) fn append(body: &mut Bytes, part: Bytes) {
    if body.is_empty() {
        *body = part;
    } else {
        let mut joined = BytesMut::from(std::mem::take(body));
        joined.extend_from_slice(&part);
        *body = joined.freeze();
    }
}

/// A call that is queued until the server's limit on concurrent calls allows it.
struct Unsent {
    number: u32,
    request: Bytes,
    is_watch: bool,
    is_urgent: bool,
    responses: UnboundedSender<Received>,
}

/// End a call that the server has certainly not executed, so that the caller makes it again on the
/// next connection.
fn refuse_unexecuted(responses: &UnboundedSender<Received>) {
    let response = SessionRefusal::Stopping.status().into_http::<()>();
    drop(responses.send(Received::End(encode_trailers(response.headers()).into())));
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
        let kind = if head.extensions.get::<LongWatch>().is_some() {
            CallKind::Watch
        } else if URGENT_METHODS.iter().any(|method| head.uri.path().ends_with(method)) {
            CallKind::Urgent
        } else {
            CallKind::Ordinary
        };
        let mut body = self.begin(request, kind);
        let first = std::future::poll_fn(|cx| body.poll_frame(cx)).await.transpose()?;
        let mut response = Response::new(body);
        *response.headers_mut() =
            first.and_then(|frame| frame.into_trailers().ok()).unwrap_or_default();
        Ok(response)
    }

    /// Queue a request: a method's path, a zero byte, and gRPC's body.
    pub(super) fn begin(&self, request: Bytes, kind: CallKind) -> FramedBody {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let (responses, received) = unbounded_channel();
        let (is_watch, is_urgent) = (kind == CallKind::Watch, kind == CallKind::Urgent);
        let call = Unsent { number, request, is_watch, is_urgent, responses };
        if let Err(SendError(Order::Begin(call))) = self.orders.send(Order::Begin(Box::new(call))) {
            refuse_unexecuted(&call.responses);
        }
        let orders = self.orders.clone();
        FramedBody { number, orders, received, uncredited: 0, has_ended: false }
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
        Poll::Ready(Some(match ready!(self.poll_receive(cx)) {
            Some(Received::Part(part)) => Ok(BodyFrame::data(part)),
            Some(Received::End(trailers)) => Ok(BodyFrame::trailers(decode_trailers(&trailers))),
            None => Err(io::Error::new(io::ErrorKind::BrokenPipe, "connection closed")),
        }))
    }

    /// Wait for the next part of the response, or for its end; `None` if the connection has ended.
    pub(super) async fn receive(&mut self) -> Option<Received> {
        std::future::poll_fn(|cx| self.poll_receive(cx)).await
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Option<Received>> {
        let received = ready!(self.received.poll_recv(cx));
        match &received {
            Some(Received::Part(part)) => self.uncredited += part.len(),
            Some(Received::End(_)) => self.has_ended = true,
            None => {}
        }
        while self.uncredited >= CREDIT_BYTES {
            self.uncredited -= CREDIT_BYTES;
            drop(self.orders.send(Order::Credit(self.number)));
        }
        Poll::Ready(received)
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
    open: BTreeMap<u32, UnboundedSender<Received>>,
    /// Those of the open calls that are watches.
    watches: HashSet<u32>,
    /// The server's limit of calls; `None` until it has answered the first one.
    calls_max: Option<usize>,
    /// The server's limit of watches, if it counts them apart from calls.
    watches_max: Option<usize>,
    /// Bytes of requests that the server has not confirmed.
    unconfirmed: usize,
}

impl Drop for FramedCalls {
    fn drop(&mut self) {
        self.orders.close();
        while let Ok(order) = self.orders.try_recv() {
            if let Order::Begin(call) = order {
                self.unsent.push_back(*call);
            }
        }
        for call in &self.unsent {
            refuse_unexecuted(&call.responses);
        }
    }
}

impl FramedCalls {
    pub(super) fn new() -> (FramedCaller, Self) {
        let (sender, orders) = unbounded_channel();
        let (unsent, sending, open, watches) = Default::default();
        let calls = Self {
            orders,
            unsent,
            sending,
            open,
            watches,
            calls_max: None,
            watches_max: None,
            unconfirmed: 0,
        };
        (FramedCaller { orders: sender, next_number: Arc::default() }, calls)
    }

    /// End the open calls, after the server has said that it has executed none of them.
    pub(super) fn refuse_open(&self) {
        self.open.values().for_each(refuse_unexecuted);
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
            FrameKind::CallLimit => self.calls_max = Some(number as usize),
            FrameKind::WatchLimit => self.watches_max = Some(number as usize),
            FrameKind::Response => {
                drop(self.open.get(&number).map(|sender| sender.send(Received::Part(rest))));
            }
            _ => drop(self.remove(number).map(|sender| sender.send(Received::End(rest)))),
        }
        Ok(())
    }

    fn remove(&mut self, number: u32) -> Option<UnboundedSender<Received>> {
        self.watches.remove(&number);
        self.open.remove(&number)
    }

    /// Whether the server's limits allow another call.
    fn has_room(&self, is_watch: bool) -> bool {
        let calls_max = self.calls_max.unwrap_or(1);
        match self.watches_max {
            Some(watches_max) if is_watch => self.watches.len() < watches_max,
            Some(_) => self.open.len() - self.watches.len() < calls_max,
            None => self.open.len() < calls_max,
        }
    }

    /// Return the refusal of a watch that would starve other calls, at a server that counts watches
    /// as calls.
    fn refuse_watch(&self) -> Option<Refusal> {
        let limit = self.calls_max?.saturating_sub(RESERVED_CALLS);
        (self.watches_max.is_none() && self.watches.len() >= limit).then(|| Refusal::LimitReached {
            what: "watches of one client, until the servers are upgraded to 0.6.0".into(),
            limit: limit as u64,
        })
    }

    /// Begin the queued calls that the server's limits allow, in order.
    fn begin_unsent(&mut self) {
        while let Some(call) = self.unsent.pop_front() {
            if call.is_watch
                && let Some(refusal) = self.refuse_watch()
            {
                let response = call_refusal::status_from_refusal(&refusal).into_http::<()>();
                drop(
                    call.responses.send(Received::End(encode_trailers(response.headers()).into())),
                );
                continue;
            }
            if !self.has_room(call.is_watch) {
                return self.unsent.push_front(call);
            }
            if call.is_watch {
                self.watches.insert(call.number);
            }
            self.open.insert(call.number, call.responses);
            self.sending.push_back((call.number, call.request));
        }
    }

    /// Queue the calls' outgoing frames, as far as flow control allows.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter) {
        while let Poll::Ready(Some(order)) = self.orders.poll_recv(cx) {
            match order {
                Order::Begin(call) if call.is_urgent => self.unsent.push_front(*call),
                Order::Begin(call) => self.unsent.push_back(*call),
                Order::Credit(number) => out.numbered(FrameKind::ResponseCredit, number, &[]),
                Order::Cancel(number) if self.remove(number).is_some() => {
                    self.sending.retain(|(sending_number, _)| *sending_number != number);
                    out.numbered(FrameKind::Cancel, number, &[]);
                }
                Order::Cancel(number) => self.unsent.retain(|call| call.number != number),
            }
        }
        self.begin_unsent();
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
