//! A machine with its disk, and the worker that starts replicas on it.

use std::collections::BTreeMap;

use zlayer_core::record::NodeId;
use zlayer_core::service::{DiskVolume, SlotVolumes};
use zlayer_core::state::State;
use zlayer_scheduler::scheduling::{NodeReport, ReplicaCause, ReplicaState, ReplicaStatus};

use super::bug::VolumeBug;
use super::truth::{Checked, Content, EMPTY, Truth};

/// Names of the service and of its volume.
pub(super) const SERVICE: &str = "db";
pub(super) const VOLUME: &str = "data";
/// The key of the volume when it is shared.
pub(super) const SHARED: &str = "_data";

/// A copy of one slot's volume.
#[derive(Debug, Clone, Copy)]
pub(super) struct Data {
    pub(super) id: u64,
    pub(super) superseded_at: Option<u32>,
    pub(super) content: Content,
}

impl Data {
    pub(super) fn new(id: u64, content: Content) -> Self {
        Self { id, superseded_at: None, content }
    }

    pub(super) fn is_stale(&self, record: &SlotVolumes) -> bool {
        self.superseded_at.is_some_and(|at| at >= record.failed_moves)
    }
}

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) node: NodeId,
    pub(super) is_up: bool,
    /// The name under which the volumes are recorded.
    pub(super) key: &'static str,
    /// The volumes' folders, by slot.
    pub(super) disk: BTreeMap<u32, Data>,
    /// Complete copies that are not active yet, by slot and id.
    pub(super) staged: BTreeMap<(u32, u64), Content>,
    /// Slots of the replicas that run, by fence.
    pub(super) running: BTreeMap<u64, u32>,
    /// The last report that the leader has received.
    pub(super) last_report: Option<NodeReport>,
}

impl Machine {
    pub(super) fn runs(&self, slot: u32) -> bool {
        self.running.values().any(|running_slot| *running_slot == slot)
    }

    /// Return the id and content of this machine's copies of a slot's volume.
    pub(super) fn copies(&self, slot: u32) -> impl Iterator<Item = (u64, Content)> {
        let staged = self.staged.range((slot, 0)..=(slot, u64::MAX));
        let staged = staged.map(|((_, id), content)| (*id, *content));
        self.disk.get(&slot).map(|data| (data.id, data.content)).into_iter().chain(staged)
    }

    pub(super) fn activate(&mut self, slot: u32, id: u64) {
        if let Some(content) = self.staged.remove(&(slot, id)) {
            self.disk.insert(slot, Data::new(id, content));
        }
    }

    /// Apply the assignments, let the replicas write, and return a report.
    pub(super) fn step(
        &mut self,
        state: &State,
        truth: &mut Truth,
        bug: Option<VolumeBug>,
    ) -> Checked<NodeReport> {
        let assigned = state.assignments(self.node);
        let assignments = || assigned.iter().flat_map(|assigned| assigned.items());
        self.running.retain(|fence, _| {
            assignments().any(|assignment| assignment.fence == *fence && !assignment.stopping)
        });
        let revision = assigned.map_or(0, |assigned| assigned.revision());
        let mut report = NodeReport { revision, ..NodeReport::default() };
        for assignment in assignments() {
            let fence = assignment.fence;
            let slot = if self.key == SHARED { 0 } else { assignment.slot };
            let record = state.volumes().of_slot(self.key, slot);
            if self.key == SHARED && record.is_none_or(|record| record.node != self.node) {
                return Err(("one_node", format!("replica {fence} is on node {}", self.node)));
            }
            let mut cause = None;
            if let Some(record) =
                record.filter(|_| !assignment.stopping && !self.running.contains_key(&fence))
            {
                match self.claim(slot, record, bug) {
                    Ok(content) => {
                        truth.check_start(slot, content)?;
                        self.running.insert(fence, slot);
                    }
                    Err(error) => cause = Some(error),
                }
            }
            let state = match self.disk.get_mut(&slot) {
                Some(data) if self.running.contains_key(&fence) => {
                    data.content = truth.write(slot);
                    ReplicaState::Healthy
                }
                _ if assignment.stopping => ReplicaState::Ended,
                _ => ReplicaState::Starting,
            };
            let detail = cause.map_or("", |_| "waiting").to_owned();
            report.replicas.push(ReplicaStatus {
                fence,
                state,
                restarts: 0,
                detail,
                cause,
                successor: None,
            });
        }
        let copy = |slot: u32, id, superseded_at, is_staged| {
            let service = self.key.to_owned();
            let name = VOLUME.to_owned();
            DiskVolume { service, slot, name, id, superseded_at, is_staged }
        };
        let folders =
            self.disk.iter().map(|(slot, data)| copy(*slot, data.id, data.superseded_at, false));
        let staged = self.staged.keys().map(|(slot, id)| copy(*slot, *id, None, true));
        report.volumes = folders.chain(staged).collect();
        Ok(report)
    }

    /// Return the content that a replica may start on.
    fn claim(
        &mut self,
        slot: u32,
        record: &SlotVolumes,
        bug: Option<VolumeBug>,
    ) -> Result<Content, ReplicaCause> {
        let identity = record.identities.get(VOLUME).ok_or(ReplicaCause::Node)?;
        self.activate(slot, identity.id);
        if !identity.made || bug == Some(VolumeBug::MissingMade) {
            self.disk.entry(slot).or_insert(Data::new(identity.id, EMPTY));
        }
        let data = self.disk.get_mut(&slot);
        let data = data.filter(|data| data.id == identity.id && !data.is_stale(record));
        let data = data.ok_or(ReplicaCause::Node)?;
        data.superseded_at = None;
        if identity.made { Ok(data.content) } else { Err(ReplicaCause::Version) }
    }
}
