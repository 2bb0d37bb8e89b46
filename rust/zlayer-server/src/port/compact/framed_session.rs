//! A worker's session over the compact transport: reads report frames, and writes ack frames.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_core::Stream;
use tonic::Status;
use zlayer_net::frames::{Frame, FrameKind, FrameReader, FrameWriter, encode_status};
use zlayer_server_sessions::session::connection::CallSource;
use zlayer_server_sessions::session::report::ReportStream;
use zlayer_server_sessions::session::service::open_session;
use zlayer_server_sessions::session::state::Sessions;
use zlayer_wire::v1::ReportStatusRequest;

/// Reports that the session has not read yet. They are buffered separately, so that they do not
/// block other frames.
///
/// It stores no waker: the session is polled after each read of the socket.
#[derive(Default)]
struct Inbox {
    reports: FrameReader,
    /// The error for an oversized report. It is returned after the buffered reports.
    failed: Option<Status>,
}

impl Stream for Inbox {
    type Item = Result<ReportStatusRequest, Status>;

    fn poll_next(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // No limit is needed: the reports' lengths were checked when they arrived.
        if let Some(frame) = self.reports.next(usize::MAX) {
            return Poll::Ready(Some(frame.message()));
        }
        self.failed.take().map_or(Poll::Pending, |status| Poll::Ready(Some(Err(status))))
    }
}

/// The one session of a connection; `None` once it has ended, and for a client.
#[derive(Default)]
pub(super) struct FramedSession(Option<ReportStream<Inbox>>);

impl FramedSession {
    /// Open the session, or queue its refusal. The session gets its id now, so that a late hello
    /// can't displace the session of a newer connection.
    pub(super) fn open(
        sessions: &Arc<Sessions>,
        caller: CallSource,
        out: &mut FrameWriter,
    ) -> Self {
        let opened = open_session(sessions, caller, Inbox::default(), None);
        Self(
            opened.map_err(|status| out.bytes(FrameKind::SessionEnd, &encode_status(&status))).ok(),
        )
    }

    /// Queue a report. A report that arrives after the session's end is dropped.
    pub(super) fn receive(&mut self, frame: &Frame<'_>) {
        let inbox = self.0.as_mut().map(|stream| &mut stream.inbound);
        let Some(inbox) = inbox.filter(|inbox| inbox.failed.is_none()) else { return };
        match frame.bytes() {
            Ok(report) => {
                let mut copy = FrameWriter::default();
                copy.bytes(FrameKind::Report, report);
                inbox.reports.push(copy.into_bytes());
            }
            Err(status) => inbox.failed = Some(status),
        }
    }

    /// Return the number of bytes of buffered reports.
    pub(super) fn unread(&self) -> usize {
        self.0.as_ref().map_or(0, |stream| stream.inbound.reports.unread_bytes())
    }

    /// Queue the acks that are ready, or the session's end.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>, out: &mut FrameWriter) {
        let Some(stream) = &mut self.0 else { return };
        let status = loop {
            match Pin::new(&mut *stream).poll_next(cx) {
                Poll::Pending => return,
                Poll::Ready(Some(Ok(ack))) => out.message(FrameKind::Ack, &ack),
                Poll::Ready(Some(Err(status))) => break status,
                Poll::Ready(None) => break Status::ok(""),
            }
        };
        out.bytes(FrameKind::SessionEnd, &encode_status(&status));
        self.0 = None;
    }
}
