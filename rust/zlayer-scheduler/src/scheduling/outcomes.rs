//! The outcomes of repairs and moves, which all clients report alike.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use zlayer_core::names::qualified::local_name;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Stage, Standing};
use zlayer_core::service::{Inputs, ReplacementStep, ReplicaRecord, ServiceRecord, StopCause};
use zlayer_core::time::MonoMs;

use super::fleet_state::FleetState;

/// Maximum number of slots that the failure of a rebalance names.
const NAMED_MAX: usize = 10;
/// Minimum length of a trial. A replica without a probe is healthy until it exits.
const TRIAL_MS_MIN: u64 = 2_000;

/// Whether a replica has shown that it works on its node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Trial {
    /// The replica has neither passed nor failed yet.
    Pending,
    /// The replica has been healthy for `update.healthy_for`, and at least 2 s.
    Passed,
    /// The replica is not proven, and it or its predecessor on the same node has exited, or has
    /// not become healthy in time.
    Failed,
}

/// What this leader has seen of a service's repairs, and of its last rebalance.
#[derive(Debug, Clone, Default)]
pub struct Outcomes {
    /// The addresses and secrets to which `failed_repairs` applies.
    inputs: Inputs,
    /// The latest failure of each slot that is still under repair.
    pub(super) failed_repairs: BTreeMap<u32, String>,
    /// The fence and the node of each replica that the last request, a rebalance, was to move.
    pub(super) rebalanced: BTreeMap<u32, (u64, NodeId)>,
}

impl Outcomes {
    /// Forget the failed repairs if an address or a secret has changed; return whether one has.
    pub(super) fn follow_inputs(&mut self, service: &ServiceRecord) -> bool {
        let inputs = service.inputs(service.rollout.in_force());
        let has_changed = inputs != self.inputs;
        if has_changed {
            self.inputs = inputs;
            self.failed_repairs.clear();
        }
        has_changed
    }

    /// Describe why a replica does not start with the present addresses and secrets.
    pub fn repair_failure(&self, service: &ServiceRecord) -> Option<&String> {
        let failure = self.failed_repairs.values().next()?;
        (self.inputs == service.inputs(service.rollout.in_force())).then_some(failure)
    }

    /// Describe the moves of the last rebalance that have ended on their old nodes.
    pub fn rebalance_failure(&self, service: &ServiceRecord) -> Option<String> {
        let has_returned = |(slot, (fence, node)): &(&u32, &(u64, NodeId))| {
            let is_back = |new: &ReplicaRecord| new.fence > *fence && new.grant.node == *node;
            service.slots.get(*slot).is_some_and(|record| record.replicas.iter().all(is_back))
        };
        let name = local_name(&service.name);
        let returned = self.rebalanced.iter().filter(has_returned);
        let returned: Vec<String> = returned.map(|(slot, _)| format!("{name}.{slot}")).collect();
        let planned = self.rebalanced.len();
        (!returned.is_empty()).then(|| {
            format!(
                "{} of {planned} replicas moved; back on the old node: {}. The new node had no \
                 room, or the replica failed there",
                planned - returned.len(),
                returned[..returned.len().min(NAMED_MAX)].join(", ")
            )
        })
    }
}

impl FleetState {
    /// Return the slots that have a stale replica, or whose replacement for one is not proven yet.
    /// A replica on a lost node counts only once the node is back.
    pub(crate) fn slots_under_repair(&self, service: &ServiceRecord) -> BTreeSet<u32> {
        let is_present =
            |replica: &ReplicaRecord| !self.view.not_ready.contains(&replica.grant.node);
        let stale = service.replicas_among(service.stale.keys());
        let stale = stale.filter(|(_, replica)| !replica.stopping && is_present(replica));
        // A `per_node` service does not refill a slot whose node is gone.
        let is_refilled = |slot: &u32| {
            !service.is_per_node()
                || service.slots.get(slot).is_some_and(|slot| slot.replicas.iter().any(is_present))
        };
        let unproven = service.replacements.iter().filter(|(slot, replacement)| {
            replacement.is_repair()
                && replacement.step != ReplacementStep::Idle
                && is_refilled(slot)
        });
        stale.map(|(slot, _)| slot).chain(unproven.map(|(slot, _)| *slot)).collect()
    }

    /// Judge whether a replica works on its node.
    pub fn trial(
        &self,
        service: &ServiceRecord,
        slot: u32,
        replica: &ReplicaRecord,
        now: MonoMs,
    ) -> Trial {
        let Ok(spec) = service.spec(replica.version) else { return Trial::Pending };
        let fence = &replica.fence;
        let start_ms =
            spec.update.healthy_within_ms.max(service.start_allowance_ms(replica.version));
        let is_late = !self.view.preparing.contains(fence)
            && self.view.replicas.get(fence).is_some_and(|seen| now.since(seen.placed) > start_ms);
        let follows_failure = || {
            let former = service.former.iter().find(|former| former.slot == slot);
            former.is_some_and(|former| {
                former.node == replica.grant.node && former.stop_cause == Some(StopCause::Failed)
            })
        };
        match (self.standing(replica, now), self.view.stage_of(replica, now)) {
            (Standing::Proven, Stage::Healthy { since })
                if now.since(since) >= spec.update.healthy_for_ms.max(TRIAL_MS_MIN) =>
            {
                Trial::Passed
            }
            (_, Stage::Failed | Stage::Unhealthy { .. }) => Trial::Failed,
            (Standing::Down, Stage::Starting) if is_late => Trial::Failed,
            _ if self.view.exits.contains_key(fence) || follows_failure() => Trial::Failed,
            _ => Trial::Pending,
        }
    }
}
