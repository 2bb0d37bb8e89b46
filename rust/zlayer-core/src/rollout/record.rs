//! State of a rollout.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::record::NodeId;
use crate::time::MonoMs;

/// A rollout, as it is stored with its service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rollout {
    /// The previous version; none for a service's first version.
    pub from: Option<u64>,
    /// Version that is rolled out.
    pub to: u64,
    /// Phase of the rollout.
    pub phase: Phase,
    /// Whether the rollout is returning to the former version.
    pub goes_back: bool,
    /// Whether an operator has paused the rollout.
    pub paused: bool,
    /// Failures in this phase. The count is 0 during a hold, unless [`Rollout::keeps_trying`] is
    /// true.
    pub failures: u32,
    /// Whether the service has had more replicas than `parallel` since this update or rollback
    /// began. If so, some replica must keep serving throughout.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub forbids_gap: bool,
    /// State that only the leader keeps. A new leader restarts all waits.
    #[serde(skip)]
    pub memory: RolloutMemory,
}

/// Rollout state that exists only in the leader's memory.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RolloutMemory {
    /// Slots whose update has begun but that have no replica of the target version yet, with the
    /// time at which each began.
    pub begun: BTreeMap<u32, MonoMs>,
    /// Fences of the replicas of the target version that have been proven in this phase.
    pub proven: BTreeSet<u64>,
    /// Slots whose last replica failed through no fault of the version, until a new replica is
    /// proven. Each has the time of its first such failure.
    pub failed_by_node: BTreeMap<u32, MonoMs>,
    /// Old replicas, by fence, whose workers have failed to fetch or install the target version. An
    /// entry stays until the worker tries again.
    pub unprepared: BTreeSet<u64>,
    /// The first node that was lost in this phase soon after it got a replica of the target
    /// version.
    pub first_lost: Option<NodeId>,
    /// When the fleet ran out of capacity for some slots.
    pub short_since: Option<MonoMs>,
    /// When this leader first ran a rollout step in the current phase.
    pub phase_since: Option<MonoMs>,
    /// Since when some requested stop has been held back; `None` if no stop is waiting.
    pub held_since: Option<MonoMs>,
    /// When the update became blocked. It is blocked if too few replicas serve to allow a stop, and
    /// no other replica is starting.
    pub blocked_since: Option<MonoMs>,
    /// The rollback reverses a completed update, whose version is therefore safe to return to.
    pub reverses_completed_update: bool,
    /// Failed replicas, by fence, that have not been allowed to stop yet. They are remembered so
    /// that each failure is counted only once.
    pub counted_failures: BTreeSet<u64>,
    /// The only node on which the target version has failed in this phase. Set while the version is
    /// tried on another node.
    pub suspect: Option<Suspect>,
    /// For each slot whose program has failed on a node in this phase: the last such node, and the
    /// number of moves.
    pub moves: BTreeMap<u32, (NodeId, u32)>,
}

/// A node that may be to blame for the failure of a version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Suspect {
    /// Id of the node.
    pub node: NodeId,
    /// The highest fence (the rising number that each new replica gets) when the node came under
    /// suspicion. Replicas with a higher fence were started afterwards, so their success or failure
    /// shows whether the node or the version is to blame.
    pub highest_fence: u64,
}

/// Phase of a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Slots are brought to the new version.
    Rolling,
    /// All slots have the new version, except those on nodes that are not ready.
    Done,
    /// Slots are brought back to the former version.
    RollingBack,
    /// All slots have the former version again.
    RolledBack,
    /// Nothing is changed until an operator decides.
    Held(HoldReason),
}

/// Why a rollout is held.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HoldReason {
    /// Too many failures, and the service's policy is to hold.
    Policy,
    /// Too many failures of a service's first version: there is none to go back to.
    NoFormerVersion,
    /// The rollback failed as well.
    RollbackFailed,
    /// The new version had been rolled out; it fails on a node that came back.
    FailedLater,
    /// A replica does not exit, even after it was killed.
    StopOverdue,
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rolling => f.write_str("rolling"),
            Self::Done => f.write_str("done"),
            Self::RollingBack => f.write_str("rolling back"),
            Self::RolledBack => f.write_str("rolled back"),
            Self::Held(reason) => write!(f, "held: {reason}"),
        }
    }
}

impl fmt::Display for HoldReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Policy => "the new version failed",
            Self::NoFormerVersion => "the first version failed",
            Self::RollbackFailed => "the rollback failed",
            Self::FailedLater => "the new version failed on a node that came back",
            Self::StopOverdue => "a replica does not end",
        })
    }
}

impl Rollout {
    /// Begin a rollout.
    pub fn new(from: Option<u64>, to: u64) -> Self {
        Self {
            from,
            to,
            phase: Phase::Rolling,
            goes_back: false,
            paused: false,
            failures: 0,
            forbids_gap: false,
            memory: RolloutMemory::default(),
        }
    }

    /// Pause the rollout: begin to update no further slot, but finish the slots that have begun.
    pub fn pause(&mut self) {
        self.paused = true;
    }

    /// Resume after a pause. After a hold, retry in the same direction.
    pub fn resume(&mut self) {
        self.paused = false;
        self.end_hold();
    }

    /// Retry a held rollout in the same direction.
    pub(crate) fn end_hold(&mut self) {
        if self.is_held() {
            self.enter(if self.goes_back { Phase::RollingBack } else { Phase::Rolling });
        }
    }

