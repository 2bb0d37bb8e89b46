//! The one place that decides whether a replica of a service may stop.
//!
//! Updates, rollbacks, drains, scaling and all other callers only request a stop, with a
//! [`StopReason`]. [`Stops::decide`] applies these rules:
//!
//! * A replica that is known not to serve may stop; if it may still recover, it makes way only for
//!   a successor that has a seat. Any replica may stop if the user has asked for the gap.
//! * Any other replica stops only if another one serves. A replica whose state is unknown is
//!   protected as if it served, and never counts as that other one. A replica whose worker is
//!   shutting down counts only for other such replicas.
//! * A replica stops ahead of its successor only if the successor has a seat and is prepared, and
//!   fewer than `update.parallel` slots are down. If `parallel` covers all replicas, as it does for
//!   a single one, no other replica has to serve.
//! * A replica that runs beside its successor stops only once its dependants have the new address.
//! * In a private network, a replica stops only if every node reaches the replica that takes over,
//!   and has loaded a map that withdraws the old one. A replica that stops ahead of its successor
//!   needs working tunnels to the successor's node instead.
//!
//! A rejected stop is a [`HeldStop`]. It is shown as a wait, and requested again in the next step.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use zlayer_core::record::NodeId;
use zlayer_core::rollout::{
    Barrier, NetworkMember, Override, Phase, Preparation, Reach, RestartOrder, Rollout, Standing,
    UpdatePolicy, Wait, WaitFor,
};
use zlayer_core::time::MonoMs;

use crate::placement::HeldSeat;

use super::slot::{Eviction, ReplicaView, SlotView};

/// Why a stop is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// The user has requested the stop and accepts the outage: `rm`, `service stop`, scaling to 0,
    /// `--force`, a copy of a volume, or the drain of a `per_node` service's node.
    Ordered,
    /// The node of a `per_node` replica is drained, and still has other work.
    AfterOtherWork,
    /// The replica's node is drained, and its slot can't move to another node.
    Pinned,
    /// The node is no longer eligible for the replica's `per_node` service.
    NodeUnsuited,
    /// The replica has failed.
    Failed,
    /// The replica's slot is beyond the desired number of replicas.
    Surplus,
    /// Another replica takes over the slot.
    Superseded,
    /// The slot has a newer replica, and the service forbids running two together.
    Duplicate,
    /// The replica's successor can start in this seat only after the replica has exited.
    BeforeSuccessor(HeldSeat),
    /// The replica has to leave its node even though its successor has no seat.
    Evicted,
}

impl StopReason {
    /// Whether the stop takes a slot down until its successor serves.
    pub(crate) fn is_ahead_of_successor(self) -> bool {
        matches!(self, Self::BeforeSuccessor(_) | Self::Evicted)
    }
}

/// Why a replica keeps running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldStop {
    /// It is unknown whether the replica serves, or whether its replacement does.
    Unreported,
    /// Too few other replicas serve.
    TooFewServe,
    /// The replica's slot is removed by a scale-down, but the replica has to serve until the
    /// remaining slots do.
    StandsIn,
    /// The slot has a second replica, whose exit the successor would have to wait for.
    SlotFull,
    /// The replica's worker has not prepared the new version yet.
    Unprepared,
    /// No node has capacity for the successor.
    NoPlace,
    /// The successor goes to another node, so it can start first after all.
    SuccessorFirst,
    /// The replica leaves its node last.
    OtherWork,
    /// A dependant still uses the replica's address.
    Dependant,
    /// A node in the service's networks could not follow the change.
    Network(Barrier),
    /// The successor's node is outside the service's networks, and the tunnel to it from this
    /// client has yet to be tested.
    Untested { client: NodeId, destination: NodeId },
    /// Another replica can take over, but a node still sends new connections to this one. The
    /// replica has to be withdrawn from the network maps first.
    Targeted(Barrier),
}

/// What a service has declared about its availability.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StopPolicy {
    /// Desired number of replicas.
    pub(crate) replicas: u32,
    /// Whether some replica must keep serving throughout the change. That is so if the service has
    /// more replicas than `parallel`, or had when the change began.
    pub(crate) forbids_gap: bool,
    /// `update.parallel`, at least 1.
    pub(crate) parallel: u32,
    /// A slot never runs two replicas, not even on two nodes: a singleton, a named volume, or
    /// `order: stop_first`.
    pub(crate) is_exclusive: bool,
}

