//! Turns a request for one service, or a reconciliation of it, into a log entry.

use std::sync::Arc;

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::command::{Command, Refusal};
use zlayer_core::job::JobVerb;
use zlayer_core::names::qualified::local_name;
use zlayer_core::rollout::{Phase, Preparation, WaitFor};
use zlayer_core::service::{Intent, Kind, ReplicaRecord, ServiceRecord, ServiceStep, ServiceVerb};
use zlayer_core::state::{State, service_refusal};
use zlayer_core::time::MonoMs;

use super::Planner;
use crate::placement::Failures;
use crate::reconcile::{
    Change, PlanBug, rebalance, reconcile, reconcile_without_reports, release, update_reserve,
};
use crate::scheduling::decision::{Decision, Draft, ServiceRequest, Undecided};
use crate::scheduling::fleet_state::FleetState;
use crate::scheduling::needs::{NeedsEvaluator, mark_retried};
use crate::scheduling::next_reconcile::{PLACEMENT_RETRY_MS, next_reconcile_at, pause_ms};
use crate::scheduling::restart_order::restart_order;
use crate::scheduling::{optional_keys, project_rules};

/// Time for which the planner leaves a job idle after a request found it busy, in milliseconds.
/// This covers several retries of the request.
const REQUEST_TURN_MS: u64 = 200;

impl Planner {
    /// Validate a request, and return a draft of the service with the request applied.
    ///
    /// # Errors
    /// [`Undecided`]: the service is busy, or the request is rejected.
    pub fn draft(
        &mut self,
        state: &State,
        request: &ServiceRequest,
        now: MonoMs,
    ) -> Result<Draft, Undecided> {
        if let Some(memory) = self.services.get_mut(&request.name).filter(|memory| memory.in_flight)
        {
            memory.request_retry_until = now.plus(REQUEST_TURN_MS);
            return Err(Undecided::Busy);
        }
        if self.must_load {
            return Err(Undecided::Busy);
        }
        let request = project_rules::admitted(state, request).map_err(Undecided::Refused)?;
        let mut request = optional_keys::resolve(state, request);
        if let (ServiceVerb::RollBack { to: None }, Some(known)) =
            (&request.verb, state.service(&request.name))
        {
            let refused = |error| Undecided::Refused(service_refusal(&known.name, error));
            request.verb = known.rollback_verb().map_err(refused)?;
        }
        let ServiceRequest { name, verb, actor, .. } = &request;
        let known = state.service(name);
        if known.is_some_and(|known| self.fleet.expects_report_soon(state, known, now)) {
            return Err(Undecided::Busy);
        }
        let if_revision = known.map_or(0, |known| known.revision);
        // A caller that does not ask for results to be kept may assume that its run is the job's
        // first, so it must not reuse a name.
        let reuses_name = matches!(verb, ServiceVerb::Apply { spec, .. } if spec.keeps_results())
            && known.is_some_and(|known| known.is_kept_only_for_results(self.time(now)));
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
                let reason = format!("{} is a job: see {show}", local_name(name));
                Err(Refusal::Invalid { field: "name".into(), why: reason })
            }
            Some(known) => {
                let mut service = ServiceRecord::clone(known);
                let carried = service.carry_out(verb, state.stamp().max(self.time(now)), actor);
                state.resume_release(known, &mut service);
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
        self.fleet.check_written_files(state, &service, verb)?;
        match verb.application() {
            Some(_) => state.check_routes_of_released_service(&service, verb)?,
            None => state.check_routes_of(&service, verb)?,
        }
        state.check_network_of(&service, verb)?;
        let wanted_before = known.map_or(0, |known| known.wanted);
        if let Some(reason) =
            self.fleet.view.quotas.refusal(&service, wanted_before, verb, &self.fleet.fleet)
        {
            return Err(Undecided::Refused(Refusal::Invalid {
                field: "resources".into(),
                why: reason,
            }));
        }
        let retried = match verb {
            ServiceVerb::Job(JobVerb::Retry { run }) => Some(*run),
            _ => None,
        };
        let draft =
            self.with_needs(state, service, Some(request), now).map_err(Undecided::Refused)?;
        let refusal =
            retried.and_then(|run| crate::scheduling::needs::futile_retry(&draft.service, run));
        refusal.map_or(Ok(draft), |refusal| Err(Undecided::Refused(refusal)))
    }

