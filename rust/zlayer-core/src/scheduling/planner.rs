//! Decides what services run where, during one leadership.

mod due;
mod jobs;
mod queue;
mod releases;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::agenda::Agenda;
use super::backlog::Backlog;
use super::cause::may_be_versions;
use super::decision::{Decision, Draft, ServiceRequest, Undecided};
use super::dependants::Dependants;
use super::early_reports::EarlyReports;
use super::fleet_state::{Failed, FleetState};
use super::memory::ServiceMemory;
use super::needs::{NeedsLook, mark_retried};
use super::next_look::{next_look, pause_ms};
use super::queue::Queue;
use super::report::NodeReport;
use super::shared_volumes::Announced;
use super::{optional_keys, project_rules};
use crate::advice::{Advice, AdviceVerb};
use crate::command::{Command, Refusal};
use crate::job::JobVerb;
use crate::placement::Failures;
use crate::qualified_name::local_name;
use crate::reconcile::{Change, PlanBug, rebalance, reconcile, reconcile_unheard, release};
use crate::record::NodeId;
use crate::rollout::{Cause, Phase, Preparation, WaitFor};
use crate::service::{Intent, Kind, ReplicaRecord, ServiceRecord, ServiceStep, ServiceVerb};
use crate::state::{State, service_refusal};
use crate::time::{MonoMs, UnixMs};

/// Names of removed services that wait for [`Planner::take_changed`] at most. More gather only while nobody calls it.
const REMOVED_MAX: usize = 10_000;

/// Decides what services run where, during one leadership.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools)] // They are independent of each other.
pub struct Planner {
    fleet: FleetState,
    services: BTreeMap<String, ServiceMemory>,
    /// Those of them that new room may concern.
    growing: BTreeSet<String>,
    /// Those of them that have a time for their next look.
    timed: Agenda<MonoMs>,
    /// Large services that have news from reports, or wait for reports, until their pause is over.
    paused: Agenda<MonoMs>,
    /// Finished jobs, which only wait for their runs to expire, in the cluster's time.
    resting: Agenda<UnixMs>,
    early: EarlyReports,
    queue: Queue,
    /// [`State::projects_revision`] when the quotas were taken over.
    projects_revision: u64,
    /// All jobs have been looked at once.
    has_passed: bool,
    dependants: Dependants,
    /// Services to look at.
    due: BTreeSet<String>,
    /// Those that earlier passes had no time for.
    backlog: Backlog,
    /// The newest [`ServiceMemory::stamp`].
    stamp: u64,
    /// Services that may look different from outside since [`Planner::take_changed`].
    changed: BTreeSet<String>,
    /// Everything is to be taken over from the control state: at the begin, and when the fleet may not be as recorded.
    /// That waits for decisions on their way, and nothing is decided before: they hold places that no record has.
    must_load: bool,
    /// When the reservations have to be decided again; none while no run has its turn.
    reserve_at: Option<MonoMs>,
    /// The cluster's time at a moment of the monotonic clock.
    time: (MonoMs, UnixMs),
    /// The servers have yet to agree on that time.
    is_time_open: bool,
    /// The nodes that were lost before this leadership have been dated.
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
            has_passed: false,
            dependants: Dependants::default(),
            due: BTreeSet::new(),
            backlog: Backlog::default(),
            stamp: 0,
            changed: BTreeSet::new(),
            must_load: true,
            reserve_at: None,
            time: (MonoMs(0), UnixMs(0)),
            is_time_open: false,
            are_losses_dated: false,
        }
    }
}

