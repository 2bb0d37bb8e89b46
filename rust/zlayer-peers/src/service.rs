//! The gRPC service that this server offers to the others.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_core::Stream;
use futures_util::StreamExt;
use http::{Request as HttpRequest, Response as HttpResponse};
use http_body_util::Full;
use hyper::body::Incoming;
use tokio::runtime::Handle;
use tonic::codegen::Service as _;
use tonic::{Request, Response, Status, Streaming};
use zlayer_raft::AppendRequests;
use zlayer_wire::raft::peer_service_server::{PeerService, PeerServiceServer};
use zlayer_wire::raft::{
    AppendEntriesRequest, AppendEntriesResponse, CallRequest, CallResponse, ForwardBatchRequest,
    ForwardBatchResponse, ForwardRequest, ForwardResponse, RelaySessionsRequest,
    RelaySessionsResponse,
};

use super::channel::MESSAGE_BYTES_MAX;

/// The path of the health endpoint that nodes probe in mode `static`.
pub(super) const HEALTH_PATH: &str = "/health";

/// A stream of responses.
pub type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// A future of the responses to a batch of commands.
pub type BatchAnswers = Pin<Box<dyn Future<Output = Result<Vec<Bytes>, Status>> + Send>>;

/// Handles the requests of other servers. `from` is the id in the caller's certificate.
pub trait RequestHandler: Send + Sync + 'static {
    /// Answer one request of the consensus engine.
    fn call(
        &self,
        from: u64,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Bytes> + Send + 'static>>;

    /// Answer a stream of log entries, in order.
    fn appends(&self, from: u64, requests: AppendRequests) -> ResponseStream<Bytes>;

    /// Answer a command or a query that another server passes on.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` where the caller is not a member.
    fn forward(
        &self,
        from: u64,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send + 'static>>;

    /// Answer commands that another server passes on together, in their order.
    ///
    /// # Errors
    /// As [`RequestHandler::forward`]; by default `UNIMPLEMENTED`, after which the caller passes
    /// them on one by one.
    fn forward_batch(&self, _from: u64, _commands: Vec<Bytes>) -> Result<BatchAnswers, Status> {
        Err(Status::unimplemented("commands are taken one by one"))
    }

    /// Serve the sessions of a follower.
    ///
    /// # Errors
    /// `FAILED_PRECONDITION` where this server does not lead.
    fn sessions(
        &self,
        from: u64,
        requests: Streaming<RelaySessionsRequest>,
    ) -> Result<ResponseStream<RelaySessionsResponse>, Status>;

    /// Answer `GET /health` with a JSON document; `None` in modes whose servers do not probe each
    /// other.
    fn health(&self) -> Option<Bytes> {
        None
    }
}

/// The service as the server at the other end of one connection sees it.
pub(super) struct CallerService {
    from: u64,
    /// The runtime for work that may take long.
    others: Handle,
    handler: Arc<OnceLock<Arc<dyn RequestHandler>>>,
}

impl CallerService {
    pub(super) fn server(
        from: u64,
        others: Handle,
        handler: Arc<OnceLock<Arc<dyn RequestHandler>>>,
    ) -> PeerServiceServer<Self> {
        PeerServiceServer::new(Self { from, others, handler })
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(zlayer_core::state::ANSWER_BYTES_MAX)
    }

    fn handler(&self) -> Result<&Arc<dyn RequestHandler>, Status> {
        self.handler.get().ok_or_else(|| Status::unavailable("the server starts"))
    }
}

#[tonic::async_trait]
impl PeerService for CallerService {
    async fn call(&self, request: Request<CallRequest>) -> Result<Response<CallResponse>, Status> {
        let body = self.handler()?.call(self.from, request.into_inner().body).await;
        Ok(Response::new(CallResponse { body }))
    }

    async fn forward(
        &self,
        request: Request<ForwardRequest>,
    ) -> Result<Response<ForwardResponse>, Status> {
        let answer = self.handler()?.forward(self.from, request.into_inner().body);
        let answered = self.others.spawn(answer).await;
        let body = answered.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(ForwardResponse { body }))
    }

    async fn forward_batch(
        &self,
        request: Request<ForwardBatchRequest>,
    ) -> Result<Response<ForwardBatchResponse>, Status> {
        let handler = Arc::clone(self.handler()?);
        let from = self.from;
        let commands = request.into_inner().bodies;
        // Spawn a task, so that a started batch is finished even if its caller disconnects.
        let answers =
            self.others.spawn(async move { handler.forward_batch(from, commands)?.await });
        let bodies = answers.await.map_err(|error| Status::internal(error.to_string()))??;
        Ok(Response::new(ForwardBatchResponse { bodies }))
    }

    type AppendEntriesStream = ResponseStream<AppendEntriesResponse>;

    async fn append_entries(
        &self,
        request: Request<Streaming<AppendEntriesRequest>>,
    ) -> Result<Response<Self::AppendEntriesStream>, Status> {
        // End the stream at its first error, so that nothing after the gap reaches the engine.
        let requests = futures_util::stream::unfold(request.into_inner(), async |mut stream| {
            let entries = stream.message().await.ok().flatten()?;
            Some((entries.body, stream))
        });
        let answers = self.handler()?.appends(self.from, Box::pin(requests));
        let answers = answers.map(|answer| answer.map(|body| AppendEntriesResponse { body }));
        Ok(Response::new(Box::pin(answers)))
    }

    type RelaySessionsStream = ResponseStream<RelaySessionsResponse>;

    async fn relay_sessions(
        &self,
        request: Request<Streaming<RelaySessionsRequest>>,
    ) -> Result<Response<Self::RelaySessionsStream>, Status> {
        let _entered = self.others.enter();
        let answers = self.handler()?.sessions(self.from, request.into_inner())?;
        Ok(Response::new(answers))
    }
}

/// The HTTP service for the server at the other end of one connection: the RPCs, and `/health`.
pub(super) struct HyperService {
    rpcs: PeerServiceServer<CallerService>,
    handler: Arc<OnceLock<Arc<dyn RequestHandler>>>,
}

type HttpResult = Result<HttpResponse<tonic::body::Body>, Infallible>;

impl HyperService {
    pub(super) fn new(
        from: u64,
        handler: &Arc<OnceLock<Arc<dyn RequestHandler>>>,
        others: Handle,
    ) -> Self {
        let rpcs = CallerService::server(from, others, Arc::clone(handler));
        Self { rpcs, handler: Arc::clone(handler) }
    }
}

impl hyper::service::Service<HttpRequest<Incoming>> for HyperService {
    type Response = HttpResponse<tonic::body::Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = HttpResult> + Send>>;

    fn call(&self, request: HttpRequest<Incoming>) -> Self::Future {
        if request.uri().path() == HEALTH_PATH
            && let Some(document) = self.handler.get().and_then(|handler| handler.health())
        {
            let body = tonic::body::Body::new(Full::new(document));
            return Box::pin(ready(Ok(HttpResponse::new(body))));
        }
        // The generated service is always ready.
        self.rpcs.clone().call(request)
    }
}