    /// Create the draft of a service, with its needs evaluated.
    pub(super) fn with_needs(
        &self,
        state: &State,
        mut service: Arc<ServiceRecord>,
        request: Option<ServiceRequest>,
        now: MonoMs,
    ) -> Result<Draft, Refusal> {
        let applied =
            request.as_ref().filter(|request| matches!(request.verb, ServiceVerb::Apply { .. }));
        applied.map_or(Ok(()), |request| state.check_needs(&service, request.dry_run))?;
        let time = state.stamp().max(self.time(now));
        let applied_by = applied.map(|request| &*request.actor);
        let evaluator = NeedsEvaluator {
            state,
            fleet: &self.fleet,
            serial_groups: &self.serial_groups,
            memories: &self.services,
            is_request: request.is_some(),
            now,
            time,
            applied_by,
        };
        let verb = request.as_ref().map(|request| &request.verb);
        let needs = mark_retried(&mut service, verb, time)
            .and_then(|mark| Ok(mark.into_iter().chain(evaluator.decide(&mut service)?).collect()))
            .map_err(|error| service_refusal(&service.name, error))?;
        let is_suspended = service.job_spec().is_some_and(|job| job.schedule.is_some())
            && state.outdated(&service, service.rollout.target()).is_some();
        let choices = self.fleet.choices(state, &service);
        let replicas_before = state.service(&service.name).map_or(0, |known| known.wanted);
        let view = &self.fleet.view;
        let with_other_work = view.keep_serving.iter().copied().filter(|node| {
            service.is_per_node()
                && u32::try_from(*node).is_ok_and(|slot| service.slots.contains_key(&slot))
                && !view.shutting_down.contains(node)
                && state.has_movable_work(*node)
        });
        Ok(Draft {
            with_other_work: with_other_work.collect(),
            if_revision: service.revision,
            replicas_before,
            order: restart_order(&evaluator, &self.dependants, &service),
            implied: state.implied_volumes(&service, None),
            service,
            request,
            needs,
            is_suspended,
            choices,
        })
    }

    /// Decide the next change of a service; `None` if no change is needed.
    ///
    /// Until the outcome is reported ([`Planner::committed`], [`Planner::undone`] or
    /// [`Planner::lost`]), the planner decides nothing else about the service.
    pub fn decide(&mut self, mut draft: Draft, now: MonoMs) -> Option<Decision> {
        let stored = self.fleet.adapt_versions(&mut draft.service, &draft.implied);
        let mut decision = self.decide_adapted(draft, now)?;
        if let Some(stored) = stored {
            decision.service.versions = stored;
        }
        Some(decision)
    }

