//! Reads the frames of a connection, dispatches each to its stream, and writes the streams' output.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use zlayer_core::liveness::ConnectionEnd;
use zlayer_net::frames::{FrameKind, FrameReader, FrameWriter, Pipe};
use zlayer_net::limits::TokenBucket;
use zlayer_net::tls::CALLS_ALPN;
use zlayer_server_sessions::session::connection::Connection;
use zlayer_server_sessions::session::state::Sessions;

use super::framed_calls::FramedCalls;
use super::framed_session::FramedSession;
use super::framed_watch::FramedWatch;
use crate::port::connection_service::ConnectionService;
use crate::port::grpc::Grpc;
use crate::port::transport::{Transport, WorkerSocket};

/// Queued bytes in either direction at which reading from the socket stops. It is twice what
/// assignments and calls can queue, so only a peer that does not wait for responses reaches it.
const BACKLOG_BYTES: usize = 128 * 1024;

/// Maximum socket reads before the streams are polled. A heartbeat takes two, the second without a
/// system call.
const READS_MAX: usize = 4;

/// Watches and HTTP/2 connections that a peer may open each second, with a burst of `streams_max`.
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
    /// gRPC tunnelled inside frames, which workers of release a44bb0f0 use for calls.
    tunnel: Option<Box<(Pipe, Grpc<Pipe>)>>,
    openings: TokenBucket,
    is_shut_down: bool,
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
                Some(CALLS_ALPN) => FramedSession::default(),
                _ => FramedSession::open(sessions, service.caller.clone(), &mut outgoing),
            },
            service,
            socket,
            incoming: FrameReader::default(),
            outgoing,
            watch: FramedWatch::default(),
            calls: None,
            tunnel: None,
            openings: TokenBucket::full(common.clock.now(), common.limits.streams_max),
            is_shut_down: false,
        }
    }

    /// Read, poll the streams and write, once.
    fn round(&mut self, cx: &mut Context<'_>, connection: &Connection) -> io::Result<()> {
        let is_all_read = self.read(cx)?;
        self.session.poll(cx, &mut self.outgoing);
        // Evaluate this once, so that neither the watch nor the calls use up all the space.
        let accepts_bulk = self.outgoing.accepts_bulk();
        self.watch.poll(cx, &mut self.outgoing);
        if let Some(calls) = &mut self.calls {
            calls.poll(cx, &mut self.outgoing, accepts_bulk);
        }
        if let Some((pipe, grpc)) = self.tunnel.as_deref_mut() {
            let has_ended = grpc.poll(cx, connection).is_ready();
            if accepts_bulk || has_ended {
                pipe.forward(cx, &mut self.outgoing);
            }
            if has_ended {
                self.tunnel = None;
                if !self.is_shut_down {
                    drop(self.outgoing.poll_flush(cx, &mut self.socket));
                    return Err(io::Error::other("the tunnelled HTTP/2 connection has closed"));
                }
            }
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
        let tunnel_bytes = self.tunnel.as_deref().map_or(0, |(pipe, _)| pipe.unread());
        self.outgoing.queued_bytes().max(self.session.unread()).max(tunnel_bytes) < BACKLOG_BYTES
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
        let mut count_opening = || {
            let burst = common.limits.streams_max;
            if self.openings.take_many(common.clock.now(), 1, OPENINGS_PER_SECOND, burst) {
                return Ok(());
            }
            self.service.caller.connection.socket.record_end(ConnectionEnd::FrameFlood);
            Err(io::Error::other("too many watches or HTTP/2 connections were opened"))
        };
        while let Some(frame) = self.incoming.next(common.limits.message_bytes_max) {
            match frame.kind {
                FrameKind::Report => self.session.receive(&frame),
                FrameKind::Watch => {
                    count_opening()?;
                    let caller = &self.service.caller;
                    self.watch.open(&self.sessions, caller, &frame, &mut self.outgoing);
                }
                FrameKind::Credit => self.watch.credit(),
                FrameKind::Calls => {
                    let bytes = frame.bytes().map_err(io::Error::other)?;
                    if self.tunnel.is_none() && !self.is_shut_down {
                        count_opening()?;
                        let pipe = Pipe::default();
                        let grpc = Grpc::new(&self.sessions, pipe.clone(), self.service.clone());
                        self.tunnel = Some(Box::new((pipe, grpc)));
                    }
                    if let Some((pipe, _)) = self.tunnel.as_deref() {
                        pipe.deliver(bytes);
                    }
                }
                FrameKind::CallsEnd => {
                    self.tunnel = None;
                    self.outgoing.bytes(FrameKind::CallsEnd, &[]);
                }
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
        let Err(error) = self.round(cx, connection) else { return Poll::Pending };
        if error.kind() != io::ErrorKind::UnexpectedEof {
            tracing::debug!(node_id = connection.node_id, %error, "connection");
        }
        Poll::Ready(())
    }

    fn shut_down(&mut self) {
        self.is_shut_down = true;
        if let Some((_, grpc)) = self.tunnel.as_deref_mut() {
            grpc.shut_down();
        }
        if let Some(calls) = &self.calls {
            calls.poll_all_watches_next();
        }
    }
}
