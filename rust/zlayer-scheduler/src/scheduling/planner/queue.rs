//! The planner's side of the queue: reservations, quotas and listings.

use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::usage::Account;

use super::Planner;
use crate::reconcile::{PlanBug, Reservations};
use crate::scheduling::fleet_state::FleetState;
use crate::scheduling::next_reconcile::PLACEMENT_RETRY_MS;
use crate::scheduling::queue::{Listed, ProjectTotals, Queued, Round};
use crate::sharing::Quotas;

impl Planner {
    fn round<'a>(&'a self, state: &'a State, now: MonoMs) -> Round<'a> {
        let FleetState { fleet, view, .. } = &self.fleet;
        let queue = &self.queue;
        let memories = &self.services;
        let time = self.time(now);
        Round { queue, state, memories, fleet, view, now, time }
    }

    /// Recount the quota usage of all projects.
    pub(super) fn load_quotas(&mut self, state: &State) {
        let view = &mut self.fleet.view;
        view.quotas = Quotas::default();
        view.quotas.set_projects(state.projects());
        if !view.planted.is(PlanBug::QuotasNotLoaded) {
            state.services_after("").for_each(|service| view.quotas.set(service, [], &[]));
        }
    }

    /// Reload the settings of projects if they have changed.
    pub(super) fn follow_projects(&mut self, state: &State, now: MonoMs) {
        if self.projects_revision != state.projects_revision() {
            self.projects_revision = state.projects_revision();
            self.fleet.view.quotas.set_projects(state.projects());
            self.reserve_at = Some(now);
        }
    }

    /// If this leader takes over running tasks, hand out no more until it knows the whole queue.
    pub(super) fn await_reservations(&mut self, state: &State, now: MonoMs) {
        let view = &mut self.fleet.view;
        let mut services = state.services_after("");
        if !self.has_reconciled_once
            && services.any(|service| service.job.is_some() && !service.slots.is_empty())
            && !view.planted.is(PlanBug::ReservationsNotAwaited)
            && !view.planted.is(PlanBug::QuotasNotLoaded)
        {
            view.reservations.are_unknown = true;
            self.reserve_at = Some(now);
        }
    }

    /// Recompute the reservations, and mark the affected services and jobs as due.
    pub(super) fn reserve(&mut self, state: &State, now: MonoMs) {
        if self.fleet.view.reservations.are_unknown {
            if !self.has_reconciled_once {
                return;
            }
            self.due.extend(self.queue.with_lanes.iter().cloned());
        }
        let has_runs = self.queue.has_runs();
        self.reserve_at = has_runs.then(|| now.plus(PLACEMENT_RETRY_MS));
        if has_runs && (self.queue.lacks_room() || self.fleet.view.quotas.left.is_any_exceeded()) {
            let (reservations, concerned) = self.round(state, now).reserve();
            self.fleet.view.reservations = reservations;
            self.due.extend(concerned);
        } else {
            self.fleet.view.reservations = Reservations::default();
        }
    }

    /// Whether the queue has all jobs. A new leader has to reconcile them first.
    pub fn knows_queue(&self) -> bool {
        self.has_reconciled_once
    }

    /// Return the first `limit` entries of the queue that `is_shown` selects, and the total number
    /// that it selects.
    pub fn list_queue<'a>(
        &'a self,
        state: &'a State,
        now: MonoMs,
        is_shown: &dyn Fn(&Account, &Queued) -> bool,
        limit: usize,
    ) -> (Vec<Listed<'a>>, usize) {
        self.round(state, now).list(is_shown, limit)
    }

    /// Return when the next task of a waiting run is expected to start. Return `None` if the run
    /// has no reservation, or waits for a task without a time limit.
    pub fn expected_start(&self, job: &ServiceRecord, run: u64) -> Option<UnixMs> {
        self.fleet.view.reservations.claims.get(&(job.id, run))?.expected_start
    }

    /// Return what each project holds and waits for, by name.
    pub fn project_totals(&self, state: &State, now: MonoMs) -> Vec<ProjectTotals> {
        self.round(state, now).totals()
    }
}
