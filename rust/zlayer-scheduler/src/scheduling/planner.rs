//! The planner, which decides where services run during one term of leadership.

mod deciding;
mod due;
mod jobs;
mod networks;
mod queue;
mod releases;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::command::Command;
use zlayer_core::names::qualified::local_name;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::Cause;
use zlayer_core::service::ServiceRecord;
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

use super::agenda::Agenda;
use super::backlog::Backlog;
use super::decision::Decision;
use super::dependants::Dependants;
use super::early_reports::EarlyReports;
use super::failure_cause::may_be_version_fault;
use super::fleet_state::{Failed, FleetState};
use super::memory::ServiceMemory;
use super::queue::Queue;
use super::report::NodeReport;
use super::serial_groups::SerialGroups;
use super::shared_volumes::Announced;
use crate::placement::Failures;
use crate::reconcile::update_reserve;

/// Number of names of removed services that may wait for [`Planner::take_changed`]. The limit is
/// reached only if nobody calls that method.
const REMOVED_MAX: usize = 10_000;

/// Decides where services run during one term of leadership.
#[derive(Debug, Clone)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub struct Planner {
    fleet: FleetState,
    services: BTreeMap<String, ServiceMemory>,
    /// Services that may be able to use newly freed capacity.
    growing: BTreeSet<String>,
    /// Services with a scheduled time for their next reconciliation.
    timed: Agenda<MonoMs>,
    /// Services and jobs whose reconciliation is postponed, each with the time at which it resumes.
    /// A large service is postponed to batch its workers' reports, or to wait for missing ones. A
    /// job is postponed so that a request that found it busy can be retried.
    paused: Agenda<MonoMs>,
    /// Finished jobs that only wait for their runs to expire, each with the cluster time of its
    /// next expiry.
    resting: Agenda<UnixMs>,
    early: EarlyReports,
    queue: Queue,
    /// [`State::projects_revision`] when the quotas were loaded.
    projects_revision: u64,
    /// Every job has been reconciled at least once.
    has_reconciled_once: bool,
    dependants: Dependants,
    serial_groups: SerialGroups,
    /// Services to reconcile.
    due: BTreeSet<String>,
    /// Due services that earlier passes had no time for.
    backlog: Backlog,
    /// The newest [`ServiceMemory::stamp`].
    stamp: u64,
    /// Services whose visible state may have changed since [`Planner::take_changed`].
    changed: BTreeSet<String>,
    /// Everything must be reloaded from the control state: at the start, and whenever the fleet may
    /// differ from the records. The reload waits until all proposed decisions have an outcome,
    /// because they hold resources that no record shows yet. Nothing is decided until then.
    must_load: bool,
    /// When the reservations have to be recomputed; `None` while there are no runs.
    reserve_at: Option<MonoMs>,
    /// A monotonic time, and the cluster time at that moment.
    time: (MonoMs, UnixMs),
    /// The servers have yet to agree on the cluster time.
    is_time_unknown: bool,
    /// Whether this leader has backdated the node losses that happened before its election.
    are_losses_dated: bool,
}

impl Default for Planner {
    fn default() -> Self {
        Self {
            fleet: FleetState::default(),
            services: BTreeMap::new(),
            growing: BTreeSet::new(),
            timed: Agenda::default(),
            paused: Agenda::default(),
            resting: Agenda::default(),
            early: EarlyReports::default(),
            queue: Queue::default(),
            projects_revision: 0,
            has_reconciled_once: false,
            dependants: Dependants::default(),
            serial_groups: SerialGroups::default(),
            due: BTreeSet::new(),
            backlog: Backlog::default(),
            stamp: 0,
            changed: BTreeSet::new(),
            must_load: true,
            reserve_at: None,
            time: (MonoMs(0), UnixMs(0)),
            is_time_unknown: false,
            are_losses_dated: false,
        }
    }
}

