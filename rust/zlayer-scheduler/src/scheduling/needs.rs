//! Evaluates the `needs` of a service or job (the services and jobs that it depends on), and
//! decides which of their addresses it is given.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::command::Refusal;
use zlayer_core::job::{JobRecord, JobVerb, NeededEnd, RunRecord, RunState};
use zlayer_core::names::qualified::{DEFAULT, local_name, project_of, sibling};
use zlayer_core::rollout::{HoldReason, Phase};
use zlayer_core::service::{
    Intent, Kind, REPAIRS_LEVEL, ReplicaRecord, ServiceError, ServiceRecord, ServiceVerb,
};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::workload::needs::NeedsState::{Failed, Met, Waiting};
use zlayer_core::workload::needs::{Address, Bound, Needs, NeedsState, NeedsStep};

use super::fleet_state::FleetState;
use super::memory::ServiceMemory;
use super::needed_tasks::task_needs_state;
use super::revival;
use super::serial_groups::SerialGroups;
use crate::reconcile::PlanBug;

/// Maximum number of outputs in a job's record in mode `static`, including those that it needs from
/// other jobs. Nodes copy the record in one message.
pub const STATIC_OUTPUTS_MAX: u32 = 2_000;

/// One evaluation of the needs of a service or job.
pub(super) struct NeedsEvaluator<'a> {
    pub(super) state: &'a State,
    pub(super) fleet: &'a FleetState,
    pub(super) serial_groups: &'a SerialGroups,
    /// The leader's memory of each service, by name.
    pub(super) memories: &'a BTreeMap<String, ServiceMemory>,
    /// Whether the evaluation is part of a user's request.
    pub(super) is_request: bool,
    pub(super) now: MonoMs,
    pub(super) time: UnixMs,
    /// The user who has just applied the service or job, if any.
    pub(super) applied_by: Option<&'a str>,
}

