//! Unary and streaming calls over the compact transport. They reach the same services as calls over
//! HTTP/2.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Uri};
use http_body_util::Full;
use hyper::body::Body as _;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;

use crate::frames::{
    CREDIT_BYTES, Frame, FrameKind, FrameWriter, PART_BYTES, WINDOW_BYTES, encode_trailers,
};
use crate::options::ServerLimits;
use crate::server::coordination::service::request_bytes_max;
use crate::server::port::connection_service::{Answer, ConnectionService};

/// Bytes of a request besides its message: the method's path and gRPC's prefix.
const HEAD_BYTES_MAX: usize = 256;

/// The unfinished calls of a connection, and its flow control.
#[derive(Default)]
pub(super) struct FramedCalls {
    calls: Vec<(u32, Stage)>,
    /// Bytes of requests that were read since the last credit.
    uncredited: u32,
    has_sent_limit: bool,
}

enum Stage {
    Receiving(Vec<u8>),
    Waiting(Answer),
    Sending { body: Body, rest: Bytes, unconfirmed: usize },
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
        let index = self.calls.iter().position(|(call_number, _)| *call_number == number);
        let mut request = match (frame.kind, index) {
            (FrameKind::Cancel, _) => {
                drop(index.map(|index| self.calls.remove(index)));
                return Ok(());
            }
            (FrameKind::ResponseCredit, _) => {
                if let Some(Stage::Sending { unconfirmed, .. }) =
                    index.map(|index| &mut self.calls[index].1)
                {
                    *unconfirmed = unconfirmed.saturating_sub(CREDIT_BYTES);
                }
                return Ok(());
            }
            (_, None) if self.calls.len() < limits.streams_max as usize => Vec::new(),
            (_, None) => return Err(io::Error::other("more calls than the limit allows")),
            (_, Some(index)) => match self.calls.remove(index).1 {
                Stage::Receiving(request) => request,
                _ => return Err(io::Error::other("a call's number is in use")),
            },
        };
        self.confirm(part.len(), limits, out);
        // The service rejects an oversized message by its length prefix, so the rest need not be
        // kept.
        let capacity = request_bytes_max(limits) + HEAD_BYTES_MAX - request.len();
        request.extend_from_slice(&part[..part.len().min(capacity)]);
        let stage = match frame.kind {
            FrameKind::RequestPart => Stage::Receiving(request),
            _ => Stage::Waiting(service.answer(parse(&request.into())?)),
        };
        self.calls.reserve_exact(1);
        self.calls.push((number, stage));
        Ok(())
    }

    /// Count received bytes, and send the caller credit to send more.
    fn confirm(&mut self, bytes: usize, limits: &ServerLimits, out: &mut FrameWriter) {
        if !std::mem::replace(&mut self.has_sent_limit, true) {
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
        let full = if accepts_bulk { out.len() + PART_BYTES } else { 0 };
        let mut served = 0;
        self.calls.retain_mut(|(number, stage)| {
            let has_turn = out.len() < full;
            let Poll::Ready(trailers) = stage.poll(cx, *number, out, full) else {
                served += usize::from(has_turn);
                return true;
            };
            out.numbered(FrameKind::ResponseEnd, *number, &encode_trailers(&trailers));
            false
        });
        self.calls.rotate_left(served);
        self.calls.shrink_to(2 * self.calls.len());
    }
}

impl Stage {
    /// Queue parts of the response until `out` has `full` bytes. Returns the trailers once the
    /// response has ended.
    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        number: u32,
        out: &mut FrameWriter,
        full: usize,
    ) -> Poll<HeaderMap> {
        // Poll the method even without space in `out`: other connections may wait for something
        // that it holds.
        if let Self::Waiting(answer) = self {
            let Ok(response) = ready!(Pin::new(answer).poll(cx));
            let (head, body) = response.into_parts();
            if head.headers.contains_key(Status::GRPC_STATUS) {
                return Poll::Ready(head.headers);
            }
            out.numbered(FrameKind::Response, number, &[]);
            *self = Self::Sending { body, rest: Bytes::new(), unconfirmed: 0 };
        }
        let Self::Sending { body, rest, unconfirmed } = self else { return Poll::Pending };
        while out.len() < full && *unconfirmed < WINDOW_BYTES {
            if rest.is_empty() {
                let next = ready!(Pin::new(&mut *body).poll_frame(cx));
                let next =
                    next.unwrap_or_else(|| Err(Status::internal("a response has no status")));
                *rest = match next.map(hyper::body::Frame::into_data) {
                    Ok(Ok(data)) => data,
                    Ok(Err(last)) => return Poll::Ready(last.into_trailers().unwrap_or_default()),
                    Err(status) => {
                        return Poll::Ready(status.into_http::<()>().into_parts().0.headers);
                    }
                };
            }
            let part = rest.split_to(rest.len().min(PART_BYTES));
            *unconfirmed += part.len();
            out.numbered(FrameKind::Response, number, &part);
        }
        Poll::Pending
    }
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
