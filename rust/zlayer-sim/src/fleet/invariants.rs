//! Invariants of the large fleet.
//!
//! * `false_expiry`: no running worker is recorded Unreachable.
//! * `false_suspect`: no running worker is recorded Suspect, unless the servers lack capacity for
//!   it.
//! * `late_expiry`: a powered-off machine is recorded Unreachable in time, counted from the power
//!   loss or from the last election. If the leader knows its session, the deadline is the ordinary
//!   lease and not the failover window.
//! * `early_expiry`: no lease ends at the leader before it has ended for the worker.
//! * `undisturbed`: on a running worker, only an update stops a replica.
//! * `session`: the engine refuses no session.
//! * `convergence`: at the end, every running worker is Ready, and all replicas run in the latest
//!   declared version.
//! * `agreement`: at the end, all servers have the same control state.

use std::collections::BTreeMap;

use zlayer_core::command::Transition;
use zlayer_core::record::Liveness;
use zlayer_scheduler::scheduling::Decision;

use super::scenario::REPLICAS;
use super::summary::InvariantError;
use super::worker::index;
use super::world::FleetWorld;
use crate::Ms;

impl FleetWorld {
    /// Check a committed transition. `elected_at` is the time at which its leader was elected.
    pub(super) fn check_recorded(
        &mut self,
        transition: &Transition,
        elected_at: Ms,
    ) -> Result<(), InvariantError> {
        let node = transition.node_id;
        self.summary.suspects += u64::from(transition.to == Liveness::Suspect);
        let worker = &self.workers[index(node)];
        if transition.to == Liveness::Suspect && worker.off_at.is_none() && worker.failed_dials == 0
        {
            return Err(("false_suspect", format!("node {node} runs, and is Suspect")));
        }
        if transition.to != Liveness::Unreachable {
            return Ok(());
        }
        let Some(off_at) = worker.off_at else {
            return Err(("false_expiry", format!("node {node} runs, and is Unreachable")));
        };
        let elapsed_ms = self.now - off_at.max(elected_at);
        if self.now < worker.lease_end {
            return Err((
                "early_expiry",
                format!("node {node} is Unreachable after {elapsed_ms} ms"),
            ));
        }
        let is_known = worker.heard_at >= elected_at;
        if elapsed_ms
            > if is_known { self.settings.lease_ms() + 1_000 } else { self.settings.detection_ms() }
        {
            return Err((
                "late_expiry",
                format!("node {node} is Unreachable after {elapsed_ms} ms"),
            ));
        }
        self.summary.detection_ms_max = self.summary.detection_ms_max.max(self.now - off_at);
        Ok(())
    }

    /// Check the replicas that a decision stops or gives up.
    pub(super) fn check_decided(&self, decision: &Decision) -> Result<(), InvariantError> {
        let Decision { service, change, .. } = decision;
        let ended = change.stop.iter().chain(&change.give_up);
        for (slot, replica) in ended.filter_map(|fence| service.replica(*fence)) {
            let node = replica.grant.node;
            let is_current = replica.version == service.rollout.target();
            if is_current && self.workers[index(node)].off_at.is_none() {
                let message =
                    format!("{}.{slot} is ended on node {node}, which runs", service.name);
                return Err(("undisturbed", message));
            }
        }
        Ok(())
    }

    /// Check the final state; return the number of running replicas.
    pub(super) fn check_end(&self) -> Result<u64, InvariantError> {
        let state = &self.servers[0].state;
        state.check_invariants();
        if let Some(position) =
            self.servers.iter().position(|other| other.state.hash() != state.hash())
        {
            return Err(("agreement", format!("servers 0 and {position} have different states")));
        }
        let mut running = BTreeMap::new();
        for node in state.nodes() {
            let worker = &self.workers[index(node.id)];
            let describe = || format!("node {} is {:?}: {worker:?}", node.id, node.liveness);
            match (worker.off_at, node.liveness) {
                (Some(_), Liveness::Unreachable) => continue,
                (Some(_), _) => return Err(("late_expiry", describe())),
                (None, Liveness::Ready) => {}
                (None, _) => return Err(("convergence", describe())),
            }
            for assignment in worker.desired.items() {
                *running.entry((assignment.service, assignment.version)).or_insert(0) += 1;
            }
        }
        for (name, &version) in &self.declared {
            let running_count =
                state.service(name).and_then(|other| running.remove(&(other.id, version)));
            if running_count != Some(REPLICAS) {
                let rollout = state.service(name).map(|service| &service.rollout);
                let message =
                    format!("{name} has {running_count:?} replicas of {version}: {rollout:?}");
                return Err(("convergence", message));
            }
        }
        if !running.is_empty() || self.declared.len() != self.settings.services() as usize {
            let declared = self.declared.len();
            return Err(("convergence", format!("{declared} services, and {running:?} besides")));
        }
        Ok(u64::from(self.settings.services() * REPLICAS))
    }
}