impl Planner {
    /// Follow the control state, and find out which services have to be looked at.
    pub fn follow(&mut self, state: &State, now: MonoMs) {
        let mut is_loaded = self.load(state, now);
        let touched = self.fleet.follow(state, now);
        if touched.is_behind {
            self.must_load = true;
            is_loaded |= self.load(state, now);
        }
        if !self.are_losses_dated && !self.is_time_open {
            self.are_losses_dated = true;
            self.fleet.date_losses(state, now, self.time(now));
            is_loaded |= !self.fleet.view.lost.is_empty();
        }
        if is_loaded || touched.all {
            self.touch(state.services_after("").map(|service| service.name.clone()));
        }
        self.touch(touched.names);
        for (node, report) in self.early.take_due(state, now) {
            self.take_report(state, node, &report, now);
        }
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
        if touched.is_room_new {
            self.due.extend(self.growing.iter().cloned());
        }
        if self.reserve_at.is_some_and(|at| at <= now || touched.is_room_new) && !self.must_load {
            self.reserve(state, now);
        }
    }

    /// Take the names of the services that may look different from outside since the last call, and return whether they are all.
    /// Those with workers that have yet to report stay for a later one: what serves would look as if it started.
    pub fn take_changed(&mut self, state: &State, now: MonoMs) -> (BTreeSet<String>, bool) {
        if self.must_load {
            return (BTreeSet::new(), false);
        }
        let fleet = &self.fleet;
        let is_known =
            |name: &String| state.service(name).is_none_or(|service| fleet.knows(service, now));
        let (known, unknown) = std::mem::take(&mut self.changed).into_iter().partition(is_known);
        self.changed = unknown;
        (known, self.changed.is_empty())
    }

    /// Whether the next [`Planner::follow`] takes everything over from the control state, in a pass over all replicas.
    pub fn is_about_to_load(&self) -> bool {
        self.must_load && !self.services.values().any(|memory| memory.in_flight)
    }

    /// Take everything over from the control state if that is due and possible; return whether it was done.
    fn load(&mut self, state: &State, now: MonoMs) -> bool {
        let may_load = self.is_about_to_load();
        if may_load {
            self.must_load = false;
            self.fleet.load(state, now);
            self.load_quotas(state);
            // The new fleet does not hold their places.
            self.services.values_mut().for_each(|memory| memory.later = Vec::new());
        }
        may_load
    }

    /// Take the reports of workers.
    pub fn take_reports(&mut self, state: &State, now: MonoMs, reports: &[(NodeId, NodeReport)]) {
        self.follow(state, now);
        for (node, report) in reports {
            self.early.note(state, *node, report, now);
            self.take_report(state, *node, report, now);
        }
        if self.fleet.is_room_new {
            self.follow(state, now);
        }
    }

    fn take_report(&mut self, state: &State, node: NodeId, report: &NodeReport, now: MonoMs) {
        let (names, failed) = self.fleet.take_report(state, node, report, now);
        self.touch_by_report(names);
        if state.node(node).is_some() {
            let keys = self.fleet.disks.take(node, &report.volumes);
            self.touch(keys.iter().flat_map(|key| state.users_of(key)).map(|one| one.name.clone()));
        }
        self.note_remarks(state, node, report);
        self.note_left(state, node, report);
        for failure in failed {
            if let Some(service) = state.service_by_id(failure.service) {
                self.note_failure(service, &failure, now);
            }
        }
    }

    /// Remember where a replica has failed, and settle what is to blame.
    fn note_failure(&mut self, service: &ServiceRecord, failure: &Failed, now: MonoMs) {
        let Failed { slot, fence, node, .. } = *failure;
        let what = self.describe(service, slot, fence, node);
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.has_new_failure = true;
        memory.last_failure = what.or(memory.last_failure.take());
        let FleetState { view, statuses, .. } = &mut self.fleet;
        if view.causes.get(&fence) == Some(&Cause::Passing) {
            return memory.failures.record_collision(node, now);
        }
        // A node is tried again only when no other one is left.
        let is_everywhere = memory.failures.has_failed(node)
            && service.replicas().all(|(_, other)| {
                other.version != service.rollout.target() || view.ended.contains(&other.fence)
            });
        let former = service.rollout.former().and_then(|former| service.spec(former).ok());
        let is_open = |status| may_be_versions(status, former.map(|spec| &spec.place));
        if is_everywhere && statuses.get(&fence).is_some_and(is_open) {
            view.causes.remove(&fence);
        }
        if service.job.is_some() && !view.causes.contains_key(&fence) {
            // It costs a task an attempt, so it comes to an end without excluding the node.
            return memory.failures.put_last(node, now);
        }
        memory.failures.record(node, now);
    }

