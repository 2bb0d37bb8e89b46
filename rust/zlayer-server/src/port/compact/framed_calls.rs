//! Unary and streaming calls over the compact transport. They reach the same services as calls over
//! HTTP/2.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Request, Uri};
use http_body_util::Full;
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;
use zlayer_net::frames::{CREDIT_BYTES, Frame, FrameKind, FrameWriter, PART_BYTES, WATCHES_MAX};
use zlayer_raft::SyncInCaller;
use zlayer_requests::options::ServerLimits;

use super::call_stage::Stage;
use super::watch_waker::{DueWatches, WatchWaker};
use crate::coordination::service::request_bytes_max;
use crate::port::connection_service::ConnectionService;

/// Bytes of a request besides its message: the method's path and gRPC's prefix.
const HEAD_BYTES_MAX: usize = 256;

/// The start of the path of every method that is a watch.
const WATCH_PATH: &[u8] = b"/zlayer.cluster.v1.CoordinationService/Watch";

/// The unfinished calls of a connection, and its flow control.
#[derive(Default)]
pub(super) struct FramedCalls {
    /// The calls that the next round polls.
    calls: Vec<Call>,
    /// The watches that wait for a change, by number. They cost a round nothing.
    idle_watches: HashMap<u32, Box<Call>>,
    due_watches: DueWatches,
    /// Bytes of requests that were read since the last credit.
    uncredited: u32,
    has_sent_limit: bool,
}

struct Call {
    number: u32,
    stage: Stage,
    /// Set for a watch. Other calls are few, and are polled in every round.
    watch: Option<Arc<WatchWaker>>,
}

impl FramedCalls {
    /// Handle a frame from a caller. Frames for a call that has ended meanwhile are dropped.
    ///
    /// # Errors
    /// The frame breaks the protocol.
    pub(super) fn receive(
        &mut self,
        frame: &Frame<'_>,
        service: &ConnectionService,
        limits: &ServerLimits,
        out: &mut FrameWriter,
    ) -> io::Result<()> {
        let (number, part) = frame.numbered().map_err(io::Error::other)?;
        self.resume(number);
        let index = self.calls.iter().position(|call| call.number == number);
        // Only a whole request counts as a watch, so that watches buffer no requests.
        let is_watch =
            index.is_none() && frame.kind == FrameKind::Request && part.starts_with(WATCH_PATH);
        let mut request = match (frame.kind, index) {
            (FrameKind::Cancel, _) => {
                drop(index.map(|index| self.calls.remove(index)));
                return Ok(());
            }
            (FrameKind::ResponseCredit, _) => {
                if let Some(Call { stage: Stage::Sending { unconfirmed, .. }, watch, .. }) =
                    index.map(|index| &mut self.calls[index])
                {
                    *unconfirmed = unconfirmed.saturating_sub(CREDIT_BYTES);
                    if let Some(watch) = watch {
                        watch.mark_due();
                    }
                }
                return Ok(());
            }
            (_, None) if self.has_room(is_watch, limits) => Vec::new(),
            (_, None) => return Err(io::Error::other("more calls than the limit allows")),
            (_, Some(index)) => match self.calls.remove(index).stage {
                Stage::Receiving(request) => request,
                _ => return Err(io::Error::other("a call's number is in use")),
            },
        };
        self.confirm(part.len(), limits, out);
        // The service rejects an oversized message by its length prefix, so the rest need not be
        // kept.
        let capacity = request_bytes_max(limits) + HEAD_BYTES_MAX - request.len();
        let part = &part[..part.len().min(capacity)];
        let mut stage = if frame.kind == FrameKind::RequestPart {
            request.extend_from_slice(part);
            Stage::Receiving(request)
        } else if request.is_empty() {
            begin(part, service, limits)?
        } else {
            request.extend_from_slice(part);
            begin(&request, service, limits)?
        };
        if service.caller.connection.is_direct() && matches!(stage, Stage::Frequent(_)) {
            // The thread serves only this call. If it stays pending, the round polls it again.
            let _syncing = SyncInCaller::allow();
            let full = if out.accepts_bulk() { out.queued_bytes() + PART_BYTES } else { 0 };
            if stage.poll(&mut Context::from_waker(Waker::noop()), number, out, full).is_ready() {
                return Ok(());
            }
        }
        let watch = is_watch.then(|| {
            let connection = Waker::from(Arc::clone(&service.caller.connection));
            WatchWaker::new(number, self.due_watches.clone(), connection)
        });
        self.calls.reserve_exact(1);
        self.calls.push(Call { number, stage, watch });
        Ok(())
    }

