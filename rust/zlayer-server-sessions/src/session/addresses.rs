//! Chooses an address for workers that advertise none, by the rules of
//! [`zlayer_core::node::address`].

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use zlayer_core::node::address::Origin;
use zlayer_core::record::{Inventory, NodeId};
use zlayer_core::state::State;

use super::connection::Connection;

/// The state that this server needs to choose workers' addresses.
#[derive(Debug, Default)]
pub struct Addresses {
    /// Address of another machine of the cluster.
    other_machine: OnceLock<IpAddr>,
    /// Workers on this machine whose sessions began without an address for other machines.
    local: Mutex<BTreeMap<NodeId, LocalWorker>>,
    /// Chosen addresses that differ from the worker's source address. These are rare, so
    /// `Connection` has no field for them.
    chosen: Mutex<BTreeMap<NodeId, IpAddr>>,
}

#[derive(Debug)]
struct LocalWorker {
    connection: Weak<Connection>,
    origin: Origin,
    inventory: Inventory,
    /// The worker's address is final for the rest of the session.
    is_final: bool,
}

impl Addresses {
    /// Whether the cluster is known to have another machine.
    pub fn has_other_machine(&self) -> bool {
        self.other_machine.get().is_some()
    }

    /// Return the IP address of a worker's replicas, unless it advertises one.
    pub(crate) fn get(&self, connection: &Connection) -> IpAddr {
        let chosen = self.chosen.lock().unwrap_or_else(PoisonError::into_inner);
        chosen.get(&connection.node_id).copied().unwrap_or(connection.address.ip().to_canonical())
    }

    /// Record the address of a node or server, to detect that the cluster has another machine.
    pub fn record_member(&self, ip: IpAddr) {
        if !self.has_other_machine() && source_address_towards(ip).is_some() {
            self.other_machine.get_or_init(|| ip);
        }
    }

    /// Fill in the address in the inventory of a new session, unless the worker advertises its own.
    pub(crate) fn assign(
        &self,
        state: &State,
        connection: &Arc<Connection>,
        origin: Origin,
        inventory: Option<&mut Inventory>,
    ) {
        let mut local = self.local.lock().unwrap_or_else(PoisonError::into_inner);
        local.remove(&connection.node_id);
        let Some(inventory) = inventory.filter(|inventory| inventory.address.is_empty()) else {
            return;
        };
        if !self.choose(state, connection, origin, inventory) {
            let weak = Arc::downgrade(connection);
            let inventory = inventory.clone();
            local.insert(
                connection.node_id,
                LocalWorker { connection: weak, origin, inventory, is_final: false },
            );
        }
    }

    /// Choose again for the workers on this machine; return the inventories that differ from the
    /// recorded ones.
    pub fn reassign(&self, state: &State) -> Vec<(NodeId, Inventory)> {
        let mut changed = Vec::new();
        if !self.has_other_machine() {
            return changed;
        }
        self.local.lock().unwrap_or_else(PoisonError::into_inner).retain(|node, worker| {
            let open =
                worker.connection.upgrade().filter(|connection| connection.socket.end().is_none());
            let Some(connection) = open else { return false };
            if !worker.is_final {
                worker.is_final =
                    self.choose(state, &connection, worker.origin, &mut worker.inventory);
            }
            // Compare even after it was recorded: the inventory from the worker's hello may reach
            // the log later.
            if state
                .node(*node)
                .is_some_and(|record| record.inventory.as_ref() != Some(&worker.inventory))
            {
                changed.push((*node, worker.inventory.clone()));
            }
            true
        });
        changed
    }

    /// Set the address in an inventory, and return whether it is final for the rest of the session.
    ///
    /// The address is stored while the state is locked, so replicas that are assigned later start
    /// with it.
    fn choose(
        &self,
        state: &State,
        connection: &Connection,
        origin: Origin,
        inventory: &mut Inventory,
    ) -> bool {
        let outward = self
            .other_machine
            .get()
            .filter(|_| origin.is_local())
            .and_then(|ip| source_address_towards(*ip));
        let chosen = origin.choose(outward, address_in_use(state, connection.node_id));
        let mut unusual = self.chosen.lock().unwrap_or_else(PoisonError::into_inner);
        if chosen.ip == connection.address.ip().to_canonical() {
            unusual.remove(&connection.node_id);
        } else {
            unusual.insert(connection.node_id, chosen.ip);
        }
        inventory.address = chosen.ip.to_string();
        inventory.address_in_doubt = chosen.is_in_doubt;
        !origin.is_local() || outward == Some(chosen.ip)
    }
}

/// Return the address of a node if a service has ports there.
fn address_in_use(state: &State, node: NodeId) -> Option<IpAddr> {
    let mut items = state.assignments(node)?.items();
    items.find(|item| item.lane.is_none() && !item.grant.ports.is_empty())?;
    state.node(node)?.address()?.parse().ok()
}

/// Return this machine's source address on the route to `to`; `None` if there is no route, or if
/// `to` is this machine.
fn source_address_towards(to: IpAddr) -> Option<IpAddr> {
    if to.is_loopback() {
        return None;
    }
    let any =
        if to.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    // This only looks the route up: nothing is sent.
    socket.connect((to, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|source| *source != to && !source.is_loopback())
}

#[cfg(test)]
mod tests {
    use zlayer_core::command::{Command, Entry, Outcome};
    use zlayer_core::record::Labels;
    use zlayer_core::time::UnixMs;

    use super::*;
    use zlayer_net::peer_identity::WorkerIdentity;

    const NODE: NodeId = 1;

    fn commit(state: &mut State, command: Command) {
        let index = state.applied_index() + 1;
        let outcome = state.apply(index, &Entry { stamp_ms: UnixMs(1), command });
        assert!(!matches!(outcome, Outcome::Refused { .. }), "{outcome:?}");
    }

    #[test]
    fn an_inventory_is_reassigned_until_it_is_recorded() {
        let mut state = State::new("zl-test".into());
        commit(&mut state, Command::JoinPeer { id: NODE, name: "a".into(), labels: Labels::new() });
        let source = (Ipv4Addr::LOCALHOST, 9).into();
        let identity = WorkerIdentity { node_id: NODE, replica: None, not_after: UnixMs(u64::MAX) };
        let connection = Arc::new(Connection::new(1, identity, source, Arc::default()));
        // A loopback address has no outward route, so the test does not depend on the host's routes.
        let other_machine = IpAddr::V4(Ipv4Addr::LOCALHOST).into();
        let addresses = Addresses { other_machine, ..Addresses::default() };
        let mut offered = Inventory { gpu_model: "A100".into(), ..Inventory::default() };
        let origin = Origin { own: Some(source), source };
        addresses.assign(&state, &connection, origin, Some(&mut offered));

        assert_eq!(addresses.reassign(&state), [(NODE, offered.clone())]);
        commit(&mut state, Command::NoteInventory { node_id: NODE, inventory: Some(offered) });
        assert_eq!(addresses.reassign(&state), []);
    }
}
