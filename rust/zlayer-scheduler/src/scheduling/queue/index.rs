//! An index of all running and waiting work. A pass over it reads no record, so a long queue of
//! work that does not fit is cheap.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::job::{JobRecord, JobSpec};
use zlayer_core::service::{Kind, ServiceRecord};
use zlayer_core::time::UnixMs;
use zlayer_core::usage::Account;

use super::line::{Key, Line, Queued};
use super::tenure::Tenure;
use crate::reconcile::{Change, View};
use crate::scheduling::memory::ServiceMemory;

/// The priority of a run, the highest first; none for a service.
pub(super) type Priority = Option<Reverse<i32>>;

/// All running and waiting work, by priority and account.
#[derive(Debug, Clone, Default)]
pub(in crate::scheduling) struct Queue {
    pub(super) levels: BTreeMap<Priority, BTreeMap<Account, Line>>,
    /// Names of the jobs that have lanes (replicas that run tasks), including lanes of runs that
    /// have ended.
    pub(in crate::scheduling) with_lanes: BTreeSet<String>,
    keys: BTreeMap<Arc<str>, Vec<(Priority, Account, Key)>>,
    /// Number of queue entries that wait for capacity.
    lacking: usize,
    /// Number of queue entries that have a time limit or are preemptible.
    limited: usize,
}

impl Queue {
    /// Update the index from a decision; return whether the service's entries have changed.
    pub(in crate::scheduling) fn set(
        &mut self,
        service: &ServiceRecord,
        change: &Change,
        memory: &ServiceMemory,
        view: &View,
    ) -> bool {
        let before = self.remove(&service.name);
        let name = Arc::<str>::from(service.name.as_str());
        let runs = service.job.iter().flat_map(JobRecord::unfinished);
        let runs = runs.map(|(number, run)| (number, run.version, run.created_ms));
        let service_entry = service.job.is_none().then(|| (0, service.rollout.target(), UnixMs(0)));
        let mut keys = Vec::new();
        for (run, version, created) in runs.chain(service_entry) {
            let Ok(spec) = service.spec(version) else { continue };
            let (held, missing, has_turn) = if let Some(job) = &change.job {
                let new = job.step.lanes.iter().filter(|lane| lane.run == run).count();
                let missing =
                    memory.runs.iter().find(|(number, _)| *number == run).map(|(_, count)| *count);
                (service.lanes_of(run).count() + new, missing.unwrap_or(0), missing.is_some())
            } else if memory.pending > 0 || spec.place.has_resources() && !service.slots.is_empty()
            {
                let is_free = spec.kind == Kind::Service && !spec.is_pinned();
                // Do not count the replicas that will take over their predecessors' resources.
                // Reserving capacity for them elsewhere too could cost a gang all the capacity that
                // it has gathered.
                let at_home = if is_free { change.awaited_homes.len() } else { 0 };
                let missing = memory.pending.saturating_sub(at_home);
                (service.replicas().count(), missing as u32, is_free && missing > 0)
            } else {
                continue;
            };
            let job = spec.job.as_deref();
            let age = (created, service.id, run);
            let account = Account::charged_for(service, version, run);
            let queued = Queued {
                name: Arc::clone(&name),
                run,
                demand: view.demand(service, spec).into_owned(),
                held: held as u32,
                missing,
                needed: job.map_or(1, JobSpec::lanes_needed),
                tenure: Tenure::of(spec),
                age,
                account: account.clone(),
                is_gang: job.is_some_and(|job| job.gang),
                has_turn,
                awaited_homes: change.awaited_homes.clone(),
            };
            let priority = job.map(|job| Reverse(job.priority));
            let key = (age, Arc::clone(&name));
            let line = self.levels.entry(priority).or_default().entry(account.clone());
            self.limited += usize::from(queued.tenure != Tenure::UNLIMITED);
            line.or_default().insert(key.clone(), queued);
            self.lacking += usize::from(missing > 0);
            keys.push((priority, account, key));
        }
        if memory.has_lanes {
            self.with_lanes.insert(service.name.clone());
        }
        let is_changed = keys != before;
        if !keys.is_empty() {
            self.keys.insert(name, keys);
        }
        is_changed
    }

    /// Remove the entries of a service, and return their keys.
    pub(in crate::scheduling) fn remove(&mut self, name: &str) -> Vec<(Priority, Account, Key)> {
        self.with_lanes.remove(name);
        let keys = self.keys.remove(name).unwrap_or_default();
        for (priority, account, key) in &keys {
            let Some(level) = self.levels.get_mut(priority) else { continue };
            let Some(line) = level.get_mut(account) else { continue };
            if let Some(queued) = line.remove(key) {
                self.lacking -= usize::from(queued.missing > 0);
                self.limited -= usize::from(queued.tenure != Tenure::UNLIMITED);
            }
            if line.is_empty() {
                level.remove(account);
            }
            if level.is_empty() {
                self.levels.remove(priority);
            }
        }
        keys
    }

    pub(in crate::scheduling) fn has_runs(&self) -> bool {
        self.levels.keys().any(Option::is_some)
    }

    /// Whether any service or run waits for capacity.
    pub(in crate::scheduling) fn lacks_room(&self) -> bool {
        self.lacking > 0
    }

    /// Whether any run has a time limit or is preemptible. Otherwise no start can be predicted.
    pub(super) fn allows_backfill(&self) -> bool {
        self.limited > 0
    }

    /// Return all entries, by priority, account and age.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&Account, &Queued)> {
        let lines = self.levels.values().flatten();
        lines.flat_map(|(account, line)| line.values().map(move |queued| (account, queued)))
    }
}
