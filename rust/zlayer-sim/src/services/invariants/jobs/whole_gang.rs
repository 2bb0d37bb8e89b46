//! Invariant: a gang is scheduled all or nothing. The log has all members of an attempt or none,
//! and no member starts without the others.

use std::collections::BTreeSet;

use zlayer_core::job::RunRecord;
use zlayer_core::record::NodeId;
use zlayer_core::service::ServiceRecord;

use crate::services::invariants::invariant::{CheckResult, Context, Invariant};
use crate::services::jobs::TaskFact;

#[derive(Default)]
pub(super) struct WholeGang {
    /// Fences of the members that were assigned together with all others.
    assigned: BTreeSet<u64>,
    /// Fences of the members that have started.
    started: BTreeSet<u64>,
}

impl Invariant for WholeGang {
    fn name(&self) -> &'static str {
        "whole_gang"
    }

    fn check_state(&mut self, context: &Context<'_>) -> CheckResult {
        for (service, number, run) in context.runs().filter(|(_, _, run)| run.gang.is_some()) {
            let checked = self.check(service, number, run);
            checked.map_err(|message| format!("run {number} of {}: {message}", service.name))?;
        }
        Ok(())
    }

    fn check_task(&mut self, context: &Context<'_>, node: NodeId, fact: TaskFact) -> CheckResult {
        let TaskFact::Started { task, fence, is_member: true } = fact else { return Ok(()) };
        // The assignments of a restored backup have not been checked yet.
        self.check_state(context)?;
        if self.assigned.contains(&fence) && self.started.insert(fence) {
            return Ok(());
        }
        Err(format!("{task:?} starts in lane {fence} on node {node} without the other members"))
    }
}

impl WholeGang {
    fn check(&mut self, service: &ServiceRecord, number: u64, run: &RunRecord) -> CheckResult {
        let lanes: Vec<_> = service.lanes_of(number).collect();
        let live =
            lanes.iter().filter(|(_, replica, lane)| !replica.stopping && !lane.tasks.is_empty());
        let live = live.count() as u32;
        let count = run.count;
        let finished = run.gang.as_ref().map_or(0, |gang| gang.finished);
        if live > 0 && live + finished != count {
            return Err(format!("of {count} members {live} go on, and {finished} have finished"));
        }
        if lanes.len() > count as usize {
            return Err(format!("{count} members have {} lanes", lanes.len()));
        }
        if live < count {
            return Ok(());
        }
        let members = lanes.iter().filter_map(|(_, _, lane)| Some((lane.gang.as_ref()?, lane)));
        let ranks = members.clone().filter(|(member, lane)| member.rank == lane.tasks[0].first);
        let ranks: BTreeSet<u32> = ranks.map(|(member, _)| member.rank).collect();
        let masters: BTreeSet<_> =
            members.map(|(member, _)| (&member.master_addr, member.master_port)).collect();
        if !ranks.iter().copied().eq(0..count) || masters.len() != 1 {
            return Err(format!(
                "its members have the ranks {ranks:?} and the masters {masters:?}"
            ));
        }
        self.assigned.extend(lanes.iter().map(|(_, replica, _)| replica.fence));
        Ok(())
    }
}
