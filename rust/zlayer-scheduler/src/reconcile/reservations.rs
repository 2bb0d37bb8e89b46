//! Capacity and quota that are reserved for waiting runs and services.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::project::project_of;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::ServiceRecord;
use zlayer_core::time::UnixMs;

/// A position in the queue for room; the lowest comes first. Services come before all runs, and
/// runs are ordered by priority, then by the fair-share turn that they got when the reservations
/// were last computed, then by age.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePosition {
    priority: Option<Reverse<i32>>,
    turn: usize,
    created_ms: UnixMs,
    /// Id of the service or job.
    pub service: ServiceId,
    /// Number of the run; 0 for a service.
    pub run: u64,
}

impl QueuePosition {
    /// Return the position of a run before it is given a turn. With `run` 0, return the position of
    /// a service.
    pub fn of(service: &ServiceRecord, run: u64) -> Self {
        let record = service.job.as_ref().and_then(|job| job.runs.get(&run));
        let priority = record.map(|record| {
            let spec = service.spec(record.version).ok().and_then(|spec| spec.job.as_ref());
            Reverse(spec.map_or(0, |spec| spec.priority))
        });
        let created_ms = record.map_or(UnixMs(0), |record| record.created_ms);
        Self { priority, turn: usize::MAX, created_ms, service: service.id, run }
    }

    /// Return the number of the run's turn in the last round; `usize::MAX` if it had none.
    pub(crate) fn turn(self) -> usize {
        self.turn
    }

    /// Return the priority of a run; none for a service.
    pub fn priority(self) -> Option<i32> {
        self.priority.map(|Reverse(priority)| priority)
    }
}

/// The capacity that is reserved for one waiting run or service, and its turn in the queue.
#[derive(Debug, Clone, Default)]
pub(crate) struct Claim {
    pub(crate) turn: usize,
    /// Number of lanes (replicas that run tasks) that the run may start.
    pub(crate) lanes: u32,
    /// The node that is reserved for each of these lanes. A lane has no entry while it waits for
    /// quota, or while an earlier run in the queue must start first.
    pub(crate) nodes: Vec<NodeId>,
    /// The entries of `nodes` that the run can't use yet. On these nodes, another job's replica
    /// still holds the reserved capacity, and the free capacity is reserved for a larger run.
    pub(crate) occupied: Vec<NodeId>,
    /// The entries of `occupied` that no preemption would free.
    pub(crate) blocked: Vec<NodeId>,
    /// When the run's next task will start, according to the time limits of the running tasks.
    pub(crate) expected_start: Option<UnixMs>,
    /// Number of the entries of `nodes` whose expected start is now.
    pub(crate) ready: u32,
    /// Nodes on which the run may start extra lanes now without delaying any reservation, with one
    /// entry per lane.
    pub(crate) backfill: Vec<NodeId>,
}

impl Claim {
    /// Whether capacity or quota is reserved for the run or service.
    pub(crate) fn has_reservation(&self) -> bool {
        self.lanes > 0 || self.expected_start.is_some()
    }
}

/// The capacity that is promised to waiting runs and services. It becomes free as runs further back
/// in the queue finish their tasks.
#[derive(Debug, Clone, Default)]
pub struct Reservations {
    /// For each node with reserved capacity: the queue position and name of the first waiter.
    pub holders: BTreeMap<NodeId, (QueuePosition, String)>,
    /// For each project with reserved quota: the queue position and name of the first waiter.
    pub(crate) quota_holders: BTreeMap<String, (QueuePosition, String)>,
    /// The claim of each waiter, by job id and run number.
    pub(crate) claims: BTreeMap<(ServiceId, u64), Claim>,
    /// Fences of job replicas whose capacity is needed by waiting work. They get no further task.
    pub yielding: BTreeSet<u64>,
    /// Fences of job replicas that are stopped to make room for a run with a higher priority.
    pub preempted: BTreeSet<u64>,
    /// The replicas in `yielding` that were allowed to backfill, but took too long to prepare. They
    /// give back even their first task.
    pub(crate) late: BTreeSet<u64>,
    /// A new leader has yet to compute the reservations. No task that reserves capacity is handed
    /// out meanwhile, because it could take what the previous leader had kept free.
    pub(crate) are_unknown: bool,
}

impl Reservations {
    /// Return the nodes that are reserved for a waiter ahead of this position, each with the
    /// waiter's name.
    pub fn ahead_of(&self, position: QueuePosition) -> impl Iterator<Item = (NodeId, &str)> {
        let position = self.with_turn(position);
        let holders = self.holders.iter().filter(move |(_, (holder, _))| *holder < position);
        holders.map(|(node, (_, name))| (*node, name.as_str()))
    }

