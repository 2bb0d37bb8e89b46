//! gRPC calls written by hand over HTTP/2, for messages that a client library would not send.

use std::future::poll_fn;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderValue, Request, Response};
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::Status;

use crate::cluster::Cluster;
use crate::pki::Leaf;
use crate::tls::{config, server_name};
use crate::worker::soon;

/// A message as gRPC frames it.
pub(crate) fn message(flag: u8, body: &[u8]) -> Vec<u8> {
    [&[flag], &(body.len() as u32).to_be_bytes()[..], body].concat()
}

/// Open a worker's TLS connection with the client's part of the handshake finished.
pub(crate) async fn socket(cluster: &Cluster, leaf: &Leaf) -> TlsStream<TcpStream> {
    let connector = TlsConnector::from(std::sync::Arc::new(config(&cluster.ca.pem, Some(leaf))));
    let socket = TcpStream::connect(cluster.address()).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let name = ServerName::try_from(server_name()).unwrap();
    soon("TLS", connector.connect(name, socket)).await.unwrap()
}

/// An HTTP/2 connection of a worker.
pub(crate) struct Frames {
    send: SendRequest<Bytes>,
    /// The send halves of unfinished streams, kept so that the streams stay open.
    open: Vec<SendStream<Bytes>>,
}

pub(crate) const REPORT_STATUS: &str = "zlayer.cluster.v1.ControlPlaneService/ReportStatus";

fn request(path: &str) -> Request<()> {
    let uri = format!("https://{}/{path}", server_name());
    let request = Request::post(uri).header("content-type", "application/grpc");
    request.header("te", "trailers").body(()).unwrap()
}

fn status_in(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers)
}

/// Read a response to its end; return how it ended.
pub(crate) async fn end_of(mut body: RecvStream) -> Status {
    while let Some(data) = soon("data", body.data()).await {
        match data {
            Ok(data) => body.flow_control().release_capacity(data.len()).unwrap(),
            Err(error) => panic!("the stream broke: {error}"),
        }
    }
    let trailers = soon("trailers", body.trailers()).await.unwrap().expect("no status");
    status_in(&trailers).expect("no status")
}

impl Frames {
    pub(crate) async fn open(cluster: &Cluster, leaf: &Leaf) -> Self {
        let socket = socket(cluster, leaf).await;
        let (send, connection) = soon("HTTP/2", h2::client::handshake(socket)).await.unwrap();
        // This task drives the connection until it closes.
        tokio::spawn(connection);
        Self { send, open: Vec::new() }
    }

    async fn start(&mut self, request: Request<()>) -> (ResponseFuture, SendStream<Bytes>) {
        poll_fn(|cx| self.send.poll_ready(cx)).await.unwrap();
        self.send.send_request(request, false).unwrap()
    }

    /// Make a call with this body; return how it ended.
    pub(crate) async fn call(&mut self, path: &str, body: &[u8]) -> Status {
        let (response, mut stream) = self.start(request(path)).await;
        // The server may refuse the call and reset the stream before the whole body is sent.
        let _ = stream.send_data(Bytes::copy_from_slice(body), true);
        let response = soon("a response", response).await.unwrap();
        match status_in(response.headers()) {
            Some(status) => status,
            None => end_of(response.into_body()).await,
        }
    }

    pub(crate) async fn report(&mut self, body: &[u8]) -> Status {
        self.call(REPORT_STATUS, body).await
    }

    /// Make a call with another value of a header; a report stream stays open. Return the response once it begins.
    pub(crate) async fn with_header(
        &mut self,
        path: &str,
        name: &'static str,
        value: &'static str,
        body: &[u8],
    ) -> Response<RecvStream> {
        let mut request = request(path);
        request.headers_mut().insert(name, HeaderValue::from_static(value));
        let (response, mut stream) = self.start(request).await;
        let _ = stream.send_data(Bytes::copy_from_slice(body), path != REPORT_STATUS);
        self.open.push(stream);
        soon("a response", response).await.unwrap()
    }

    /// Open a report stream with this body, and await the first ack.
    pub(crate) async fn first_ack(&mut self, body: &[u8]) -> (SendStream<Bytes>, RecvStream) {
        let (response, mut stream) = self.start(request(REPORT_STATUS)).await;
        stream.send_data(Bytes::copy_from_slice(body), false).unwrap();
        let mut body = soon("a response", response).await.unwrap().into_body();
        let ack = soon("an ack", body.data()).await.unwrap().unwrap();
        assert!(ack.len() > 5 && ack[0] == 0, "{ack:?}");
        (stream, body)
    }
}
