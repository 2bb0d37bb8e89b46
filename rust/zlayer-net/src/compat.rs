//! Wire compatibility with the first release (2d6d296). Its workers are served under the old names.
//! Its servers are not supported, and are reported.
//!
//! Its messages have the same field numbers and types as the current ones, so a call only needs its
//! path rewritten. The service name and some refusal reasons differ.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use http::{HeaderMap, Request, Response, Uri};
use http_body_util::BodyExt;
use hyper::body::Frame;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use zlayer_wire::v1::watch_assignments_response::Kind;
use zlayer_wire::v1::{AssignmentSnapshot, WatchAssignmentsResponse};

use crate::refusal::{self, SessionRefusal};

/// The first release's method paths for workers, each with its current path.
const WORKER_PATHS: [(&str, &str); 2] = [
    (
        "/zlayer.cluster.v1.ControlPlane/ReportStatus",
        "/zlayer.cluster.v1.ControlPlaneService/ReportStatus",
    ),
    (
        "/zlayer.cluster.v1.ControlPlane/WatchAssignments",
        "/zlayer.cluster.v1.ControlPlaneService/WatchAssignments",
    ),
];

/// Beginning of the paths that servers of the first release call.
const PEER_PATHS: &str = "/zlayer.raft.v1.Peers/";

/// What a worker reports of a server of the first release.
pub const OLD_SERVER: &str =
    "the server runs release 2d6d296, which can't serve later workers: upgrade the servers first";

/// The message that both servers log when a server of the first release meets a later one.
const MIXED_SERVERS: &str = "servers of release 2d6d296 can't run together with later ones: stop all servers, upgrade them, \
                             then start them again";

/// Time between two warnings about the same server. That server is called several times a second.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Marks a request that came under a name of the first release.
#[derive(Debug, Clone, Copy)]
pub struct FirstRelease;

/// Rewrite the path of a call from a worker of the first release, and mark the request. Returns
/// whether it was such a call.
pub fn rename_call<B>(request: &mut Request<B>) -> bool {
    let path = request.uri().path();
    let Some((_, current_path)) = WORKER_PATHS.iter().find(|(first, _)| *first == path) else {
        return false;
    };
    *request.uri_mut() = Uri::from_static(current_path);
    request.extensions_mut().insert(FirstRelease);
    true
}

/// Rewrite the status of a response, in its headers or its trailers, to one that the first release
/// knows.
pub fn rename_refusals(mut response: Response<Body>) -> Response<Body> {
    if response.headers().contains_key(refusal::KEY) {
        rename_refusal(response.headers_mut());
        return response;
    }
    response.map(|body| {
        Body::new(body.map_frame(|mut frame: Frame<_>| {
            if let Some(trailers) = frame.trailers_mut() {
                rename_refusal(trailers);
            }
            frame
        }))
    })
}

fn rename_refusal(headers: &mut HeaderMap) {
    let name = headers.get(refusal::KEY).and_then(|name| name.to_str().ok());
    // Each old name has the same status code as the reason that it replaces.
    let old_name = match name.and_then(SessionRefusal::named) {
        Some(SessionRefusal::Removed) => "removed",
        Some(SessionRefusal::TooFast) => "too_fast",
        Some(SessionRefusal::TooManyConnections) => "full",
        Some(SessionRefusal::NoLeader) => "stopping",
        // Not `superseded`, which makes a worker give up.
        Some(SessionRefusal::Replaced) => "age",
        _ => return,
    };
    headers.insert(refusal::KEY, http::HeaderValue::from_static(old_name));
    // Drop the details: the first release had none, and they contain the reason's new name.
    headers.remove(Status::GRPC_STATUS_DETAILS);
}

/// Return the only response that a watch of the first release gets: its workers run no replicas.
pub fn no_assignments() -> WatchAssignmentsResponse {
    let kind = Some(Kind::Snapshot(AssignmentSnapshot::default()));
    WatchAssignmentsResponse { kind, ..WatchAssignmentsResponse::default() }
}