    fn decide_adapted(&mut self, draft: Draft, now: MonoMs) -> Option<Decision> {
        let Draft {
            service,
            if_revision,
            replicas_before,
            request,
            needs,
            mut order,
            with_other_work,
            is_suspended,
            choices,
            implied: _,
        } = draft;
        self.fleet.view.replicas_before = replicas_before;
        self.fleet.prepare_shared_view(&service, choices, now);
        if !needs.is_empty() {
            self.services.entry(service.name.clone()).or_default().needs = needs;
        }
        let mut service = Arc::unwrap_or_clone(service);
        if service.job.is_some() {
            return self.decide_job(service, if_revision, request, is_suspended, now);
        }
        if let Some(request) = &request {
            self.follow_override(&service, request);
        }
        let memory = self.services.entry(service.name.clone()).or_default();
        let mut is_as_planned = !std::mem::take(&mut memory.has_new_failure) && request.is_none();
        if let Some(rollout) = &memory.rollout {
            let is_same = rollout.is_same_record(&service.rollout);
            is_as_planned &= is_same;
            if is_same {
                service.rollout = rollout.clone();
            } else {
                service.rollout.take_over_from(rollout);
            }
            if rollout.target() != service.rollout.target() {
                memory.failures = Failures::default();
                memory.last_failure = None;
            }
        }
        memory.skip_overdue(&mut order, now);
        self.fleet.view.order = order;
        self.fleet.view.with_other_work = with_other_work;
        let is_dry = request.as_ref().is_some_and(|request| request.dry_run);
        if !is_dry && memory.outcomes.follow_inputs(&service) {
            memory.failures = Failures::default();
        }
        update_reserve::unreserve(service.id, &mut self.fleet.fleet, &mut self.fleet.view);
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
        self.fleet.prepare_view(&service, now);
        self.fleet.view.avoid = memory.failures.avoided(now);
        self.fleet.prepare_network_view(&service);
        self.fleet.prepare_volume_view(&service, now);
        let leave = match request.as_ref().map(|request| &request.verb) {
            Some(ServiceVerb::Rebalance { max_moves }) => {
                let FleetState { fleet, view, .. } = &mut self.fleet;
                rebalance(&service, fleet, &view.avoid, *max_moves as usize)
            }
            _ => Vec::new(),
        };
        // A dry run shows the whole plan even without reports, because it has no effect.
        let is_unheard = request.is_some() && !is_dry && !self.fleet.has_all_reports(&service, now);
        let plan = if is_unheard { reconcile_without_reports } else { reconcile };
        let mut change = plan(&service, &mut self.fleet.fleet, &self.fleet.view, now);
        // These sets apply only to this service.
        self.fleet.view.held.clear();
        self.fleet.view.withheld.clear();
        if has_new_culprit(&service, &change) {
            self.record_culprit(&service, &change);
        }
        let is_applied = request
            .as_ref()
            .is_some_and(|request| matches!(request.verb, ServiceVerb::Apply { .. }));
        if is_applied && service.withdraws_update() {
            change.rollout.withdraw();
        }
        // These replicas move with the next decisions, as many at a time as an update may change.
        change.leave = leave.into_iter().filter(|fence| !change.stop.contains(fence)).collect();
        if !is_dry {
            self.record_waits(&service, &mut change, now);
            self.record_outcomes(&service, &change, request.is_some());
        }
        self.conclude(service, change, if_revision, request)
    }

    /// Remember what a service waits for after a change, and when to reconcile it again.
    fn record_waits(&mut self, service: &ServiceRecord, change: &mut Change, now: MonoMs) {
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.pending = change.pending.len();
        memory.pending_slots.clone_from(&change.pending);
        let limit_ms = service.spec(change.rollout.target());
        let limit_ms = limit_ms.map_or(0, |spec| spec.update.healthy_within_ms);
        memory.date_order_waits(&mut change.waits, limit_ms, now);
        memory.waits.clone_from(&change.waits);
        // A new service has one wait per replica, so release that memory when the list has
        // shrunk.
        memory.waits.shrink_to_fit();
        memory.pause_ms = pause_ms(service, change.waits.len());
        // Only an update fails at these deadlines; other waits continue.
        let can_fail = change.rollout.is_updating() && change.rollout.from.is_some();
        for wait in memory.waits.iter_mut().filter(|_| !can_fail) {
            match wait.what {
                WaitFor::Place { .. } => wait.deadline = None,
                WaitFor::Health { .. } => wait.deadline = wait.deadline.filter(|at| *at >= now),
                _ => {}
            }
        }
        memory.reconcile_at = next_reconcile_at(&self.fleet, service, change, now);
        // No event reports that an overdue service has caught up.
        let recheck_at = memory.overdue.first_name().map(|_| now.plus(PLACEMENT_RETRY_MS));
        memory.reconcile_at = memory.reconcile_at.into_iter().chain(recheck_at).min();
        self.queue.set(service, change, memory, &self.fleet.view);
        self.end_override(service, change);
    }

    /// Remember the repairs that have failed, and the replicas that a request is to move.
    fn record_outcomes(&mut self, service: &ServiceRecord, change: &Change, is_request: bool) {
        let under_repair = self.fleet.slots_under_repair(service);
        let failures = service.replicas_among(&change.failed_repairs).map(|(slot, replica)| {
            let description = self.describe(service, slot, replica.fence, replica.grant.node);
            let name = local_name(&service.name);
            (slot, description.unwrap_or_else(|| format!("{name}.{slot} is not healthy")))
        });
        let failures: Vec<_> = failures.collect();
        let outcomes = &mut self.services.entry(service.name.clone()).or_default().outcomes;
        outcomes.failed_repairs.extend(failures);
        outcomes.failed_repairs.retain(|slot, _| under_repair.contains(slot));
        if is_request {
            let leaving = service.replicas_among(&change.leave);
            outcomes.rebalanced = leaving
                .map(|(slot, replica)| (slot, (replica.fence, replica.grant.node)))
                .collect();
        }
    }

