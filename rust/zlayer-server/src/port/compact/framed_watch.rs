//! A worker's watch of assignments over the compact transport. Responses are sent in chunks, with
//! flow control.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_core::Stream;
use tonic::Status;
use zlayer_net::frames::{
    CREDIT_BYTES, Frame, FrameKind, FrameWriter, PART_BYTES, WINDOW_BYTES, encode_status,
};
use zlayer_net::refusal::Refused;
use zlayer_server_sessions::session::call;
use zlayer_server_sessions::session::connection::CallSource;
use zlayer_server_sessions::session::service::open_watch;
use zlayer_server_sessions::session::state::Sessions;
use zlayer_server_sessions::session::watch::AssignmentStream;
use zlayer_wire::Message;
use zlayer_wire::v1::WatchAssignmentsRequest;

/// The watch of one connection. A connection has at most one watch at a time.
#[derive(Default)]
pub(super) struct FramedWatch {
    /// Boxed, because clients and workers that run no services have no watch.
    stream: Option<Box<AssignmentStream>>,
    /// What is left of the response that is being sent.
    rest: Option<Bytes>,
    /// Bytes of responses, of all watches so far, that the worker has not confirmed.
    unconfirmed: usize,
}

impl FramedWatch {
    /// Open the watch that a frame requests, replacing any previous watch.
    pub(super) fn open(
        &mut self,
        sessions: &Arc<Sessions>,
        caller: &CallSource,
        frame: &Frame<'_>,
        out: &mut FrameWriter,
    ) {
        out.bytes(FrameKind::Watch, &[]);
        let opened = frame
            .message::<WatchAssignmentsRequest>()
            .map_err(|status| call::unreadable(&status).map_or(status, Refused::status))
            .and_then(|request| open_watch(sessions, caller, request.last_revision, None));
        self.rest = None;
        match opened {
            Ok(stream) => self.stream = Some(Box::new(stream)),
            Err(status) => self.end(&status, out),
        }
    }

    /// Handle a credit frame, by which the worker confirms that it has read more.
    pub(super) fn credit(&mut self) {
        self.unconfirmed = self.unconfirmed.saturating_sub(CREDIT_BYTES);
    }

    /// Queue chunks of responses while flow control allows, or queue the end of the watch.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter) {
        while out.accepts_bulk() && self.unconfirmed < WINDOW_BYTES {
            let Some(mut rest) = self.rest.take().or_else(|| self.next_response(cx, out)) else {
                return;
            };
            let part = rest.split_to(rest.len().min(PART_BYTES));
            self.unconfirmed += part.len();
            if rest.is_empty() {
                out.bytes(FrameKind::Assignments, &part);
            } else {
                out.bytes(FrameKind::AssignmentsPart, &part);
                self.rest = Some(rest);
            }
        }
    }

    fn next_response(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter) -> Option<Bytes> {
        match Pin::new(self.stream.as_deref_mut()?).poll_next(cx) {
            Poll::Pending => {}
            Poll::Ready(Some(Ok(response))) => return Some(response.encode_to_vec().into()),
            Poll::Ready(Some(Err(status))) => self.end(&status, out),
            Poll::Ready(None) => self.end(&Status::ok(""), out),
        }
        None
    }

    fn end(&mut self, status: &Status, out: &mut FrameWriter) {
        out.bytes(FrameKind::WatchEnd, &encode_status(status));
        self.stream = None;
    }
}
