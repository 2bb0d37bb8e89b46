//! Tracks which dependants to reconcile when a needed service or job changes.

use zlayer_collections::{SortedMap, SortedSet};
use zlayer_core::job::RunTotals;
use zlayer_core::names::qualified::local_name;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

/// Interval between sweeps of all needed services, in milliseconds. Health can change with time
/// alone.
const SWEEP_MS: u64 = 10_000;

/// The parts of a needed job whose change wakes its dependants. A large array changes all the
/// time, and thousands of runs may wait for it.
type Progress = (ServiceId, Intent, u64, RunTotals, usize, Option<UnixMs>);

/// The dependants of each needed name. A dependant is removed when it is woken, and added again
/// when it is reconciled.
#[derive(Debug, Clone, Default)]
pub(super) struct Dependants {
    by_need: SortedMap<String, (Option<Progress>, SortedSet<String>)>,
    sweep_at: MonoMs,
}

impl Dependants {
    /// Register `dependant` to be woken when `needed` changes from its current state.
    pub(super) fn add(&mut self, state: &State, needed: &str, dependant: &ServiceRecord) {
        let awaits_tasks = dependant.awaits_tasks_of(local_name(needed));
        let new = || (progress(state, needed), SortedSet::new());
        let (last_progress, names) = self.by_need.entry(needed.to_owned()).or_insert_with(new);
        names.insert(dependant.name.clone());
        if awaits_tasks {
            *last_progress = None; // Then every change matters.
        }
    }

    /// Add to `due` the dependants of the services that are due.
    pub(super) fn wake(&mut self, state: &State, due: &mut SortedSet<String>, now: MonoMs) {
        let names: Vec<String> = if now >= self.sweep_at {
            self.sweep_at = now.plus(SWEEP_MS);
            self.by_need.retain(|_, (_, names)| {
                names.retain(|name| state.service(name).is_some());
                !names.is_empty()
            });
            self.by_need.keys().cloned().collect()
        } else {
            due.iter().filter(|name| self.by_need.contains_key(*name)).cloned().collect()
        };
        for name in names {
            let last_progress =
                self.by_need.get(&name).and_then(|(last_progress, _)| *last_progress);
            if last_progress.is_none() || last_progress != progress(state, &name) {
                due.extend(self.by_need.remove(&name).into_iter().flat_map(|(_, names)| names));
            }
        }
    }
}

fn progress(state: &State, name: &str) -> Option<Progress> {
    let service = state.service(name)?;
    let job = service.job.as_ref()?;
    let unfinished = job.unfinished().count();
    Some((service.id, service.intent, job.last_run, job.totals, unfinished, job.next_run_ms))
}
