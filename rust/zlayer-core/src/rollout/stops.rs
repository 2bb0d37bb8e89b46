//! The one place that decides whether a replica of a service may stop.
//!
//! Updates, rollbacks, drains, scaling and all other callers only request a stop, with a
//! [`StopReason`]. [`Stops::decide`] applies these rules:
//!
//! * A replica that is known not to serve may stop. So may any replica if the user has asked for
//!   the gap.
//! * Any other replica stops only if another one serves. A replica whose state is unknown is
//!   protected as if it served, and never counts as that other one. A replica whose worker is
//!   shutting down counts only for other such replicas.
//! * A replica stops ahead of its successor only if the successor has a place and is prepared, and
//!   fewer than `update.parallel` slots are down. If `parallel` covers all replicas, as it does for
//!   a single one, no other replica has to serve.
//! * A replica that runs beside its successor stops only once its dependants have the new address.
//! * In a private network, a replica stops only if every node reaches the replica that takes over,
//!   and has loaded a map that withdraws the old one. A replica that stops ahead of its successor
//!   needs working tunnels to the successor's node instead.
//!
//! A rejected stop is a [`HeldStop`]. It is shown as a wait, and requested again in the next step.

use std::ops::RangeInclusive;

use zlayer_collections::{SortedMap, SortedSet};

use crate::record::NodeId;

use super::reach::{Barrier, NetworkMember, Reach};
use super::restart_order::RestartOrder;
use super::serving::Serving;
use super::slot::{Eviction, Preparation, ReplicaView, SlotView};
use super::wait::{Override, WaitFor};

/// Why a stop is requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopReason {
    /// The user has requested the stop and accepts the outage: `rm`, `service stop`, scaling to 0,
    /// `--force`, a copy of a volume, or the drain of a `per_node` service's node.
    Ordered,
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
    /// The replica's successor can start only after the replica has exited.
    BeforeSuccessor,
}

/// Where a replica's successor would fit, counting the resources that the replica frees when it
/// stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// On the predecessor's node.
    SameNode,
    /// Only on another node.
    OtherNode,
    /// On another node, but only with the quota or the share of a zone that the predecessor frees.
    Vacated,
    /// On another node, which some client can't reach.
    CutOff(Barrier),
    /// On a node outside the service's networks, whose tunnels have yet to be tested.
    Untested {
        /// A node that has not tested its tunnel.
        client: NodeId,
        /// The successor's node.
        destination: NodeId,
    },
    /// On no node.
    Nowhere,
}

/// Why a replica keeps running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HeldStop {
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
    /// A dependant still uses the replica's address.
    Dependant,
    /// A node in the service's networks could not follow the change.
    Network(Barrier),
    /// Another replica can take over, but a node still sends new connections to this one. The
    /// replica has to be withdrawn from the network maps first.
    Targeted(Barrier),
}

/// What a service has declared about its availability.
#[derive(Debug, Clone, Copy)]
pub struct StopPolicy {
    /// Desired number of replicas.
    pub replicas: u32,
    /// Whether some replica must keep serving throughout the change. That is so if the service has
    /// more replicas than `parallel`, or had when the change began.
    pub forbids_gap: bool,
    /// `update.parallel`, at least 1.
    pub parallel: u32,
    /// A slot never runs two replicas, not even on two nodes: a singleton, a named volume, or
    /// `order: stop_first`.
    pub is_exclusive: bool,
}

impl StopPolicy {
    fn is_single(self) -> bool {
        self.replicas == 1 && !self.forbids_gap
    }
}

/// The stops of one service in one step.
#[derive(Debug)]
pub struct Stops {
    pub(super) policy: StopPolicy,
    /// Replicas that serve, and are not stopped by this step.
    serving: u32,
    /// The `serving` count by slot, for the few slots that have two replicas.
    serving_in_pair: SortedMap<u32, u32>,
    /// The slots of the `serving` replicas whose workers are shutting down, by fence.
    shutting_down: SortedMap<u64, u32>,
    /// The needs and dependants that the service waits for.
    pub order: RestartOrder,
    /// The nodes in the service's private networks.
    pub(super) reach: Reach,
    /// The replicas that served when the step began, in order of slots; empty without a network.
    members: Vec<NetworkMember>,
    /// The fence of each withdrawal in the log, by the fence of its replica.
    withdrawals: SortedMap<u64, u64>,
    /// Fences of the replicas whose stops wait only for their withdrawal. The other stops of this
    /// step do not count on these replicas.
    pub withdrawing: SortedSet<u64>,
    /// The nodes whose tunnels have to be tested before a replica may stop.
    pub untested: SortedSet<NodeId>,
    /// Slots that count against `update.parallel`.
    pub slots_down: u32,
    /// Slots that serve only with replicas that may be about to exit. They count against
    /// `update.parallel` for the stops in all steady slots.
    pub(super) doubtful: SortedSet<u32>,
    /// Whether a slot that remains after a scale-down serves, and will keep serving once the
    /// surplus slots are gone.
    pub remaining_stay_up: bool,
    /// This step has abandoned the target version, so the workers' preparations are for the wrong
    /// version.
    pub(super) has_new_target: bool,
    /// The stops that are granted, by fence.
    granted: SortedMap<u64, StopReason>,
    /// What each stop that was held back is waiting for.
    pub waits: Vec<WaitFor>,
    /// Slots whose replicas may not stop yet, because no node has capacity for a successor.
    pub unplaced: Vec<u32>,
}

