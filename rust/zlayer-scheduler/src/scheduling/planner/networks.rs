//! Wakes the services whose private networks have changed, and lets an operator override a wait for
//! a network.

use zlayer_core::rollout::{Wait, WaitFor};
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;

use super::Planner;
use crate::reconcile::Change;
use crate::scheduling::decision::ServiceRequest;

impl Planner {
    /// Mark a service as due if the nodes in its private networks have changed.
    pub(super) fn follow_networks(&mut self, state: &State) {
        let names = self.fleet.refresh_neighbours(state);
        self.mark_due_after_report(names);
    }

    /// Begin an override if a request resumes a change that waits for a network. Any other request
    /// ends the override. Resuming a paused or held update only continues that update.
    pub(super) fn follow_override(&mut self, service: &ServiceRecord, request: &ServiceRequest) {
        let Some(memory) = self.services.get(&service.name).filter(|_| !request.dry_run) else {
            return;
        };
        let is_running =
            memory.rollout.as_ref().is_some_and(|rollout| rollout.is_active() && !rollout.paused);
        let overridden = &mut self.fleet.view.neighbours.overridden;
        if request.verb != ServiceVerb::Resume {
            overridden.remove(&service.id);
        } else if is_running && memory.network_wait().is_some() {
            overridden.insert(service.id, service.newest());
        }
    }

    /// End a service's override once its change is complete.
    pub(super) fn end_override(&mut self, service: &ServiceRecord, change: &Change) {
        // These waits can last for ever, and an override must not.
        let is_idle =
            |wait: &Wait| matches!(wait.what, WaitFor::Node { .. } | WaitFor::Place { .. });
        if change.is_empty(service) && change.waits.iter().all(is_idle) {
            self.fleet.view.neighbours.overridden.remove(&service.id);
        }
    }
}
