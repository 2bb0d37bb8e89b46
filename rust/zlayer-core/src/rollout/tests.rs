#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use super::{Order, Rollout, Room, SlotView, StopPolicy, Stops, UpdatePolicy, Wait};
use crate::time::MonoMs;

mod examples;
mod model;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Action {
    Stop { slot: u32, fence: u64 },
    Kill { slot: u32, fence: u64 },
    Start { slot: u32, version: u64 },
}

/// The actions and waits that a step requests.
#[derive(Debug, Default, PartialEq, Eq)]
struct Outcome {
    actions: Vec<Action>,
    waits: Vec<Wait>,
}

impl Rollout {
    /// Take a step in a fleet where each successor fits on its predecessor's node.
    fn advance(&mut self, now: MonoMs, policy: &UpdatePolicy, slots: &[SlotView]) -> Outcome {
        let stop_policy = StopPolicy {
            replicas: slots.len() as u32,
            forbids_gap: slots.len() as u32 > policy.parallel,
            parallel: policy.parallel,
            is_exclusive: policy.order == Order::StopFirst,
        };
        let mut stops = Stops::new(stop_policy, slots);
        let step = self.step(now, policy, slots, &mut stops, &mut |_, _, _| Room::SameNode);
        let mut waits = self.wait_for_stops(&mut stops, now, policy);
        waits.extend(step.waits);
        let slot_of = |fence: u64| {
            let has_fence =
                |view: &&SlotView| view.replicas.iter().any(|replica| replica.fence == fence);
            slots.iter().find(has_fence).unwrap().slot
        };
        let stops =
            stops.granted().keys().map(|&fence| Action::Stop { slot: slot_of(fence), fence });
        let kills = step.kills.iter().map(|&fence| Action::Kill { slot: slot_of(fence), fence });
        let starts = step.starts.iter().map(|&(slot, version)| Action::Start { slot, version });
        Outcome { actions: stops.chain(kills).chain(starts).collect(), waits }
    }
}