impl Planner {
    /// Follow the control state, and find out which services have to be reconciled.
    pub fn follow(&mut self, state: &State, now: MonoMs) {
        let mut is_loaded = self.load(state, now);
        let touched = self.fleet.follow(state, now);
        if touched.is_behind {
            self.must_load = true;
            is_loaded |= self.load(state, now);
        }
        if !self.are_losses_dated && !self.is_time_unknown {
            self.are_losses_dated = true;
            self.fleet.backdate_losses(state, now, self.time(now));
            is_loaded |= !self.fleet.view.lost.is_empty();
        }
        if is_loaded || touched.all {
            self.touch(state.services_after("").map(|service| service.name.clone()));
        }
        let may_use_networks =
            |name: &String| state.service(name).is_none_or(|service| service.uses_networks());
        if is_loaded || touched.names.iter().any(may_use_networks) {
            self.fleet.view.neighbours.invalidate();
        }
        self.touch(touched.names);
        self.mark_volume_users_due(state);
        for (node, report) in self.early.take_due(state, now) {
            self.take_report(state, node, &report, now);
        }
        self.follow_networks(state);
        while let Some(name) = self.resting.take_due(self.time(now)) {
            self.due.insert(name);
        }
        if self.changed.len() > 2 * state.service_count() + REMOVED_MAX {
            self.changed.retain(|name| state.service(name).is_some());
        }
        self.follow_projects(state, now);
        while let Some(name) = self.timed.take_due(now) {
            self.due.insert(name);
        }
        if touched.has_new_capacity {
            self.due.extend(self.growing.iter().cloned());
        }
        if self.reserve_at.is_some_and(|at| at <= now || touched.has_new_capacity)
            && !self.must_load
        {
            self.reserve(state, now);
        }
    }

    /// Take the names of the services whose visible state may have changed since the last call, and
    /// return whether the set is complete. Watched services whose workers have yet to report are
    /// held back, because serving replicas would look as if they were starting.
    pub fn take_changed(
        &mut self,
        state: &State,
        now: MonoMs,
        is_watched: impl Fn(&str) -> bool,
    ) -> (BTreeSet<String>, bool) {
        if self.must_load {
            return (BTreeSet::new(), false);
        }
        let fleet = &self.fleet;
        let is_known = |name: &String| {
            !is_watched(name)
                || state.service(name).is_none_or(|service| fleet.has_all_reports(service, now))
        };
        let (known, unknown) = std::mem::take(&mut self.changed).into_iter().partition(is_known);
        self.changed = unknown;
        (known, self.changed.is_empty())
    }

    /// Make [`Planner::take_changed`] return these services, because a client has started to watch
    /// them.
    pub fn mark_watched(&mut self, names: impl IntoIterator<Item = String>) {
        self.changed.extend(names);
    }

    /// Whether the next [`Planner::follow`] reloads everything from the control state, in a pass
    /// over all replicas.
    pub fn is_about_to_load(&self) -> bool {
        self.must_load && !self.services.values().any(|memory| memory.in_flight)
    }

    /// Reload everything from the control state if that is due and possible; return whether it was
    /// done.
    fn load(&mut self, state: &State, now: MonoMs) -> bool {
        let may_load = self.is_about_to_load();
        if may_load {
            self.must_load = false;
            self.fleet.load(state, now);
            self.load_quotas(state);
            self.await_reservations(state, now);
            // All jobs are due after a load, which fills the groups again.
            self.serial_groups = SerialGroups::default();
            for service in state.services_after("") {
                self.reserve_for_update(service.id);
                self.dependants.record_addresses(service);
            }
            // The reloaded fleet does not hold the resources of starts that were deferred to later
            // log entries, so drop those starts.
            self.services.values_mut().for_each(|memory| memory.later = Vec::new());
        }
        may_load
    }

    /// Process a batch of worker reports.
    pub fn take_reports(&mut self, state: &State, now: MonoMs, reports: &[(NodeId, NodeReport)]) {
        self.follow(state, now);
        for (node, report) in reports {
            self.early.record(state, *node, report, now);
            self.take_report(state, *node, report, now);
        }
        self.follow_networks(state);
        if self.fleet.has_new_capacity {
            self.follow(state, now);
        }
    }

