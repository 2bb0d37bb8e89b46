//! Maintains a server's own membership. The server announces its address while it knows no leader,
//! records its worker address, confirms the nodes that have followed a CA rotation, and stops when
//! it learns that it was removed.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use zlayer_core::command::{Command, Outcome};
use zlayer_core::record::NodeId;
use zlayer_peers::PeerTransport;
use zlayer_raft::{ControlLog, Replicated};
use zlayer_requests::AdminResponse;
use zlayer_requests::options::MemberOptions;
use zlayer_server_admin::control_request::ControlRequest;
use zlayer_server_sessions::session::state::Sessions;

use crate::relay::forward::{Forwarder, announce_address};

/// Interval between checks, and so the time that a removed server takes to stop.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of nodes and clients in one command, which is then about 10 KiB.
const CONFIRMED_MAX: usize = 1_000;

/// The task that watches over this server's own membership.
pub(crate) struct OwnMembership {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) replicated: Arc<Replicated>,
    pub(crate) transport: Arc<PeerTransport>,
    pub(crate) forwarder: Arc<Forwarder>,
    /// This server, with the addresses at which the others should dial it; nothing is announced if
    /// `raft_addr` is empty.
    pub(crate) own_member: MemberOptions,
    /// Name of this server; empty keeps the recorded one.
    pub(crate) name: String,
}

impl OwnMembership {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.sessions.common.stopping.clone();
        let mut checks = self.sessions.common.checks.every(CHECK_INTERVAL);
        // Announce once at the start: a leader from before the restart may still dial this server's
        // old address.
        let mut is_new = true;
        loop {
            tokio::select! {
                () = stopping.cancelled() => return,
                () = checks.tick() => {}
            }
            let health = self.replicated.health();
            if health.is_retired {
                return self.sessions.common.fail_removed();
            }
            if is_new || health.leader.is_none() {
                is_new = false;
                tokio::select! {
                    () = stopping.cancelled() => return,
                    ((), ()) = async { tokio::join!(self.announce_address(), self.replicated.ask_members()) } => {}
                }
            }
            if health.leader.is_some() {
                tokio::select! {
                    () = stopping.cancelled() => return,
                    ((), (), ()) = async {
                        tokio::join!(self.record_worker_address(), self.record_name(), self.confirm_certificates())
                    } => {}
                }
            }
        }
    }

    /// Record this server's address for workers in the log, if it has changed. The next check
    /// retries a failure.
    async fn record_worker_address(&self) {
        let list = &self.sessions.server_list;
        let Some(command) = self.sessions.common.state.with_state(|state| list.announcement(state))
        else {
            return;
        };
        let address = list.own();
        match self.forwarder.submit(ControlRequest::Command(command)).await {
            Ok(AdminResponse::Outcome(Outcome::Refused { refusal })) => {
                tracing::warn!(worker_addr = address, %refusal, "this server is not advertised");
            }
            Ok(_) => tracing::info!(worker_addr = address, "this server is advertised to workers"),
            Err(error) => {
                tracing::debug!(worker_addr = address, %error, "the cluster has not recorded it yet");
            }
        }
    }

    /// Record this server's name in the log, if it has changed. The next check retries a failure.
    async fn record_name(&self) {
        let command = Command::NameServer { id: self.own_member.id, name: self.name.clone() };
        let is_due = self.sessions.common.state.with_state(|state| {
            state
                .server(self.own_member.id)
                .is_some_and(|server| !server.removed && server.name != self.name)
        });
        if is_due
            && !self.name.is_empty()
            && let Err(error) = self.forwarder.submit(ControlRequest::Command(command)).await
        {
            tracing::debug!(%error, "the cluster has not recorded this server's name yet");
        }
    }

    /// Report to a CA rotation the nodes and clients that have connected here with a certificate of
    /// its current stage.
    async fn confirm_certificates(&self) {
        let node_ids = self.unconfirmed();
        if node_ids.is_empty() {
            return;
        }
        let command = Command::ConfirmCertificates { node_ids };
        if let Err(error) = self.forwarder.submit(ControlRequest::Command(command)).await {
            tracing::debug!(%error, "can't yet tell which members have applied the CA rotation");
        }
    }

    /// Return the nodes and clients that are connected here with a certificate that a CA rotation
    /// waits for.
    fn unconfirmed(&self) -> Vec<NodeId> {
        if self.sessions.common.state.with_state(|state| state.ca_rotation().is_none()) {
            return Vec::new();
        }
        let connected = RefCell::new(Vec::new());
        self.sessions.registry.each(|connection| {
            connected.borrow_mut().push((connection.node_id, connection.not_after));
        });
        self.sessions.common.state.with_state(|state| {
            let connected = connected.into_inner().into_iter();
            let followed =
                connected.filter(|(id, not_after)| state.is_unconfirmed(*id, *not_after));
            followed.map(|(id, _)| id).take(CONFIRMED_MAX).collect()
        })
    }

    /// Announce this server's address to all other members.
    async fn announce_address(&self) {
        if self.own_member.raft_addr.is_empty() {
            return;
        }
        let members = self.replicated.members().peers;
        let others = members.into_iter().filter(|(id, _)| *id != self.own_member.id);
        join_all(others.map(|(id, peer)| {
            announce_address(&self.transport, id, peer.raft_addr, &self.own_member)
        }))
        .await;
    }
}