    /// Roll back to the former version at an operator's request. Returns whether there is a former
    /// version.
    pub fn roll_back(&mut self) -> bool {
        if self.from.is_none() {
            return false;
        }
        self.paused = false;
        if !self.goes_back {
            self.begin_rollback();
        }
        true
    }

    /// Take over from `previous`, which an operator's request has replaced with this rollout.
    /// Record whether this rollout reverses a completed one.
    pub fn take_over_from(&mut self, previous: &Self) {
        self.memory.reverses_completed_update = self.phase == Phase::RollingBack
            && previous.phase == Phase::Done
            && (self.from, self.to) == (previous.from, previous.to);
    }

    /// Return the version that the slots return to if the target fails.
    pub fn fallback(&self) -> Option<u64> {
        match self.phase {
            Phase::Done | Phase::RolledBack | Phase::Held(HoldReason::FailedLater) => None,
            _ if self.memory.reverses_completed_update => Some(self.to),
            Phase::Rolling | Phase::RollingBack | Phase::Held(_) => self.from,
        }
    }

    /// Forget an update that was rolled back: the running version becomes the desired version.
    pub fn withdraw(&mut self) {
        if self.phase == Phase::RolledBack {
            self.to = self.target();
            self.from = None;
            self.goes_back = false;
            self.phase = Phase::Done;
        }
    }

    /// The version that [`Rollout::roll_back`] returns to; none if there is none, or if the rollout
    /// is already returning to it.
    pub fn former(&self) -> Option<u64> {
        self.from.filter(|_| !self.goes_back)
    }

    /// Whether two rollouts have the same persisted state; the leader's memory is ignored.
    pub fn is_same_record(&self, other: &Self) -> bool {
        self.to_record() == other.to_record()
    }

    /// Return the persisted form, without the leader's memory.
    #[must_use]
    pub fn to_record(&self) -> Self {
        let Self { from, to, phase, goes_back, paused, failures, forbids_gap, memory: _ } = *self;
        Self {
            from,
            to,
            phase,
            goes_back,
            paused,
            failures,
            forbids_gap,
            memory: RolloutMemory::default(),
        }
    }

    /// Return the version that slots are being moved to: `to`, or `from` in a rollback.
    pub fn target(&self) -> u64 {
        match self.from {
            Some(from) if self.goes_back => from,
            _ => self.to,
        }
    }

    /// Return the version whose declaration is in force: the target, unless that has failed and is
    /// held.
    pub fn in_force(&self) -> u64 {
        self.from.filter(|_| self.is_held()).unwrap_or(self.target())
    }

    /// Turn the rollout around, towards the former version.
    pub fn begin_rollback(&mut self) {
        self.goes_back = true;
        self.forbids_gap = false;
        self.enter(Phase::RollingBack);
    }

    /// Begin a phase, and forget the failures and deadlines of the previous one.
    pub fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.failures = 0;
        let RolloutMemory { short_since, held_since, .. } = std::mem::take(&mut self.memory);
        self.memory = RolloutMemory { short_since, held_since, ..RolloutMemory::default() };
        if matches!(phase, Phase::Done | Phase::RolledBack) {
            self.forbids_gap = false;
        }
    }

    /// Whether a first version has failed, and its replicas are still restarted. The rollout
    /// continues without an operator if they become healthy, for example once their database is up.
    pub fn keeps_trying(&self) -> bool {
        self.phase == Phase::Held(HoldReason::NoFormerVersion) && self.failures > 0
    }

    /// Whether some slot's last replica has failed through no fault of the version.
    pub fn blames_a_node(&self) -> bool {
        !self.memory.failed_by_node.is_empty()
    }

    /// Whether a slot's update has started, and the slot has no replica of the target yet.
    pub fn is_begun(&self, slot: u32) -> bool {
        self.memory.begun.contains_key(&slot)
    }

    /// Restart a slot's placement deadline, because the capacity that it needs becomes free only
    /// when a replica has exited.
    pub fn renew_place_deadline(&mut self, slot: u32, now: MonoMs) {
        self.memory.begun.entry(slot).and_modify(|since| *since = now);
    }

    /// Mark a slot's update as not started, so that other slots can go first.
    pub fn give_up_turn(&mut self, slot: u32) {
        self.memory.begun.remove(&slot);
    }

    /// Record whether the fleet lacks capacity for some slots. Returns when the shortage started.
    pub fn record_shortage(&mut self, is_short: bool, now: MonoMs) -> MonoMs {
        self.memory.short_since = is_short.then(|| self.memory.short_since.unwrap_or(now));
        self.memory.short_since.unwrap_or(now)
    }

    /// Whether an update or its rollback is in progress.
    pub fn is_updating(&self) -> bool {
        matches!(self.phase, Phase::Rolling | Phase::RollingBack) || self.keeps_trying()
    }

    /// Whether slots are being brought to the target.
    pub fn is_active(&self) -> bool {
        !self.is_held() || self.keeps_trying()
    }

    /// Whether the rollout is held because its target has failed as an update of another version.
    pub fn holds_update(&self) -> bool {
        self.is_held() && self.former().is_some()
    }

    /// Whether the rollout is held.
    pub(crate) fn is_held(&self) -> bool {
        matches!(self.phase, Phase::Held(_))
    }
}
