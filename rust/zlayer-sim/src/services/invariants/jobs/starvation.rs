//! Invariant: no run starves. The first run in the queue that fits on the schedulable nodes gets
//! its capacity, however many runs wait behind it.
//!
//! Since runs end, each eventually becomes the first. The wait restarts with each new leader, and
//! when the set of schedulable nodes changes.

use std::cmp::Reverse;

use zlayer_core::job::{JobSpec, RunRecord};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::resources::ServiceId;
use zlayer_core::service::ServiceRecord;

use crate::Ms;
use crate::services::host::CPU_MILLICORES;
use crate::services::invariants::invariant::{CheckResult, Context, Invariant, has_turn};

/// Interval between checks; shorter than any election.
const INTERVAL_MS: Ms = 500;

/// Longest allowed wait: the longest task that holds capacity, its start and stop on a slow
/// machine, and the commits in between.
const WAIT_MS: Ms = 50_000;

/// The job and number of a run that is entitled to capacity, and the schedulable nodes.
type Claim = (ServiceId, u64, Vec<NodeId>);

#[derive(Default)]
pub(super) struct Starvation {
    /// The claim at the last check, and the time since which it has not changed.
    waiting: Option<(Claim, Ms)>,
}

impl Invariant for Starvation {
    fn name(&self) -> &'static str {
        "starvation"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        if !context.now.is_multiple_of(INTERVAL_MS) {
            return Ok(());
        }
        let before = self.waiting.take();
        let Some(claim) = first_claim(context) else { return Ok(()) };
        let since = before.filter(|(old, _)| *old == claim).map_or(context.now, |(_, since)| since);
        if context.now > since + WAIT_MS {
            let (job, number, open) = claim;
            let name = context.state.service_by_id(job).map_or("", |service| &service.name);
            return Err(format!("run {number} of {name} is first, and gets no room on {open:?}"));
        }
        self.waiting = Some((claim, since));
        Ok(())
    }
}

/// Return the claim of the first run that fits beside the services; `None` if that run has started
/// or is backing off.
fn first_claim(context: &Context<'_>) -> Option<Claim> {
    let time = context.time()?;
    let open = context
        .state
        .nodes()
        .filter(|node| node.liveness == Liveness::Ready && !node.draining && !node.cordoned);
    let open: Vec<NodeId> = open.map(|node| node.id).collect();
    let room: Vec<u32> = open.iter().map(|node| room_beside_services(context, *node)).collect();
    for Queued { service, number, run, spec, cpu } in queue(context) {
        if service.lanes_of(number).next().is_some() {
            return None;
        }
        let needed = if spec.gang { run.count } else { 1 };
        let avoided =
            context.planner?.memory(&service.name).and_then(|memory| memory.avoided.get(&number));
        let usable = open
            .iter()
            .zip(&room)
            .filter(|(id, _)| avoided.is_none_or(|nodes| !nodes.contains(id)));
        if usable.map(|(_, room)| room / cpu).sum::<u32>() >= needed {
            return (run.pending.ready(time) > 0).then_some((service.id, number, open));
        }
    }
    None
}

/// A run that may execute, and whose tasks request CPU.
struct Queued<'a> {
    service: &'a ServiceRecord,
    number: u64,
    run: &'a RunRecord,
    spec: &'a JobSpec,
    cpu: u32,
}

/// Return the queue: by priority, then by age.
fn queue<'a>(context: &Context<'a>) -> Vec<Queued<'a>> {
    let current = context
        .runs()
        .filter(|(service, number, run)| run.ended_ms.is_none() && has_turn(service, *number));
    let queued = current.filter_map(|(service, number, run)| {
        let declared = service.spec(run.version).ok()?;
        let spec = declared.job.as_deref()?;
        let cpu = declared.place.cpu_millicores;
        (cpu > 0).then_some(Queued { service, number, run, spec, cpu })
    });
    let mut queue: Vec<_> = queued.collect();
    queue.sort_by_key(|entry| {
        (Reverse(entry.spec.priority), entry.run.created_ms, entry.service.id)
    });
    queue
}

/// Return the millicores of a node that services neither use nor have reserved.
fn room_beside_services(context: &Context<'_>, node: NodeId) -> u32 {
    let assignments =
        context.state.assignments(node).into_iter().flat_map(|assigned| assigned.items());
    let specs =
        assignments.filter(|assignment| assignment.lane.is_none()).filter_map(|assignment| {
            context.state.service_by_id(assignment.service)?.spec(assignment.version).ok()
        });
    let allocated: u32 = specs.map(|spec| spec.place.cpu_millicores).sum();
    CPU_MILLICORES.saturating_sub(allocated + context.reserved_cpu(node).values().sum::<u32>())
}
