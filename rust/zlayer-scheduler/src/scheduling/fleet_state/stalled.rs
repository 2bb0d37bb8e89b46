//! Applies worker stalls to the leader's view of the fleet.

use std::collections::BTreeMap;
use std::sync::Arc;

use zlayer_core::command::Command;
use zlayer_core::events::incident::Stall;
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::{FleetState, Touched, services_on};

impl FleetState {
    /// Return the stalled workers.
    pub fn stalled(&self) -> &Arc<BTreeMap<NodeId, Stall>> {
        &self.stalls.stalled
    }

    /// Whether a node holds a lease, and its last report may no longer be true.
    pub(crate) fn is_in_doubt(&self, node: NodeId) -> bool {
        self.is_silent(node) || self.stalled().contains_key(&node)
    }

    /// Read the incidents that the event log records. A new leader treats a recorded stall as
    /// ongoing until the worker's report shows that it has ended.
    pub(super) fn load_incidents(&mut self, state: &State, is_new_leader: bool) {
        state.incidents().for_each(|event| self.incidents.follow(event));
        if is_new_leader {
            for (node, stall) in &self.incidents.recorded_stalls {
                self.stalls.set(*node, Some(*stall));
            }
        }
        for node in self.stalls.stalled.keys() {
            self.fleet.set_stalled(*node, true);
        }
    }

    /// Find the workers that have stalled or recovered, and the services that this concerns.
    pub(super) fn follow_stalls(&mut self, state: &State, now: MonoMs, touched: &mut Touched) {
        self.stalls.check(state, &self.reported_revisions, now);
        for node in std::mem::take(&mut self.stalls.changed) {
            self.fleet.set_stalled(node, self.stalls.stalled.contains_key(&node));
            touched.names.extend(services_on(state, node));
            touched.has_new_capacity = true;
        }
    }

    /// Return the commands that record new incidents.
    pub(in crate::scheduling) fn take_incidents(
        &mut self,
        state: &State,
        now: MonoMs,
    ) -> Vec<Command> {
        self.incidents.take_due(state, &self.stalls.stalled, now)
    }
}
