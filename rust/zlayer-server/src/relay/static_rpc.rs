//! Serves the RPCs of the other nodes in mode `static`.

use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::stream;
use tonic::{Status, Streaming};
use zlayer_peers::{RequestHandler, ResponseStream};
use zlayer_raft::AppendRequests;
use zlayer_server_admin::admin::state::Admin;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_admin::static_cluster::cluster::StaticCluster;
use zlayer_server_admin::static_cluster::health::HealthDocument;
use zlayer_wire::raft::{RelaySessionsRequest, RelaySessionsResponse};

use super::static_requests::answer;

/// Handler of the other nodes' requests. Its reference to the server is weak, so that a request in
/// flight does not keep it alive.
pub(crate) struct StaticRpc {
    pub(crate) cluster: Arc<StaticCluster>,
    pub(crate) admin: Weak<Admin>,
}

/// The error for RPCs that exist only between Raft servers.
fn no_common_log() -> Status {
    Status::unimplemented("the nodes of a static cluster have no common log")
}

impl RequestHandler for StaticRpc {
    fn call(&self, _: u64, _: Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send + 'static>> {
        Box::pin(ready(Bytes::new()))
    }

    fn appends(&self, _: u64, _: AppendRequests) -> ResponseStream<Bytes> {
        Box::pin(stream::once(ready(Err(no_common_log()))))
    }

    fn forward(
        &self,
        from: u64,
        request: Bytes,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send + 'static>> {
        let cluster = Arc::clone(&self.cluster);
        let admin = self.admin.upgrade();
        Box::pin(async move {
            let admin = admin.ok_or_else(|| Status::unavailable("the node stops"))?;
            if !cluster.options.peers.iter().any(|peer| peer.id == from) {
                return Err(Status::permission_denied(
                    "the calling server is not in cluster.peers",
                ));
            }
            let request: ControlRequest = serde_json::from_slice(&request)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            // Spawned, so that a request runs to completion even if its caller disconnects.
            let handling =
                tokio::spawn(async move { answer(&cluster, &admin, from, request).await });
            let response = handling.await.map_err(|error| Status::internal(error.to_string()))?;
            let body = serde_json::to_vec(&response);
            body.map(Bytes::from).map_err(|error| Status::internal(error.to_string()))
        })
    }

    fn sessions(
        &self,
        _: u64,
        _: Streaming<RelaySessionsRequest>,
    ) -> Result<ResponseStream<RelaySessionsResponse>, Status> {
        Err(no_common_log())
    }

    fn health(&self) -> Option<Bytes> {
        let health = HealthDocument::new(&self.cluster, &self.admin.upgrade()?.common);
        serde_json::to_vec(&health).ok().map(Bytes::from)
    }
}