/// The stops of one service in one step.
#[derive(Debug)]
pub(crate) struct Stops {
    pub(super) policy: StopPolicy,
    /// Replicas that serve, and are not stopped by this step.
    serving: u32,
    /// The `serving` count by slot, for the few slots that have two replicas.
    serving_in_pair: BTreeMap<u32, u32>,
    /// The slots of the `serving` replicas whose workers are shutting down, by fence.
    shutting_down: BTreeMap<u64, u32>,
    /// The needs and dependants that the service waits for.
    pub(crate) order: RestartOrder,
    /// The nodes in the service's private networks.
    pub(super) reach: Reach,
    /// The replicas that served when the step began, in order of slots; empty without a network.
    members: Vec<NetworkMember>,
    /// The fence of each withdrawal in the log, by the fence of its replica.
    withdrawals: BTreeMap<u64, u64>,
    /// Fences of the replicas whose stops wait only for their withdrawal. The other stops of this
    /// step do not count on these replicas.
    pub(crate) withdrawing: BTreeSet<u64>,
    /// The nodes whose tunnels have to be tested before a replica may stop.
    pub(crate) untested: BTreeSet<NodeId>,
    /// Slots that count against `update.parallel`.
    pub(crate) slots_down: u32,
    /// Slots that serve only with replicas that may be about to exit. They count against
    /// `update.parallel` for the stops in all steady slots.
    pub(super) slots_on_trial: BTreeSet<u32>,
    /// Whether a slot that remains after a scale-down serves, and will keep serving once the
    /// surplus slots are gone.
    pub(crate) remaining_stay_up: bool,
    /// This step has abandoned the target version, so the workers' preparations are for the wrong
    /// version.
    pub(super) has_new_target: bool,
    /// The stops that are granted, by fence.
    granted: BTreeMap<u64, StopReason>,
    /// What each stop that was held back is waiting for.
    pub(crate) waits: Vec<WaitFor>,
    /// The version of each stale replica whose stop was held back, by slot.
    held_stale: BTreeMap<u32, u64>,
    /// Slots whose replicas may not stop yet, because no node has capacity for a successor.
    pub(crate) unplaced: Vec<u32>,
}

impl Stops {
    /// Begin a step. `slots` must include the service's surplus slots.
    pub(crate) fn new(policy: StopPolicy, slots: &[SlotView]) -> Self {
        let serving = |slot: &SlotView| {
            slot.replicas.iter().filter(|replica| replica.serves()).count() as u32
        };
        let pairs = slots.iter().filter(|slot| slot.replicas.len() > 1);
        let shutting_down = slots.iter().flat_map(|SlotView { slot, replicas, .. }| {
            let affected = replicas.iter().filter(|replica| replica.is_shutting_down());
            affected.filter(|replica| replica.serves()).map(|replica| (replica.fence, *slot))
        });
        Self {
            policy,
            shutting_down: shutting_down.collect(),
            serving: slots.iter().map(serving).sum(),
            serving_in_pair: pairs.map(|slot| (slot.slot, serving(slot))).collect(),
            order: RestartOrder::default(),
            reach: Reach::default(),
            members: Vec::new(),
            withdrawals: BTreeMap::new(),
            withdrawing: BTreeSet::new(),
            untested: BTreeSet::new(),
            slots_down: 0,
            slots_on_trial: BTreeSet::new(),
            remaining_stay_up: false,
            has_new_target: false,
            granted: BTreeMap::new(),
            waits: Vec::new(),
            held_stale: BTreeMap::new(),
            unplaced: Vec::new(),
        }
    }

    /// Make the stops wait for the nodes in the service's private networks. `withdrawals` is
    /// [`zlayer_core::service::ServiceRecord::withdrawn`].
    #[must_use]
    pub(crate) fn within(
        mut self,
        reach: &Reach,
        withdrawals: &BTreeMap<u64, u64>,
        slots: &[SlotView],
    ) -> Self {
        if !reach.is_empty() {
            self.reach = reach.clone();
            self.withdrawals = withdrawals.clone();
            for SlotView { slot, replicas, .. } in slots {
                let serving = replicas.iter().filter(|replica| replica.serves());
                self.members.extend(serving.map(|replica| replica.member(*slot)));
            }
        }
        self
    }

