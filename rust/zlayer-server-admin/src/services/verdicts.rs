//! Adds details to the core's verdicts on services: which replica, on which node, and what its
//! worker reports.

use std::cell::Cell;
use std::sync::Arc;

use zlayer_core::advice::Explanation;
use zlayer_core::names::qualified::local_name;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::WaitFor;
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::MonoMs;
use zlayer_raft::StateView;
use zlayer_scheduler::scheduling::{Planner, ServiceMemory};
use zlayer_scheduler::verdict::{
    ClusterHealth, HealthState, ReplicaRef, ServiceFacts, Tallies, Tally, Verdict,
};

use super::document::{Judged, hold_note, message, placement_request};
use super::job_document::JobDocument;

/// Maximum number of nodes examined to explain pending replicas, summed over the services of one
/// response. That takes a few milliseconds.
pub(super) const EXPLAINED_MAX: usize = 200_000;

/// Call [`ServiceFacts::excuse_application_rollback`], locking the state only for the few services that it may
/// concern.
pub(super) fn excuse_application_rollback(
    state: &StateView,
    service: &ServiceRecord,
    facts: &mut ServiceFacts,
) {
    if facts.abandoned.is_some() {
        state.with_state(|state| facts.excuse_application_rollback(state, service));
    }
}

/// Computes the verdicts for one response.
pub(super) struct Judge<'a> {
    planner: &'a Planner,
    state: &'a StateView,
    now: MonoMs,
    explained: Cell<usize>,
}

impl<'a> Judge<'a> {
    pub(super) fn new(planner: &'a Planner, state: &'a StateView, now: MonoMs) -> Self {
        Self { planner, state, now, explained: Cell::new(0) }
    }

    /// Return the verdict on a service that is not a job.
    pub(super) fn service(&self, service: &ServiceRecord) -> Judged {
        self.service_with_tally(service, Tally::count(self.planner, service, self.now))
    }

    /// As [`Judge::service`], with the replicas already counted.
    pub(super) fn service_with_tally(&self, service: &ServiceRecord, mut tally: Tally) -> Judged {
        let facts = &mut tally.facts;
        excuse_application_rollback(self.state, service, facts);
        if self.explained.get() <= EXPLAINED_MAX {
            facts.check_fit(self.planner.fleet(), service);
        }
        let verdict = facts.verdict();
        let detail = (verdict.health < HealthState::Ok).then(|| self.detail(service, facts));
        let retried = hold_note(service).filter(|_| facts.failing.is_some());
        let verdict = verdict.with_detail(detail.flatten()).with_detail(retried);
        (self.with_network_wait(service, verdict), tally)
    }

    /// Add a wait for a private network to a verdict that names only the fault behind that wait.
    fn with_network_wait(&self, service: &ServiceRecord, verdict: Verdict) -> Verdict {
        let wait = self.planner.memory(&service.name).and_then(ServiceMemory::network_wait);
        let wait =
            wait.map(|wait| wait.explain(&service.name, &self.planner.fleet().names, self.now));
        let missing = wait.filter(|wait| !verdict.reason.contains(&wait.text));
        verdict.with_detail(missing.map(|wait| wait.after("waiting for ")))
    }

    /// Add details to the findings about services and jobs.
    pub(super) fn add_details(
        &self,
        health: &mut ClusterHealth,
        all: &[Arc<ServiceRecord>],
        tallies: &mut Tallies,
    ) {
        for finding in health.findings.iter_mut().filter(|finding| finding.id.is_none()) {
            let Some(service) = all.iter().find(|service| service.name == finding.name) else {
                continue;
            };
            let job_verdict = JobDocument::new(self.planner, service, self.now);
            let job_verdict = job_verdict.and_then(|job| job.verdict(None));
            finding.verdict = job_verdict.unwrap_or_else(|| {
                self.service_with_tally(service, tallies.get(self.planner, service, self.now).0).0
            });
        }
    }

    /// Return the most important explanation for a service that is not in its declared state.
    fn detail(&self, service: &ServiceRecord, facts: &ServiceFacts) -> Option<Explanation> {
        let fleet = self.planner.fleet();
        let memory = self.planner.memory(&service.name);
        let named = |replica: ReplicaRef| {
            format!(
                "{}.{} on {}",
                local_name(&service.name),
                replica.slot,
                self.node_name(replica.node)
            )
        };
        if let Some(trouble) = fleet.volume_trouble(service) {
            return Some(trouble);
        }
        if let Some(replica) = facts.failing.or(facts.crashing).or(facts.cut_off) {
            let status = fleet.statuses.get(&replica.fence);
            let with_detail = status.filter(|status| !status.detail.is_empty());
            let text = match (with_detail, status.map_or(0, |status| status.restarts)) {
                (Some(status), _) => format!("{}: {}", named(replica), status.detail),
                (None, 0) => format!("{} is not healthy", named(replica)),
                (None, restarts) => format!("{} keeps restarting ({restarts})", named(replica)),
            };
            return Some(text.into());
        }
        let memory = memory?;
        if facts.pending > 0 {
            let noun = if facts.pending == 1 { "replica" } else { "replicas" };
            let failure = memory.last_failure.clone().map(Explanation::from);
            let reason = Explanation::joined([self.explain_shortage(service, memory), failure]);
            let colon = if reason.is_some() { ": " } else { "" };
            let start = format!("no node for {} {noun}{colon}", facts.pending);
            return Some(reason.unwrap_or_default().after(&start));
        }
        if let Some(replica) = facts.unheard {
            if fleet.stalled().contains_key(&replica.node) {
                return Some(format!("the worker of {} is stalled", named(replica)).into());
            }
            return Some(format!("no contact with the worker of {}", named(replica)).into());
        }
        let first = memory.waits.first().filter(|wait| !matches!(wait.what, WaitFor::Decision(_)));
        let has_wait = first.is_some() && !service.rollout.keeps_trying();
        let waiting = if has_wait { "waiting for " } else { "" };
        message(fleet, service, memory, self.now).map(|message| message.after(waiting))
    }

    /// Explain why replicas have no node; `None` once this response has used up [`EXPLAINED_MAX`].
    pub(super) fn explain_shortage(
        &self,
        service: &ServiceRecord,
        memory: &ServiceMemory,
    ) -> Option<Explanation> {
        let fleet = self.planner.fleet();
        if self.explained.replace(self.explained.get() + fleet.fleet.len()) > EXPLAINED_MAX {
            return None;
        }
        let avoid = memory.failures.avoided(self.now);
        let shortage =
            fleet.shortage(&placement_request(service, &memory.pending_slots, &avoid)?)?;
        Some(shortage.explanation)
    }

    fn node_name(&self, id: NodeId) -> String {
        let name = self.state.with_state(|state| state.node(id).map(|node| node.name.clone()));
        name.filter(|name| !name.is_empty()).unwrap_or_else(|| format!("node {id}"))
    }
}