impl NeedsEvaluator<'_> {
    /// Decide which [`NeedsStep`]s are due for `service`, and apply them to it.
    pub(super) fn decide(
        &self,
        service: &mut Arc<ServiceRecord>,
    ) -> Result<Vec<NeedsStep>, ServiceError> {
        let mut steps = Vec::new();
        if service.intent == Intent::Remove
            || service.waiting.is_none()
                && service.versions.values().all(|version| !version.spec.has_dependencies())
        {
            return Ok(steps);
        }
        let mut apply_steps = |service: &mut Arc<ServiceRecord>, new: Vec<NeedsStep>| {
            new.into_iter().try_for_each(|step| {
                let by = self.applied_by.unwrap_or_default();
                Arc::make_mut(service).follow_needs(&step, self.time, by).map(|()| steps.push(step))
            })
        };
        // Revive one run at a time, because each counts towards the limit of unfinished runs.
        while let Some(number) = self.next_revival(service) {
            apply_steps(service, vec![NeedsStep::Revive(number)])?;
        }
        if self.applied_by.is_some() && self.is_stale(service) {
            apply_steps(service, vec![NeedsStep::RunAgain])?;
        }
        let judged = self.evaluate_all(service);
        apply_steps(service, judged)?;
        let has_repairs = self.state.all_nodes_support(REPAIRS_LEVEL);
        // Without repairs, a restart would start the held version again.
        if !has_repairs && service.rollout.holds_update() {
            return Ok(steps);
        }
        let target = service.rollout.target();
        let mut moved = None;
        for name in names_in_use(service) {
            let Some(address) = self.new_address(service, &name) else { continue };
            let may_restart = self.may_restart(service);
            if has_repairs && may_restart {
                apply_steps(service, vec![NeedsStep::Moved(name, address)])?;
                continue;
            }
            let before = service.inputs(target);
            apply_steps(service, vec![NeedsStep::Address(name.clone(), address)])?;
            if may_restart && before.differ_from(&service.inputs(target), service.spec(target)?) {
                moved.get_or_insert(name);
            }
        }
        if let Some(name) = moved
            && service.replicas().any(|(_, replica)| replica.version == target && !replica.stopping)
        {
            apply_steps(service, vec![NeedsStep::Restart(name)])?;
        }
        Ok(steps)
    }

    /// Whether a new address may restart the replicas of a service.
    fn may_restart(&self, service: &ServiceRecord) -> bool {
        service.job.is_none()
            && !self.is_in_cycle(service)
            && self.state.outdated(service, service.rollout.target()).is_none()
    }

    /// Whether a service needs itself, which a rollback or an unfinished update can bring about.
    /// The members of such a cycle would restart each other for ever, or wait for each other.
    pub(super) fn is_in_cycle(&self, service: &ServiceRecord) -> bool {
        self.state.cycle(service, |record| record.rollout.target()).is_some()
            || self.state.cycle(service, |record| live_versions(record)[0]).is_some()
    }

    /// Return a cancelled run that can be reopened, because the dependency whose failure cancelled
    /// it has been retried. Skip runs that a dependency would cancel again.
    fn next_revival(&self, service: &ServiceRecord) -> Option<u64> {
        let mut cancelled = revival::candidates(self.state, service);
        let (number, _) = cancelled.find(|(_, run)| {
            let judged = |old| self.evaluate(service, run.version, old, Some(run));
            revival::is_need_retried(self.state, run)
                && run.needs.as_deref().is_some_and(|old| judged(old).failure().is_none())
        })?;
        service.job.as_ref()?.has_room().then_some(number)
    }

    /// Whether a needed job has run since this job's newest run was created.
    fn is_stale(&self, service: &ServiceRecord) -> bool {
        let is_manual = service.job_spec().is_some_and(|spec| spec.schedule.is_none());
        let last = service.job.as_ref().and_then(|job| job.runs.get(&job.last_run));
        let Some(needs) = last.and_then(|run| run.needs.as_ref()).filter(|_| is_manual) else {
            return false;
        };
        needs.bound.iter().any(|(name, bound)| {
            let Some(needed) = self.state.needed(service, name) else { return false };
            let Some(job) = &needed.job else { return false };
            let reopened = job.runs.get(&bound.number).map(|run| run.created_ms);
            (needed.id, job.last_run) != (bound.id, bound.number)
                || needs.failure().is_some() && reopened > last.and_then(|run| run.ended_ms)
        })
    }

    /// Evaluate the needs of the waiting version and of each waiting run. Return a step for each
    /// result that differs from the record.
    fn evaluate_all(&self, service: &ServiceRecord) -> Vec<NeedsStep> {
        let version_step = service.waiting.as_ref().and_then(|waiting| {
            let mut new = self.evaluate(service, waiting.version, &waiting.needs, None);
            if let Err(refusal) = self.state.check_secrets_of(service, &ServiceVerb::Restart) {
                new.state = Failed(refusal.to_string());
            }
            (new != waiting.needs).then_some(NeedsStep::Version(new))
        });
        let runs = service.job.iter().flat_map(JobRecord::unfinished);
        let run_steps = runs.filter(|(_, run)| run.waits_for_needs()).filter_map(|(number, run)| {
            let old = run.needs.as_deref()?;
            let mut new = self.evaluate(service, run.version, old, Some(run));
            if new.state == Met {
                new.state = self.serial_groups.turn_of(service, (number, run), !self.is_request);
            }
            if new != *old && self.exceeds_output_limit(service, run, &new) {
                let reason = format!(
                    "in mode static, a job keeps at most {STATIC_OUTPUTS_MAX} outputs, those that it needs included"
                );
                new = Needs { state: Failed(reason), ..old.clone() };
            }
            (new != *old).then_some(NeedsStep::Run(number, new))
        });
        run_steps.chain(version_step).collect()
    }

    fn exceeds_output_limit(
        &self,
        service: &ServiceRecord,
        run: &RunRecord,
        needs: &Needs,
    ) -> bool {
        let new = needs.bound.iter().filter(|(name, _)| !run.needed_outputs.contains_key(*name));
        let counts = new.filter(|(_, bound)| bound.is_met).filter_map(|(_, bound)| {
            let job = self.state.service_by_id(bound.id)?.job.as_ref()?;
            Some(job.runs.get(&bound.number)?.history.as_ref()?.outputs.len())
        });
        let held = || service.outputs().chain(service.needed_outputs()).count();
        !self.state.lineages().is_empty()
            && counts.sum::<usize>() + held() > STATIC_OUTPUTS_MAX as usize
    }

    /// Tie each entry of `needs` to a specific run or version, unless it is tied to one already,
    /// and evaluate all entries. A failure takes precedence over a wait.
    fn evaluate(
        &self,
        service: &ServiceRecord,
        version: u64,
        old: &Needs,
        run: Option<&RunRecord>,
    ) -> Needs {
        let mut new = Needs { bound: old.bound.clone(), state: Met };
        let declared = service.needs_of(version);
        // In a release, this service also waits for the services that take over one of its routes.
        let route_heirs = old.bound.keys().filter(|name| run.is_none() && !declared.contains(name));
        for name in declared.iter().chain(route_heirs) {
            let needed = self.state.needed(service, name);
            let known = old.bound.get(name).copied();
            let known = known.filter(|bound| !is_replaced_by_other(service, run, needed, *bound));
            let end = service.needed_end(version, name);
            let task_state = |bound: Bound| {
                let ranges = service.needed_tasks(version, name)?;
                task_needs_state(self.state.service_by_id(bound.id)?, bound.number, ranges, end)
            };
            let state = match (needed, known.or_else(|| bind(service, run, needed?))) {
                (_, Some(Bound { is_met: true, .. })) => Met,
                (None, None) => Failed(format!("there is no service or job {name}")),
                (Some(_), None) => Waiting(format!("waiting for the next run of {name}")),
                (Some(needed), Some(bound)) if needed.id == bound.id => {
                    let state = task_state(bound).unwrap_or_else(|| match &needed.job {
                        Some(job) => run_need_state(name, job, bound.number, end),
                        None => self.service_need_state(name, needed, bound.number),
                    });
                    let is_met = state == Met && needed.job.is_some();
                    new.bound.insert(name.clone(), Bound { is_met, ..bound });
                    state
                }
                (_, Some(bound)) if end.is_some() => {
                    // A job that is being removed still has its runs, whose tasks may have yet to
                    // stop.
                    let job =
                        self.state.service_by_id(bound.id).and_then(|record| record.job.as_ref());
                    let state = task_state(bound).unwrap_or_else(|| {
                        run_need_state(
                            name,
                            job.unwrap_or(&JobRecord::default()),
                            bound.number,
                            end,
                        )
                    });
                    new.bound.insert(name.clone(), Bound { is_met: state == Met, ..bound });
                    state
                }
                (_, Some(_)) => Failed(format!("{name} was removed")),
            };
            if matches!((&new.state, &state), (Met, _) | (Waiting(_), Failed(_))) {
                new.state = state;
            }
        }
        if self.fleet.view.planted.is(PlanBug::NeedsIgnored) {
            new.state = Met;
        }
        new
    }

    /// Evaluate a need on a service, which must have rolled out `version` or a later one, and must
    /// be serving.
    fn service_need_state(&self, name: &str, needed: &ServiceRecord, version: u64) -> NeedsState {
        let rollout = &needed.rollout;
        let target = needed.rollout.target();
        let waiting = needed.waiting.as_ref().filter(|waiting| {
            waiting.version == version || target < version || needed.waits_to_begin()
        });
        let is_rolled_out = matches!(rollout.phase, Phase::Done | Phase::RolledBack)
            || version == 0 && rollout.from.is_some()
            || needed.wanted == 1 && self.handing_over(needed).is_some();
        let is_abandoned = target < version || rollout.goes_back && rollout.to == version;
        let is_wanted =
            |(_, replica): &(u32, &ReplicaRecord)| version == 0 || replica.version == target;
        match waiting {
            Some(pending) if pending.needs.failure().is_some() => {
                Failed(format!("version {} of {name} was not started", pending.version))
            }
            None if is_abandoned => Failed(format!("version {version} of {name} was rolled back")),
            _ if needed.intent == Intent::Stop => {
                Waiting(format!("waiting for {name}, which is stopped"))
            }
            None if is_rolled_out && self.serving(needed).iter().any(is_wanted) => Met,
            None if version > 0 && !rollout.is_active() => {
                Failed(format!("the update of {name} is held"))
            }
            None if self.first_version_failed(needed) => {
                Failed(format!("the first version of {name} keeps failing"))
            }
            _ => Waiting(format!("waiting for {name} to be healthy")),
        }
    }

    /// Whether the first version of a service was given up, or still fails after its
    /// `update.healthy_within`.
    fn first_version_failed(&self, needed: &ServiceRecord) -> bool {
        let rollout = &needed.rollout;
        let limit_ms = needed.spec(rollout.to).map_or(0, |spec| spec.update.healthy_within_ms);
        let is_overdue = |(_, replica): (u32, &ReplicaRecord)| {
            let observed = self.fleet.view.replicas.get(&replica.fence);
            observed.is_some_and(|observed| self.now.since(observed.placed) > limit_ms)
        };
        rollout.phase == Phase::Held(HoldReason::NoFormerVersion)
            && (!rollout.keeps_trying() || needed.replicas().any(is_overdue))
    }

    pub(super) fn memory(&self, service: &ServiceRecord) -> Option<&ServiceMemory> {
        self.memories.get(&service.name)
    }

    /// Return [`ServiceMemory::handing_over`] of a service.
    pub(super) fn handing_over(&self, needed: &ServiceRecord) -> Option<u64> {
        self.memory(needed)?.handing_over()
    }

    /// Return the endpoints of a service that neither keep crashing nor are handing over; none
    /// while a new leader waits for its reports.
    fn serving<'s>(&self, needed: &'s ServiceRecord) -> Vec<(u32, &'s ReplicaRecord)> {
        let FleetState { reachability, view, .. } = self.fleet;
        if !self.fleet.has_all_reports(needed, self.now) {
            return Vec::new();
        }
        let endpoints =
            needed.replicas_among(&reachability.endpoints(needed, view)).collect::<Vec<_>>();
        let outgoing = self.handing_over(needed);
        endpoints
            .into_iter()
            .filter(|(_, replica)| Some(replica.fence) != outgoing)
            .filter(|(_, replica)| !view.crashes.is_looping(replica.fence, self.now))
            .collect()
    }

    /// Return the address of a needed service, unless the recorded one still serves. A dependant
    /// that already has an address keeps following slot 0 when the service grows: losing its
    /// variables would break it.
    fn new_address(&self, service: &ServiceRecord, name: &str) -> Option<Address> {
        let needed = self.state.needed(service, name)?;
        let known = service.addresses.get(name);
        let is_counted = needed.spec(needed.rollout.target()).ok()?.kind == Kind::Service;
        if !is_counted || needed.wanted != 1 && known.is_none() {
            return None;
        }
        let first = self.serving(needed).into_iter().filter(|(slot, _)| *slot == 0);
        let addresses = first.filter_map(|(_, replica)| self.address_of(service, needed, replica));
        let mut addresses: Vec<Address> = addresses.collect();
        let still_serves = known.is_some_and(|known| addresses.contains(known));
        addresses.pop().filter(|_| !still_serves)
    }

    /// Return the address at which `service` reaches a replica of `needed`.
    pub(super) fn address_of(
        &self,
        service: &ServiceRecord,
        needed: &ServiceRecord,
        replica: &ReplicaRecord,
    ) -> Option<Address> {
        let spec = needed.spec(replica.version).ok()?;
        let ports = spec.ports_by_name(&replica.grant.ports);
        let host = self.fleet.reachability.address(replica.grant.node).to_owned();
        let Some(network) = &spec.network else { return Some(Address { host, ports }) };
        let own_network = &service.spec(service.rollout.in_force()).ok()?.network;
        Some(match own_network.as_ref().and_then(|joined| joined.common_network_with(network)) {
            Some(_) => Address { host: local_name(&needed.name).to_owned(), ports },
            None => network.seen_from_outside(Address { host, ports }),
        })
    }
}

