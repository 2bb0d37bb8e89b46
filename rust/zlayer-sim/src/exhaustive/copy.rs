//! An export or a move of a volume, modelled on `api/operations/volume_transfers.py`.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::VolumeChange;
use zlayer_core::state::VolumeUse;

use super::leader::Leader;
use super::machine::Machine;
use super::process::WORK_MS;
use super::shape::{SERVICE, VOLUME};
use crate::Ms;

/// The slot whose volume is copied.
pub(super) const SLOT: u32 = 0;

/// An export or a move that is in progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct VolumeCopy {
    /// Identifies the hold on the volume, and becomes the id of the new copy.
    pub(super) token: u64,
    pub(super) source: NodeId,
    /// Node that receives the data. For an export, this equals `source`.
    pub(super) target: NodeId,
    /// Time at which the copy completes, provided that the replica has stopped.
    pub(super) due: Ms,
}

impl VolumeCopy {
    /// Time needed to stop the replica and copy its data.
    pub(super) const DURATION_MS: Ms = 3 * WORK_MS;

    pub(super) fn command(self, change: VolumeChange) -> Command {
        Command::ChangeVolumes {
            service: SERVICE.to_owned(),
            slot: SLOT,
            token: self.token,
            change,
        }
    }

    /// Complete the copy, and return the changes to append to the log. The data moves only if this
    /// is a move, both machines work, the replica could run on the target, and the volume is not in use.
    pub(super) fn finish(self, leader: &Leader, machines: &mut [Machine]) -> Vec<VolumeChange> {
        let is_missing = |machine: &Machine| {
            [self.source, self.target].contains(&machine.node) && !machine.is_working()
        };
        if self.source == self.target
            || machines.iter().any(is_missing)
            || !leader.has_place_for_volume(SLOT, self.target)
            || leader.state.volume_use(SERVICE, SLOT, VOLUME) == VolumeUse::InUse
        {
            return vec![VolumeChange::Release];
        }
        for machine in machines {
            machine.disk.remove(&SLOT);
            machine.disk.extend((machine.node == self.target).then_some((SLOT, self.token)));
        }
        let ids = [(VOLUME.to_owned(), self.token)].into();
        vec![VolumeChange::HandOver, VolumeChange::Switch { node_id: self.target, ids }]
    }
}