    /// Return the name of a waiter ahead of this position that has reserved quota in the project of
    /// the job `name`.
    pub(crate) fn ahead_for_quota(&self, name: &str, position: QueuePosition) -> Option<&str> {
        let (holder, name) = self.quota_holders.get(project_of(name))?;
        (*holder < self.with_turn(position)).then_some(name)
    }

    /// Return how many replicas the run at `position` may start on each node that earlier work in
    /// the queue has reserved.
    pub(crate) fn shares(&self, position: QueuePosition) -> BTreeMap<NodeId, u32> {
        let mut shares: BTreeMap<_, _> =
            self.ahead_of(position).map(|(node, _)| (node, 0)).collect();
        for node in self.claim(position).into_iter().flat_map(|claim| &claim.nodes) {
            shares.entry(*node).and_modify(|share| *share += 1);
        }
        shares
    }

    /// Return the part of [`Self::shares`] that is free now, without waiting for another job
    /// replica to exit.
    pub(crate) fn free_shares(&self, position: QueuePosition) -> BTreeMap<NodeId, u32> {
        self.shares_without(position, |claim| &claim.occupied)
    }

    /// Return the part of [`Self::shares`] that is free, or can be freed by preemption.
    pub(crate) fn obtainable_shares(&self, position: QueuePosition) -> BTreeMap<NodeId, u32> {
        self.shares_without(position, |claim| &claim.blocked)
    }

    fn shares_without(
        &self,
        position: QueuePosition,
        unusable: fn(&Claim) -> &Vec<NodeId>,
    ) -> BTreeMap<NodeId, u32> {
        let mut shares = self.shares(position);
        for node in self.claim(position).into_iter().flat_map(unusable) {
            shares.entry(*node).and_modify(|share| *share = share.saturating_sub(1));
        }
        shares
    }

    pub(crate) fn claim(&self, position: QueuePosition) -> Option<&Claim> {
        self.claims.get(&(position.service, position.run))
    }

    pub(crate) fn claim_mut(&mut self, position: QueuePosition) -> Option<&mut Claim> {
        self.claims.get_mut(&(position.service, position.run))
    }

    /// Let a run start a lane (a replica that runs tasks) on each of these nodes.
    pub(crate) fn allow_backfill(&mut self, position: QueuePosition, nodes: Vec<NodeId>) {
        self.give_turn(position);
        if let Some(claim) = self.claim_mut(position) {
            claim.backfill = nodes;
        }
    }

    /// Record that a waiter has reserved capacity on a node.
    pub(crate) fn hold(&mut self, node: NodeId, position: QueuePosition, name: &str) {
        if self.holders.get(&node).is_none_or(|(holder, _)| position < *holder) {
            self.holders.insert(node, (position, name.to_owned()));
        }
    }

    /// Return the position with its assigned turn, if it has one.
    pub(crate) fn with_turn(&self, position: QueuePosition) -> QueuePosition {
        self.claim(position)
            .map_or(position, |claim| QueuePosition { turn: claim.turn, ..position })
    }

    /// Assign the next turn in the queue to the run or service at `position`.
    pub(crate) fn give_turn(&mut self, position: QueuePosition) -> QueuePosition {
        let claim = Claim { turn: self.claims.len(), ..Claim::default() };
        self.claims.entry((position.service, position.run)).or_insert(claim);
        self.with_turn(position)
    }

    /// Reserve capacity for `lanes` more replicas, on `nodes`, for a run or service that already
    /// has a turn.
    pub(crate) fn add(
        &mut self,
        position: QueuePosition,
        name: &str,
        lanes: u32,
        nodes: impl Iterator<Item = NodeId>,
    ) {
        let Some(claim) = self.claim_mut(position) else { return };
        let nodes: Vec<_> = nodes.collect();
        claim.lanes += lanes;
        claim.nodes.extend(&nodes);
        for node in nodes {
            self.hold(node, position, name);
        }
    }

    /// Remove the nodes that these waiters have reserved from the claims of all later waiters.
    pub(crate) fn make_exclusive(&mut self, positions: &[QueuePosition]) {
        let mut first = BTreeMap::<NodeId, usize>::new();
        let mut exempt = BTreeSet::new();
        for claim in positions.iter().filter_map(|position| self.claim(*position)) {
            exempt.insert(claim.turn);
            for node in &claim.nodes {
                first.entry(*node).or_insert(claim.turn);
            }
        }
        for claim in self.claims.values_mut().filter(|claim| !exempt.contains(&claim.turn)) {
            let turn = claim.turn;
            claim.nodes.retain(|node| first.get(node).is_none_or(|ahead| turn < *ahead));
        }
    }

    /// Move a reservation to other nodes.
    pub(crate) fn move_to(
        &mut self,
        position: QueuePosition,
        name: &str,
        nodes: impl Iterator<Item = NodeId>,
    ) {
        self.claims.entry((position.service, position.run)).and_modify(|claim| claim.nodes.clear());
        self.add(position, name, 0, nodes);
    }
}
