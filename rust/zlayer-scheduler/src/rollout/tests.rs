#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{Order, Rollout, Stage, Standing, UpdatePolicy, Wait};
use zlayer_core::service::ReplacementStep;
use zlayer_core::time::MonoMs;

use super::{
    HeldStop, ReplicaView, Round, Seats, SlotEvent, SlotView, StopPolicy, Stops, transition,
    waive_trials,
};
use crate::placement::HeldSeat;

mod examples;
mod model;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Stop { slot: u32, fence: u64 },
    Start { slot: u32, version: u64 },
}

/// The actions and waits that a step requests.
#[derive(Debug, Default, PartialEq, Eq)]
struct Outcome {
    actions: Vec<Action>,
    waits: Vec<Wait>,
}

/// A fleet where each successor fits on its predecessor's node.
struct SameNode;

impl Seats for SameNode {
    fn find(&mut self, _slot: u32, node: NodeId, _version: u64) -> Result<HeldSeat, HeldStop> {
        Ok(HeldSeat::assumed(node))
    }

    fn occupy(&mut self, _slot: u32, _seat: HeldSeat, _version: u64) {}

    fn can_return(&mut self, _slot: u32, _successor: &ReplicaView) -> bool {
        false
    }
}

/// Whether a replica is healthy, and its node is not lost.
fn is_healthy(replica: &ReplicaView) -> bool {
    replica.node_ready && matches!(replica.stage, Stage::Healthy { .. })
}

trait Advance {
    /// Judge the replicas by their stages, and run one round.
    fn advance(&mut self, now: MonoMs, policy: &UpdatePolicy, slots: &[SlotView]) -> Outcome;
}

impl Advance for Rollout {
    fn advance(&mut self, now: MonoMs, policy: &UpdatePolicy, slots: &[SlotView]) -> Outcome {
        let slots = &mut slots.to_vec();
        for replica in slots.iter_mut().flat_map(|view| &mut view.replicas) {
            let trial_ms = policy.healthy_for_ms;
            replica.standing =
                Standing::judge(replica.stage, !replica.node_ready, false, trial_ms, now);
        }
        waive_trials(self, slots, |_, _| false);
        let stop_policy = StopPolicy {
            replicas: slots.len() as u32,
            forbids_gap: slots.len() as u32 > policy.parallel,
            parallel: policy.parallel,
            is_exclusive: policy.order == Order::StopFirst,
        };
        let mut stops = Stops::new(stop_policy, slots);
        let step = Round::new(self, now, policy, slots, &mut stops, &mut SameNode).run();
        let mut waits = stops.take_waits(self, now, policy);
        waits.extend(step.waits);
        let slot_of = |fence: u64| {
            let has_fence =
                |view: &&SlotView| view.replicas.iter().any(|replica| replica.fence == fence);
            slots.iter().find(has_fence).unwrap().slot
        };
        let stops =
            stops.granted().keys().map(|&fence| Action::Stop { slot: slot_of(fence), fence });
        let starts = step.starts.iter().map(|&(slot, version)| Action::Start { slot, version });
        Outcome { actions: stops.chain(starts).collect(), waits }
    }
}

#[test]
fn a_slot_that_the_cluster_takes_down_keeps_its_turn_until_a_replica_is_proven() {
    use ReplacementStep::{Idle, Returning, Trial, Vacating};
    let mut step = Idle;
    for (event, next) in [
        (SlotEvent::Outdated, Idle),
        (SlotEvent::StoppedFirst, Vacating),
        (SlotEvent::Away, Vacating),
        (SlotEvent::Started, Trial),
        (SlotEvent::Failed, Trial),
        (SlotEvent::Stopped, Returning),
        (SlotEvent::Unproven, Returning),
        (SlotEvent::Proven, Idle),
    ] {
        step = transition(step, event).0;
        assert_eq!(step, next, "after {event:?}");
    }
}

#[test]
fn a_slot_that_goes_down_by_itself_takes_no_turn() {
    let mut step = ReplacementStep::Idle;
    for event in [SlotEvent::Stopped, SlotEvent::Started, SlotEvent::Stopped, SlotEvent::Lost] {
        step = transition(step, event).0;
        assert_eq!(step, ReplacementStep::Repairing, "after {event:?}");
    }
    assert!(!step.has_turn());
}
