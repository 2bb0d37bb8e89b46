//! Model of a machine's guard: the parent of all replicas.

use std::collections::BTreeMap;

use zlayer_core::assignment::{Assignment, Desired};
use zlayer_core::resources::ServiceId;
use zlayer_core::service::Spec;

use super::jobs::{JobBug, Lane, TaskFact};
use super::specs::Flaw;
use crate::Ms;
use crate::rng::SimRng;

/// A replica on its machine.
#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) service: ServiceId,
    pub(super) slot: u32,
    pub(super) is_singleton: bool,
    flaw: Flaw,
    /// Time from the expiry of the worker's lease until the process is killed.
    fence_after: Option<Ms>,
    /// Time from which the process is healthy, unless its version has a flaw.
    pub(super) healthy_at: Ms,
    /// Time at which the process exits, once it has been told to stop.
    stops_at: Option<Ms>,
    /// `None` while the process runs.
    pub(super) ended_at: Option<Ms>,
}

impl Process {
    pub(super) fn is_alive(&self) -> bool {
        self.ended_at.is_none()
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.stops_at.is_some()
    }

    pub(super) fn is_healthy(&self, now: Ms) -> bool {
        self.is_alive() && self.flaw == Flaw::None && now >= self.healthy_at
    }

    /// Whether the program could not be started.
    pub(super) fn never_ran(&self) -> bool {
        self.flaw == Flaw::Ends
    }

    fn end(&mut self, now: Ms) {
        self.ended_at.get_or_insert(now);
    }
}

/// A machine's guard.
#[derive(Debug, Default)]
pub(super) struct Guard {
    /// Processes by fence. An ended process stays listed until the daemon removes it.
    pub(super) processes: BTreeMap<u64, Process>,
    /// End of the worker's lease, as last reported by the daemon.
    pub(super) lease_until: Ms,
    /// Last time at which each replica was healthy. The invariants need this even after the guard
    /// has died.
    pub(super) served: BTreeMap<u64, Ms>,
    /// The tasks of the replicas that are lanes, by fence.
    pub(super) lanes: BTreeMap<u64, Lane>,
    /// Task events that the invariants have not seen yet.
    pub(super) task_facts: Vec<TaskFact>,
    /// The bug that is planted in the lanes.
    pub(super) job_bug: Option<JobBug>,
}

impl Guard {
    /// Start a replica. Returns false if the replica needs a lease and the worker has none.
    pub(super) fn start(
        &mut self,
        now: Ms,
        assignment: &Assignment,
        spec: &Spec,
        rng: &mut SimRng,
    ) -> bool {
        // The worst case: the program ignores its stop signal.
        let fence_after = spec.fencing().map(|fencing| fencing.kill_ms);
        if fence_after.is_some() && now >= self.lease_until {
            return false;
        }
        let flaw = Flaw::from_spec(spec);
        let process = Process {
            service: assignment.service,
            slot: assignment.slot,
            is_singleton: spec.singleton,
            flaw,
            fence_after,
            healthy_at: now + rng.between(100, 3_000),
            stops_at: None,
            ended_at: (flaw == Flaw::Ends).then_some(now),
        };
        self.processes.insert(assignment.fence, process);
        if let Some(lane) = Lane::from_assignment(assignment, spec, self.job_bug) {
            self.lanes.entry(assignment.fence).or_insert(lane);
        }
        true
    }

    /// Kill the guard, and all replicas with it.
    pub(super) fn die(&mut self) {
        self.processes.clear();
        self.lanes.values_mut().for_each(Lane::lose_guard);
    }

    /// Pass each lane its tasks, and drop the lanes that are neither assigned nor alive.
    pub(super) fn assign_tasks(&mut self, desired: &Desired) {
        let Self { lanes, processes, .. } = self;
        lanes.retain(|fence, local_lane| {
            let assignment = desired.items().find(|assignment| assignment.fence == *fence);
            let lane = assignment.and_then(|assignment| assignment.lane.as_ref());
            lane.inspect(|lane| local_lane.assign(lane)).is_some() || processes.contains_key(fence)
        });
    }

    /// Tell a replica to stop. It exits after a random delay.
    pub(super) fn stop(&mut self, now: Ms, fence: u64, rng: &mut SimRng) {
        if let Some(process) = self.processes.get_mut(&fence) {
            process.stops_at.get_or_insert(now + rng.skewed(100, 5_000));
        }
    }

    /// Advance to `now`. `fences` says whether replicas that must not outlive the lease are killed
    /// when it expires; false is a planted bug.
    pub(super) fn step(&mut self, now: Ms, fences: bool) {
        let lease_until = self.lease_until;
        for (fence, process) in &mut self.processes {
            let is_fenced = process.fence_after.is_some_and(|after| now >= lease_until + after);
            let has_stopped = process.stops_at.is_some_and(|at| now >= at);
            if has_stopped || fences && is_fenced {
                process.end(now);
            }
            if process.is_healthy(now) {
                self.served.insert(*fence, now);
            }
            match self.lanes.get_mut(fence) {
                Some(lane) if !process.is_alive() => lane.stop(),
                // A task that has got its signal does no more work.
                Some(lane) if !process.is_stopping() => {
                    lane.step((now, lease_until), process.is_healthy(now), &mut self.task_facts);
                }
                _ => {}
            }
        }
    }
}
