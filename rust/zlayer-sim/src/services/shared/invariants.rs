//! A record of what actually ran on the machines, and the invariants checked against it at every
//! step.
//!
//! * `quota`: the processes of a project never have more than its quota.
//! * `preemption`: only a preemptible task is stopped, only after its minimum run time, and work
//!   with a higher priority then starts.
//! * `needs`: no task starts before all tasks of the jobs that it needs have succeeded.

use std::collections::BTreeMap;

use zlayer_core::project::{project_of, sibling};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::MIN_RUN_MS;

use super::worker::Process;
use crate::Ms;
use crate::services::jobs::{Lane, TaskFact};

/// A result whose error is the name of a violated invariant and a description.
pub(super) type Checked<T = ()> = Result<T, (&'static str, String)>;

/// Longest time from a preemption to the start that it made room for: the slowest stop, and some
/// commits.
const HAND_OVER_MS: Ms = 5_000;

/// Counts of a job's tasks and their CPU usage.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Tally {
    pub(super) started: u32,
    /// When the latest task started.
    pub(super) started_at: Ms,
    pub(super) succeeded: u32,
    /// Millicores, summed over all steps.
    pub(super) used: u64,
}

#[derive(Default)]
pub(super) struct Truth {
    tallies: BTreeMap<String, Tally>,
    pub(super) started: u64,
    pub(super) succeeded: u64,
    pub(super) preempted: u64,
    /// Preemptions that have not been checked yet: the time, and the job's priority and name.
    open: Vec<(Ms, i32, String)>,
    /// When a task of each priority last started.
    starts: BTreeMap<i32, Ms>,
    disturbed: Ms,
}

impl Truth {
    pub(super) fn tally(&self, name: &str) -> Tally {
        self.tallies.get(name).copied().unwrap_or_default()
    }

    /// Record new work or a new leader. Either may divert the capacity that a preemption has freed.
    pub(super) fn disturb(&mut self, now: Ms) {
        self.disturbed = now;
    }

    pub(super) fn check_interruption(&mut self, state: &State, now: Ms, lane: &Process) -> Checked {
        let name = &lane.name;
        let ran_ms = now - lane.ready_at;
        let spec = state.service(name).and_then(|job| job.job_spec());
        let Some(spec) = spec.filter(|spec| spec.preemptible && ran_ms >= MIN_RUN_MS) else {
            return Err(("preemption", format!("a lane of {name} is stopped after {ran_ms} ms")));
        };
        self.preempted += 1;
        self.open.push((now, spec.priority, name.clone()));
        Ok(())
    }

    pub(super) fn check_state<'a>(
        &mut self,
        state: &State,
        now: Ms,
        processes: impl Iterator<Item = &'a Process>,
        facts: &[TaskFact],
    ) -> Checked {
        let mut held: BTreeMap<&str, u64> = BTreeMap::new();
        for process in processes.filter(|process| process.ends_at.is_none_or(|at| at > now)) {
            *held.entry(project_of(&process.name)).or_default() +=
                u64::from(process.cpu_millicores);
            if let Some(tally) = self.tallies.get_mut(&process.name)
                && process.lane.as_ref().is_some_and(Lane::is_busy)
            {
                tally.used += u64::from(process.cpu_millicores);
            }
        }
        for (project, held) in held {
            let quota = state.project(project).and_then(|record| record.quota.cpu_millicores);
            if quota.is_some_and(|limit| held > limit) {
                return Err(("quota", format!("{project} has {held} of {quota:?}")));
            }
        }
        facts.iter().try_for_each(|fact| self.check_task_event(state, now, *fact))?;
        for (at, priority, name) in self.open.extract_if(.., |(at, ..)| *at + HAND_OVER_MS <= now) {
            // The decision came up to two steps earlier.
            let mut causes =
                self.starts.range(priority + 1..).map(|(_, at)| *at).chain([self.disturbed]);
            if !causes.any(|since| since + 200 >= at) {
                return Err(("preemption", format!("{name} was preempted for nothing")));
            }
        }
        Ok(())
    }

    fn check_task_event(&mut self, state: &State, now: Ms, fact: TaskFact) -> Checked {
        let (TaskFact::Started { task, .. } | TaskFact::Succeeded(task)) = fact;
        let Some(job) = state.service_by_id(task.job) else { return Ok(()) };
        let tally = self.tallies.entry(job.name.clone()).or_default();
        if matches!(fact, TaskFact::Succeeded(_)) {
            tally.succeeded += 1;
            self.succeeded += 1;
            return Ok(());
        }
        tally.started += 1;
        tally.started_at = now;
        self.started += 1;
        self.starts.extend(job.job_spec().map(|spec| (spec.priority, now)));
        for need in job.current_specs().flat_map(|spec| &spec.needs) {
            let need = sibling(&job.name, need);
            let count =
                state.service(&need).and_then(|needed| needed.job_spec()).map(|spec| spec.count);
            if count.is_none_or(|count| self.tally(&need).succeeded < count) {
                return Err(("needs", format!("{} starts before {need} has succeeded", job.name)));
            }
        }
        Ok(())
    }
}
