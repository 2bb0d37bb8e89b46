//! Protects the runs of one project member from changes by another.

use std::collections::BTreeSet;

use zlayer_core::command::Refusal;
use zlayer_core::job::{JobRecord, RunRecord};
use zlayer_core::names::qualified::{local_name, project_of};
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;

use super::fleet_state::FleetState;

/// Reject a change that stops another owner's tasks or deletes their outputs, whether directly or
/// through needs.
pub(super) fn check(
    state: &State,
    actor: &str,
    before: &ServiceRecord,
    after: &ServiceRecord,
) -> Result<(), Refusal> {
    let no_job = JobRecord::default();
    let old = before.job.as_ref().unwrap_or(&no_job);
    let new = after.job.as_ref().unwrap_or(&no_job);
    let is_cut_short = |number, known: &RunRecord| {
        new.runs
            .get(&number)
            .is_none_or(|run| run.halt.is_some() || run.cancelled != known.cancelled)
    };
    let ended =
        old.unfinished().filter(|(number, run)| run.halt.is_none() && is_cut_short(*number, run));
    let ended: Vec<_> = ended.collect();
    let is_removed = after.intent == Intent::Remove && before.intent != Intent::Remove;
    let deleted = old.runs.iter().filter(|(_, run)| is_removed && run.is_wanted());
    let deleted = deleted.map(|(number, run)| (*number, run.as_ref()));
    let numbers = ended.iter().map(|(number, _)| *number);
    let dependent = dependent_runs(state, before, numbers, is_removed);
    // A run that is already cancelled may still be saving its work.
    let killed = after.lanes().zip(before.lanes()).filter(|(new, old)| new.2.kill && !old.2.kill);
    let killed =
        killed.filter_map(|((_, _, lane), _)| Some((lane.run, old.runs.get(&lane.run)?.as_ref())));
    let requeued = old.unfinished().filter(|(number, known)| {
        new.runs.get(number).is_some_and(|run| run.requeued != known.requeued)
    });
    let direct = ended.into_iter().chain(deleted).chain(killed).chain(requeued);
    let direct = direct.map(|(number, run)| (before, number, run));
    let mut affected = direct.chain(dependent);
    affected.find(|(job, _, run)| job.owner_of(run) != actor).map_or(
        Ok(()),
        |(job, number, run)| {
            let name = job.name.clone();
            let owner = job.owner_of(run).to_owned();
            Err(Refusal::NotOwner { name, run: number, owner })
        },
    )
}

/// Return the runs that would be cancelled as a side effect of cancelling these runs, or of
/// removing a job or service. Both direct and indirect dependants count.
fn dependent_runs<'a>(
    state: &'a State,
    job: &ServiceRecord,
    numbers: impl Iterator<Item = u64>,
    is_removed: bool,
) -> Vec<(&'a ServiceRecord, u64, &'a RunRecord)> {
    let mut ended: BTreeSet<(ServiceId, u64)> = numbers.map(|number| (job.id, number)).collect();
    let mut waiting = Vec::new();
    let mut dependents = Vec::new();
    let mut removed = is_removed.then(|| local_name(&job.name));
    let has_effect = is_removed || !ended.is_empty();
    for other in state.services_in(project_of(&job.name), "").take_while(|_| has_effect) {
        let runs = other.job.iter().flat_map(JobRecord::unfinished);
        let runs = runs.filter(|(_, run)| run.halt.is_none() && run.waits_for_needs());
        waiting.extend(runs.map(|(number, run)| (other.as_ref(), number, run)));
    }
    while !ended.is_empty() || removed.is_some() {
        let (next, rest): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|(other, _, run)| {
            let names = other.needs_of(run.version).iter();
            names.filter(|name| other.needed_end(run.version, name).is_none()).any(|name| {
                let bound = run.needs.as_ref().and_then(|needs| needs.bound.get(name));
                bound.is_some_and(|need| ended.contains(&(need.id, need.number)))
                    || removed == Some(name) && bound.is_none_or(|need| !need.is_met)
            })
        });
        removed = None;
        ended = next.iter().map(|(job, number, _)| (job.id, *number)).collect();
        waiting = rest;
        dependents.extend(next);
    }
    dependents
}

impl FleetState {
    /// Describe the needs of a run that are bound to other owners' runs, where those runs are still
    /// retained.
    pub fn needs_of_others(&self, job: &ServiceRecord, run: &RunRecord) -> Vec<String> {
        let bound = run.needs.iter().flat_map(|needs| &needs.bound);
        let notes = bound.filter_map(|(name, bound)| {
            let needed = self.records.get(&bound.id)?;
            let number = bound.number;
            let owner = needed.owner_of(needed.job.as_ref()?.runs.get(&number)?);
            let is_other = !owner.is_empty() && owner != job.owner_of(run);
            is_other.then(|| format!("it takes run {number} of {name}, which belongs to {owner}"))
        });
        notes.collect()
    }
}
