//! Seeded random histories with failing replicas, lost nodes, pauses and leader changes.

use std::collections::BTreeSet;

use zlayer_core::record::NodeId;
use zlayer_core::record::node_names::NodeNames;
use zlayer_core::rollout::{
    Cause, OnFailure, Order, Phase, Preparation, Rollout, Stage, Standing, UpdatePolicy, WaitFor,
};
use zlayer_core::service::ReplacementStep::Idle;
use zlayer_core::time::MonoMs;

use super::{Action, Advance, Outcome, is_healthy};
use crate::rollout::{Eviction, Mobility, ReplicaView, SlotView};

/// Duration of fault injection, seconds. Afterwards no node is lost, every placement succeeds, and
/// the rollout is not paused.
const TROUBLE_SECS: u64 = 400;

/// Time by which a rollout must have finished, seconds.
const END_SECS: u64 = 6_000;

/// A xorshift64* random number generator.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) % limit
    }

    fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Fate {
    Healthy,
    /// The replica exits before it has been healthy for long enough.
    Fails {
        after_ms: u64,
    },
    NeverHealthy,
}

struct Replica {
    view: ReplicaView,
    fate: Fate,
    stops_within_ms: u64,
}

struct World {
    dice: Dice,
    now: MonoMs,
    policy: UpdatePolicy,
    rollout: Rollout,
    slots: Vec<Vec<Replica>>,
    ready: Vec<bool>,
    next_fence: u64,
    /// Percent of the new version's replicas that fail.
    fault_percent: u64,
    /// Slots that had a replica on a node that was away.
    disturbed: BTreeSet<u32>,
    settled: BTreeSet<u64>,
    rollbacks: u32,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut dice = Dice(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let policy = UpdatePolicy {
            parallel: 1 + dice.below(3) as u32,
            order: if dice.percent(50) { Order::StartFirst } else { Order::StopFirst },
            healthy_for_ms: 1_000 * dice.below(15),
            healthy_within_ms: 60_000,
            max_failures: dice.below(3) as u32,
            on_failure: if dice.percent(70) { OnFailure::Rollback } else { OnFailure::Hold },
            stop_within_ms: 10_000,
            unready_first_ms: 0,
        };
        let wanted = 1 + dice.below(6);
        let ready = vec![true; 4];
        let fault_percent = [0, 20, 100][dice.below(3) as usize];
        let from = (!dice.percent(15)).then_some(1);
        let mut world = Self {
            dice,
            now: MonoMs(10_000_000),
            policy,
            rollout: Rollout::new(from, 2),
            slots: (0..wanted).map(|_| Vec::new()).collect(),
            ready,
            next_fence: 1,
            fault_percent,
            disturbed: BTreeSet::new(),
            settled: BTreeSet::new(),
            rollbacks: 0,
        };
        if from.is_some() {
            for slot in 0..world.slots.len() as u32 {
                while world.slots[slot as usize].is_empty() {
                    world.start(slot, 1);
                }
                let replica = &mut world.slots[slot as usize][0];
                replica.view.placed = MonoMs(1);
                replica.view.stage = Stage::Healthy { since: MonoMs(2) };
            }
        }
        world
    }

    fn in_trouble(&self) -> bool {
        self.now.since(MonoMs(10_000_000)) < TROUBLE_SECS * 1_000
    }

    fn start(&mut self, slot: u32, version: u64) {
        let fate = match version {
            2 if self.dice.percent(self.fault_percent) && self.dice.percent(30) => {
                Fate::NeverHealthy
            }
            2 if self.dice.percent(self.fault_percent) => {
                Fate::Fails { after_ms: self.dice.below(self.policy.healthy_for_ms + 2_000) }
            }
            _ => Fate::Healthy,
        };
        let nodes: Vec<NodeId> =
            (0..).zip(&self.ready).filter(|(_, ready)| **ready).map(|(id, _)| id).collect();
        if nodes.is_empty() || (self.in_trouble() && self.dice.percent(20)) {
            return;
        }
        let node = nodes[self.dice.below(nodes.len() as u64) as usize];
        let fence = self.next_fence;
        self.next_fence += 1;
        // Some replicas ignore the stop signal, until their workers kill them.
        let stops_within_ms = if self.dice.percent(10) {
            self.policy.stop_within_ms + 2_000
        } else {
            self.dice.below(8_000)
        };
        let view = ReplicaView {
            fence,
            version,
            node,
            node_ready: true,
            placed: self.now,
            stage: Stage::Starting,
            leaves: false,
            is_stale: false,
            standing: Standing::Down,
            start_allowance_ms: 0,
            eviction: Eviction::Waits,
            cause: Cause::Version,
            successor: Preparation::Ready,
            exits: None,
            mobility: Mobility::NoRoom,
        };
        self.slots[slot as usize].push(Replica { view, fate, stops_within_ms });
    }

