//! Requests from the owner to a running session. Only the newest of each kind is kept, so they
//! can't pile up. Log responses are all kept, but are bounded by the server's requests.

use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::Notify;
use zlayer_core::node::container_support::ContainerSupport;
use zlayer_wire::v1::{ReplicaReport, Resources, SendLogsRequest};

use super::identity::{Identity, Trust};

/// Controls a running session. Cheap to clone; any thread.
#[derive(Clone, Default)]
pub struct Control(Arc<Inner>);

#[derive(Default)]
struct Inner {
    pending: Mutex<ControlRequests>,
    notify: Notify,
}

/// Requests that the session has not taken yet.
#[derive(Default)]
pub(crate) struct ControlRequests {
    pub(crate) resources: Option<Resources>,
    pub(crate) replicas: Option<ReplicaReport>,
    pub(crate) logs: Vec<SendLogsRequest>,
    pub(crate) identity: Option<(Trust, Identity)>,
    pub(crate) containers: Option<ContainerSupport>,
    pub(crate) is_server_silent: bool,
    pub(crate) leave: bool,
    pub(crate) stop: bool,
}

impl Control {
    /// Replace the resource usage that the next report carries.
    pub fn set_resources(&self, resources: Resources) {
        self.request(|pending| pending.resources = Some(resources));
    }

    /// Report what the worker runs for services, with the next report or a little earlier.
    pub fn set_replicas(&self, report: ReplicaReport) {
        self.request(|pending| pending.replicas = Some(report));
    }

    /// Answer a request for output of a replica.
    pub fn send_logs(&self, answer: SendLogsRequest) {
        self.request(|pending| pending.logs.push(answer));
    }

    /// Move the session to a connection with this identity, then close the old one.
    pub fn set_identity(&self, trust: Trust, identity: Identity) {
        self.request(|pending| pending.identity = Some((trust, identity)));
    }

    /// Announce which containers the worker can run, over a new connection.
    pub fn set_containers(&self, support: ContainerSupport) {
        self.request(|pending| pending.containers = Some(support));
    }

    /// Move the session to another server, without waiting for a heartbeat to go unanswered.
    pub(crate) fn report_silent_server(&self) {
        self.request(|pending| pending.is_server_silent = true);
    }

    /// Report that the worker leaves, wait for the answer, and end.
    pub fn leave(&self) {
        self.request(|pending| pending.leave = true);
    }

    /// End at once.
    pub fn stop(&self) {
        self.request(|pending| pending.stop = true);
    }

    fn request(&self, change: impl FnOnce(&mut ControlRequests)) {
        change(&mut self.0.pending.lock().unwrap_or_else(PoisonError::into_inner));
        self.0.notify.notify_one();
    }

    /// Wait until something is requested, and take it.
    pub(crate) async fn next(&self) -> ControlRequests {
        self.0.notify.notified().await;
        std::mem::take(&mut *self.0.pending.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
