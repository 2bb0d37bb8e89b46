//! Records when a published port leaves a node, because visitors may know only that node's address.

use std::collections::BTreeSet;

use crate::events::record::EventKind;
use crate::record::NodeId;
use crate::record::node_names::NodeNames;
use crate::service::{PublishedPort, ServiceRecord, Spec, StopCause};
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;

/// Maximum number of port moves that a service remembers. The same limit applies to the port move
/// events of one log entry.
const MOVES_MAX: usize = 16;

impl ServiceRecord {
    fn published_by(&self, version: u64) -> &[PublishedPort] {
        self.spec(version).map_or(&[], Spec::published)
    }

    /// Return the node at which visitors expect a slot's published ports: that of its oldest
    /// replica, or else of the replica that it last had.
    fn publishing_node(&self, slot: u32) -> Option<NodeId> {
        let oldest = self.slots.get(&slot).and_then(|slot| slot.replicas.first());
        let (version, node) = if let Some(replica) = oldest {
            (replica.version, replica.grant.node)
        } else {
            let former = self.former.iter().find(|former| {
                former.slot == slot && former.stop_cause != Some(StopCause::ScaleDown)
            })?;
            (former.version, former.node)
        };
        (!self.published_by(version).is_empty()).then_some(node)
    }

    /// Describe the move of a slot's published ports from `origin` to the slot's current node. The
    /// text is part of the control state, so changing its wording needs a feature level.
    pub fn describe_port_move(
        &self,
        slot: u32,
        origin: NodeId,
        names: &NodeNames,
    ) -> Option<String> {
        let replica = self.slots.get(&slot)?.replicas.first()?;
        let ports = match self.published_by(replica.version) {
            [] => return None,
            [port] => port.to_string(),
            [first, second] => format!("{first} and {second}"),
            [first, others @ ..] => format!("{first} and {} more", others.len()),
        };
        let from = names.display_name(origin);
        let to = names.display_name(replica.grant.node);
        Some(format!("published {ports} moved from node {from} to node {to}"))
    }
}

impl State {
    /// Record the published ports that a change has moved, as events and in
    /// [`ServiceRecord::port_origins`].
    pub(super) fn record_port_moves(
        &mut self,
        before: &ServiceRecord,
        service: &mut ServiceRecord,
    ) {
        let publishes =
            service.versions.keys().any(|number| !service.published_by(*number).is_empty());
        if self.follows(LegacyRule::NoPortMoves) || !publishes {
            return;
        }
        let open: BTreeSet<NodeId> =
            service.slots.keys().filter_map(|slot| service.publishing_node(*slot)).collect();
        let moves = service.slots.keys().filter_map(|&slot| {
            let from = before.publishing_node(slot).filter(|node| !open.contains(node))?;
            Some((slot, from, service.publishing_node(slot)?))
        });
        for (slot, from, to) in moves.take(MOVES_MAX).collect::<Vec<_>>() {
            let mut names = NodeNames::default();
            for id in [from, to] {
                names.set(id, self.node(id).map(|node| node.name.as_str()));
            }
            if let Some(detail) = service.describe_port_move(slot, from, &names) {
                self.record_service_event(EventKind::PortMoved, &service.name, &detail);
            }
            if service.port_origins.len() < MOVES_MAX {
                service.port_origins.entry(slot).or_insert(from);
            }
        }
        let wanted = service.wanted;
        service.port_origins.retain(|slot, origin| *slot < wanted && !open.contains(origin));
    }
}
