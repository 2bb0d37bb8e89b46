//! The HTTP service of a connection to the server name: attaches the connection to each request,
//! and routes the request to its gRPC service.

use std::convert::Infallible;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::Map;
use http::{Request, Response};
use hyper::body::Incoming;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service as _;
use zlayer_server_sessions::session::call::{self, CalledService};
use zlayer_server_sessions::session::connection::CallSource;
use zlayer_server_sessions::session::service::WorkerService;
use zlayer_wire::calls;
use zlayer_wire::v1::control_plane_service_server::ControlPlaneServiceServer;

use crate::coordination::frequent_calls::{self, FrequentAnswer};
use crate::coordination::handlers::Coordination;
use crate::coordination::service::generated_server;

/// The services of the port, shared by all connections.
pub(crate) struct PortServices {
    pub(crate) control_plane: ControlPlaneServiceServer<WorkerService>,
    pub(crate) coordination: Arc<Coordination>,
}

/// The service on one connection: attaches the connection to each request.
#[derive(Clone)]
pub(crate) struct ConnectionService {
    services: Arc<PortServices>,
    pub(super) caller: CallSource,
}

impl ConnectionService {
    pub(crate) fn new(services: Arc<PortServices>, caller: CallSource) -> Self {
        Self { services, caller }
    }

    /// Dispatch a call to `CoordinationService`. If the caller exceeds its byte rate, the response
    /// is delayed, except for lock renewals.
    fn coordinate(&self, request: Request<Body>) -> BoxFuture<ServiceResult> {
        let socket = &self.caller.connection.socket;
        let is_prompt =
            socket.call_delay().is_zero() || request.uri().path().ends_with("/RenewLocks");
        let answer = generated_server(&self.services.coordination).call(request);
        if is_prompt {
            return answer;
        }
        let socket = Arc::clone(socket);
        // Read the request before the delay. Otherwise it would fill the connection's window, and
        // block heartbeats.
        Box::pin(async move {
            let answer = answer.await;
            sleep(socket.call_delay()).await;
            answer
        })
    }
}

/// The result that hyper expects from a service.
type ServiceResult = Result<Response<Body>, Infallible>;
pub(crate) type Answer = Map<BoxFuture<ServiceResult>, fn(ServiceResult) -> ServiceResult>;
type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Replace the status of a request that tonic could not read.
fn map_decode_error_status(result: ServiceResult) -> ServiceResult {
    result.map(|response| {
        let refused =
            Status::from_header_map(response.headers()).as_ref().and_then(call::unreadable);
        refused.map_or(response, |refused| refused.status().into_http())
    })
}

impl hyper::service::Service<Request<Incoming>> for ConnectionService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Answer;

    fn call(&self, request: Request<Incoming>) -> Answer {
        self.answer(request.map(Body::new))
    }
}

impl ConnectionService {
    /// Answer a call in frames without the layers of HTTP and gRPC. Returns `None` unless it is a
    /// valid call of a frequent method, with at most `bytes_max`, from a caller within its byte
    /// rate; [`Self::answer`] takes all others.
    pub(super) fn answer_frequent(
        &self,
        request: &[u8],
        bytes_max: usize,
    ) -> Option<FrequentAnswer> {
        let (method, message) = calls::split_request(request)?;
        if message.len() > bytes_max || !self.caller.connection.socket.call_delay().is_zero() {
            return None;
        }
        frequent_calls::answer(&self.services.coordination, &self.caller, method, message)
    }

    /// Answer a call, over HTTP/2 or in frames.
    pub(super) fn answer(&self, mut request: Request<Body>) -> Answer {
        let answer: BoxFuture<ServiceResult> = match call::check(&request) {
            Ok((service, deadline)) => {
                request.extensions_mut().insert(self.caller.clone());
                if let Some(deadline) = deadline {
                    request.extensions_mut().insert(deadline);
                }
                // The generated services are always ready.
                match service {
                    CalledService::ControlPlane => {
                        self.services.control_plane.clone().call(request)
                    }
                    CalledService::Coordination => {
                        let answer = self.coordinate(request);
                        match deadline {
                            Some(deadline) => Box::pin(call::until_deadline(answer, deadline)),
                            None => answer,
                        }
                    }
                }
            }
            Err(error) => Box::pin(ready(Ok(error.response()))),
        };
        answer.map(map_decode_error_status)
    }
}