    /// Return an idle watch to the calls that are polled.
    fn resume(&mut self, number: u32) {
        if !self.idle_watches.is_empty() {
            self.calls.extend(self.idle_watches.remove(&number).map(|call| *call));
        }
    }

    /// Whether another call may begin. A watch may also take the place of a call.
    fn has_room(&self, is_watch: bool, limits: &ServerLimits) -> bool {
        let calls_max = limits.streams_max as usize;
        let others = || self.calls.iter().filter(|call| call.watch.is_none()).count();
        let open = self.calls.len() + self.idle_watches.len();
        open < calls_max + WATCHES_MAX && (is_watch || others() < calls_max)
    }

    /// Whether a call other than a watch was begun, and lacks the end of its response.
    pub(super) fn has_unanswered(&self) -> bool {
        let is_begun = |call: &Call| !matches!(call.stage, Stage::Receiving(_));
        self.calls.iter().any(|call| call.watch.is_none() && is_begun(call))
    }

    /// Poll every watch in the next round, so that each learns that the connection is ending.
    pub(super) fn poll_all_watches_next(&self) {
        let calls = self.calls.iter().chain(self.idle_watches.values().map(Box::as_ref));
        for watch in calls.filter_map(|call| call.watch.as_ref()) {
            watch.mark_due();
        }
    }

    /// Count received bytes, and send the caller credit to send more.
    fn confirm(&mut self, bytes: usize, limits: &ServerLimits, out: &mut FrameWriter) {
        if !std::mem::replace(&mut self.has_sent_limit, true) {
            out.numbered(FrameKind::WatchLimit, WATCHES_MAX as u32, &[]);
            out.numbered(FrameKind::CallLimit, limits.streams_max, &[]);
        }
        let read = self.uncredited as usize + bytes;
        for _ in 0..read / CREDIT_BYTES {
            out.bytes(FrameKind::RequestCredit, &[]);
        }
        self.uncredited = (read % CREDIT_BYTES) as u32;
    }

    /// Drive the calls, and queue about one part of their responses if `accepts_bulk`.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter, accepts_bulk: bool) {
        let full = if accepts_bulk { out.queued_bytes() + PART_BYTES } else { 0 };
        for number in self.due_watches.take() {
            self.resume(number);
        }
        let mut served = 0;
        self.calls.retain_mut(|call| {
            let has_turn = out.queued_bytes() < full;
            let is_open = call.poll(cx, out, full).is_pending();
            served += usize::from(is_open && has_turn);
            is_open
        });
        self.calls.rotate_left(served);
        let is_idle = |call: &mut Call| call.watch.as_ref().is_some_and(|watch| !watch.is_due());
        for call in self.calls.extract_if(.., is_idle) {
            self.idle_watches.insert(call.number, Box::new(call));
        }
        self.calls.shrink_to(2 * self.calls.len());
    }
}

impl Call {
    /// As [`Stage::poll`], but a watch is polled only if it is due.
    fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter, full: usize) -> Poll<()> {
        let Some(watch) = &self.watch else { return self.stage.poll(cx, self.number, out, full) };
        if !watch.take_due() {
            return Poll::Pending;
        }
        let waker = Waker::from(Arc::clone(watch));
        let polled = self.stage.poll(&mut Context::from_waker(&waker), self.number, out, full);
        if out.queued_bytes() >= full {
            watch.mark_due();
        }
        polled
    }
}

/// Begin to answer a whole request.
fn begin(request: &[u8], service: &ConnectionService, limits: &ServerLimits) -> io::Result<Stage> {
    Ok(match service.answer_frequent(request, request_bytes_max(limits)) {
        Some(answer) => Stage::Frequent(answer),
        None => Stage::Waiting(service.answer(parse(&Bytes::copy_from_slice(request))?)),
    })
}

/// Read a whole request: a path, a zero byte, and gRPC's body.
fn parse(whole: &Bytes) -> io::Result<Request<Body>> {
    let end = whole.iter().position(|byte| *byte == 0);
    let end = end.ok_or_else(|| io::Error::other("a request names no method"))?;
    let mut request = Request::new(Body::new(Full::new(whole.slice(end + 1..))));
    *request.uri_mut() = Uri::from_maybe_shared(whole.slice(..end)).map_err(io::Error::other)?;
    request.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(request)
}
