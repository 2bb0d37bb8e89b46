//! The changes of a service's slots: replicas start, stop, move and end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::record::NodeId;
use crate::resources::Allocation;
use crate::workload::stop_cause::StopCause;

use super::error::ServiceError;
use super::record::{FORMER_KEPT, FormerReplica, REPLICAS_PER_SLOT, ReplicaRecord, ServiceRecord};
use super::replacement::{Replacement, ReplacementChanges, ReplacementStep};
use super::spec::{Kind, Spec};
use super::step::{NetworkStep, NewReplica, ServiceStep};

/// A step that starts this many replicas packs the service's slots, to save memory.
const REPACK_STARTS_MIN: usize = 32;

impl ServiceRecord {
    /// Apply a step; return the fences of the replicas that it starts.
    ///
    /// # Arguments
    /// * `highest_fence` - the highest fence of all services so far; it is incremented for each new
    ///   replica, and for new withdrawals and destinations.
    ///
    /// # Errors
    /// [`ServiceError`]; the service may be changed in part, so work on a copy.
    pub fn take_step(
        &mut self,
        step: &ServiceStep,
        highest_fence: &mut u64,
    ) -> Result<Vec<u64>, ServiceError> {
        if let Some(rollout) = &step.rollout {
            self.rollout = rollout.to_record();
        }
        if let Some(job) = &step.job {
            self.begin_histories(job);
            for (slot, outcome) in &job.outcomes {
                self.record_outcome(*slot, outcome, job.at_ms);
            }
        }
        let named = [&step.forget, &step.stop, &step.leave, &step.network.withdraw];
        let named = self.replicas_among(named.into_iter().flatten());
        let slots: BTreeMap<u64, u32> =
            named.map(|(slot, replica)| (replica.fence, slot)).collect();
        let slot_of = |fence| slots.get(&fence).copied().ok_or(ServiceError::NoReplica { fence });
        for (fence, cause) in step.caused() {
            self.record_stop_cause(slot_of(fence)?, fence, cause);
        }
        step.network.withdraw.iter().try_for_each(|fence| slot_of(*fence).map(drop))?;
        self.take_network_step(&step.network, highest_fence);
        self.change_replacements(&step.replacements);
        for &fence in &step.forget {
            self.remove(slot_of(fence)?, fence)?;
        }
        if !step.forget.is_empty() {
            self.forget_versions();
        }
        if let Some(job) = &step.job {
            self.excuse(job);
            self.conclude_runs(job.at_ms);
            job.firing
                .into_iter()
                .for_each(|firing| self.fire(firing, job.spares_others, job.at_ms));
        }
        for &fence in &step.stop {
            self.replica_mut(slot_of(fence)?, fence)?.stopping = true;
            self.withdrawn.remove(&fence);
        }
        for &fence in &step.leave {
            self.replica_mut(slot_of(fence)?, fence)?.leaving = true;
        }
        let mut started = Vec::with_capacity(step.start.len());
        for NewReplica { slot, version, grant } in &step.start {
            *highest_fence += 1;
            self.start(*slot, *version, *highest_fence, grant.clone())?;
            started.push(*highest_fence);
        }
        if started.len() >= REPACK_STARTS_MIN {
            // Ascending insertions leave the nodes of a B-tree half empty, and `collect` fills them.
            self.slots = std::mem::take(&mut self.slots).into_iter().collect();
        }
        if let Some(job) = &step.job {
            self.apply_assignments(job)?;
        }
        Ok(started)
    }

    fn take_network_step(&mut self, step: &NetworkStep, highest_fence: &mut u64) {
        for fence in &step.reinstate {
            self.withdrawn.remove(fence);
        }
        self.destinations.retain(|node, _| !step.drop_destinations.contains(node));
        if !(step.withdraw.is_empty() && step.add_destinations.is_empty()) {
            *highest_fence += 1;
            self.withdrawn.extend(step.withdraw.iter().map(|fence| (*fence, *highest_fence)));
            self.destinations
                .extend(step.add_destinations.iter().map(|node| (*node, *highest_fence)));
        }
    }

    /// Begin, update and end replacements.
    pub fn change_replacements(&mut self, changes: &ReplacementChanges) {
        for (slot, replacement) in changes {
            match replacement {
                Some(replacement) => self.replacements.insert(*slot, replacement.clone()),
                None => self.replacements.remove(slot),
            };
        }
    }

    /// Count the slots that have moved off a node, and return there if their successors fail.
    pub fn unproven_moves_from(&self, node: NodeId) -> usize {
        let has_left = |slot: &u32| {
            let mut replicas = self.slots.get(slot).into_iter().flat_map(|slot| &slot.replicas);
            replicas.all(|replica| replica.grant.node != node)
        };
        let is_counted = |(slot, replacement): &(&u32, &Replacement)| {
            replacement.is_reversible()
                && replacement.step != ReplacementStep::Idle
                && replacement.back.node == node
                && has_left(slot)
                && !self.is_per_node()
        };
        self.replacements.iter().filter(is_counted).count()
    }