/// Mark the run that a request has just retried. The leader then reopens the runs that were
/// cancelled by this run's failure.
pub(super) fn mark_retried(
    service: &mut Arc<ServiceRecord>,
    verb: Option<&ServiceVerb>,
    time: UnixMs,
) -> Result<Option<NeedsStep>, ServiceError> {
    let (Some(ServiceVerb::Job(JobVerb::Retry { run })), Some(job)) = (verb, &service.job) else {
        return Ok(None);
    };
    let step = NeedsStep::Revive(run.unwrap_or(job.last_run));
    Arc::make_mut(service).follow_needs(&step, time, "").map(|()| Some(step))
}

/// Refuse the retry of a run that a failed need would cancel again at once.
pub(super) fn futile_retry(after: &ServiceRecord, run: Option<u64>) -> Option<Refusal> {
    let job = after.job.as_ref()?;
    let failure = job.runs.get(&run.unwrap_or(job.last_run))?.failed_dependency()?;
    let reason = format!("{failure}: retry or apply that first");
    Some(Refusal::Invalid { field: "needs".into(), why: reason })
}

/// Return the qualified names of the services and jobs whose changes affect `service`.
pub(super) fn watched(state: &State, service: &ServiceRecord) -> impl Iterator<Item = String> {
    let mut names = names_in_use(service);
    let cancelled = revival::candidates(state, service);
    let awaited = cancelled.flat_map(|(_, run)| revival::awaited(state, run));
    names.extend(awaited.map(|(name, ..)| name.clone()));
    names.extend(service.waiting.iter().flat_map(|waiting| waiting.needs.bound.keys().cloned()));
    names.into_iter().map(|name| sibling(&service.name, &name))
}