    fn advance(&mut self) {
        self.now = self.now.plus(1_000);
        let in_trouble = self.in_trouble();
        for ready in &mut self.ready {
            *ready =
                if in_trouble { !self.dice.percent(if *ready { 1 } else { 95 }) } else { true };
        }
        if in_trouble && self.dice.percent(2) {
            self.rollout.pause();
        } else if !in_trouble || self.dice.percent(10) {
            self.rollout.paused = false;
        }
        if in_trouble && self.dice.percent(2) {
            let persisted = serde_json::to_string(&self.rollout).unwrap();
            self.rollout = serde_json::from_str(&persisted).unwrap();
        }
        let now = self.now;
        for (slot, replicas) in (0..).zip(&mut self.slots) {
            for Replica { view, fate, .. } in replicas.iter_mut() {
                view.node_ready = self.ready[view.node as usize];
                if !view.node_ready {
                    self.disturbed.insert(slot);
                }
                let age = now.since(view.placed);
                view.stage = match (view.stage, *fate) {
                    (stopping @ Stage::Stopping { .. }, _) => stopping,
                    (_, Fate::Fails { after_ms }) if age >= after_ms => Stage::Failed,
                    (Stage::Starting, Fate::Healthy | Fate::Fails { .. }) if age > 1_000 => {
                        Stage::Healthy { since: now }
                    }
                    (stage, _) => stage,
                };
                if let Stage::Healthy { since } = view.stage
                    && now.since(since) >= self.policy.healthy_for_ms
                {
                    self.settled.insert(view.fence);
                }
            }
            replicas.retain(|Replica { view, stops_within_ms, .. }| match view.stage {
                Stage::Stopping { since } => {
                    !view.node_ready || now.since(since) < *stops_within_ms
                }
                _ => true,
            });
        }
    }

    fn views(&self) -> Vec<SlotView> {
        let view =
            |replicas: &Vec<Replica>| replicas.iter().map(|replica| replica.view.clone()).collect();
        let views = (0..).zip(&self.slots);
        views
            .map(|(slot, replicas)| SlotView {
                slot,
                step: Idle,
                repaired_version: None,
                replicas: view(replicas),
            })
            .collect()
    }

    fn step(&mut self) {
        let before = self.rollout.clone();
        let views = self.views();
        let step = self.rollout.advance(self.now, &self.policy, &views);
        self.rollbacks += u32::from(!before.goes_back && self.rollout.goes_back);
        assert!(self.rollbacks <= 1, "never a rollback of a rollback");
        assert!(self.rollout.goes_back || !before.goes_back);
        self.check_waits(&step);
        self.check_floor(&views, &step);
        for action in &step.actions {
            self.apply(action);
        }
        self.check_slots();
    }

    fn apply(&mut self, action: &Action) {
        match action {
            Action::Start { slot, version } => self.start(*slot, *version),
            Action::Stop { slot, fence } => {
                let former = self.rollout.from;
                let now = self.now;
                let replica = self.replica(*slot, *fence);
                let was_former = Some(replica.view.version) == former;
                let was_healthy = is_healthy(&replica.view);
                replica.view.stage = Stage::Stopping { since: now };
                let goes_back = self.rollout.goes_back;
                assert!(
                    !(goes_back && was_former && was_healthy),
                    "what is healthy is not touched"
                );
            }
        }
    }

    fn replica(&mut self, slot: u32, fence: u64) -> &mut Replica {
        let replicas = self.slots[slot as usize].iter_mut();
        replicas.into_iter().find(|replica| replica.view.fence == fence).unwrap()
    }

    fn check_waits(&self, step: &Outcome) {
        for wait in &step.waits {
            match wait.what {
                WaitFor::Resume
                | WaitFor::Decision(_)
                | WaitFor::FirstRun
                | WaitFor::Preparation { .. } => {
                    assert_eq!(wait.deadline, None);
                }
                // Only an update fails for a held stop.
                WaitFor::OtherReplicas { .. } if wait.deadline.is_none() => {}
                _ => assert!(wait.deadline.unwrap() >= wait.since),
            }
            assert!(wait.since <= self.now);
            assert!(!wait.describe("web", &NodeNames::default(), self.now).is_empty());
        }
        let is_final = matches!(self.rollout.phase, Phase::Done | Phase::RolledBack);
        let is_idle = step.actions.is_empty() && step.waits.is_empty();
        // An unfinished rollout must act, or report what it waits for.
        assert!(is_final || !is_idle, "{:?} waits for nothing", self.rollout);
    }

