//! Information that is broadcast to all workers: the servers' addresses, so that a worker needs
//! only one address however servers move or are replaced; and when a CA rotation requires new
//! certificates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::record::ca_rotation::CaStage;
use zlayer_core::state::State;

/// Addresses at which workers reach the servers, by server id.
#[derive(Debug)]
pub struct ServerList {
    node_id: NodeId,
    /// This server's address for workers and its fallback; each empty if there is none. They are
    /// known here before the log has recorded them.
    own: [String; 2],
    /// Number of workers that were asked to move.
    moves: AtomicU64,
    addresses: ArcSwap<Vec<String>>,
    /// The stage of a CA rotation that every server has reached, as [`ServerList::renewals`]
    /// numbers it.
    renewals: AtomicU64,
}

impl ServerList {
    /// Make the list of a server with this address and this fallback.
    pub(crate) fn new(node_id: NodeId, own: [String; 2]) -> Self {
        Self {
            node_id,
            own,
            moves: AtomicU64::new(0),
            addresses: ArcSwap::default(),
            renewals: AtomicU64::new(0),
        }
    }

    /// Address of this server; empty where it has none.
    pub fn own(&self) -> &str {
        &self.own[0]
    }

    /// Return the command that records this server's addresses, unless the log has them already.
    pub fn announcement(&self, state: &State) -> Option<Command> {
        let server = state.server(self.node_id).filter(|server| !server.removed)?;
        let note = |address: &str, fallback: &str| Command::NoteWorkerAddress {
            id: self.node_id,
            worker_addr: address.to_owned(),
            worker_fallback_addr: fallback.to_owned(),
        };
        let [address, fallback] = &self.own;
        let wanted = note(address, fallback);
        let recorded = note(&server.worker_addr, &server.worker_fallback_addr);
        (!address.is_empty() && wanted != recorded).then_some(wanted)
    }

    /// Return the address that a worker is asked to move to; empty if the server has none. A worker
    /// may reach only one of two addresses, and is asked again after a failure, so they alternate.
    pub(crate) fn move_target(&self, state: &State, server: NodeId) -> String {
        let Some(server) = state.server(server) else { return String::new() };
        let is_fallbacks_turn = self.moves.fetch_add(1, Ordering::Relaxed) % 2 == 1;
        if is_fallbacks_turn && !server.worker_fallback_addr.is_empty() {
            return server.worker_fallback_addr.clone();
        }
        server.worker_addr.clone()
    }

    /// Return the list; the same allocation until it changes.
    pub fn load(&self) -> Arc<Vec<String>> {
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
        let mut known: Vec<String> = Vec::new();
        for server in servers {
            let is_own = server.id == self.node_id && !self.own().is_empty();
            let recorded = [&server.worker_addr, &server.worker_fallback_addr];
            for address in if is_own { self.own.each_ref() } else { recorded } {
                // Machines without a name of their own can have the same fallback.
                if !address.is_empty() && !known.contains(address) {
                    known.push(address.clone());
                }
            }
        }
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
    #![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

    use zlayer_core::command::Entry;
    use zlayer_core::level_range::LevelRange;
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
            apply(
                state,
                Command::NoteWorkerAddress {
                    id,
                    worker_addr: worker_addr.into(),
                    worker_fallback_addr: String::new(),
                },
            );
        }
    }

    #[test]
    fn lists_current_servers_with_this_servers_configured_address() {
        let mut state = State::new("c".into());
        let list = ServerList::new(2, ["b:2".into(), String::new()]);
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

    #[test]
    fn both_addresses_of_a_server_are_listed() {
        let mut state = State::new("c".into());
        let levels = Some(LevelRange::OWN);
        let raft_addr = "h:1".into();
        let api_addr = String::new();
        apply(&mut state, Command::NoteServer { id: 1, raft_addr, api_addr, levels });
        let own = ServerList::new(1, ["10.0.0.1:3".into(), "host:3".into()]);
        let other = ServerList::new(2, Default::default());
        let announcement = own.announcement(&state).unwrap();
        apply(&mut state, announcement);
        assert!(own.announcement(&state).is_none());
        assert!(other.refresh(&state));
        assert_eq!(*other.load(), ["10.0.0.1:3", "host:3"]);
        assert_eq!([(); 2].map(|()| other.move_target(&state, 1)), ["10.0.0.1:3", "host:3"]);
    }
}
