//! Finds the runs that a retry revives: those that were cancelled because the retried run had
//! failed.
//!
//! A retry marks its run (`RunRecord::revives`). The leader then reopens each cancelled run that
//! needs it, and marks that run too. So a whole pipeline restarts step by step, without the caller
//! and across elections.

use std::collections::BTreeSet;

use zlayer_core::job::{RunRecord, RunState};
use zlayer_core::names::qualified::project_of;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;
use zlayer_core::workload::needs::Bound;

/// A run by the id of its job and its number.
type RunId = (ServiceId, u64);

/// Return the runs of other jobs that a run was still waiting for, each with its name in `needs`.
pub(super) fn awaited<'a>(
    state: &'a State,
    run: &'a RunRecord,
) -> impl Iterator<Item = (&'a String, Bound, &'a RunRecord)> {
    let bound = run.needs.iter().flat_map(|needs| &needs.bound);
    bound.filter(|(_, bound)| !bound.is_met).filter_map(|(name, bound)| {
        let job = state.service_by_id(bound.id)?.job.as_ref()?;
        Some((name, *bound, job.runs.get(&bound.number)?.as_ref()))
    })
}

/// Return the runs of a job that a failed need has cancelled, and that may be reopened.
pub(super) fn candidates<'a>(
    state: &'a State,
    service: &'a ServiceRecord,
) -> impl Iterator<Item = (u64, &'a RunRecord)> {
    let job = service.job.iter().filter(|_| service.intent != Intent::Remove);
    let runs = job.flat_map(|job| &job.runs).map(|(number, run)| (*number, run.as_ref()));
    runs.filter(|(number, run)| {
        run.failed_dependency().is_some()
            && run.ended_ms.is_some()
            && may_start(state, service, run)
            && !is_superseded(state, service, *number, run)
    })
}

/// Whether a run may be revived. An interactive task would have no caller, and a project may have
/// changed its settings or revoked an account.
fn may_start(state: &State, service: &ServiceRecord, run: &RunRecord) -> bool {
    let job = service.spec(run.version).ok().and_then(|spec| spec.job.as_ref());
    job.is_some_and(|job| !job.interactive) && state.outdated(service, run.version).is_none()
}

/// Whether the run's owner has created a later run that needs the same run. Only the later run is
/// revived.
fn is_superseded(state: &State, service: &ServiceRecord, number: u64, run: &RunRecord) -> bool {
    let awaited_ids: BTreeSet<RunId> =
        awaited(state, run).map(|(_, need, _)| (need.id, need.number)).collect();
    let later = service.job.iter().flat_map(|job| job.runs.range(number + 1..));
    let later = later.filter(|(_, other)| service.owner_of(other) == service.owner_of(run));
    let mut bound =
        later.flat_map(|(_, other)| &other.needs).flat_map(|needs| needs.bound.values());
    bound.any(|need| awaited_ids.contains(&(need.id, need.number)))
}

/// Whether a run that `run` was waiting for has been retried since `run` was created.
pub(super) fn is_need_retried(state: &State, run: &RunRecord) -> bool {
    awaited(state, run).any(|(.., needed)| needed.revives && needed.created_ms > run.created_ms)
}

/// Return the runs that the retry of a run is expected to revive, in pipeline order. A needed
/// service that has failed meanwhile can still prevent a revival.
pub fn cancelled_for<'a>(
    state: &'a State,
    job: &ServiceRecord,
    number: u64,
) -> Vec<(&'a ServiceRecord, u64)> {
    let others = state.services_in(project_of(&job.name), "").map(AsRef::as_ref);
    let of_job = |other| candidates(state, other).map(move |(number, run)| (other, number, run));
    let mut cancelled: Vec<_> = others.flat_map(of_job).collect();
    let mut reopened = BTreeSet::from([(job.id, number)]);
    let mut revived = Vec::new();
    loop {
        let is_reopened = |bound: Bound| reopened.contains(&(bound.id, bound.number));
        let (next, rest): (Vec<_>, Vec<_>) = cancelled.into_iter().partition(|(_, _, run)| {
            awaited(state, run).any(|(_, bound, _)| is_reopened(bound))
                && awaited(state, run).all(|(_, bound, needed)| {
                    is_reopened(bound)
                        || needed.halt.is_none() && needed.state() != RunState::Failed
                })
        });
        if next.is_empty() {
            return revived;
        }
        reopened.extend(next.iter().map(|(other, number, _)| (other.id, *number)));
        revived.extend(next.into_iter().map(|(other, number, _)| (other, number)));
        cancelled = rest;
    }
}