/// Return the versions of a service that may still get replicas, the earliest first.
fn live_versions(service: &ServiceRecord) -> [u64; 3] {
    let rollout = &service.rollout;
    [rollout.fallback().unwrap_or(rollout.in_force()), rollout.target(), service.declared()]
}

/// Return the names in the `needs` of all versions that may still get replicas.
pub(super) fn names_in_use(service: &ServiceRecord) -> BTreeSet<String> {
    let of_runs = service.job.iter().flat_map(JobRecord::unfinished).map(|(_, run)| run.version);
    let versions =
        live_versions(service).into_iter().filter(|_| service.job.is_none()).chain(of_runs);
    versions.flat_map(|version| service.needs_of(version)).cloned().collect()
}

/// Choose which run or version of `needed` to wait for; `None` if `needed` is a job that has yet to
/// create that run.
fn bind(service: &ServiceRecord, run: Option<&RunRecord>, needed: &ServiceRecord) -> Option<Bound> {
    let scheduled = run.and_then(|run| run.scheduled_ms);
    let number = match &needed.job {
        // Both jobs are scheduled for the same instant, and the needed job has not fired yet.
        Some(job) if job.next_run_ms.is_some() && job.next_run_ms <= scheduled => return None,
        Some(job) => *job.runs.keys().next_back()?,
        // Scheduled runs and temporary jobs are not part of a release, so they accept any version,
        // and a failed release does not stop them.
        None if scheduled.is_some() || service.job_spec().is_some_and(|job| job.temporary) => 0,
        None => needed.declared(),
    };
    Some(Bound { id: needed.id, number, is_met: false })
}

