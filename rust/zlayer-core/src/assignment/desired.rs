//! Assignments of one node, as its worker keeps them.

use std::collections::{BTreeMap, BTreeSet};

use crate::resources::DeviceGrant;

use super::item::Assignment;
use super::update::{Update, UpdateError};

/// The replicas that a worker has to run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    items: BTreeMap<u64, Assignment>,
    revision: u64,
}

/// The replicas that a worker stops and starts next. All stops come before any start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// Replicas to stop, each identified by its fence (its unique number).
    pub stop: Vec<u64>,
    /// Replicas to start, in order of their fences.
    pub start: Vec<Assignment>,
}

impl Desired {
    /// Apply an update.
    ///
    /// # Errors
    /// [`UpdateError`]: the update does not follow the current revision. Nothing has changed;
    /// resume from [`Desired::revision`].
    pub fn apply(&mut self, update: Update) -> Result<(), UpdateError> {
        let current = self.revision;
        match update {
            Update::Delta { from, .. } if from != current => {
                return Err(UpdateError::Gap { from, has: current });
            }
            Update::Delta { to, .. } if to < current => {
                return Err(UpdateError::Old { to, has: current });
            }
            Update::Delta { to, set, removed, .. } => {
                self.revision = to;
                self.items.retain(|fence, _| !removed.contains(fence));
                self.items.extend(set.into_iter().map(|item| (item.fence, item)));
            }
            // A snapshot may lower the revision, after the log was restored from a backup.
            Update::Snapshot { to, set } => {
                self.revision = to;
                self.items = set.into_iter().map(|item| (item.fence, item)).collect();
            }
        }
        Ok(())
    }

    /// Return what to stop and start. `running` identifies the replicas that still have a process,
    /// by their fences.
    pub fn plan(&self, running: &BTreeSet<u64>) -> Plan {
        let runs = |fence: &u64| self.items.get(fence).is_some_and(|item| !item.stopping);
        let stop = running.iter().copied().filter(|fence| !runs(fence)).collect();
        let missing = |item: &&Assignment| !item.stopping && !running.contains(&item.fence);
        Plan { stop, start: self.items.values().filter(missing).cloned().collect() }
    }

    /// Return the devices that the other members of `member`'s gang hold on this node, ordered by
    /// rank.
    pub fn gang_devices(&self, member: &Assignment) -> Vec<&DeviceGrant> {
        let gang_and_rank = |item: &Assignment| {
            let lane = item.lane.as_ref()?;
            Some(((item.service, lane.run), lane.gang.as_ref()?.rank))
        };
        let Some((gang, own_rank)) = gang_and_rank(member) else { return Vec::new() };
        let others = self.items.values().filter_map(|item| {
            let (other_gang, rank) = gang_and_rank(item)?;
            (other_gang == gang && rank != own_rank && !item.stopping)
                .then_some((rank, &item.grant.devices))
        });
        others.collect::<BTreeMap<_, _>>().into_values().flatten().collect()
    }

    /// Return the current revision.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// All replicas in order of their fences.
    pub fn items(&self) -> impl Iterator<Item = &Assignment> {
        self.items.values()
    }
}
