//! A client of the compact transport, written from `docs/protocol.md` without the product's code for frames.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::stream::{Stream, StreamExt, unfold};
use http_body_util::StreamBody;
use hyper::body::Frame;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codec::Codec;
use tonic::{Code, Status, Streaming};
use zlayer_wire::Message;
use zlayer_wire::codec::SmallCodec;
use zlayer_wire::v1::{
    ReportStatusRequest, ReportStatusResponse, WatchAssignmentsRequest, WatchAssignmentsResponse,
};

use crate::cluster::Cluster;
use crate::pki::Leaf;
use crate::raw::message;
use crate::tls::{config, server_name};

pub(crate) const REPORT: u8 = 1;
pub(crate) const ACK: u8 = 2;
pub(crate) const SESSION_END: u8 = 3;
pub(crate) const WATCH: u8 = 4;
pub(crate) const ASSIGNMENTS_PART: u8 = 5;
pub(crate) const ASSIGNMENTS: u8 = 6;
pub(crate) const CREDIT: u8 = 7;
pub(crate) const WATCH_END: u8 = 8;
pub(crate) const REQUEST_PART: u8 = 11;
pub(crate) const REQUEST: u8 = 12;
pub(crate) const REQUEST_CREDIT: u8 = 13;
pub(crate) const RESPONSE: u8 = 14;
pub(crate) const RESPONSE_END: u8 = 15;
pub(crate) const CANCEL: u8 = 17;
pub(crate) const CALL_LIMIT: u8 = 18;
pub(crate) const WATCH_LIMIT: u8 = 19;

pub(crate) const LIST_SERVERS: &str = "/zlayer.cluster.v1.CoordinationService/ListServers";

/// Bytes of assignments that one credit confirms.
pub(crate) const CREDIT_BYTES: usize = 32 * 1024;

pub(crate) fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    [&[kind], &(payload.len() as u32).to_be_bytes()[..], payload].concat()
}

pub(crate) async fn read_frame(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let kind = socket.read_u8().await?;
    let mut payload = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut payload).await?;
    Ok((kind, payload))
}

/// The status in a frame that ends a stream.
pub(crate) fn status_in(payload: &[u8]) -> Status {
    let (reason, text) = std::str::from_utf8(&payload[1..]).unwrap().split_once('\0').unwrap();
    let mut status = Status::new(Code::from(i32::from(payload[0])), text);
    status.metadata_mut().insert("zlayer-reason", reason.parse().unwrap());
    status
}

/// Open a TLS connection that has chosen the compact transport.
pub(crate) async fn socket(cluster: &Cluster, leaf: &Leaf) -> io::Result<TlsStream<TcpStream>> {
    let mut config = config(&cluster.ca.pem, Some(leaf));
    config.alpn_protocols = vec![b"zlayer-session/2".to_vec()];
    let socket = TcpStream::connect(cluster.address()).await?;
    socket.set_nodelay(true)?;
    let name = ServerName::try_from(server_name()).unwrap();
    TlsConnector::from(Arc::new(config)).connect(name, socket).await
}

/// Receives the messages of a stream, and presents them as a gRPC response, so that tests use one
/// type for both transports.
struct Sink {
    messages: UnboundedSender<Result<Frame<Bytes>, Status>>,
    is_fresh: bool,
}

impl Sink {
    fn new<T: Message + Default + Send + 'static>() -> (Self, Streaming<T>) {
        let (messages, queue) = unbounded_channel();
        let queue = unfold(queue, async |mut queue| Some((queue.recv().await?, queue)));
        let decoder = SmallCodec::<T, T>::default().decoder();
        let stream = Streaming::new_request(decoder, StreamBody::new(queue), None, None);
        (Self { messages, is_fresh: true }, stream)
    }

    fn put(&mut self, payload: &[u8]) {
        self.is_fresh = false;
        // The test may have dropped the stream.
        let _ = self.messages.send(Ok(Frame::data(message(0, payload).into())));
    }

    /// End the stream; return the status if it is a refusal of the whole stream.
    fn end(self, status: Status) -> Option<Status> {
        if status.code() != Code::Ok {
            let _ = self.messages.send(Err(status.clone()));
        }
        self.is_fresh.then_some(status)
    }
}

/// The streams to which incoming frames are dispatched.
#[derive(Default)]
struct Routes {
    acks: Option<Sink>,
    watch: Option<Sink>,
    /// Watches that have not begun.
    next_watches: VecDeque<Sink>,
    session_refusal: Option<Status>,
    watch_refusal: Option<Status>,
    echoes: VecDeque<oneshot::Sender<()>>,
    /// Number of the last call.
    calls: u32,
    is_closed: bool,
}

