//! The `Invariant` trait for services and jobs, and the context that an invariant receives.

use std::collections::{BTreeMap, VecDeque};

use zlayer_core::job::RunRecord;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::Phase;
use zlayer_core::service::{ServiceRecord, ServiceStep};
use zlayer_core::state::{RESUME_MARGIN, State};
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::scheduling::Planner;

use super::super::host::Host;
use super::super::jobs::TaskFact;
use crate::Ms;
use crate::services::leader::Proposal;

/// Time after a node's return during which the leader may still decide as if the node were lost.
const BACK_MS: Ms = 5_000;

/// The result of a check; the error describes the violation in one line.
pub(in crate::services) type CheckResult = Result<(), String>;

/// Whether a service has finished its rollout, and every slot that has run has its one replica.
fn is_steady(service: &ServiceRecord) -> bool {
    let target = service.rollout.target();
    matches!(service.rollout.phase, Phase::Done | Phase::RolledBack)
        && service.replacements.is_empty()
        && service.replicas().all(|(_, replica)| !replica.stopping && replica.version == target)
        && service.former.iter().all(|former| service.slots.contains_key(&former.slot))
}

/// The world as an invariant sees it.
pub(in crate::services) struct Context<'a> {
    pub(in crate::services) now: Ms,
    pub(in crate::services) state: &'a State,
    pub(in crate::services) hosts: &'a BTreeMap<NodeId, Host>,
    pub(in crate::services) planner: Option<&'a Planner>,
    /// The leader's decisions that are not committed yet.
    pub(in crate::services) proposals: Option<&'a VecDeque<Proposal>>,
    /// Start of the period without faults and requests.
    pub(in crate::services) quiet_since: Option<Ms>,
}

impl<'a> Context<'a> {
    /// Lowest fence since the last restore; 0 if there was none.
    pub(in crate::services) fn first_fence(&self) -> u64 {
        self.state.last_fence() / RESUME_MARGIN * RESUME_MARGIN
    }

    /// The leader's wall-clock time; `None` without a leader.
    pub(in crate::services) fn time(&self) -> Option<UnixMs> {
        Some(self.planner?.time(MonoMs(self.now)))
    }

    /// The runs of all jobs, each with its job and its number.
    pub(in crate::services) fn runs(
        &self,
    ) -> impl Iterator<Item = (&'a ServiceRecord, u64, &'a RunRecord)> + use<'a> {
        self.state.services_after("").flat_map(|service| {
            let runs = service.job.iter().flat_map(|job| &job.runs);
            runs.map(move |(number, run)| (service.as_ref(), *number, run.as_ref()))
        })
    }

    /// Millicores allocated to the replicas on a node.
    pub(in crate::services) fn allocated_cpu(&self, node: NodeId) -> u32 {
        let assignments =
            self.state.assignments(node).into_iter().flat_map(|assigned| assigned.items());
        let specs = assignments.filter_map(|assignment| {
            self.state.service_by_id(assignment.service)?.spec(assignment.version).ok()
        });
        specs.map(|spec| spec.place.cpu_millicores).sum()
    }

    /// Millicores that each service has reserved on a node for its update or rollback. A service
    /// that the log shows to be steady has no right to any, so a leaked reservation excuses nothing.
    pub(in crate::services) fn reserved_cpu(&self, node: NodeId) -> BTreeMap<ServiceId, u32> {
        let mut reserved = BTreeMap::new();
        let planner = self.planner.into_iter();
        for (service, demand) in planner.flat_map(|planner| planner.fleet().fleet.reserved_on(node))
        {
            let mut proposals = self.proposals.into_iter().flatten();
            let is_changing = proposals.any(|proposal| proposal.decision.service.id == service)
                || self.state.service_by_id(service).is_some_and(|record| !is_steady(record));
            if is_changing {
                *reserved.entry(service).or_default() += demand.cpu_millicores;
            }
        }
        reserved
    }

    /// Whether a node has only just reconnected.
    pub(in crate::services) fn has_just_returned(&self, node: NodeId) -> bool {
        self.hosts.get(&node).is_some_and(|host| self.now < host.connected_since + BACK_MS)
    }
}

/// Whether a run may execute, because no earlier run of its job blocks it.
pub(super) fn has_turn(service: &ServiceRecord, number: u64) -> bool {
    let job = service.job.as_ref().zip(service.job_spec());
    job.is_some_and(|(job, spec)| job.current(spec).contains(&number))
}

/// A property of services or jobs that must always hold.
pub(in crate::services) trait Invariant {
    /// Return the invariant's name, which is also the name of its file.
    fn name(&self) -> &'static str;

    /// Check the world after a step.
    fn check_state(&mut self, _moment: &Context<'_>) -> CheckResult {
        Ok(())
    }

    /// Check an entry that is about to be committed: the service as the planner saw it, and the
    /// changes to its replicas.
    fn check_decision(
        &mut self,
        _moment: &Context<'_>,
        _service: &ServiceRecord,
        _step: &ServiceStep,
    ) -> CheckResult {
        Ok(())
    }

    /// Check an event of a task on a node.
    fn check_task(&mut self, _moment: &Context<'_>, _node: NodeId, _fact: TaskFact) -> CheckResult {
        Ok(())
    }

    /// Check a replica that its daemon has told to stop.
    fn check_stop(&mut self, _moment: &Context<'_>, _node: NodeId, _fence: u64) -> CheckResult {
        Ok(())
    }
}
