//! Opens workers' sessions and watches on either transport, and implements their gRPC service.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tonic::{Status, Streaming};
use zlayer_core::liveness::SessionId;
use zlayer_net::refusal::SessionRefusal;
use zlayer_wire::v1::control_plane_service_server::{
    ControlPlaneService, ControlPlaneServiceServer,
};
use zlayer_wire::v1::{
    ReportStatusRequest, SendLogsRequest, SendLogsResponse, WatchAssignmentsRequest,
};

use super::call::{self, Deadline};
use super::connection::CallSource;
use super::report::ReportStream;
use super::state::Sessions;
use super::watch::AssignmentStream;

/// The implementation of `ControlPlaneService`, shared by all connections.
pub struct WorkerService {
    sessions: Arc<Sessions>,
}

/// Make the service, with its limits on message sizes.
pub fn control_plane(sessions: &Arc<Sessions>) -> ControlPlaneServiceServer<WorkerService> {
    let limit = sessions.common.limits.message_bytes_max;
    ControlPlaneServiceServer::new(WorkerService { sessions: Arc::clone(sessions) })
        .max_decoding_message_size(limit)
        .max_encoding_message_size(limit)
}

/// Check that the caller is a worker, and that its connection's requests are served.
fn check_worker(sessions: &Sessions, caller: &CallSource) -> Result<(), Status> {
    call::check_served(sessions, &caller.connection)?;
    if caller.connection.is_client.load(Ordering::Relaxed) {
        let text = "this is the certificate of a client, which has no session: enrol with a token for workers";
        return Err(call::refuse(sessions, SessionRefusal::Protocol.with_text(text)));
    }
    Ok(())
}

/// Begin a session whose reports come from `inbound`.
///
/// # Errors
/// The caller is not a worker, or its connection is refusing requests or already has a session.
pub fn open_session<I>(
    sessions: &Arc<Sessions>,
    caller: CallSource,
    inbound: I,
    deadline: Option<Deadline>,
) -> Result<ReportStream<I>, Status> {
    check_worker(sessions, &caller)?;
    let session = SessionId(sessions.registry.next_id());
    if !caller.connection.take_session(session) {
        let text = "this connection has an open session: one ReportStatus at a time";
        return Err(call::refuse(sessions, SessionRefusal::Protocol.with_text(text)));
    }
    Ok(ReportStream::new(Arc::clone(sessions), caller, session, inbound, deadline))
}

/// Begin a watch of the caller's assignments.
///
/// # Errors
/// The caller is not a worker, or its connection is refusing requests.
pub fn open_watch(
    sessions: &Arc<Sessions>,
    caller: &CallSource,
    last_revision: u64,
    deadline: Option<Deadline>,
) -> Result<AssignmentStream, Status> {
    check_worker(sessions, caller)?;
    let sessions = Arc::clone(sessions);
    let connection = Arc::clone(&caller.connection);
    Ok(AssignmentStream::new(sessions, connection, last_revision, deadline))
}

#[tonic::async_trait]
impl ControlPlaneService for WorkerService {
    type ReportStatusStream = ReportStream;

    async fn report_status(
        &self,
        mut request: tonic::Request<Streaming<ReportStatusRequest>>,
    ) -> Result<tonic::Response<ReportStream>, Status> {
        let caller = call::source(&mut request)?;
        let deadline = request.extensions_mut().remove::<Deadline>();
        open_session(&self.sessions, caller, request.into_inner(), deadline)
            .map(tonic::Response::new)
    }

    type WatchAssignmentsStream = AssignmentStream;

    async fn watch_assignments(
        &self,
        mut request: tonic::Request<WatchAssignmentsRequest>,
    ) -> Result<tonic::Response<AssignmentStream>, Status> {
        let caller = call::source(&mut request)?;
        let deadline = request.extensions_mut().remove::<Deadline>();
        open_watch(&self.sessions, &caller, request.get_ref().last_revision, deadline)
            .map(tonic::Response::new)
    }

    async fn send_logs(
        &self,
        mut request: tonic::Request<SendLogsRequest>,
    ) -> Result<tonic::Response<SendLogsResponse>, Status> {
        let caller = call::source(&mut request)?;
        check_worker(&self.sessions, &caller)?;
        caller
            .connection
            .socket
            .budget
            .record_response(self.sessions.common.limits.message_bytes_max);
        self.sessions.log_requests.answer(caller.connection.node_id, request.into_inner());
        Ok(tonic::Response::new(SendLogsResponse {}))
    }
}