/// A connection with its one session.
pub(crate) struct Framed {
    outgoing: UnboundedSender<Vec<u8>>,
    routes: Arc<Mutex<Routes>>,
    acks: Mutex<Option<Streaming<ReportStatusResponse>>>,
}

impl Framed {
    /// Return the connection, and the future that carries it until it ends.
    pub(crate) fn start(socket: TlsStream<TcpStream>) -> (Self, impl Future<Output = ()>) {
        let (outgoing, mut queue) = unbounded_channel::<Vec<u8>>();
        let (sink, acks) = Sink::new();
        let routes = Arc::new(Mutex::new(Routes { acks: Some(sink), ..Routes::default() }));
        let (reader, mut writer) = tokio::io::split(socket);
        let reading = route(reader, Arc::clone(&routes), outgoing.clone());
        let writing = async move {
            while let Some(frame) = queue.recv().await {
                // If the server has closed the connection, the reading half reports that.
                let _ = writer.write_all(&frame).await;
                let _ = writer.flush().await;
            }
        };
        let carrier = async {
            tokio::select! {
                () = reading => {}
                () = writing => {}
            }
        };
        (Self { outgoing, routes, acks: Mutex::new(Some(acks)) }, carrier)
    }

    /// Wait until the server has read all frames so far: it refuses a call of an unknown method.
    async fn round_trip(&self) -> Result<(), Status> {
        let (echo, echoed) = oneshot::channel();
        let number = {
            let mut routes = self.routes.lock().unwrap();
            let echo = (!routes.is_closed).then_some(echo);
            routes.echoes.extend(echo);
            routes.calls += 1;
            routes.calls
        };
        let request = [&number.to_be_bytes()[..], b"/unknown\0"].concat();
        let _ = self.outgoing.send(frame(REQUEST, &request));
        echoed.await.map_err(|_| closed())
    }

    pub(crate) async fn report(
        &self,
        reports: impl Stream<Item = ReportStatusRequest> + Send + 'static,
    ) -> Result<Streaming<ReportStatusResponse>, Status> {
        let answered = self.round_trip().await;
        self.routes.lock().unwrap().session_refusal.take().map_or(answered, Err)?;
        let outgoing = self.outgoing.clone();
        tokio::spawn(reports.for_each(move |report| {
            let _ = outgoing.send(frame(REPORT, &report.encode_to_vec()));
            std::future::ready(())
        }));
        Ok(self.acks.lock().unwrap().take().expect("a connection has one session"))
    }

    pub(crate) async fn watch(
        &self,
        request: WatchAssignmentsRequest,
    ) -> Result<Streaming<WatchAssignmentsResponse>, Status> {
        let (sink, responses) = Sink::new();
        self.routes.lock().unwrap().next_watches.push_back(sink);
        let _ = self.outgoing.send(frame(WATCH, &request.encode_to_vec()));
        let answered = self.round_trip().await;
        self.routes.lock().unwrap().watch_refusal.take().map_or(answered, Err)?;
        Ok(responses)
    }
}

fn closed() -> Status {
    Status::unavailable("the connection is closed")
}

/// Hand each frame to its stream, until the connection ends.
async fn route(
    mut socket: impl AsyncRead + Unpin,
    routes: Arc<Mutex<Routes>>,
    outgoing: UnboundedSender<Vec<u8>>,
) {
    let (mut parts, mut uncredited) = (Vec::new(), 0);
    while let Ok((kind, payload)) = read_frame(&mut socket).await {
        let mut routes = routes.lock().unwrap();
        match kind {
            ACK => routes.acks.as_mut().unwrap().put(&payload),
            SESSION_END => {
                routes.session_refusal = routes.acks.take().unwrap().end(status_in(&payload));
            }
            WATCH => {
                parts.clear();
                routes.watch = routes.next_watches.pop_front();
            }
            ASSIGNMENTS_PART | ASSIGNMENTS => {
                uncredited += payload.len();
                if uncredited >= CREDIT_BYTES {
                    uncredited -= CREDIT_BYTES;
                    let _ = outgoing.send(frame(CREDIT, &[]));
                }
                parts.extend(payload);
                if kind == ASSIGNMENTS {
                    routes.watch.as_mut().unwrap().put(&std::mem::take(&mut parts));
                }
            }
            WATCH_END => {
                routes.watch_refusal = routes.watch.take().unwrap().end(status_in(&payload));
            }
            RESPONSE_END => drop(routes.echoes.pop_front().unwrap().send(())),
            REQUEST_CREDIT | CALL_LIMIT | WATCH_LIMIT => {}
            other => panic!("a frame of kind {other}"),
        }
    }
    let mut routes = routes.lock().unwrap();
    routes.is_closed = true;
    routes.echoes.clear();
    for sink in [routes.acks.take(), routes.watch.take()].into_iter().flatten() {
        sink.end(closed());
    }
}