    /// Plant a bug.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&mut self, bug: Option<PlanBug>) {
        self.fleet.view.planted.bug = bug;
    }

    /// Return the service as it is once a request is carried out.
    ///
    /// # Errors
    /// [`Undecided`], of both kinds.
    pub fn draft(
        &self,
        state: &State,
        request: &ServiceRequest,
        now: MonoMs,
    ) -> Result<Draft, Undecided> {
        if self.must_load || self.is_in_flight(&request.name) {
            return Err(Undecided::Busy);
        }
        let request = project_rules::admitted(state, request).map_err(Undecided::Refused)?;
        let mut request = optional_keys::decided(state, request);
        if let (ServiceVerb::RollBack { to: None }, Some(known)) =
            (&request.verb, state.service(&request.name))
        {
            let refused = |error| Undecided::Refused(service_refusal(&known.name, error));
            request.verb = known.rollback_verb().map_err(refused)?;
        }
        let ServiceRequest { name, verb, actor, .. } = &request;
        let known = state.service(name);
        if known.is_some_and(|known| self.fleet.hears_soon(state, known, now)) {
            return Err(Undecided::Busy);
        }
        let if_revision = known.map_or(0, |known| known.revision);
        // Earlier command lines take their run for the first of its job. They do not set this key.
        let reuses_name = matches!(verb, ServiceVerb::Apply { spec, .. } if spec.keeps_results())
            && known.is_some_and(|known| known.is_only_kept(self.time(now)));
        let is_met = |wanted| wanted == if_revision || wanted == 0 && reuses_name;
        if !request.if_revision.is_none_or(is_met) {
            let key = local_name(name).to_owned();
            let refusal = Refusal::RevisionMismatch { key, revision: if_revision };
            return Err(Undecided::Refused(refusal));
        }
        let service = match known {
            Some(known)
                if known.job.is_some()
                    && !matches!(verb, ServiceVerb::Apply { .. } | ServiceVerb::Job(_)) =>
            {
                let show = Advice::new(AdviceVerb::JobPs, name);
                let why = format!("{} is a job: see {show}", local_name(name));
                Err(Refusal::Invalid { field: "name".into(), why })
            }
            Some(known) => {
                let mut service = ServiceRecord::clone(known);
                let carried = service.carry_out(verb, state.stamp().max(self.time(now)), actor);
                carried.map(|()| service).map_err(|error| service_refusal(name, error))
            }
            None => state.new_service(name, Some(verb), actor),
        };
        let service = Arc::new(service.map_err(Undecided::Refused)?);
        known.map_or(Ok(()), |known| state.check_member(known, verb))?;
        project_rules::check(state, &request, &service).map_err(Undecided::Refused)?;
        state.check_secrets_of(&service, verb).map_err(Undecided::Refused)?;
        state.check_volumes_of(&service, verb).map_err(Undecided::Refused)?;
        self.fleet.check_shared(state, &service, verb).map_err(Undecided::Refused)?;
        state.check_routes_of(&service, verb).map_err(Undecided::Refused)?;
        let wanted_before = known.map_or(0, |known| known.wanted);
        if let Some(why) = self.fleet.view.quotas.refusal(&service, wanted_before, verb) {
            return Err(Undecided::Refused(Refusal::Invalid { field: "resources".into(), why }));
        }
        let retried = match verb {
            ServiceVerb::Job(JobVerb::Retry { run }) => Some(*run),
            _ => None,
        };
        let draft =
            self.with_needs(state, service, Some(request), now).map_err(Undecided::Refused)?;
        let refusal = retried.and_then(|run| super::needs::futile_retry(&draft.service, run));
        refusal.map_or(Ok(draft), |refusal| Err(Undecided::Refused(refusal)))
    }

    /// Make the draft of a service, with what follows from its needs.
    fn with_needs(
        &self,
        state: &State,
        mut service: Arc<ServiceRecord>,
        request: Option<ServiceRequest>,
        now: MonoMs,
    ) -> Result<Draft, Refusal> {
        let applied = request.as_ref().filter(|one| matches!(one.verb, ServiceVerb::Apply { .. }));
        applied.map_or(Ok(()), |request| state.check_needs(&service, request.dry_run))?;
        let (time, applied_by) =
            (state.stamp().max(self.time(now)), applied.map(|one| &*one.actor));
        let look = NeedsLook { state, fleet: &self.fleet, now, time, applied_by };
        let verb = request.as_ref().map(|request| &request.verb);
        let needs = mark_retried(state, &mut service, verb, time)
            .and_then(|mark| Ok(mark.into_iter().chain(look.decide(&mut service)?).collect()))
            .map_err(|e| service_refusal(&service.name, e))?;
        let is_suspended = service.job_spec().is_some_and(|job| job.schedule.is_some())
            && self.fleet.view.has_owners_level
            && state.outdated(&service, service.rollout.target()).is_some();
        let choices = self.fleet.choices(state, &service);
        Ok(Draft { if_revision: service.revision, service, request, needs, is_suspended, choices })
    }

    /// Decide on a service; nothing if it is as it should be.
    ///
    /// Until it is told what became of the decision ([`Planner::committed`], [`Planner::undone`] or [`Planner::lost`]), the
    /// planner decides nothing else about the service.
    pub fn decide(&mut self, draft: Draft, now: MonoMs) -> Option<Decision> {
        let Draft { service, if_revision, request, needs, is_suspended, choices } = draft;
        self.fleet.look_at_shared(&service, choices, now);
        if !needs.is_empty() {
            self.services.entry(service.name.clone()).or_default().needs = needs;
        }
        let mut service = Arc::unwrap_or_clone(service);
        if service.job.is_some() {
            return self.decide_job(service, if_revision, request, is_suspended, now);
        }
        let memory = self.services.entry(service.name.clone()).or_default();
        let mut is_as_planned = !std::mem::take(&mut memory.has_new_failure) && request.is_none();
        if let Some(rollout) = &memory.rollout {
            let is_same = rollout.is_same_record(&service.rollout);
            is_as_planned &= is_same;
            if is_same {
                service.rollout = rollout.clone();
            }
            if rollout.target() != service.rollout.target() {
                memory.failures = Failures::default();
                memory.last_failure = None;
            }
        }
        let later = std::mem::take(&mut memory.later);
        if is_as_planned && !later.is_empty() {
            let change = Change::continued(&service, later, &mut self.fleet.fleet);
            if !change.start.is_empty() {
                return self.conclude(service, change, if_revision, None);
            }
        } else {
            release(&service, &later, &mut self.fleet.fleet);
        }
        memory.failures.forget(now);
        self.fleet.expect(&service, now);
        self.fleet.view.avoid = memory.failures.avoided(now);
        self.fleet.look_at_volumes(&service, now);
        let leave = match request.as_ref().map(|request| &request.verb) {
            Some(ServiceVerb::Rebalance { max_moves }) => {
                let FleetState { fleet, view, .. } = &mut self.fleet;
                rebalance(&service, fleet, &view.avoid, *max_moves as usize)
            }
            _ => Vec::new(),
        };
        // A dry run shows the whole plan: nothing follows from it.
        let is_unheard = request.as_ref().is_some_and(|request| !request.dry_run)
            && !self.fleet.knows(&service, now);
        let plan = if is_unheard { reconcile_unheard } else { reconcile };
        let mut change = plan(&service, &mut self.fleet.fleet, &self.fleet.view, now);
        // They are this service's alone.
        self.fleet.view.held.clear();
        self.fleet.view.withheld.clear();
        // A phase that is given up takes its count along.
        let gave_up = change.rollout.phase != service.rollout.phase
            && matches!(change.rollout.phase, Phase::RollingBack | Phase::Held(_))
            || change.rollout.goes_back && !service.rollout.goes_back;
        if gave_up || change.culprit.is_some() || change.rollout.failures > service.rollout.failures
        {
            let target = service.rollout.target();
            let is_failed = |(_, replica): &(u32, &ReplicaRecord)| replica.version == target;
            let is_unprepared = |(_, replica): &(u32, &ReplicaRecord)| {
                self.fleet.view.successors.get(&replica.fence)
                    == Some(&(target, Preparation::Failed))
            };
            let what = service.replicas_among(&change.culprit).next();
            let what = what.or_else(|| service.replicas_among(&change.stop).find(is_failed));
            let what = what.or_else(|| service.replicas().find(is_unprepared));
            let what = what
                .and_then(|(slot, one)| self.describe(&service, slot, one.fence, one.grant.node));
            let memory = self.services.entry(service.name.clone()).or_default();
            memory.last_failure = what.or(memory.last_failure.take());
        }
        let is_applied =
            request.as_ref().is_some_and(|one| matches!(one.verb, ServiceVerb::Apply { .. }));
        if is_applied && service.withdraws_update() {
            change.rollout.withdraw();
        }
        let memory = self.services.entry(service.name.clone()).or_default();
        // They move with the next decisions, as many at a time as an update may change.
        change.leave = leave.into_iter().filter(|fence| !change.stop.contains(fence)).collect();
        if !request.as_ref().is_some_and(|request| request.dry_run) {
            memory.pending = change.pending.len();
            memory.pending_slots.clone_from(&change.pending);
            memory.waits.clone_from(&change.waits);
            // A new service has a wait for each replica.
            memory.waits.shrink_to_fit();
            memory.pause_ms = pause_ms(&service, change.waits.len());
            // Only an update fails at these deadlines; otherwise the wait goes on.
            let can_fail = change.rollout.is_updating() && change.rollout.from.is_some();
            for wait in memory.waits.iter_mut().filter(|_| !can_fail) {
                match wait.what {
                    WaitFor::Place { .. } => wait.deadline = None,
                    WaitFor::Health { .. } => wait.deadline = wait.deadline.filter(|at| *at >= now),
                    _ => {}
                }
            }
            memory.look_at = next_look(&self.fleet, &service, &change, now);
            self.queue.set(&service, &change, memory, &self.fleet.view);
        }
        self.conclude(service, change, if_revision, request)
    }

    /// Make the entry of a change; none if nobody asked for it and it changes nothing.
    fn conclude(
        &mut self,
        service: ServiceRecord,
        change: Change,
        if_revision: u64,
        request: Option<ServiceRequest>,
    ) -> Option<Decision> {
        // Only copies of one name are ever compared, and no two of them are made in the same millisecond.
        let new_id = self.time.1.0.saturating_mul(1_000).saturating_add(1 + self.time.0.0 % 999);
        let mut volumes = self.fleet.volume_notes(&service, &change.start, new_id);
        let now = Some(self.time.0).filter(|_| !request.as_ref().is_some_and(|one| one.dry_run));
        volumes.extend(self.fleet.shared_notes(&service, &change.start, (new_id, now)));
        let memory = self.services.entry(service.name.clone()).or_default();
        self.stamp += 1;
        memory.stamp = self.stamp;
        self.timed.set(&service.name, memory.look_at);
        // It wants a replica on a new node, though none of its slots waits for one.
        let is_per_node = service.current_specs().any(|spec| spec.kind == Kind::PerNode);
        if memory.pending > 0 || !memory.runs.is_empty() || is_per_node {
            self.growing.insert(service.name.clone());
        } else {
            self.growing.remove(&service.name);
        }
        let is_counted = !self.fleet.view.planted.is(PlanBug::ProposalsNotCounted);
        let lanes = change.job.as_ref().map_or(&[][..], |job| &job.step.lanes);
        self.fleet.view.quotas.set(&service, change.starts().filter(|_| is_counted), lanes);
        let is_gone = service.intent == Intent::Remove && service.slots.is_empty();
        let needs = std::mem::take(&mut memory.needs);
        let has_notes = !needs.is_empty() || !volumes.is_empty();
        if request.is_none() && !has_notes && change.is_empty(&service) && !is_gone {
            memory.rollout = Some(change.rollout);
            return None;
        }
        memory.in_flight = true;
        let (verb, actor) =
            request.map_or((None, String::new()), |asked| (Some(asked.verb), asked.actor));
        let name = service.name.clone();
        let step = Box::new(ServiceStep { needs, volumes, ..change.to_step(&service) });
        let command = Command::ChangeService { name, if_revision, verb, step };
        let command = match actor.as_str() {
            "" => command,
            _ => Command::By { actor, command: Box::new(command) },
        };
        Some(Decision { command, change, service, is_new: if_revision == 0 })
    }

    /// Say what a worker said last of a replica; nothing if it said nothing.
    fn describe(
        &self,
        service: &ServiceRecord,
        slot: u32,
        fence: u64,
        node: NodeId,
    ) -> Option<String> {
        let detail = self.fleet.statuses.get(&fence).map(|status| status.detail.as_str());
        let detail = detail.filter(|detail| !detail.is_empty())?;
        let node = self.fleet.names.of(node);
        Some(format!("{}.{slot} on node {node}: {detail}", local_name(&service.name)))
    }

    /// Note that a decision was committed.
    pub fn committed(&mut self, decision: &Decision, state: &State, now: MonoMs) {
        let Decision { change, service, is_new, .. } = decision;
        self.fleet.forget(service, &change.give_up);
        self.fleet.note_stops(state, service, &change.stop, now);
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.in_flight = false;
        memory.rollout = Some(change.rollout.clone());
        memory.later.clone_from(&change.later);
        if memory.unsettled.take().is_some() {
            self.reserve_at = Some(now);
        }
        for node in &change.timed_out {
            memory.failures.put_last(*node, now);
        }
        if change.rollout.target() != service.rollout.target() {
            // They were those of the version that is given up.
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
        // Two new services may have been decided on with one id.
        match state.service(&service.name).filter(|_| *is_new) {
            Some(known) if known.id == service.id => {}
            // Loading everything again would make each new one cost as much as all that are there.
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

    /// Note that a decision was not committed.
    pub fn undone(&mut self, decision: &Decision) {
        decision.change.undo(&decision.service, &mut self.fleet.fleet);
        self.fleet.view.quotas.set(&decision.service, [], &[]);
        self.end_flight(&decision.service.name);
    }

    /// Note that a decision is in the control state or not, and will not come later: look there.
    pub fn lost(&mut self, decision: &Decision) {
        self.end_flight(&decision.service.name);
        self.must_load = true;
    }

    /// Take over what is placed from the control state again: it was changed by others than this planner.
    pub fn reload(&mut self) {
        self.must_load = true;
    }

    fn end_flight(&mut self, name: &str) {
        if let Some(memory) = self.services.get_mut(name) {
            (memory.in_flight, memory.unsettled) = (false, None);
        }
        self.due.insert(name.to_owned());
    }

    fn is_in_flight(&self, name: &str) -> bool {
        self.services.get(name).is_some_and(|memory| memory.in_flight)
    }

    /// Return the number of services and jobs that it remembers.
    pub fn service_count(&self) -> usize {
        self.services.len()
    }

    /// Check that these declarations of one project can share their volumes, before the first of them is applied.
    ///
    /// # Errors
    /// Why they can't.
    pub fn announce(
        &mut self,
        state: &State,
        all: Vec<Announced>,
        now: MonoMs,
    ) -> Result<(), String> {
        self.fleet.announce(state, all, now)
    }

    /// Return the fleet as the leader sees it.
    pub fn fleet(&self) -> &FleetState {
        &self.fleet
    }

    /// Return what is remembered of a service.
    pub fn memory(&self, name: &str) -> Option<&ServiceMemory> {
        self.services.get(name)
    }
}
