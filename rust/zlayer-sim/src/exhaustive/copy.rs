//! An export or a move of a volume, after `api/operations/volume_transfers.py`.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::VolumeChange;
use zlayer_core::state::{State, VolumeUse};

use super::machine::Machine;
use super::process::WORK_MS;
use super::shape::{SERVICE, VOLUME};
use crate::Ms;

/// The slot whose volume is copied.
pub(super) const SLOT: u32 = 0;

/// A copy that is under way.
#[derive(Debug, Clone, Copy)]
pub(super) struct VolumeCopy {
    /// Identifies its hold, and the copy that it makes.
    pub(super) token: u64,
    pub(super) source: NodeId,
    /// For an export, the source.
    pub(super) target: NodeId,
    /// When it is complete if the replica has stopped.
    pub(super) due: Ms,
}

impl VolumeCopy {
    /// Time for the stop and the copy.
    pub(super) const DURATION_MS: Ms = 3 * WORK_MS;

    pub(super) fn command(self, change: VolumeChange) -> Command {
        Command::ChangeVolumes {
            service: SERVICE.to_owned(),
            slot: SLOT,
            token: self.token,
            change,
        }
    }

    /// Move the data if that is asked for and possible; return the changes for the log.
    pub(super) fn finish(self, state: &State, machines: &mut [Machine]) -> Vec<VolumeChange> {
        let is_missing = |machine: &Machine| {
            [self.source, self.target].contains(&machine.node) && !machine.is_working()
        };
        if self.source == self.target
            || machines.iter().any(is_missing)
            || state.volume_use(SERVICE, SLOT, VOLUME) == VolumeUse::InUse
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
