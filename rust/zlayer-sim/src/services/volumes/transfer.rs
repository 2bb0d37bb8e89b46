//! Model of a server's steps for `volume move`, `import`, `adopt` and `rm`. The cluster keeps
//! running between the steps.

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::{HOLD_MS, VolumeChange};
use zlayer_core::state::VolumeUse;

use super::bug::VolumeBug;
use super::cluster::{Cluster, TICK_MS};
use super::machine::VOLUME;
use super::truth::{Checked, Content};

/// Number of steps to wait for a replica to stop.
const STOP_TICKS: u32 = 20;

/// Why an operation ends early.
enum Abort {
    /// The operation has failed, and cleans up.
    Failed,
    /// The server that runs the operation has died.
    Killed,
    Broken((&'static str, String)),
}

/// An operation on one slot.
pub(super) struct Operation<'a> {
    cluster: &'a mut Cluster,
    slot: u32,
    token: u64,
    /// Id of the copy that the operation makes.
    id: u64,
    has_faults: bool,
}

impl<'a> Operation<'a> {
    pub(super) fn new(cluster: &'a mut Cluster, slot: u32, has_faults: bool) -> Self {
        let id = 1 + cluster.rng.below(1 << 52);
        let token = if cluster.record(slot).is_some() { id } else { 0 };
        Self { cluster, slot, token, id, has_faults }
    }

    /// Let time pass before the next step. The server may die meanwhile, or stall until its hold
    /// has expired.
    fn pause(&mut self) -> Result<(), Abort> {
        let fault = if self.has_faults { self.cluster.rng.below(25) } else { u64::MAX };
        let ticks = match fault {
            0 => return Err(Abort::Killed),
            1 => return Err(Abort::Failed),
            2 | 3 => HOLD_MS / TICK_MS + 10,
            _ => 1,
        };
        if fault == 4 {
            self.cluster.elect();
        }
        (0..ticks).try_for_each(|_| self.cluster.step().map_err(Abort::Broken))
    }

    fn change(&mut self, change: VolumeChange) -> Result<(), Abort> {
        self.cluster.change(self.slot, self.token, change).then_some(()).ok_or(Abort::Failed)
    }

    fn hold(&mut self) -> Result<(), Abort> {
        if self.token == 0 {
            return Ok(());
        }
        self.change(VolumeChange::Hold)?;
        for _ in 0..STOP_TICKS {
            let state = self.cluster.journal.state();
            if state.volume_use(self.cluster.key, self.slot, VOLUME) != VolumeUse::InUse {
                return Ok(());
            }
            self.pause()?;
            self.change(VolumeChange::Renew)?;
        }
        Err(Abort::Failed)
    }

    fn switch(&mut self, node_id: NodeId, id: u64) -> Result<(), Abort> {
        self.change(VolumeChange::Switch { node_id, ids: [(VOLUME.to_owned(), id)].into() })
    }

    /// Stage a copy, unless it would replace data that the command does not name.
    fn stage(&mut self, target: NodeId, content: Content) -> Result<(), Abort> {
        let record = self.cluster.record(self.slot).filter(|record| record.node == target);
        let machine = self.cluster.reachable_machine(target).ok_or(Abort::Failed)?;
        if let Some(record) = &record {
            machine.activate(self.slot, record.id_of(VOLUME));
        }
        let existing = machine.disk.get(&self.slot).filter(|data| data.superseded_at.is_none());
        if existing.is_some_and(|data| record.is_none_or(|record| record.id_of(VOLUME) != data.id))
        {
            return Err(Abort::Failed);
        }
        machine.staged.insert((self.slot, self.id), content);
        Ok(())
    }

    /// Release the hold, and activate or drop the staged copy. Return whether the server survived,
    /// and whether the volume was switched.
    fn finish(&mut self, end: Result<(), Abort>, target: NodeId) -> Checked<(bool, bool)> {
        let has_switched =
            self.cluster.record(self.slot).is_some_and(|record| record.id_of(VOLUME) == self.id);
        match end {
            Err(Abort::Broken(broken)) => return Err(broken),
            Err(Abort::Killed) => return Ok((false, has_switched)),
            Ok(()) | Err(Abort::Failed) => {}
        }
        self.cluster.change(self.slot, self.token, VolumeChange::Release);
        if let Some(machine) = self.cluster.reachable_machine(target) {
            if has_switched {
                machine.activate(self.slot, self.id);
            }
            machine.staged.remove(&(self.slot, self.id));
        }
        Ok((true, has_switched))
    }

