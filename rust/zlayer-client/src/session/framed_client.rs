//! Chooses the connection of a call in frames: a direct one for a blocking caller, if one is idle,
//! and otherwise the shared one.

use std::sync::Arc;

use tonic::Status;

use super::direct_connection::Broken;
use super::direct_pool::DirectPool;
use super::framed_calls::{CallKind, FramedCaller};
use super::framed_response::{FramedResponse, Source};

/// The ways in which frames reach one server. Cheap to clone.
#[derive(Clone)]
pub(super) struct FramedClient {
    pub(super) shared: FramedCaller,
    /// `None` for a worker.
    pub(super) direct: Option<Arc<DirectPool>>,
}

impl FramedClient {
    /// Send a request, and wait until the server has accepted it.
    ///
    /// # Errors
    /// The server has refused the call, or has not answered.
    pub(super) async fn call(&self, request: Vec<u8>) -> Result<FramedResponse, Status> {
        if let Some(pool) = &self.direct
            && let Some(mut call) = pool.send(&request).await
        {
            let first = call.receive().await;
            if !matches!(first, Err(Broken::Unexecuted)) {
                return FramedResponse::begin(Source::Direct(call), first.ok());
            }
        }
        let mut body = self.shared.begin(request.into(), CallKind::Ordinary);
        let first = body.receive().await;
        FramedResponse::begin(Source::Shared(body), first)
    }
}