    fn take_report(&mut self, state: &State, node: NodeId, report: &NodeReport, now: MonoMs) {
        let (names, failed) = self.fleet.take_report(state, node, report, now);
        self.mark_due_after_report(names);
        if state.node(node).is_some() {
            self.fleet.disks.set(node, &report.volumes);
            self.fleet.disks.recheck_node(node);
            self.fleet.take_written_files(node, &report.written);
            self.mark_volume_users_due(state);
        }
        self.record_remarks(state, node, report);
        self.record_left_files(state, node, report);
        for failure in failed {
            if let Some(service) = state.service_by_id(failure.service) {
                self.record_failure(service, &failure, now);
            }
        }
    }

    /// Mark as due the users of the volumes whose copies have changed.
    fn mark_volume_users_due(&mut self, state: &State) {
        let keys = std::mem::take(&mut self.fleet.disks.changed);
        self.touch(keys.iter().flat_map(|key| state.users_of(key)).map(|user| user.name.clone()));
    }

    /// Return the command that records found data (volume copies that belong to no volume record),
    /// if the log lacks any. If the command is lost, a later call returns it again.
    pub fn take_disk_notes(&mut self, state: &State, now: MonoMs) -> Option<Command> {
        self.fleet.take_disk_notes(state, now)
    }

    /// Return the commands that record as events which workers have stalled, and which guards (the
    /// parent processes of replicas) have died. If a command is lost, a later call returns it
    /// again.
    pub fn take_incidents(&mut self, state: &State, now: MonoMs) -> Vec<Command> {
        self.fleet.take_incidents(state, now)
    }

    /// Record where a replica has failed, and decide whether its version or its node is to blame.
    fn record_failure(&mut self, service: &ServiceRecord, failure: &Failed, now: MonoMs) {
        let Failed { slot, fence, node, .. } = *failure;
        let description = self.describe(service, slot, fence, node);
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.has_new_failure = true;
        memory.last_failure = description.or(memory.last_failure.take());
        let FleetState { view, statuses, .. } = &mut self.fleet;
        if view.causes.get(&fence) == Some(&Cause::Passing) {
            return memory.failures.record_collision(node, now);
        }
        // A node is tried again only when no other one is left, so a second failure on this node
        // means that all nodes were tried.
        let has_failed_everywhere = || {
            memory.failures.has_failed(node)
                && service.replicas().all(|(_, other)| {
                    other.version != service.rollout.target() || view.ended.contains(&other.fence)
                })
        };
        let former = service.rollout.former().and_then(|former| service.spec(former).ok());
        let may_be_version = |status| may_be_version_fault(status, former.map(|spec| &spec.place));
        if statuses.get(&fence).is_some_and(may_be_version) && has_failed_everywhere() {
            view.causes.remove(&fence);
        }
        if service.job.is_some() && !view.causes.contains_key(&fence) {
            // This failure uses up one of a task's attempts, so the retries come to an end even if
            // the node is never excluded.
            return memory.failures.put_last(node, now);
        }
        memory.failures.record(node, now);
    }

