//! Information that is broadcast to all workers: the servers' addresses, so that a worker needs
//! only one address however servers move or are replaced; and when a CA rotation requires new
//! certificates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use zlayer_core::record::NodeId;
use zlayer_core::record::ca_rotation::CaStage;
use zlayer_core::state::State;

/// Addresses at which workers reach the servers, by server id.
#[derive(Debug)]
pub(crate) struct ServerList {
    node_id: NodeId,
    /// This server's address for workers; empty if it has none. It is known here before the log has
    /// recorded it.
    own: String,
    addresses: ArcSwap<Vec<String>>,
    /// The stage of a CA rotation that every server has reached, as [`ServerList::renewals`]
    /// numbers it.
    renewals: AtomicU64,
}

impl ServerList {
    /// Make the list of a server with this address.
    pub(crate) fn new(node_id: NodeId, own: String) -> Self {
        Self { node_id, own, addresses: ArcSwap::default(), renewals: AtomicU64::new(0) }
    }

    /// Address of this server; empty where it has none.
    pub(crate) fn own(&self) -> &str {
        &self.own
    }

    /// Return the list; the same allocation until it changes.
    pub(crate) fn load(&self) -> Arc<Vec<String>> {
        self.addresses.load_full()
    }

    /// Whether the list differs from `sent`. Each heartbeat calls this, so it writes to no shared
    /// memory.
    pub(crate) fn differs_from(&self, sent: &Arc<Vec<String>>) -> bool {
        *self.addresses.load() != *sent
    }

    /// Return a number that changes whenever members have to renew their certificates; 0 if no
    /// renewal is due.
    pub(crate) fn renewals(&self) -> u64 {
        self.renewals.load(Ordering::Relaxed)
    }

    /// Reload the addresses and the rotation stage from the control state. Returns whether either
    /// has changed.
    pub(crate) fn refresh(&self, state: &State) -> bool {
        let servers = state.servers().filter(|server| !server.removed);
        let addresses = servers.map(|server| {
            let is_own = server.id == self.node_id && !self.own.is_empty();
            if is_own { &self.own } else { &server.worker_addr }
        });
        let known: Vec<_> = addresses.filter(|address| !address.is_empty()).cloned().collect();
        let is_new = known != **self.addresses.load();
        if is_new {
            self.addresses.store(Arc::new(known));
        }
        let rotation = state.ca_rotation().filter(|_| state.all_servers_reached_ca_stage());
        let renewals = rotation.map_or(0, |rotation| {
            2 * rotation.started_ms.0 + u64::from(rotation.stage == CaStage::Sign)
        });
        is_new | (self.renewals.swap(renewals, Ordering::Relaxed) != renewals)
    }
}

#[cfg(test)]
mod tests {
    use zlayer_core::command::{Command, Entry};
    use zlayer_core::time::UnixMs;

    use super::*;

    fn apply(state: &mut State, command: Command) {
        let index = state.applied_index() + 1;
        state.apply(index, &Entry { stamp_ms: UnixMs(1), command });
    }

    fn note(state: &mut State, id: NodeId, worker_addr: &str) {
        let raft_addr = format!("h{id}:1");
        let api_addr = String::new();
        apply(state, Command::NoteServer { id, raft_addr, api_addr, levels: None });
        if !worker_addr.is_empty() {
            apply(state, Command::NoteWorkerAddress { id, worker_addr: worker_addr.into() });
        }
    }

    #[test]
    fn lists_current_servers_with_this_servers_configured_address() {
        let mut state = State::new("c".into());
        let list = ServerList::new(2, "b:2".into());
        assert!(!list.refresh(&state), "no servers are recorded yet");
        note(&mut state, 1, "a:1");
        note(&mut state, 2, "before:2");
        note(&mut state, 3, "");
        assert!(list.refresh(&state));
        assert_eq!(*list.load(), ["a:1", "b:2"]);
        let before = list.load();
        assert!(!list.refresh(&state));
        assert!(Arc::ptr_eq(&before, &list.load()));
        note(&mut state, 3, "c:3");
        apply(&mut state, Command::RemoveServer { id: 1 });
        assert!(list.refresh(&state));
        assert_eq!(*list.load(), ["b:2", "c:3"]);
    }
}
