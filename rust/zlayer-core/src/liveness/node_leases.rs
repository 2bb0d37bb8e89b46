//! A lease table that knows the node of each lease.

use std::sync::Arc;

use zlayer_lease::lease::{Expired, LeaseError, LeaseHandle, LeaseSlots, LeaseTable};

use crate::record::NodeId;
use crate::time::MonoMs;

/// Leases of one kind, with the node that holds each.
pub(super) struct NodeLeases {
    table: LeaseTable,
    /// The node that holds each lease, indexed by the lease's position in `table`. The entry of a
    /// position without a lease is stale and never read.
    owners: Vec<NodeId>,
    expired: Vec<Expired>,
}

impl NodeLeases {
    /// Create an empty table for `leases_max` leases, plus one for a session that replaces another.
    pub(super) fn new(leases_max: u32) -> Self {
        let capacity = leases_max.saturating_add(1);
        Self { table: LeaseTable::new(capacity), owners: Vec::new(), expired: Vec::new() }
    }

    pub(super) fn slots(&self) -> Arc<LeaseSlots> {
        self.table.slots()
    }

    pub(super) fn len(&self) -> u64 {
        self.table.len() as u64
    }

    pub(super) fn grant(
        &mut self,
        node: NodeId,
        now: MonoMs,
        window_ms: u64,
    ) -> Result<LeaseHandle, LeaseError> {
        let handle = self.table.grant(now, window_ms)?;
        let slot = handle.slot() as usize;
        if slot >= self.owners.len() {
            self.owners.resize(slot + 1, 0);
        }
        self.owners[slot] = node;
        Ok(handle)
    }

    /// End a lease. Returns false if it had ended before.
    pub(super) fn revoke(&mut self, handle: LeaseHandle) -> bool {
        self.table.revoke(handle).is_ok()
    }

    pub(super) fn deadline(&self, handle: LeaseHandle) -> Option<MonoMs> {
        self.table.deadline(handle)
    }

    /// Return how many leases end at or before `horizon`, counting no further than `max`.
    pub(super) fn count_due(&mut self, horizon: MonoMs, max: usize) -> usize {
        self.table.peek_due(horizon, max)
    }

    /// End at most `max` leases that are due at `horizon`, earliest first, and append their nodes
    /// to `out`.
    pub(super) fn expire(&mut self, horizon: MonoMs, max: usize, out: &mut Vec<NodeId>) {
        self.expired.clear();
        // The caller infers that more may be due when it gets `max` leases.
        let _ = self.table.expire(horizon, max, &mut self.expired);
        let owners = &self.owners;
        out.extend(self.expired.iter().map(|expired| owners[expired.handle.slot() as usize]));
    }

    pub(super) fn shift_by(&mut self, ms: u64) {
        self.table.shift_by(ms);
    }

    /// Extend every lease to at least `window_ms(node)` from `now`. Each lease also gets a part of
    /// `spread_ms` added, so that the leases do not all end at once.
    pub(super) fn promote(
        &mut self,
        now: MonoMs,
        window_ms: impl Fn(NodeId) -> u64,
        spread_ms: u64,
    ) {
        let owners = &self.owners;
        self.table.promote(now, |handle| window_ms(owners[handle.slot() as usize]), spread_ms);
    }

    /// Return the node that holds a lease.
    pub(super) fn owner(&self, handle: LeaseHandle) -> Option<NodeId> {
        self.deadline(handle).and_then(|_| self.owners.get(handle.slot() as usize).copied())
    }

    pub(super) fn check_invariants(&self) {
        self.table.check_invariants();
    }
}
