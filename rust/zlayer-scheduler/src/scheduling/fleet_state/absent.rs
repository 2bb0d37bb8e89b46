//! Tracks the lost nodes on which a `per_node` service no longer expects to have a replica.

use zlayer_core::service::{Kind, ServiceRecord, Spec};
use zlayer_core::time::MonoMs;

use super::FleetState;

impl FleetState {
    /// Whether a service should have a replica in this slot. A `per_node` service does not count a
    /// node that has been lost for `disconnect.lost_after`, although the replica there stays
    /// assigned.
    pub(crate) fn wants_slot(&self, service: &ServiceRecord, spec: &Spec, slot: u32) -> bool {
        if spec.kind == Kind::Service {
            return slot < service.wanted;
        }
        self.written_off.get(&slot.into()).is_none_or(|services| !services.contains(&service.id))
    }

    /// Record the nodes that have been lost for so long that this `per_node` service no longer
    /// expects a replica on them.
    pub(super) fn record_lost_nodes(&mut self, service: &ServiceRecord, now: MonoMs) {
        let spec = service.spec(service.rollout.target()).ok();
        let Some(spec) = spec.filter(|spec| spec.kind == Kind::PerNode) else { return };
        for (node, loss) in &self.view.lost {
            if loss.replace_at(spec).is_some_and(|at| now >= at) {
                self.written_off.entry(*node).or_default().insert(service.id);
            }
        }
    }

    /// Return the number of replicas that a service should have now.
    pub fn replicas_wanted(&self, service: &ServiceRecord) -> usize {
        match service.spec(service.rollout.target()) {
            Ok(spec) if spec.kind != Kind::Service => {
                service.slots.keys().filter(|slot| self.wants_slot(service, spec, **slot)).count()
            }
            _ => service.wanted as usize,
        }
    }
}
