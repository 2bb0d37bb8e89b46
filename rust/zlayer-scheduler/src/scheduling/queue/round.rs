//! The inputs of one scheduling round over the queue.

use std::borrow::Cow;
use std::collections::BTreeMap;

use zlayer_core::job::{JobRecord, Lane, RunRecord};
use zlayer_core::record::NodeId;
use zlayer_core::resources::{Allocation, Demand};
use zlayer_core::service::{ServiceRecord, Spec};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_core::usage::Holder;

use super::index::Queue;
use super::line::Queued;
use crate::placement::{Avoid, Fleet};
use crate::reconcile::{PlanBug, QueuePosition, View};
use crate::scheduling::memory::ServiceMemory;
use crate::sharing::Turns;

/// Minimum and maximum run time that an owner is charged in advance for each job replica, in
/// milliseconds. Within these bounds, the charge is the longest mean task time of any run. Capacity
/// passes from one owner to another about that often, and the upper limit keeps the owners' shares
/// fair to within a few percent.
const ADVANCE_MS: (u64, u64) = (5_000, 300_000);

/// The queue at one moment, with all that its decisions depend on.
#[derive(Clone, Copy)]
pub(in crate::scheduling) struct Round<'a> {
    pub(in crate::scheduling) queue: &'a Queue,
    pub(in crate::scheduling) state: &'a State,
    pub(in crate::scheduling) memories: &'a BTreeMap<String, ServiceMemory>,
    pub(in crate::scheduling) fleet: &'a Fleet,
    pub(in crate::scheduling) view: &'a View,
    pub(in crate::scheduling) now: MonoMs,
    pub(in crate::scheduling) time: UnixMs,
}

/// A lane (a replica that runs a job's tasks one after another) whose resources are held in the
/// fleet.
#[derive(Clone)]
pub(super) struct HeldLane<'a> {
    pub(super) service: &'a ServiceRecord,
    pub(super) spec: &'a Spec,
    pub(super) run: u64,
    pub(super) slot: u32,
    pub(super) holder: Holder<'a>,
    pub(super) grant: &'a Allocation,
    /// The replica's fence; `None` while its start is proposed but not yet committed.
    pub(super) fence: Option<u64>,
    /// The lane's tasks; `None` until its start is committed.
    pub(super) record: Option<&'a Lane>,
    pub(super) stopping: bool,
}

impl HeldLane<'_> {
    pub(super) fn run_record(&self) -> Option<&RunRecord> {
        self.service.job.as_ref()?.runs.get(&self.run).map(AsRef::as_ref)
    }

    /// Whether this replica may run more than one task.
    pub(super) fn is_of_array(&self) -> bool {
        self.spec.job.as_ref().is_some_and(|job| !job.gang && job.count > 1)
    }

    /// Return the priority of this replica's job, if the job is preemptible. Only a higher priority
    /// can preempt it.
    pub(super) fn priority_if_preemptible(&self) -> Option<i32> {
        self.spec.job.as_ref().filter(|job| job.preemptible).map(|job| job.priority)
    }
}

/// A run or a service that asks for room.
#[derive(Clone)]
pub(super) struct Waiter<'a> {
    pub(super) queued: &'a Queued,
    pub(super) service: &'a ServiceRecord,
    pub(super) position: QueuePosition,
    pub(super) avoid: BTreeMap<NodeId, Avoid>,
}

impl<'a> Round<'a> {
    /// Return the record of a service or job that matches the resources held in the fleet, and the
    /// leader's in-memory state of that service or job.
    pub(super) fn find(self, name: &str) -> Option<(&'a ServiceRecord, &'a ServiceMemory)> {
        let memory = self.memories.get(name)?;
        match &memory.unsettled {
            Some(unsettled) => Some((&unsettled.service, memory)),
            None => Some((self.state.service(name)?.as_ref(), memory)),
        }
    }

    /// Return the amounts that one more replica of a queue entry takes of its quota.
    pub(super) fn charged(self, queued: &Queued) -> Cow<'_, Demand> {
        let holder = queued.account.holder();
        self.view.quotas.left.cheapest(holder, &queued.demand, queued.needed, self.fleet)
    }

    fn jobs_with_lanes(self) -> impl Iterator<Item = (&'a ServiceRecord, &'a ServiceMemory)> {
        self.queue.with_lanes.iter().filter_map(move |name| self.find(name))
    }

    /// Return the lanes (replicas that run tasks) of all jobs.
    pub(super) fn lanes(self) -> Vec<HeldLane<'a>> {
        self.jobs_with_lanes().flat_map(|(job, memory)| held_lanes(job, memory)).collect()
    }

    /// Return the fair-share order of owners based on their recent usage, before they are charged
    /// for any current replica.
    pub(super) fn turns(self) -> Turns<'a> {
        let jobs = self.jobs_with_lanes().filter_map(|(service, _)| service.job.as_ref());
        let means = jobs.flat_map(JobRecord::unfinished).filter_map(|(_, run)| run.mean_micros());
        let advance_ms = (means.max().unwrap_or(0) / 1_000).clamp(ADVANCE_MS.0, ADVANCE_MS.1);
        let mut turns = Turns::new(self.fleet.capacity(), advance_ms);
        let planted = self.view.planted;
        for project in self.state.projects().filter(|_| !planted.is(PlanBug::WeightsIgnored)) {
            turns.set_weight(&project.name, project.weight);
        }
        let recent = self.state.ledger().recent(self.time);
        for (account, used) in recent.filter(|_| !planted.is(PlanBug::UsageForgotten)) {
            turns.add_usage(account, &used);
        }
        turns
    }
}

/// Return the lanes (replicas that run tasks) of a job, including those whose start is proposed but
/// not yet committed.
pub(super) fn held_lanes<'a>(
    service: &'a ServiceRecord,
    memory: &'a ServiceMemory,
) -> impl Iterator<Item = HeldLane<'a>> {
    let lane = move |run, slot, version, grant| {
        let spec = service.spec(version).ok()?;
        let holder = Holder::charged_for(service, version, run);
        Some(HeldLane {
            service,
            spec,
            run,
            slot,
            holder,
            grant,
            fence: None,
            record: None,
            stopping: false,
        })
    };
    let recorded = service.job.iter().flat_map(|_| service.lanes());
    let recorded = recorded.filter_map(move |(slot, replica, record)| {
        Some(HeldLane {
            fence: Some(replica.fence),
            record: Some(record),
            stopping: replica.stopping,
            ..lane(record.run, slot, replica.version, &replica.grant)?
        })
    });
    let proposed = memory.unsettled.iter().flat_map(|unsettled| &unsettled.start);
    recorded
        .chain(proposed.filter_map(move |(run, new)| lane(*run, new.slot, new.version, &new.grant)))
}
