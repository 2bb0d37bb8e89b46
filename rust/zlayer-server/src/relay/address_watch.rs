//! Detects that the cluster spans several machines, and then moves this machine's workers off their
//! loopback addresses.

use std::sync::Arc;

use tokio::net::lookup_host;
use zlayer_core::events::record::EventKind;
use zlayer_core::record::NodeRecord;
use zlayer_core::state::State;
use zlayer_server_admin::services::state::Services;

/// Maximum number of events read at a time. After more than that, all members are scanned instead.
const EVENTS_MAX: usize = 1_000;

/// The task that watches the members' addresses.
pub(crate) struct AddressWatch {
    pub(crate) services: Arc<Services>,
}

impl AddressWatch {
    /// Run until the server stops.
    pub(crate) async fn run(self) {
        let stopping = self.services.common.stopping.clone();
        let _ = stopping.run_until_cancelled(self.watch()).await;
    }

    async fn watch(self) {
        let common = &self.services.common;
        let sessions = &self.services.sessions;
        let mut revisions = common.log.watch();
        let mut seen = None;
        loop {
            if !sessions.addresses.has_other_machine() {
                for name in common.state.with_state(|state| self.record_members(state, &mut seen)) {
                    for address in lookup_host(name).await.into_iter().flatten() {
                        sessions.addresses.record_member(address.ip());
                    }
                }
            }
            common.state.with_state(|state| {
                for (node, inventory) in sessions.addresses.reassign(state) {
                    sessions.worker_reports.queue_inventory(node, Some(inventory));
                }
            });
            if revisions.changed().await.is_err() {
                // The log has ended, which stops the server.
                return std::future::pending().await;
            }
        }
    }

    /// Record the addresses of the nodes that changed after the revision `seen`. If a server has
    /// joined, return the `host:port` of all other servers.
    fn record_members(&self, state: &State, seen: &mut Option<u64>) -> Vec<String> {
        let record = |node: &NodeRecord| {
            if let Some(ip) = node.address().and_then(|address| address.parse().ok()) {
                self.services.sessions.addresses.record_member(ip);
            }
        };
        let new_events = seen.replace(state.revision()).and_then(|after| {
            let page = state.events_after(after, EVENTS_MAX);
            (after + 1 >= page.first_kept && page.events.len() < EVENTS_MAX).then_some(page.events)
        });
        if let Some(events) = new_events {
            let changed = events.iter().filter(|event| event.kind == EventKind::InventoryChanged);
            changed.filter_map(|event| state.node(event.node_id)).for_each(record);
            if events.iter().all(|event| event.kind != EventKind::ServerJoined) {
                return Vec::new();
            }
        } else {
            state.nodes().for_each(record);
        }
        let own_id = self.services.common.node_id;
        let servers = state.servers().filter(|server| !server.removed && server.id != own_id);
        let peers = self.services.sessions.mode.other_addresses();
        servers.map(|server| server.raft_addr.clone()).chain(peers).collect()
    }
}