    fn check_floor(&self, before: &[SlotView], step: &Outcome) {
        let is_away = |slot: &&SlotView| {
            !slot.replicas.is_empty() && slot.replicas.iter().all(|replica| !replica.node_ready)
        };
        let healthy = |slots: &[SlotView]| {
            slots.iter().filter(|slot| slot.replicas.iter().any(is_healthy)).count()
        };
        let reachable = before.len() - before.iter().filter(is_away).count();
        let mut after = before.to_vec();
        for action in &step.actions {
            if let Action::Stop { slot, fence } = action {
                after[*slot as usize].replicas.retain(|replica| replica.fence != *fence);
            }
        }
        let floor = match self.policy.order {
            Order::StartFirst => reachable,
            Order::StopFirst => reachable.saturating_sub(self.policy.parallel as usize),
        };
        let healthy_before = healthy(before);
        let healthy_after = healthy(&after);
        assert!(
            healthy_after >= healthy_before.min(floor),
            "{healthy_after} healthy after a step, {healthy_before} before, floor {floor}"
        );
        let accepts_gap = self.policy.parallel as usize >= before.len();
        assert!(
            healthy_after > 0 || healthy_before == 0 || accepts_gap,
            "the last healthy replica was stopped"
        );
    }

    fn check_slots(&self) {
        let target = self.rollout.target();
        let mut changing = 0;
        for (slot, replicas) in (0..).zip(&self.slots) {
            let live = replicas
                .iter()
                .filter(|replica| !matches!(replica.view.stage, Stage::Stopping { .. }));
            match self.policy.order {
                Order::StartFirst => assert!(live.count() <= 2, "slot {slot}"),
                Order::StopFirst => assert!(replicas.len() <= 1, "slot {slot} runs twice"),
            }
            changing += usize::from(
                !self.disturbed.contains(&slot)
                    && replicas.iter().any(|replica| {
                        replica.view.version == target
                            && !matches!(replica.view.stage, Stage::Stopping { .. } | Stage::Failed)
                            && !self.settled.contains(&replica.view.fence)
                    }),
            );
        }
        if self.rollout.from.is_some() && self.rollout.phase == Phase::Rolling {
            assert!(changing <= self.policy.parallel as usize, "{changing} slots at a time");
        }
    }

    fn check_end(&self) {
        let version = match self.rollout.phase {
            Phase::Done => 2,
            Phase::RolledBack => 1,
            Phase::Held(_) => return,
            phase => panic!("still {phase:?}"),
        };
        for replicas in &self.slots {
            // A replica that fails after the rollout is replaced again and again, so a stopping
            // replica may be left beside its successor.
            let is_live =
                |replica: &&Replica| !matches!(replica.view.stage, Stage::Stopping { .. });
            let live = replicas.iter().filter(is_live).count();
            assert!(live == 1 || live == 0 && self.fault_percent > 0, "{live} live replicas");
            assert!(replicas.iter().all(|replica| replica.view.version == version));
        }
    }
}

fn run(seed: u64) -> Phase {
    let mut world = World::new(seed);
    for second in 0..END_SECS {
        world.advance();
        world.step();
        let is_over =
            matches!(world.rollout.phase, Phase::Done | Phase::RolledBack | Phase::Held(_));
        // Allow extra time for replicas that were stopped in the last step, and for slots on lost
        // nodes.
        if is_over && second > TROUBLE_SECS + 300 {
            break;
        }
    }
    world.check_end();
    world.rollout.phase
}

#[test]
fn any_history_keeps_the_invariants_and_finishes() {
    let mut done = 0;
    let mut rolled_back = 0;
    let mut held = 0;
    for seed in 0..400 {
        let end = std::panic::catch_unwind(|| run(seed));
        match end.unwrap_or_else(|_| panic!("seed {seed}")) {
            Phase::Done => done += 1,
            Phase::RolledBack => rolled_back += 1,
            _ => held += 1,
        }
    }
    // Each way out is taken often.
    assert!(
        done > 80 && rolled_back > 60 && held > 30,
        "{done} done, {rolled_back} rolled back, {held} held"
    );
}
