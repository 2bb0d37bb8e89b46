//! Reads the frames of a connection, dispatches each to its stream, and writes the streams' output.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use zlayer_core::liveness::ConnectionEnd;
use zlayer_net::frames::{FrameKind, FrameReader, FrameWriter};
use zlayer_net::limits::TokenBucket;
use zlayer_net::tls::{CALLS_ALPN, DIRECT_ALPN};
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::framed_calls::FramedCalls;
use super::framed_session::FramedSession;
use super::framed_watch::FramedWatch;
use crate::port::connection_service::ConnectionService;
use crate::port::transport::{Transport, WorkerSocket};

/// Queued bytes in either direction at which reading from the socket stops. It is twice what
/// assignments and calls can queue, so only a peer that does not wait for responses reaches it.
const BACKLOG_BYTES: usize = 128 * 1024;

/// Maximum socket reads before the streams are polled. A heartbeat takes two, the second without a
/// system call.
const READS_MAX: usize = 4;

/// Watches that a peer may open each second, with a burst of `streams_max`.
/// Each costs the server far more than its five bytes, and a worker needs one now and then.
const OPENINGS_PER_SECOND: u32 = 10;

/// The compact transport on a worker's socket.
pub(crate) struct Compact {
    sessions: Arc<Sessions>,
    service: ConnectionService,
    socket: WorkerSocket,
    incoming: FrameReader,
    outgoing: FrameWriter,
    session: FramedSession,
    watch: FramedWatch,
    /// Made at the first call: most workers make none.
    calls: Option<Box<FramedCalls>>,
    openings: TokenBucket,
}

impl Compact {
    pub(crate) fn new(
        sessions: &Arc<Sessions>,
        socket: WorkerSocket,
        service: ConnectionService,
    ) -> Self {
        let mut outgoing = FrameWriter::default();
        let common = &sessions.common;
        Self {
            sessions: Arc::clone(sessions),
            session: match socket.alpn_protocol() {
                Some(CALLS_ALPN | DIRECT_ALPN) => FramedSession::default(),
                _ => FramedSession::open(sessions, service.caller.clone(), &mut outgoing),
            },
            service,
            socket,
            incoming: FrameReader::default(),
            outgoing,
            watch: FramedWatch::default(),
            calls: None,
            openings: TokenBucket::full(common.clock.now(), common.limits.streams_max),
        }
    }

    /// Read, poll the streams and write, once.
    fn round(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let is_all_read = self.read(cx)?;
        self.session.poll(cx, &mut self.outgoing);
        // Evaluate this once, so that neither the watch nor the calls use up all the space.
        let accepts_bulk = self.outgoing.accepts_bulk();
        self.watch.poll(cx, &mut self.outgoing);
        if let Some(calls) = &mut self.calls {
            calls.poll(cx, &mut self.outgoing, accepts_bulk);
        }
        if let Poll::Ready(written) = self.outgoing.poll_flush(cx, &mut self.socket) {
            written?;
        }
        if !is_all_read && self.has_room() {
            cx.waker().wake_by_ref();
        }
        Ok(())
    }

    /// Whether more may be read from the socket.
    fn has_room(&self) -> bool {
        self.outgoing.queued_bytes().max(self.session.unread()) < BACKLOG_BYTES
    }

    /// Read from the socket. Returns true if it has nothing more, and so will wake the task.
    fn read(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        for _ in 0..READS_MAX {
            if !self.has_room() {
                break;
            }
            let Poll::Ready(bytes) = self.socket.poll_take(cx)? else { return Ok(true) };
            self.incoming.push(bytes);
            self.dispatch()?;
        }
        Ok(false)
    }

    /// Hand each complete frame to its stream.
    fn dispatch(&mut self) -> io::Result<()> {
        let common = &self.sessions.common;
        while let Some(frame) = self.incoming.next(common.limits.message_bytes_max) {
            match frame.kind {
                FrameKind::Report => self.session.receive(&frame),
                FrameKind::Watch => {
                    let caller = &self.service.caller;
                    let burst = common.limits.streams_max;
                    if !self.openings.take_many(common.clock.now(), 1, OPENINGS_PER_SECOND, burst) {
                        caller.connection.socket.record_end(ConnectionEnd::FrameFlood);
                        return Err(io::Error::other("too many watches were opened"));
                    }
                    self.watch.open(&self.sessions, caller, &frame, &mut self.outgoing);
                }
                FrameKind::Credit => self.watch.credit(),
                FrameKind::RequestPart
                | FrameKind::Request
                | FrameKind::ResponseCredit
                | FrameKind::Cancel => {
                    let socket = &self.service.caller.connection.socket;
                    self.calls
                        .get_or_insert_default()
                        .receive(&frame, &self.service, &common.limits, &mut self.outgoing)
                        .inspect_err(|_| socket.record_end(ConnectionEnd::Invalid))?;
                }
                // Over TLS, the handshake says whether a connection is direct.
                FrameKind::Direct => {}
                FrameKind::Ack
                | FrameKind::RequestCredit
                | FrameKind::Response
                | FrameKind::ResponseEnd
                | FrameKind::CallLimit
                | FrameKind::WatchLimit
                | FrameKind::SessionEnd
                | FrameKind::AssignmentsPart
                | FrameKind::Assignments
                | FrameKind::WatchEnd => {
                    self.service.caller.connection.socket.record_end(ConnectionEnd::Invalid);
                    return Err(io::Error::other(
                        "the worker sent a frame that only servers may send",
                    ));
                }
            }
        }
        Ok(())
    }
}

impl Transport for Compact {
    fn poll(&mut self, cx: &mut Context<'_>, connection: &Connection) -> Poll<()> {
        let Err(error) = self.round(cx) else { return Poll::Pending };
        if error.kind() != io::ErrorKind::UnexpectedEof {
            tracing::debug!(node_id = connection.node_id, %error, "connection");
        }
        Poll::Ready(())
    }

    fn shut_down(&mut self) {
        if let Some(calls) = &self.calls {
            calls.poll_all_watches_next();
        }
    }
}