    /// Remember the replica whose failure a change counts against the version.
    fn record_culprit(&mut self, service: &ServiceRecord, change: &Change) {
        let target = service.rollout.target();
        let is_failed = |(_, replica): &(u32, &ReplicaRecord)| replica.version == target;
        let is_unprepared = |(_, replica): &(u32, &ReplicaRecord)| {
            self.fleet.view.successors.get(&replica.fence) == Some(&(target, Preparation::Failed))
        };
        let culprit = service.replicas_among(&change.culprit).next();
        let culprit = culprit.or_else(|| service.replicas_among(&change.stop).find(is_failed));
        let culprit = culprit.or_else(|| service.replicas().find(is_unprepared));
        let description = culprit.and_then(|(slot, replica)| {
            self.describe(service, slot, replica.fence, replica.grant.node)
        });
        let memory = self.services.entry(service.name.clone()).or_default();
        memory.last_failure = description.or(memory.last_failure.take());
    }

    /// Build the log entry for a change; `None` if the change is empty and no user requested it.
    pub(super) fn conclude(
        &mut self,
        service: ServiceRecord,
        change: Change,
        if_revision: u64,
        request: Option<ServiceRequest>,
    ) -> Option<Decision> {
        // The volume id is derived from the time. That suffices because ids are compared only
        // between copies of one volume, and no two such copies are created in the same millisecond.
        let new_id = self.time.1.0.saturating_mul(1_000).saturating_add(1 + self.time.0.0 % 999);
        let mut volumes = self.fleet.volume_notes(&service, &change.start, new_id);
        let now = (!request.as_ref().is_some_and(|request| request.dry_run)).then_some(self.time.0);
        volumes.extend(self.fleet.image_volume_notes(&service));
        volumes.extend(self.fleet.shared_notes(&service, &change.start, (new_id, now)));
        let memory = self.services.entry(service.name.clone()).or_default();
        self.stamp += 1;
        memory.stamp = self.stamp;
        self.timed.set(&service.name, memory.reconcile_at);
        // A `per_node` service wants a replica on a new node, though none of its slots waits for
        // one.
        let is_per_node = service.current_specs().any(|spec| spec.kind == Kind::PerNode);
        if memory.pending > 0 || !memory.runs.is_empty() || is_per_node {
            self.growing.insert(service.name.clone());
        } else {
            self.growing.remove(&service.name);
        }
        let is_counted = !self.fleet.view.planted.is(PlanBug::ProposalsNotCounted);
        let lanes = change.job.as_ref().map_or(&[][..], |job| &job.step.lanes);
        self.fleet.view.quotas.set(&service, change.starts().filter(|_| is_counted), lanes);
        let FleetState { fleet, view, .. } = &mut self.fleet;
        update_reserve::reserve(&service, &change.rollout, Some(&change), fleet, view);
        let is_gone = service.intent == Intent::Remove && service.slots.is_empty();
        let needs = std::mem::take(&mut memory.needs);
        let has_notes = !needs.is_empty() || !volumes.is_empty();
        if request.is_none() && !has_notes && change.is_empty(&service) && !is_gone {
            memory.rollout = Some(change.rollout);
            return None;
        }
        memory.in_flight = true;
        let (verb, actor) =
            request.map_or((None, String::new()), |request| (Some(request.verb), request.actor));
        let name = service.name.clone();
        let mut step = Box::new(ServiceStep { needs, volumes, ..change.to_step(&service) });
        step.set_causes(&change.causes);
        let command = Command::ChangeService { name, if_revision, verb, step };
        let command = match actor.as_str() {
            "" => command,
            _ => Command::By { actor, command: Box::new(command) },
        };
        Some(Decision { command, change, service, is_new: if_revision == 0 })
    }
}

/// Whether a change reports a failure of the rollout.
fn has_new_culprit(service: &ServiceRecord, change: &Change) -> bool {
    // The failure count is reset when a rollout gives up, so an increase of that count would miss
    // this case.
    let gave_up = change.rollout.phase != service.rollout.phase
        && matches!(change.rollout.phase, Phase::RollingBack | Phase::Held(_))
        || change.rollout.target() != service.rollout.target();
    gave_up || change.culprit.is_some() || change.rollout.failures > service.rollout.failures
}
