//! Serves the RPCs of the other servers.

use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use tonic::{Status, Streaming};
use zlayer_net::batcher::ITEMS_MAX;
use zlayer_peers::{BatchAnswers, PeerTransport, RequestHandler, ResponseStream};
use zlayer_raft::{AppendRequests, Replicated};
use zlayer_requests::{AdminError, AdminResponse, Route};
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_wire::raft::{RelaySessionsRequest, RelaySessionsResponse};

use super::follower_stream::serve_follower;
use super::handle::handle_request;

/// Handler of the other servers' RPCs. Its references are weak, so that an RPC in flight keeps
/// neither the log nor the server alive.
pub(crate) struct PeerRpc {
    pub(crate) replicated: Weak<Replicated>,
    pub(crate) admin: Weak<Admin>,
    pub(crate) transport: Weak<PeerTransport>,
}

impl PeerRpc {
    /// Check that the server `from` may send requests, and return the state that handles them.
    ///
    /// # Errors
    /// This server is stopping, or the sender is not a member.
    fn admit(&self, from: u64) -> Result<(Arc<Admin>, Arc<Replicated>), Status> {
        let parts = self.admin.upgrade().zip(self.replicated.upgrade());
        let (admin, replicated) = parts.ok_or_else(stopping)?;
        if !replicated.members().peers.contains_key(&from) {
            return Err(Status::permission_denied(
                "the calling server is not a member of this cluster",
            ));
        }
        Ok((admin, replicated))
    }
}

fn stopping() -> Status {
    Status::unavailable("the server is stopping")
}

fn decode(request: &[u8]) -> Result<ControlRequest, Status> {
    ControlRequest::decode(request).map_err(Status::invalid_argument)
}

fn encode(response: &Result<AdminResponse, AdminError>) -> Result<Bytes, Status> {
    let body = serde_json::to_vec(response);
    body.map(Bytes::from).map_err(|error| Status::internal(error.to_string()))
}

impl RequestHandler for PeerRpc {
    fn call(
        &self,
        from: u64,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Bytes> + Send + 'static>> {
        match self.replicated.upgrade() {
            Some(replicated) => replicated.handle(from, request),
            // The caller can't decode an empty response, and treats it as no response.
            None => Box::pin(std::future::ready(Bytes::new())),
        }
    }

    fn appends(&self, from: u64, requests: AppendRequests) -> ResponseStream<Bytes> {
        match self.replicated.upgrade() {
            Some(replicated) => Box::pin(replicated.handle_appends(from, requests).map(Ok)),
            None => Box::pin(stream::once(async { Err(stopping()) })),
        }
    }

    fn forward(
        &self,
        from: u64,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send + 'static>> {
        let admitted = self.admit(from);
        let transport = Weak::clone(&self.transport);
        Box::pin(async move {
            let (admin, replicated) = admitted?;
            let request = decode(&request)?;
            if let ControlRequest::Announce(sender) = &request {
                if sender.id != from {
                    return Err(Status::permission_denied(
                        "a server can announce only its own address",
                    ));
                }
                if let Some(transport) = transport.upgrade()
                    && transport.addresses().announce(from, &sender.raft_addr)
                {
                    tracing::info!(
                        server = from,
                        addr = sender.raft_addr,
                        "a server announced its address"
                    );
                }
                return Ok(Bytes::new());
            }
            // A local request acts on this machine, so only this server's own callers may send it.
            if request.policy().route == Route::Local {
                return Err(Status::invalid_argument(
                    "this request can't be forwarded to another server",
                ));
            }
            // Spawned, so that a request runs to completion even if its caller disconnects.
            let response = tokio::spawn(handle_request(admin, Some(replicated), request)).await;
            encode(&response.map_err(|error| Status::internal(error.to_string()))?)
        })
    }

    fn forward_batch(&self, from: u64, commands: Vec<Bytes>) -> Result<BatchAnswers, Status> {
        let (admin, replicated) = self.admit(from)?;
        if commands.len() > ITEMS_MAX {
            return Err(Status::invalid_argument(format!("more than {ITEMS_MAX} commands")));
        }
        let start = |command: &Bytes| {
            let request @ ControlRequest::Command(_) = decode(command)? else {
                return Err(Status::invalid_argument("a batch may contain only commands"));
            };
            Ok(handle_request(Arc::clone(&admin), Some(Arc::clone(&replicated)), request))
        };
        // Decode all commands before starting the first.
        let responses = commands.iter().map(start).collect::<Result<Vec<_>, _>>()?;
        Ok(Box::pin(async move { join_all(responses).await.iter().map(encode).collect() }))
    }

    fn sessions(
        &self,
        from: u64,
        news: Streaming<RelaySessionsRequest>,
    ) -> Result<ResponseStream<RelaySessionsResponse>, Status> {
        let (admin, _) = self.admit(from)?;
        if admin.common.stopping.is_cancelled() {
            return Err(stopping());
        }
        serve_follower(Arc::clone(&admin.sessions), from, news)
    }
}