    /// Whether the service has one slot for each node. Such a slot never moves.
    pub fn is_per_node(&self) -> bool {
        self.spec(self.rollout.target()).is_ok_and(|spec| spec.kind == Kind::PerNode)
    }

    /// Return the running replicas that still look for a needed service at this host, although the
    /// service has another address.
    pub(crate) fn stale_clients_of(&self, host: &str) -> Vec<&ReplicaRecord> {
        let fences = self.stale.iter().filter_map(|(fence, inputs)| {
            let mut addresses = inputs.addresses.iter();
            let has_left = addresses
                .any(|(name, old)| old.host == host && self.addresses.get(name) != Some(old));
            has_left.then_some(fence)
        });
        let replicas = self.replicas_among(fences).map(|(_, replica)| replica);
        replicas.filter(|replica| !replica.stopping).collect()
    }

    /// Record a replica that is started.
    ///
    /// # Errors
    /// [`ServiceError`]: the slot, the version or the fence is invalid.
    pub fn start(
        &mut self,
        slot: u32,
        version: u64,
        fence: u64,
        grant: Allocation,
    ) -> Result<(), ServiceError> {
        let spec = self.spec(version)?;
        // Only ordinary services are limited by `wanted`; other kinds number their slots on demand.
        if spec.kind == Kind::Service && slot >= self.wanted {
            return Err(ServiceError::NoSlot { slot, wanted: self.wanted });
        }
        if fence <= self.highest_fence {
            return Err(ServiceError::OldFence { fence, highest: self.highest_fence });
        }
        if !self.has_room(slot, spec, &BTreeSet::new()) {
            return Err(ServiceError::SlotFull { slot });
        }
        self.highest_fence = fence;
        let replica = ReplicaRecord {
            fence,
            version,
            grant,
            stopping: false,
            stop_cause: None,
            leaving: false,
            host_number: None,
            lane: None,
        };
        let replicas = &mut self.slots.entry(slot).or_default().replicas;
        // `push` would allocate space for four replicas, and most slots have one.
        replicas.reserve_exact(1);
        replicas.push(replica);
        Ok(())
    }

    /// Whether a slot may get one more replica once those with the fences `gone` are forgotten.
    pub fn has_room(&self, slot: u32, spec: &Spec, gone: &BTreeSet<u64>) -> bool {
        let replicas_max =
            if spec.singleton || spec.has_named_volumes() { 1 } else { REPLICAS_PER_SLOT };
        let replicas = self.slots.get(&slot).map_or(&[][..], |slot| &slot.replicas);
        replicas.iter().filter(|replica| !gone.contains(&replica.fence)).count() < replicas_max
    }