    /// Decide whether a replica may stop.
    fn decide(&self, slot: u32, replica: &ReplicaView, reason: StopReason) -> Result<(), HeldStop> {
        let member = replica.member(slot);
        match reason {
            _ if replica.standing == Standing::Down => Ok(()),
            StopReason::Ordered | StopReason::Duplicate => Ok(()),
            StopReason::Failed if self.slot_serves_without(slot, replica) => Ok(()),
            _ if self.slot_serves_without(slot, replica) => {
                let is_needed =
                    replica.node_ready && self.order.dependant_of(replica.fence).is_some();
                require(!is_needed, HeldStop::Dependant)?;
                self.check_handover(member, slot..=slot)
            }
            StopReason::AfterOtherWork => Err(HeldStop::OtherWork),
            StopReason::Pinned => require(replica.eviction != Eviction::Waits, HeldStop::NoPlace),
            StopReason::NodeUnsuited => require(self.has_budget(slot), HeldStop::TooFewServe),
            StopReason::Surplus => {
                require(self.remaining_stay_up, HeldStop::StandsIn)?;
                self.check_handover(member, 0..=self.policy.replicas.saturating_sub(1))
            }
            StopReason::Superseded => Err(HeldStop::Unreported),
            StopReason::Failed => {
                require(replica.serves(), HeldStop::Unreported)?;
                require(self.others_serving(replica) > 0, HeldStop::TooFewServe)
            }
            StopReason::Evicted => {
                self.check_gap(slot, replica)?;
                require(self.leaves_anyway(replica), HeldStop::NoPlace)
            }
            StopReason::BeforeSuccessor(seat) => {
                self.check_gap(slot, replica)?;
                if self.leaves_anyway(replica) { Ok(()) } else { self.check_seat(member, seat) }
            }
        }
    }

    /// Check that the service can do without a slot until its successor serves.
    fn check_gap(&self, slot: u32, replica: &ReplicaView) -> Result<(), HeldStop> {
        require(replica.serves(), HeldStop::Unreported)?;
        require(!self.serving_in_pair.contains_key(&slot), HeldStop::SlotFull)?;
        let is_prepared = replica.successor == Preparation::Ready && !self.has_new_target;
        require(is_prepared, HeldStop::Unprepared)?;
        let keeps_serving = self.others_serving(replica) > 0 || !self.policy.forbids_gap;
        require(self.has_budget(slot) && keeps_serving, HeldStop::TooFewServe)
    }

    /// Whether `update.parallel` allows this slot to go down.
    fn has_budget(&self, slot: u32) -> bool {
        let slots_on_trial =
            if self.slots_on_trial.contains(&slot) { 0 } else { self.slots_on_trial.len() as u32 };
        self.slots_down + slots_on_trial < self.policy.parallel
    }

    /// Count the serving replicas on which the stop of this one can rely.
    fn others_serving(&self, replica: &ReplicaView) -> u32 {
        let discounted = if replica.is_shutting_down() { 0 } else { self.shutting_down.len() };
        self.serving - u32::from(self.counts_as_serving(replica)) - discounted as u32
    }

    fn slot_serves_without(&self, slot: u32, replica: &ReplicaView) -> bool {
        let own_count = u32::from(self.counts_as_serving(replica));
        self.serving_in_pair.get(&slot).is_some_and(|count| *count > own_count)
            && (replica.is_shutting_down()
                || self.shutting_down.values().all(|other| *other != slot))
    }

    fn counts_as_serving(&self, replica: &ReplicaView) -> bool {
        replica.serves() && !self.withdrawing.contains(&replica.fence)
    }

    /// Check that every node has switched from `old` to a serving replica of these slots.
    fn check_handover(
        &self,
        old: NetworkMember,
        slots: RangeInclusive<u32>,
    ) -> Result<(), HeldStop> {
        let stand_ins = self.stand_ins(old, slots);
        let successor = self.stand_ins(old, old.slot..=old.slot).find(|new| new.fence > old.fence);
        hold_for(self.reach.absent_client(old))?;
        hold_for(match successor {
            Some(successor) => self.reach.successor_barrier(old, successor),
            None => self.reach.stand_in_barrier(old, &stand_ins),
        })?;
        let withdrawal = self.withdrawals.get(&old.fence).copied();
        let barrier = self.reach.withdrawal_barrier(old, withdrawal);
        barrier.map_or(Ok(()), |barrier| Err(HeldStop::Targeted(barrier)))
    }

