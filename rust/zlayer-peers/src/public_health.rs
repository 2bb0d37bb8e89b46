//! `GET /health` without TLS, with only what load balancers and users may know. Other nodes ask
//! over their own connections.

use std::convert::Infallible;
use std::future::ready;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// First byte of a TLS connection: a handshake record.
pub(super) const TLS_HANDSHAKE: u8 = 22;

/// Media type of the refusals below, which have the form of the HTTP API's (RFC 9457).
const PROBLEM: &str = "application/problem+json";

const METHOD_NOT_ALLOWED_BODY: &str = r#"{"type":"about:blank","title":"Method Not Allowed","status":405,"detail":"not with this method","code":"method_not_allowed","hint":"GET alone"}"#;
const NOT_FOUND_BODY: &str = r#"{"type":"about:blank","title":"Not Found","status":404,"detail":"without TLS this port answers /health alone","code":"not_found","hint":"use https, or the address in http.bind if that is set"}"#;

/// Whether the first byte of a connection shows that it does not use TLS.
pub(super) async fn is_plain(socket: &TcpStream) -> bool {
    let mut first = [0];
    matches!(socket.peek(&mut first).await, Ok(1) if first[0] != TLS_HANDSHAKE)
}

/// Answer one request, then close the connection.
///
/// # Errors
/// The client's request can't be read, or it has gone.
pub(super) async fn answer(socket: TcpStream) -> Result<(), hyper::Error> {
    let service = service_fn(|request| ready(Ok::<_, Infallible>(respond(&request))));
    http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(socket), service).await
}

fn respond(request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let (status, kind, body) = match request.uri().path() {
        "/health" if is_read => (StatusCode::OK, "application/json", r#"{"status":"ok"}"#),
        "/health" => (StatusCode::METHOD_NOT_ALLOWED, PROBLEM, METHOD_NOT_ALLOWED_BODY),
        _ => (StatusCode::NOT_FOUND, PROBLEM, NOT_FOUND_BODY),
    };
    let mut response = Response::new(Full::new(Bytes::from_static(body.as_bytes())));
    *response.status_mut() = status;
    let kind = http::HeaderValue::from_static(kind);
    response.headers_mut().insert(http::header::CONTENT_TYPE, kind);
    response
}
