//! The code under test: the planner and the control state. The simulation calls the planner as a
//! server does, and never reads its internal state.

use std::collections::BTreeSet;

use zlayer_core::command::{Command, Entry, Outcome};
use zlayer_core::node::network_support::private_address;
use zlayer_core::record::NodeId;
use zlayer_core::service::{ServiceRecord, ServiceVerb};
use zlayer_core::state::State;
use zlayer_core::time::{MonoMs, UnixMs};
use zlayer_scheduler::network_map::Neighbourhood;
use zlayer_scheduler::scheduling::{Decision, NodeReport, Planner, ServiceRequest, Undecided};
use zlayer_scheduler::verdict::ServiceFacts;

use super::breach::{Breach, Checked};
use super::network::LoadedMap;
use super::release::Release;
use super::shape::{PRIVATE_RANGE, SERVICE};
use super::status::{Declared, Status};
use crate::Ms;
use crate::journal::EPOCH_MS;

#[derive(Clone)]
pub(super) struct Leader {
    planner: Planner,
    pub(super) state: State,
}

impl Leader {
    /// Create a newly elected leader, which has the replicated state and an empty planner.
    pub(super) fn new(state: State) -> Self {
        Self { planner: Planner::default(), state }
    }

    /// Append a command to the log.
    pub(super) fn append(&mut self, now: Ms, command: Command) -> Checked {
        let entry = Entry { stamp_ms: UnixMs(EPOCH_MS + now), command };
        match self.state.apply(self.state.applied_index() + 1, &entry) {
            Outcome::Refused { refusal } => {
                Err(Breach(format!("the log refuses an entry: {refusal:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Append one of the planner's decisions to the log.
    pub(super) fn commit(&mut self, now: Ms, decision: &Decision) -> Checked {
        self.append(now, decision.command.clone())?;
        self.planner.committed(decision, &self.state, MonoMs(now));
        Ok(())
    }

    /// Pass reports to the planner, and append the stalls that it detects to the log.
    pub(super) fn take_reports(&mut self, now: Ms, reports: &[(NodeId, NodeReport)]) -> Checked {
        self.planner.set_time(MonoMs(now), UnixMs(EPOCH_MS + now));
        self.planner.take_reports(&self.state, MonoMs(now), reports);
        let incidents = self.planner.take_incidents(&self.state, MonoMs(now));
        incidents.into_iter().try_for_each(|incident| self.append(now, incident))
    }

    /// Decide on every service and job that is due. The caller has to commit the decisions.
    pub(super) fn decide_due(&mut self, now: Ms) -> Vec<Decision> {
        let drafts = self.planner.take_due(&self.state, MonoMs(now));
        drafts.into_iter().filter_map(|draft| self.planner.decide(draft, MonoMs(now))).collect()
    }

    /// Whether the planner has a deadline at which it must run even if nothing else happens.
    pub(super) fn has_timer(&self) -> bool {
        self.planner.next_reconcile_at().is_some()
    }

    /// Decide on an operator's request. The caller has to commit the decision.
    pub(super) fn decide_request(
        &mut self,
        now: Ms,
        name: &str,
        verb: ServiceVerb,
    ) -> Result<Option<Decision>, Undecided> {
        let request = ServiceRequest {
            name: name.to_owned(),
            verb,
            actor: String::new(),
            user: None,
            is_admin: false,
            force: false,
            dry_run: false,
            if_revision: None,
            submission: None,
        };
        self.planner.follow(&self.state, MonoMs(now));
        let draft = self.planner.draft(&self.state, &request, MonoMs(now))?;
        Ok(self.planner.decide(draft, MonoMs(now)))
    }

    /// Return the record of the service under test.
    pub(super) fn service(&self) -> Checked<&ServiceRecord> {
        let service = self.state.service(SERVICE).map(|service| &**service);
        service.ok_or_else(|| Breach("the service is gone".to_owned()))
    }

    /// Whether a replica belongs to a job and has no task, so that its stop interrupts nothing.
    pub(super) fn is_idle_lane(&self, job: &str, fence: u64) -> bool {
        let lane = || self.state.service(job)?.replica(fence)?.1.lane.as_ref();
        lane().is_some_and(|lane| lane.task_count() == 0)
    }

    /// Whether a slot's replica could run on a node if its volume moved there.
    pub(super) fn has_place_for_volume(&self, slot: u32, node: NodeId) -> bool {
        let fleet = self.planner.fleet();
        self.service().is_ok_and(|service| fleet.target_of_move(service, slot, Some(node)).is_ok())
    }

    /// Return the fences of the replicas that discovery lists as endpoints.
    pub(super) fn endpoints(&self) -> Checked<BTreeSet<u64>> {
        let fleet = self.planner.fleet();
        Ok(fleet.reachability.endpoints(self.service()?, &fleet.view))
    }

    /// Return the network map that a server sends to a node.
    pub(super) fn network_map(&self, node: NodeId) -> Checked<LoadedMap> {
        let map = Neighbourhood::new(&self.state, node).map(&self.endpoints()?);
        let targets = self.service()?.replicas().filter_map(|(_, replica)| {
            let address = private_address(PRIVATE_RANGE, replica.host_number?);
            let is_target = map.services.iter().any(|service| service.targets.contains(&address));
            is_target.then_some(replica.fence)
        });
        Ok(LoadedMap {
            newest_fence: map.newest_fence,
            targets: targets.collect(),
            peers: map.peers.iter().filter_map(|peer| peer.id).collect(),
        })
    }

    /// Return the fields of `service ls` that come from the log.
    pub(super) fn declared(&self) -> Checked<Declared> {
        let service = self.service()?;
        let version = service.rollout.target();
        let spec = service.spec(version).map_err(|error| Breach(error.to_string()))?;
        let is_paused = service.rollout.paused && service.rollout.is_updating();
        Ok(Declared {
            version,
            release: Release::from_spec(spec),
            replicas: service.wanted,
            is_paused,
        })
    }

    /// Whether `node drain` keeps waiting for a node that has no replica, and no service has an
    /// alarm that says why.
    pub(super) fn waits_silently_for(&self, node: NodeId, now: Ms) -> bool {
        let is_empty = self.state.assignments(node).is_none_or(|all| all.fences().is_empty());
        let mut services = self.state.services_after("").filter(|service| service.job.is_none());
        is_empty
            && self.state.replicas_left_on(node) > 0
            && !services.any(|service| {
                ServiceFacts::gather(&self.planner, service, MonoMs(now)).verdict().alarm
            })
    }

    /// Return the other fields of `service ls`, computed by the same function as in the API.
    pub(super) fn status(&self, now: Ms) -> Checked<Status> {
        let facts = ServiceFacts::gather(&self.planner, self.service()?, MonoMs(now));
        let verdict = facts.verdict();
        Ok(Status {
            health: verdict.health,
            is_alarm: verdict.alarm,
            ready: facts.all_serving(),
            is_done: facts.done_in_ms == Some(0),
        })
    }
}