    /// Check the networks for a replica that stops first. The search for a seat on another node has
    /// checked the tunnels to that node.
    fn check_seat(&self, old: NetworkMember, seat: HeldSeat) -> Result<(), HeldStop> {
        if seat.node() == old.node {
            hold_for(self.reach.destination_barrier(old, old.node))?;
        }
        if self.policy.forbids_gap {
            hold_for(self.reach.stand_in_barrier(old, &self.stand_ins(old, 0..=u32::MAX)))?;
        }
        Ok(())
    }

    /// Return the replicas of these slots that keep serving in a private network if `old` stops.
    fn stand_ins(
        &self,
        old: NetworkMember,
        slots: RangeInclusive<u32>,
    ) -> impl Iterator<Item = NetworkMember> + Clone {
        let first = self.members.partition_point(|member| member.slot < *slots.start());
        (self.members[first..].iter().copied())
            .take_while(move |member| slots.contains(&member.slot))
            .filter(move |member| *member != old && !self.granted.contains_key(&member.fence))
            .filter(move |member| !self.withdrawing.contains(&member.fence))
    }

    /// Whether a replica has to leave its node even if no other node can take it.
    fn leaves_anyway(&self, replica: &ReplicaView) -> bool {
        match replica.eviction {
            Eviction::Waits => false,
            Eviction::PlainDrain => {
                self.policy.is_exclusive && self.policy.replicas == 1 && !self.policy.forbids_gap
            }
            Eviction::Shutdown => self.policy.is_exclusive,
        }
    }

    /// Request a replica's stop. Returns whether the stop is granted.
    pub(crate) fn request(&mut self, slot: u32, replica: &ReplicaView, reason: StopReason) -> bool {
        self.grant_or_hold(slot, replica, Ok(reason)).is_ok()
    }

    /// Request a replica's stop ahead of its successor, and return the reason for which the stop is
    /// granted. `find_seat` runs a placement search, so it is called last.
    pub(crate) fn stop_first(
        &mut self,
        slot: u32,
        replica: &ReplicaView,
        find_seat: impl FnOnce() -> Result<HeldSeat, HeldStop>,
    ) -> Result<StopReason, HeldStop> {
        if self.slot_serves_without(slot, replica) {
            return self.grant_or_hold(slot, replica, Ok(StopReason::Superseded));
        }
        if replica.standing == Standing::Down {
            let is_kept = replica.may_recover() && find_seat() == Err(HeldStop::NoPlace);
            let reason = require(!is_kept, HeldStop::NoPlace).map(|()| StopReason::Superseded);
            return self.grant_or_hold(slot, replica, reason);
        }
        let reason = self.check_gap(slot, replica).and_then(|()| match find_seat() {
            Ok(seat) => Ok(StopReason::BeforeSuccessor(seat)),
            // A test comes to an end, so even a plain drain waits for its result.
            Err(test @ HeldStop::Untested { .. }) if !replica.is_shutting_down() => Err(test),
            Err(_) if self.leaves_anyway(replica) => Ok(StopReason::Evicted),
            Err(held) => Err(held),
        });
        self.grant_or_hold(slot, replica, reason)
    }

    /// Grant a stop, or record why it is held.
    fn grant_or_hold(
        &mut self,
        slot: u32,
        replica: &ReplicaView,
        reason: Result<StopReason, HeldStop>,
    ) -> Result<StopReason, HeldStop> {
        if let Some(granted) = self.granted.get(&replica.fence) {
            return Ok(*granted);
        }
        let decision =
            reason.and_then(|reason| self.decide(slot, replica, reason).map(|()| reason));
        let is_given_up = matches!(decision, Ok(_) | Err(HeldStop::Targeted(_)));
        if is_given_up && self.counts_as_serving(replica) {
            self.serving -= 1;
            self.shutting_down.remove(&replica.fence);
            self.serving_in_pair.entry(slot).and_modify(|count| *count -= 1);
        }
        if let Err(held) = decision {
            if !self.withdrawing.contains(&replica.fence) && reason != Ok(StopReason::Failed) {
                self.record_wait(slot, replica, held);
            }
            self.withdrawing.extend(is_given_up.then_some(replica.fence));
        }
        let reason = decision?;
        self.withdrawing.remove(&replica.fence);
        self.granted.insert(replica.fence, reason);
        if (reason.is_ahead_of_successor() || reason == StopReason::NodeUnsuited)
            && replica.serves()
        {
            self.slots_down += 1;
            self.slots_on_trial.remove(&slot);
        }
        Ok(reason)
    }

