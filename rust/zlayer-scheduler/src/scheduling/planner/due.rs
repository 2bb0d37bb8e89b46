//! Tracks which services the planner has to reconcile, and when.
//!
//! A reconciliation costs a pass over the replicas of one service. So a service is due only when
//! something of its own has changed, a large service batches its reports, and a pass defers work
//! that would keep requests waiting.

use std::collections::BTreeSet;
use std::sync::Arc;

use zlayer_core::service::ReplacementStep::{Returning, Vacating};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::Planner;
use crate::reconcile::QueuePosition;
use crate::scheduling::decision::Draft;
use crate::scheduling::needs::watched;
use crate::scheduling::next_reconcile::pause_ms;

/// Cost ratio: one reconciliation of a service costs about as much as this many scans for its
/// missing worker reports.
const SCAN_SHARE: usize = 10;

impl Planner {
    /// Mark these services as changed and due.
    pub(super) fn touch(&mut self, names: impl IntoIterator<Item = String>) {
        for name in names {
            self.mark_changed(&name);
            self.due.insert(name);
        }
    }

    /// Mark these services as changed by workers' reports. A small service is due at once. A large
    /// one batches its reports, and is due when its pause between reconciliations is over.
    pub(super) fn mark_due_after_report(&mut self, names: BTreeSet<String>) {
        for name in names {
            self.mark_changed(&name);
            match self.services.get(&name).filter(|memory| memory.pause_ms > 0) {
                _ if self.paused.get(&name).is_some() => {}
                Some(memory) => self.paused.set(&name, Some(memory.pause_until)),
                None => _ = self.due.insert(name),
            }
        }
    }

    fn mark_changed(&mut self, name: &str) {
        if let Some(memory) = self.services.get_mut(name) {
            self.stamp += 1;
            memory.stamp = self.stamp;
        }
        if !self.changed.contains(name) {
            self.changed.insert(name.to_owned());
        }
    }

    /// Return the services that are due, except those with a decision in flight or with workers
    /// that have yet to report.
    pub fn take_due(&mut self, state: &State, now: MonoMs) -> Vec<Draft> {
        self.take_some_due(state, now, usize::MAX)
    }

    /// Like [`Planner::take_due`], but take services only until their total weight reaches
    /// `budget`. If any are left, [`Planner::next_reconcile_at`] is immediate. Jobs are always
    /// taken, because they get capacity in queue order.
    pub fn take_some_due(&mut self, state: &State, now: MonoMs, mut budget: usize) -> Vec<Draft> {
        let mut drafts = Vec::new();
        if self.must_load {
            return drafts;
        }
        self.has_reconciled_once = true;
        while let Some(name) = self.paused.take_due(now) {
            if let Some(memory) = self.services.get_mut(&name) {
                memory.pause_until = now.plus(memory.pause_ms);
            }
            self.due.insert(name);
        }
        self.dependants.wake(state, &mut self.due, now);
        self.update_serial_groups(state);
        for name in std::mem::take(&mut self.due) {
            if state.service(&name).is_some_and(|service| service.job.is_none()) {
                self.backlog.push(name);
            } else {
                self.draft_or_defer(state, name, now, &mut drafts);
            }
        }
        while budget > 0
            && let Some(name) = self.backlog.pop()
        {
            budget = budget.saturating_sub(self.draft_or_defer(state, name, now, &mut drafts));
        }
        // Drafts that come first get capacity first. Jobs end up in queue order, and services in
        // order of their names.
        drafts.sort_by(|a, b| a.service.name.cmp(&b.service.name));
        // Services that have freed capacity for their own successors go first, so that no other
        // service takes it.
        drafts.sort_by_cached_key(|Draft { service, .. }| {
            let mut replacements = service.replacements.values();
            !replacements.any(|replacement| matches!(replacement.step, Vacating | Returning))
        });
        drafts.sort_by_cached_key(|Draft { service, .. }| {
            let (run, _) = service.job.as_ref()?.unfinished().next()?;
            Some(self.fleet.view.reservations.with_turn(QueuePosition::of(service, run)))
        });
        drafts
    }

    /// Update the serial groups from all due jobs before any run is admitted, and wake the jobs
    /// whose turn has come. A job with a decision in flight keeps the memberships of that decision.
    fn update_serial_groups(&mut self, state: &State) {
        let mut woken = Vec::new();
        for name in &self.due {
            if !self.is_in_flight(name) {
                woken.extend(self.serial_groups.set(name, state.service(name).map(AsRef::as_ref)));
            }
        }
        self.due.extend(woken);
    }

    /// Add the service's draft to `drafts`, or postpone the service. Return the cost of the work,
    /// in the unit of `ServiceRecord::weight`.
    fn draft_or_defer(
        &mut self,
        state: &State,
        name: String,
        now: MonoMs,
        drafts: &mut Vec<Draft>,
    ) -> usize {
        if self.is_in_flight(&name) {
            self.due.insert(name);
            return 0;
        }
        self.paused.set(&name, None);
        let Some(service) = state.service(&name) else {
            self.services.remove(&name);
            self.growing.remove(&name);
            self.timed.set(&name, None);
            self.queue.remove(&name);
            self.resting.set(&name, None);
            return 0;
        };
        // A job can change after every commit for hours, so its reconciliation pauses to let a
        // waiting request through. A service does not pause, because others would take the capacity
        // that it has freed.
        let request_retry_until = self.services.get(&name).map(|memory| memory.request_retry_until);
        if service.job.is_some() && request_retry_until > Some(now) {
            self.paused.set(&name, request_retry_until);
            self.due.insert(name);
            return 0;
        }
        if !self.fleet.has_all_reports(service, now) {
            let pause_ms = pause_ms(service, 0);
            if pause_ms == 0 {
                self.due.insert(name);
                return 0;
            }
            self.paused.set(&name, Some(now.plus(pause_ms)));
            return service.weight() / SCAN_SHARE;
        }
        watched(state, service).for_each(|needed| self.dependants.add(state, &needed, service));
        // This cannot fail here: only a user's request can be refused.
        if let Ok(draft) = self.with_needs(state, Arc::clone(service), None, now) {
            if !draft.needs.is_empty() {
                self.due.extend(self.serial_groups.set(&name, Some(&draft.service)));
            }
            drafts.push(draft);
        }
        service.weight()
    }

    /// Return the next time at which a service must be reconciled even if nothing changes.
    pub fn next_reconcile_at(&self) -> Option<MonoMs> {
        let at_once = (!self.backlog.is_empty()).then_some(MonoMs(0));
        // These three timers are ignored while a reload is pending, because nothing is decided
        // until the reload, which waits for a commit.
        let held_up = [at_once, self.paused.next(), self.reserve_at];
        let held_up = held_up.into_iter().flatten().filter(|_| !self.must_load);
        held_up.chain(self.timed.next()).chain(self.next_expiry()).min()
    }

    /// Compare the incrementally maintained indexes with a full scan. For tests and the simulator.
    ///
    /// # Errors
    /// The first difference.
    pub fn check_indexes(&self) -> Result<(), String> {
        for (name, memory) in &self.services {
            let is_due = self.due.contains(name) || self.backlog.contains(name);
            if !is_due && self.timed.get(name) != memory.reconcile_at {
                return Err(format!(
                    "the look at {name} at {:?} is not planned",
                    memory.reconcile_at
                ));
            }
            if (memory.pending > 0 || !memory.runs.is_empty()) && !self.growing.contains(name) {
                return Err(format!("new room would not wake {name}"));
            }
        }
        self.fleet.check_steady()
    }
}