    /// Record that a replica is to be stopped.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn stop(&mut self, fence: u64) -> Result<(), ServiceError> {
        self.replica_mut(self.slot_of(fence)?, fence)?.stopping = true;
        Ok(())
    }

    /// Record why a replica is about to be stopped or forgotten. A replica that is stopping already
    /// keeps its cause.
    pub fn record_stop_cause(&mut self, slot: u32, fence: u64, cause: StopCause) {
        let Some(replica) = self.replica_mut(slot, fence).ok().filter(|replica| !replica.stopping)
        else {
            return;
        };
        replica.stop_cause = Some(cause);
        let number =
            replica.lane.as_ref().map(|lane| lane.run).filter(|_| cause != StopCause::Idle);
        if let Some(run) =
            self.job.as_mut().zip(number).and_then(|(job, number)| job.run_mut(number))
            && let Ok(index) = run.traces.binary_search_by_key(&fence, |trace| trace.fence)
        {
            run.traces[index].stop_cause = Some(cause);
        }
    }

    /// Whether the record contains a stop cause, or any other field introduced at the same feature
    /// level.
    pub fn has_causes(&self) -> bool {
        let runs = self.job.iter().flat_map(|job| job.runs.values());
        self.rollout.forbids_gap
            || self.former.iter().any(|former| former.stop_cause.is_some())
            || self.replicas().any(|(_, replica)| replica.stop_cause.is_some())
            || runs.clone().any(|run| run.timeline.is_some())
            || runs.flat_map(|run| &run.traces).any(|trace| trace.stop_cause.is_some())
    }

    /// Clear the fields that `has_causes` checks, so that an older release can read the record.
    pub(crate) fn forget_causes(&mut self) {
        self.rollout.forbids_gap = false;
        for former in &mut self.former {
            former.stop_cause = None;
        }
        for replica in self.slots.values_mut().flat_map(|slot| &mut slot.replicas) {
            replica.stop_cause = None;
            for range in replica.lane.iter_mut().flat_map(|lane| &mut lane.tasks) {
                range.restarts = None;
            }
        }
        let runs = self.job.iter_mut().flat_map(|job| job.runs.values_mut());
        for run in runs.map(Arc::make_mut) {
            run.timeline = None;
            for trace in &mut run.traces {
                trace.stop_cause = None;
            }
        }
    }

    /// Record that a replica is to be replaced by one on another node.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn leave(&mut self, fence: u64) -> Result<(), ServiceError> {
        self.replica_mut(self.slot_of(fence)?, fence)?.leaving = true;
        Ok(())
    }

    /// Return the service as it would be without these replicas.
    #[must_use]
    pub fn without(&self, fences: &BTreeSet<u64>) -> Self {
        let mut rest = self.clone();
        for (slot, replica) in self.replicas_among(fences) {
            // The replica was just listed, so this cannot fail.
            let _ = rest.remove(slot, replica.fence);
        }
        rest
    }

    /// Adjust the service after a restore from backup. Replicas get new fences above
    /// `highest_fence`, so their nodes restart them. Replicas of a singleton and replicas on
    /// non-member nodes are dropped, as are those of a gang, which must start together.
    pub fn restore(&mut self, highest_fence: &mut u64, is_member: impl Fn(NodeId) -> bool) {
        let is_singleton = self.current_specs().any(|spec| spec.singleton);
        let gone = self.replicas().filter(|(_, replica)| {
            let is_gang_member = replica.lane.as_ref().is_some_and(|lane| lane.gang.is_some());
            is_singleton || is_gang_member || !is_member(replica.grant.node)
        });
        for (slot, fence) in gone.map(|(slot, replica)| (slot, replica.fence)).collect::<Vec<_>>() {
            self.record_stop_cause(slot, fence, StopCause::Restore);
            // The replica was just listed, so this cannot fail.
            let _ = self.ended(fence);
        }
        for replica in self.slots.values_mut().flat_map(|slot| &mut slot.replicas) {
            *highest_fence += 1;
            replica.fence = *highest_fence;
        }
        self.withdrawn.clear();
        self.destinations.clear();
        self.replacements.clear();
        self.stale.clear();
        self.trace_lanes();
        self.highest_fence = if is_singleton { 0 } else { *highest_fence };
    }

    fn slot_of(&self, fence: u64) -> Result<u32, ServiceError> {
        self.replica(fence).map(|(slot, _)| slot).ok_or(ServiceError::NoReplica { fence })
    }

    fn replica_mut(&mut self, slot: u32, fence: u64) -> Result<&mut ReplicaRecord, ServiceError> {
        let mut replicas =
            self.slots.get_mut(&slot).into_iter().flat_map(|slot| &mut slot.replicas);
        let replica = replicas.find(|replica| replica.fence == fence);
        replica.ok_or(ServiceError::NoReplica { fence })
    }

    /// Remove a replica that has no process left. Return it, so that the caller can free its
    /// resources.
    ///
    /// # Errors
    /// [`ServiceError::NoReplica`].
    pub fn ended(&mut self, fence: u64) -> Result<ReplicaRecord, ServiceError> {
        let replica = self.remove(self.slot_of(fence)?, fence)?;
        self.forget_versions();
        Ok(replica)
    }

    fn remove(&mut self, slot: u32, fence: u64) -> Result<ReplicaRecord, ServiceError> {
        let unknown = || ServiceError::NoReplica { fence };
        let replicas = &mut self.slots.get_mut(&slot).ok_or_else(unknown)?.replicas;
        let index =
            replicas.iter().position(|replica| replica.fence == fence).ok_or_else(unknown)?;
        let replica = replicas.remove(index);
        if replicas.is_empty() {
            self.slots.remove(&slot);
        }
        if self.slots.is_empty() {
            self.slots.clear(); // Frees the map's last node: finished jobs are kept by the thousand.
        }
        self.withdrawn.remove(&fence);
        self.stale.remove(&fence);
        self.record_former(slot, &replica);
        if let (Some(job), Some(lane)) = (&mut self.job, &replica.lane)
            && let Some(version) = self.versions.get(&replica.version)
        {
            job.take_back(lane, replica.grant.node, fence, &version.spec.retry_policy());
            // Another start of an interactive task would have no caller.
            if version.spec.job.as_ref().is_some_and(|spec| spec.interactive)
                && !lane.tasks.is_empty()
            {
                job.cancel(|number, _| number == lane.run);
            }
        }
        Ok(replica)
    }

    fn record_former(&mut self, slot: u32, replica: &ReplicaRecord) {
        let ReplicaRecord { fence, version, ref grant, stop_cause, .. } = *replica;
        self.former.retain(|former| former.slot != slot);
        self.former.push(FormerReplica { slot, fence, version, node: grant.node, stop_cause });
        let surplus = self.former.len().saturating_sub(FORMER_KEPT);
        self.former.drain(..surplus);
    }
}