    /// Return the stops that are granted, by fence.
    pub(crate) fn granted(&self) -> &BTreeMap<u64, StopReason> {
        &self.granted
    }

    /// Return what each stop that was held back is waiting for. Call this after the step has
    /// requested all of its stops.
    ///
    /// Such a wait has a deadline only in an update, and only while no slot is down: a slot that is
    /// down has its own deadline. A repair that has to wait says nothing about the version.
    pub(crate) fn take_waits(
        &mut self,
        rollout: &mut Rollout,
        now: MonoMs,
        policy: &UpdatePolicy,
    ) -> Vec<Wait> {
        let are_all_up = self.slots_down == 0 && self.slots_on_trial.is_empty();
        let can_fail = rollout.phase == Phase::Rolling && rollout.from.is_some() && are_all_up;
        let (target, held_stale) = (rollout.target(), &self.held_stale);
        let is_blocked = |wait_for: &WaitFor| match wait_for {
            WaitFor::OtherReplicas { slot, .. } => {
                can_fail && held_stale.get(slot) != Some(&target)
            }
            _ => false,
        };
        let held_since = rollout.memory.held_since.unwrap_or(now);
        let blocked_since = rollout.memory.blocked_since.unwrap_or(now);
        rollout.memory.held_since = (!self.waits.is_empty()).then_some(held_since);
        rollout.memory.blocked_since = self.waits.iter().any(is_blocked).then_some(blocked_since);
        let deadline = Some(blocked_since.plus(policy.healthy_within_ms));
        let wait = |wait_for| {
            if is_blocked(&wait_for) {
                Wait { what: wait_for, since: blocked_since, deadline }
            } else {
                Wait { what: wait_for, since: held_since, deadline: None }
            }
        };
        self.waits.drain(..).map(wait).collect()
    }

    /// Record what a held stop waits for, unless another wait already covers it: a wait for a
    /// placement, a stop, a lost node or a replica's health.
    fn record_wait(&mut self, slot: u32, replica: &ReplicaView, held: HeldStop) {
        let node = replica.node;
        let wait = match held {
            HeldStop::NoPlace => return self.unplaced.push(slot),
            HeldStop::SuccessorFirst | HeldStop::SlotFull => return,
            HeldStop::Dependant => {
                let name = self.order.dependant_of(replica.fence).cloned().unwrap_or_default();
                WaitFor::Dependant { slot, fence: replica.fence, name }
            }
            HeldStop::Network(barrier) | HeldStop::Targeted(barrier) => {
                WaitFor::Network { slot, barrier }
            }
            HeldStop::Untested { client, destination } => {
                self.untested.insert(destination);
                WaitFor::Network { slot, barrier: Barrier::Tunnel(client, destination) }
            }
            _ if !replica.node_ready => return,
            HeldStop::OtherWork => WaitFor::OtherWork { node },
            HeldStop::Unreported => WaitFor::Report { slot },
            HeldStop::StandsIn => WaitFor::Remaining { slot },
            HeldStop::Unprepared => WaitFor::Preparation { slot, node },
            HeldStop::TooFewServe => {
                self.held_stale.extend(replica.is_stale.then_some((slot, replica.version)));
                let insist = match self.policy.replicas {
                    _ if replica.leaves => Override::ForceDrain(node),
                    replicas if replicas <= self.policy.parallel => Override::Restart,
                    replicas => Override::Parallel(replicas),
                };
                WaitFor::OtherReplicas { slot, serving: self.serving, insist }
            }
        };
        self.waits.push(wait);
    }
}

fn require(is_met: bool, held: HeldStop) -> Result<(), HeldStop> {
    if is_met { Ok(()) } else { Err(held) }
}

fn hold_for(barrier: Option<Barrier>) -> Result<(), HeldStop> {
    barrier.map_or(Ok(()), |barrier| Err(HeldStop::Network(barrier)))
}