impl Stops {
    /// Begin a step. `slots` must include the service's surplus slots.
    pub fn new(policy: StopPolicy, slots: &[SlotView]) -> Self {
        let serving = |slot: &SlotView| {
            slot.replicas.iter().filter(|replica| replica.serves()).count() as u32
        };
        let pairs = slots.iter().filter(|slot| slot.replicas.len() > 1);
        let shutting_down = slots.iter().flat_map(|SlotView { slot, replicas }| {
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
            withdrawals: SortedMap::new(),
            withdrawing: SortedSet::new(),
            untested: SortedSet::new(),
            slots_down: 0,
            doubtful: SortedSet::new(),
            remaining_stay_up: false,
            has_new_target: false,
            granted: SortedMap::new(),
            waits: Vec::new(),
            unplaced: Vec::new(),
        }
    }

    /// Make the stops wait for the nodes in the service's private networks. `withdrawals` is
    /// [`crate::service::ServiceRecord::withdrawn`].
    #[must_use]
    pub fn within(
        mut self,
        reach: &Reach,
        withdrawals: &SortedMap<u64, u64>,
        slots: &[SlotView],
    ) -> Self {
        if !reach.is_empty() {
            self.reach = reach.clone();
            self.withdrawals = withdrawals.clone();
            for SlotView { slot, replicas } in slots {
                let serving = replicas.iter().filter(|replica| replica.serves());
                self.members.extend(serving.map(|replica| replica.member(*slot)));
            }
        }
        self
    }

    /// Decide whether a replica may stop. `room` runs a placement search, so it is called last.
    fn decide(
        &self,
        slot: u32,
        replica: &ReplicaView,
        reason: StopReason,
        room: impl FnOnce() -> Room,
    ) -> Result<(), HeldStop> {
        let require = |is_met: bool, held: HeldStop| if is_met { Ok(()) } else { Err(held) };
        let own_count = u32::from(self.counts_as_serving(replica));
        let discounted = (!replica.is_shutting_down()).then_some(&self.shutting_down);
        let others_serving = self.serving - own_count - discounted.map_or(0, SortedMap::len) as u32;
        let slot_keeps_serving =
            self.serving_in_pair.get(&slot).is_some_and(|count| *count > own_count)
                && discounted.is_none_or(|slots| slots.values().all(|other| *other != slot));
        if replica.serving() == Serving::No {
            return Ok(());
        }
        let member = replica.member(slot);
        if slot_keeps_serving {
            return match reason {
                StopReason::Ordered | StopReason::Duplicate | StopReason::Failed => Ok(()),
                _ if replica.node_ready && self.order.dependant_of(replica.fence).is_some() => {
                    Err(HeldStop::Dependant)
                }
                _ => self.check_handover(member, slot..=slot),
            };
        }
        let doubtful = if self.doubtful.contains(&slot) { 0 } else { self.doubtful.len() as u32 };
        let has_budget = self.slots_down + doubtful < self.policy.parallel;
        match reason {
            StopReason::Ordered | StopReason::Duplicate => Ok(()),
            StopReason::Pinned => require(replica.eviction != Eviction::Waits, HeldStop::NoPlace),
            StopReason::NodeUnsuited => require(has_budget, HeldStop::TooFewServe),
            StopReason::Surplus => {
                require(self.remaining_stay_up, HeldStop::StandsIn)?;
                self.check_handover(member, 0..=self.policy.replicas.saturating_sub(1))
            }
            StopReason::Superseded => Err(HeldStop::Unreported),
            StopReason::Failed => {
                require(replica.serves(), HeldStop::Unreported)?;
                require(others_serving > 0, HeldStop::TooFewServe)
            }
            StopReason::BeforeSuccessor => {
                require(replica.serves(), HeldStop::Unreported)?;
                require(!self.serving_in_pair.contains_key(&slot), HeldStop::SlotFull)?;
                let is_prepared = replica.successor == Preparation::Ready && !self.has_new_target;
                require(is_prepared, HeldStop::Unprepared)?;
                require(has_budget, HeldStop::TooFewServe)?;
                require(others_serving > 0 || !self.policy.forbids_gap, HeldStop::TooFewServe)?;
                match room() {
                    Room::OtherNode if !self.policy.is_exclusive => Err(HeldStop::SuccessorFirst),
                    // A test comes to an end, so even a plain drain waits for its result.
                    room @ Room::Untested { .. } if replica.eviction != Eviction::Shutdown => {
                        self.check_destination(member, room)
                    }
                    _ if self.leaves_anyway(replica) => Ok(()),
                    room => self.check_destination(member, room),
                }
            }
        }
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

    /// Check that the successor of a replica that stops first has a place which every node reaches.
    fn check_destination(&self, old: NetworkMember, room: Room) -> Result<(), HeldStop> {
        hold_for(match room {
            Room::Nowhere => return Err(HeldStop::NoPlace),
            Room::SameNode => self.reach.destination_barrier(old, old.node),
            Room::OtherNode | Room::Vacated => None,
            Room::CutOff(barrier) => Some(barrier),
            Room::Untested { client, destination } => Some(Barrier::Tunnel(client, destination)),
        })?;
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

    /// Whether a replica has to leave its node even if no other node can take it. Scripts rely on a
    /// plain drain finishing.
    fn leaves_anyway(&self, replica: &ReplicaView) -> bool {
        match replica.eviction {
            Eviction::Waits => false,
            Eviction::PlainDrain => self.policy.is_exclusive && self.policy.is_single(),
            Eviction::Shutdown => self.policy.is_exclusive,
        }
    }

    /// Request a replica's stop. Returns whether the stop is granted.
    pub fn request(&mut self, slot: u32, replica: &ReplicaView, reason: StopReason) -> bool {
        self.request_with_room(slot, replica, reason, || Room::Nowhere).is_ok()
    }

    /// Request a replica's stop. `room` reports where its successor would fit.
    ///
    /// # Errors
    /// Returns the reason why the replica keeps running.
    pub fn request_with_room(
        &mut self,
        slot: u32,
        replica: &ReplicaView,
        reason: StopReason,
        room: impl FnOnce() -> Room,
    ) -> Result<(), HeldStop> {
        if self.granted.contains_key(&replica.fence) {
            return Ok(());
        }
        let mut found = None;
        let decision = self.decide(slot, replica, reason, || *found.insert(room()));
        let is_given_up = matches!(decision, Ok(()) | Err(HeldStop::Targeted(_)));
        if is_given_up && self.counts_as_serving(replica) {
            self.serving -= 1;
            self.shutting_down.remove(&replica.fence);
            self.serving_in_pair.entry(slot).and_modify(|count| *count -= 1);
        }
        if let Err(held) = decision {
            if !self.withdrawing.contains(&replica.fence) {
                self.record_wait(slot, replica, reason, held);
            }
            self.withdrawing.extend(is_given_up.then_some(replica.fence));
            if let Some(Room::Untested { destination, .. }) = found {
                self.untested.insert(destination);
            }
            return Err(held);
        }
        self.withdrawing.remove(&replica.fence);
        self.granted.insert(replica.fence, reason);
        let is_paced = matches!(reason, StopReason::BeforeSuccessor | StopReason::NodeUnsuited);
        if is_paced && replica.serves() {
            self.slots_down += 1;
            self.doubtful.remove(&slot);
        }
        Ok(())
    }

    /// Return the stops that are granted, by fence.
    pub fn granted(&self) -> &SortedMap<u64, StopReason> {
        &self.granted
    }

    /// Record what a held stop waits for, unless another wait already covers it: a wait for a
    /// placement, a stop, a lost node or a replica's health.
    fn record_wait(
        &mut self,
        slot: u32,
        replica: &ReplicaView,
        reason: StopReason,
        held: HeldStop,
    ) {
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
            _ if !replica.node_ready || reason == StopReason::Failed => return,
            HeldStop::Unreported => WaitFor::Report { slot },
            HeldStop::StandsIn => WaitFor::Remaining { slot },
            HeldStop::Unprepared => WaitFor::Preparation { slot, node },
            HeldStop::TooFewServe => {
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

fn hold_for(barrier: Option<Barrier>) -> Result<(), HeldStop> {
    barrier.map_or(Ok(()), |barrier| Err(HeldStop::Network(barrier)))
}