/// Whether a status shows that the server runs the first release, which lacks a method that all
/// later releases have.
pub fn is_from_old_server(status: &Status) -> bool {
    status.code() == Code::Unimplemented && status.message().is_empty()
}

/// The servers of the first release that this one has met, with the time of the last warning about
/// each.
#[derive(Debug, Default)]
pub struct OldPeers(Mutex<HashMap<u64, Instant>>);

impl OldPeers {
    /// Refuse a call of a server of the first release, and warn of it; `None` for any other call.
    pub fn refuse(&self, from: u64, path: &str) -> Option<Response<Body>> {
        path.starts_with(PEER_PATHS).then(|| {
            self.warn(from);
            Status::unimplemented(MIXED_SERVERS).into_http()
        })
    }

    /// Log a warning if a server's response shows that it runs the first release.
    pub fn check_response(&self, server: u64, status: &Status) {
        if is_from_old_server(status) {
            self.warn(server);
        }
    }

    fn warn(&self, server: u64) {
        if self.is_due(server, Instant::now()) {
            tracing::warn!(server, way_out = MIXED_SERVERS, "another server runs release 2d6d296");
        }
    }

    fn is_due(&self, server: u64, now: Instant) -> bool {
        let mut warned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = warned.get(&server).is_none_or(|last| now >= *last + WARNING_INTERVAL);
        if is_due {
            warned.insert(server, now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn a_refusal_has_the_name_and_the_code_of_the_first_release() {
        for (refusal, name, code) in [
            (SessionRefusal::Removed, "removed", Code::PermissionDenied),
            (SessionRefusal::Unknown, "unknown_node", Code::PermissionDenied),
            (SessionRefusal::CertificateExpired, "certificate_expired", Code::Unauthenticated),
            (SessionRefusal::WrongNode, "wrong_node_id", Code::PermissionDenied),
            (SessionRefusal::Protocol, "protocol", Code::InvalidArgument),
            (SessionRefusal::Feature, "feature", Code::FailedPrecondition),
            (SessionRefusal::TooFast, "too_fast", Code::ResourceExhausted),
            (SessionRefusal::Superseded, "superseded", Code::Aborted),
            (SessionRefusal::Full, "full", Code::ResourceExhausted),
            (SessionRefusal::TooManyConnections, "full", Code::ResourceExhausted),
            (SessionRefusal::Stopping, "stopping", Code::Unavailable),
            (SessionRefusal::NoLeader, "stopping", Code::Unavailable),
            (SessionRefusal::Aged, "age", Code::Unavailable),
            (SessionRefusal::Replaced, "age", Code::Unavailable),
        ] {
            let response = rename_refusals(refusal.status().into_http());
            assert_eq!(response.headers()[refusal::KEY], name);
            assert_eq!(Status::from_header_map(response.headers()).unwrap().code(), code, "{name}");
        }
    }

    #[test]
    fn warnings_are_rate_limited_per_old_server() {
        let peers = OldPeers::default();
        let now = Instant::now();
        let due = [(2, now), (2, now), (3, now), (2, now + WARNING_INTERVAL)];
        assert_eq!(due.map(|(server, at)| peers.is_due(server, at)), [true, false, true, true]);
    }

    #[test]
    fn only_an_empty_unimplemented_status_indicates_an_old_server() {
        let peers = OldPeers::default();
        peers.check_response(2, &Status::unimplemented("commands are taken one by one"));
        peers.check_response(3, &Status::unavailable(""));
        peers.check_response(4, &Status::unimplemented(""));
        assert!(peers.refuse(5, "/zlayer.raft.v1.PeerService/Call").is_none());
        assert_eq!(peers.0.lock().unwrap().keys().collect::<Vec<_>>(), [&4]);
    }
}