    fn count(&mut self, has_switched: bool) {
        self.cluster.summary.switched += u64::from(has_switched);
        self.cluster.summary.cut += u64::from(!has_switched);
    }

    pub(super) fn move_to(mut self, target: NodeId) -> Checked {
        let Some(source) = self.cluster.record(self.slot).map(|record| record.node) else {
            return Ok(());
        };
        if source == target || self.cluster.reachable_machine(source).is_none() {
            return Ok(());
        }
        let had_last = self.cluster.has_latest_data(self.slot);
        let end = self.copy_and_switch(source, target);
        let (has_survived, has_switched) = self.finish(end, target)?;
        self.count(has_switched);
        let is_careless = self.cluster.bug == Some(VolumeBug::RefusalIgnored);
        if has_survived
            && (has_switched || is_careless)
            && let Some(machine) = self.cluster.reachable_machine(source)
            && !machine.runs(self.slot)
        {
            machine.disk.remove(&self.slot);
        }
        if had_last && !self.cluster.has_latest_data(self.slot) {
            return Err((
                "last_copy",
                format!("a move has deleted the data of slot {}", self.slot),
            ));
        }
        Ok(())
    }

    fn copy_and_switch(&mut self, source: NodeId, target: NodeId) -> Result<(), Abort> {
        let slot = self.slot;
        let bug = self.cluster.bug;
        self.hold()?;
        let record = self.cluster.record(slot).ok_or(Abort::Failed)?;
        self.pause()?;
        let machine = self
            .cluster
            .reachable_machine(source)
            .filter(|machine| !machine.runs(slot))
            .ok_or(Abort::Failed)?;
        let data = machine.disk.get(&slot).copied();
        let data = data.filter(|data| data.id == record.id_of(VOLUME) && !data.is_stale(&record));
        self.stage(target, data.ok_or(Abort::Failed)?.content)?;
        self.pause()?;
        if bug == Some(VolumeBug::HoldTakenAgain) {
            self.hold()?;
        }
        self.change(VolumeChange::HandOver)?;
        self.pause()?;
        let machine = self
            .cluster
            .reachable_machine(source)
            .filter(|machine| !machine.runs(slot))
            .ok_or(Abort::Failed)?;
        if bug != Some(VolumeBug::SourceUnmarked) {
            machine.disk.get_mut(&slot).ok_or(Abort::Failed)?.superseded_at =
                Some(record.failed_moves);
        }
        self.pause()?;
        self.switch(target, self.id)?;
        self.pause()
    }

    pub(super) fn import(mut self, target: NodeId) -> Checked {
        let content = self.cluster.truth.fresh();
        let mut steps = || {
            self.stage(target, content)?;
            self.pause()?;
            self.hold()?;
            self.pause()?;
            self.switch(target, self.id)?;
            self.cluster.truth.allow_start_on(self.slot, content);
            self.delete_copies(Some(target));
            self.pause()
        };
        let end = steps();
        let (_, has_switched) = self.finish(end, target)?;
        self.count(has_switched);
        Ok(())
    }

    pub(super) fn adopt(mut self, node: NodeId, id: u64) -> Checked {
        let end = self.hold().and_then(|()| self.switch(node, id));
        if end.is_ok()
            && let Some(machine) = self.cluster.reachable_machine(node)
        {
            machine.activate(self.slot, id);
            machine.disk.entry(self.slot).and_modify(|data| data.superseded_at = None);
            self.cluster.summary.adopted += 1;
        }
        self.finish(end, node).map(drop)
    }

    /// Delete the data that a command has given up, as the documentation asks, because an older
    /// backup would start the slot on it.
    fn delete_copies(&mut self, except_node: Option<NodeId>) {
        let slot = self.slot;
        for machine in
            self.cluster.machines.iter_mut().filter(|machine| Some(machine.node) != except_node)
        {
            machine.disk.remove(&slot);
            machine.staged.retain(|(staged_slot, _), _| *staged_slot != slot);
        }
    }

    /// Remove the volume by force, along with all its copies on the disks.
    pub(super) fn give_up(mut self) -> Checked {
        let slot = self.slot;
        let end = self.hold();
        if end.is_ok() {
            let service = self.cluster.key.to_owned();
            let name = VOLUME.to_owned();
            self.cluster
                .journal
                .apply(self.cluster.now, Command::RemoveVolume { service, slot, name });
            self.cluster.truth.allow_start_on(slot, super::truth::EMPTY);
            self.delete_copies(None);
            self.cluster.log(format!("volume rm --force of slot {slot}"));
        }
        self.finish(end, 0).map(drop)
    }
}