    /// Enable a deliberate bug, to test that the simulator detects it.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&mut self, bug: Option<crate::reconcile::PlanBug>) {
        self.fleet.view.planted.bug = bug;
    }

    /// Describe a replica by its worker's latest detail; none if there is no detail.
    fn describe(
        &self,
        service: &ServiceRecord,
        slot: u32,
        fence: u64,
        node: NodeId,
    ) -> Option<String> {
        let detail = self.fleet.statuses.get(&fence).map(|status| status.detail.as_str());
        let detail = detail.filter(|detail| !detail.is_empty())?;
        let node = self.fleet.names.display_name(node);
        Some(format!("{}.{slot} on node {node}: {detail}", local_name(&service.name)))
    }

    /// Record that a decision was committed.
    pub fn committed(&mut self, decision: &Decision, state: &State, now: MonoMs) {
        let Decision { change, service, is_new, .. } = decision;
        self.fleet.forget(service, &change.give_up);
        self.fleet.record_stop_requests(state, service, &change.stop, now);
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.in_flight = false;
        memory.rollout = Some(change.rollout.clone());
        memory.later.clone_from(&change.later);
        self.dependants.record_addresses(service);
        if memory.unsettled.take().is_some() {
            self.reserve_at = Some(now);
        }
        for node in &change.timed_out {
            memory.failures.put_last(*node, now);
        }
        if change.rollout.target() != service.rollout.target() {
            // The recorded failures belong to the abandoned version.
            memory.failures = Failures::default();
        }
        self.touch([service.name.clone()]);
        match state.service(&service.name) {
            Some(record) => self.fleet.records.insert(record.id, Arc::clone(record)),
            None => self.fleet.records.remove(&service.id),
        };
        match state.service(&service.name) {
            Some(record) => self.fleet.view.quotas.set(record, &change.later, &[]),
            None => self.fleet.view.quotas.forget(&service.name),
        }
        self.reserve_for_update(service.id);
        // Two new services that were decided concurrently may have been given the same provisional
        // id.
        match state.service(&service.name).filter(|_| *is_new) {
            Some(known) if known.id == service.id => {}
            // Move the grants to the real id. A full reload would make each new service cost as
            // much as all existing ones.
            Some(known) => {
                change.undo(service, &mut self.fleet.fleet);
                for new in change.starts() {
                    if let Ok(spec) = service.spec(new.version) {
                        self.fleet.fleet.hold(known.id, &spec.place, &new.grant);
                    }
                }
            }
            None => self.must_load |= *is_new,
        }
    }

    /// Record that a decision was not committed, and release its grants.
    pub fn undone(&mut self, decision: &Decision) {
        decision.change.undo(&decision.service, &mut self.fleet.fleet);
        self.fleet.view.quotas.set(&decision.service, [], &[]);
        self.reserve_for_update(decision.service.id);
        self.clear_in_flight(&decision.service.name);
    }

    /// Reserve the capacity that a service needs for its update, based on its last committed
    /// record.
    fn reserve_for_update(&mut self, id: ServiceId) {
        let FleetState { fleet, view, records, .. } = &mut self.fleet;
        let Some(service) = records.get(&id) else {
            return update_reserve::unreserve(id, fleet, view);
        };
        let remembered =
            self.services.get(&service.name).and_then(|memory| memory.rollout.as_ref());
        let rollout = remembered.filter(|rollout| rollout.is_same_record(&service.rollout));
        update_reserve::reserve(service, rollout.unwrap_or(&service.rollout), None, fleet, view);
    }

    /// Record that a decision's outcome is unknown but final: it is either in the control state or
    /// never will be. This forces a reload.
    pub fn lost(&mut self, decision: &Decision) {
        self.clear_in_flight(&decision.service.name);
        self.must_load = true;
    }

    /// Reload placement from the control state, because something other than this planner has
    /// changed it.
    pub fn reload(&mut self) {
        self.must_load = true;
    }

    fn clear_in_flight(&mut self, name: &str) {
        if let Some(memory) = self.services.get_mut(name) {
            memory.in_flight = false;
            memory.unsettled = None;
        }
        self.due.insert(name.to_owned());
    }

    fn is_in_flight(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(|memory| memory.in_flight)
    }

    /// Return the number of services and jobs that the planner tracks.
    pub fn service_count(&self) -> usize {
        self.services.len()
    }

    /// Check that these declarations of one project can share their volumes, before the first of
    /// them is applied.
    ///
    /// # Errors
    /// Returns the reason if they can't.
    pub fn plan_shared_volumes(
        &mut self,
        state: &State,
        declarations: Vec<Announced>,
        now: MonoMs,
    ) -> Result<(), String> {
        self.fleet.plan_shared_volumes(state, declarations, now)
    }

    /// Return the fleet as the leader sees it.
    pub fn fleet(&self) -> &FleetState {
        &self.fleet
    }

    /// Return the in-memory state of a service.
    pub fn memory(&self, name: &str) -> Option<&ServiceMemory> {
        self.services.get(name)
    }
}
