//! The handle that sends gRPC requests on a connection, of either transport.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::TryFutureExt;
use http::{Request, Response};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::SendRequest;
use tonic::body::Body;
use tonic::codegen::{Service, StdError};

use super::direct_pool::{DialDirect, DirectPool};
use super::framed_calls::{FramedBody, FramedCaller};
use super::framed_client::FramedClient;

/// Sends requests on one connection. Cheap to clone.
#[derive(Clone)]
pub struct H2Client(Over<SendRequest<Body>, FramedClient>);

/// The body of a response.
pub struct ResponseBody(Over<Incoming, FramedBody>);

#[derive(Clone)]
enum Over<H, F> {
    Http(H),
    Frames(F),
}

impl H2Client {
    /// Create a client that sends its requests over this HTTP/2 connection.
    pub fn direct(requests: SendRequest<Body>) -> Self {
        Self(Over::Http(requests))
    }

    pub(super) fn framed(caller: FramedCaller) -> Self {
        Self(Over::Frames(FramedClient { shared: caller, direct: None }))
    }

    /// Let the blocking callers of a client in frames use the direct connections that `dial` opens.
    pub(super) fn with_direct_connections(mut self, dial: DialDirect) -> Self {
        if let Over::Frames(client) = &mut self.0 {
            client.direct = Some(DirectPool::new(dial));
        }
        self
    }

    /// Return the client for calls in frames; `None` over HTTP/2.
    pub(super) fn framed_client(&self) -> Option<&FramedClient> {
        match &self.0 {
            Over::Http(_) => None,
            Over::Frames(client) => Some(client),
        }
    }

    /// Whether the connection has ended.
    pub fn is_closed(&self) -> bool {
        match &self.0 {
            Over::Http(requests) => requests.is_closed(),
            Over::Frames(client) => client.shared.is_closed(),
        }
    }
}

impl Service<Request<Body>> for H2Client {
    type Response = Response<ResponseBody>;
    type Error = StdError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, StdError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        match &mut self.0 {
            Over::Http(requests) => requests.poll_ready(cx).map_err(Into::into),
            Over::Frames(_) => Poll::Ready(Ok(())),
        }
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        match &mut self.0 {
            Over::Http(requests) => {
                let response = requests.send_request(request).err_into();
                Box::pin(response.map_ok(|response| response.map(Over::Http).map(ResponseBody)))
            }
            Over::Frames(client) => {
                let response = client.shared.clone().call(request);
                Box::pin(response.map_ok(|response| response.map(Over::Frames).map(ResponseBody)))
            }
        }
    }
}

impl hyper::body::Body for ResponseBody {
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        match &mut self.0 {
            Over::Http(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            Over::Frames(body) => body.poll_frame(cx).map_err(Into::into),
        }
    }
}