/// Whether the awaited run was cancelled, belongs to another owner, and is followed by a newer run.
/// If so, the dependant waits for the newer run instead: another owner's schedule that replaces its
/// own run must not cancel the waiting run.
fn is_replaced_by_other(
    service: &ServiceRecord,
    run: Option<&RunRecord>,
    needed: Option<&ServiceRecord>,
    bound: Bound,
) -> bool {
    let (Some(run), Some(needed)) = (run, needed.filter(|record| record.id == bound.id)) else {
        return false;
    };
    let job = needed.job.as_ref().filter(|job| job.last_run > bound.number);
    job.and_then(|job| job.runs.get(&bound.number)).is_some_and(|awaited| {
        matches!(awaited.state(), RunState::Cancelled | RunState::Cancelling)
            && needed.owner_of(awaited) != service.owner_of(run)
            && project_of(&service.name) != DEFAULT
    })
}

fn run_need_state(name: &str, job: &JobRecord, number: u64, end: Option<NeededEnd>) -> NeedsState {
    let failed = |how: &str| Failed(format!("run {number} of {name} {how}"));
    let waiting = || Waiting(format!("waiting for run {number} of {name}"));
    let run = job.runs.get(&number);
    if end == Some(NeededEnd::OwnFailure)
        && run.is_some_and(|run| run.failed_dependency().is_some())
    {
        return failed("never ran, because its own needs were not met");
    }
    let needs_failure = matches!(end, Some(NeededEnd::Failure | NeededEnd::OwnFailure));
    match run.map(|run| run.state()) {
        Some(RunState::Succeeded) if needs_failure => failed("succeeded"),
        Some(RunState::Succeeded) => Met,
        Some(RunState::Failed | RunState::Cancelled) if end.is_some() => Met,
        None if end == Some(NeededEnd::Any) => Met,
        Some(RunState::Cancelling) if end.is_some() => waiting(),
        Some(RunState::Queued | RunState::Running) => waiting(),
        Some(RunState::Failed) => failed("failed"),
        Some(RunState::Cancelled | RunState::Cancelling) => failed("was cancelled"),
        None => failed("is no longer kept"),
    }
}
