//! Tracks which services and jobs to reconcile when a service or job in their `needs` changes.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::job::RunTotals;
use zlayer_core::names::qualified::{local_name, sibling};
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{Intent, ServiceRecord};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};

/// Interval at which the dependants of all needed services are checked, in milliseconds. A
/// service's health can change through the passage of time alone, without any event.
const SWEEP_MS: u64 = 10_000;

/// A summary of a needed job's state; the job's dependants are reconciled only when this summary
/// changes. The full record of a large array job changes all the time, and thousands of runs may
/// wait for it.
type Progress = (ServiceId, Intent, u64, RunTotals, usize, Option<UnixMs>);

/// For each service or job that is named in some `needs`, the services and jobs that depend on it.
/// A dependant is removed when it is marked as due, and added again when it is reconciled.
#[derive(Debug, Clone, Default)]
pub(super) struct Dependants {
    by_need: BTreeMap<String, (Option<Progress>, BTreeSet<String>)>,
    /// The services that have been given the address of each service. An entry may be out of date.
    with_address: BTreeMap<String, BTreeSet<String>>,
    sweep_at: MonoMs,
}

impl Dependants {
    /// Register `dependant` to be woken when `needed` changes from its current state.
    pub(super) fn add(&mut self, state: &State, needed: &str, dependant: &ServiceRecord) {
        let awaits_tasks = dependant.awaits_tasks_of(local_name(needed));
        let new = || (progress(state, needed), BTreeSet::new());
        let (last_progress, names) = self.by_need.entry(needed.to_owned()).or_insert_with(new);
        names.insert(dependant.name.clone());
        if awaits_tasks {
            *last_progress = None; // Then every change matters.
        }
    }

    /// Record whose addresses a service has been given.
    pub(super) fn record_addresses(&mut self, service: &ServiceRecord) {
        for name in service.addresses.keys().filter(|_| service.job.is_none()) {
            let users = self.with_address.entry(sibling(&service.name, name)).or_default();
            users.insert(service.name.clone());
        }
    }

    /// Return the names of the services that may have the address of `needed`.
    pub(super) fn with_address_of(&self, needed: &str) -> impl Iterator<Item = &String> {
        self.with_address.get(needed).into_iter().flatten()
    }

    /// Add to `due` the dependants of the services that are due.
    pub(super) fn wake(&mut self, state: &State, due: &mut BTreeSet<String>, now: MonoMs) {
        let names: Vec<String> = if now >= self.sweep_at {
            self.sweep_at = now.plus(SWEEP_MS);
            let keeps_any = |names: &mut BTreeSet<String>| {
                names.retain(|name| state.service(name).is_some());
                !names.is_empty()
            };
            self.by_need.retain(|_, (_, names)| keeps_any(names));
            self.with_address.retain(|_, names| keeps_any(names));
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
