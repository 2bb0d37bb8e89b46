//! Records found data in the log: volume copies that workers report, but that no volume record
//! names. A worker's report takes precedence; until it arrives, the log's record is used.

use std::collections::BTreeSet;

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::{DiskNote, DiskVolume};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::fleet_state::FleetState;

/// Minimum time between two comparisons of the reported volume copies with the log's records, in
/// milliseconds. Each comparison is a pass over all copies.
const ROUND_MS: u64 = 200;

/// Size limit of one command. Each node and each volume copy counts as one item, and no further
/// node is added once the limit is reached.
const ITEMS_PER_COMMAND_MAX: usize = 250;

impl FleetState {
    /// Return the command that records the found data (volume copies that belong to no volume
    /// record) which the log does not have yet. If the command is lost, a later call returns it
    /// again.
    pub(super) fn take_disk_notes(&mut self, state: &State, now: MonoMs) -> Option<Command> {
        if self.disks.is_recorded || now < self.disks.next_round {
            return None;
        }
        self.disks.next_round = now.plus(ROUND_MS);
        self.follow_disk_records(state);
        let records = state.disk_records();
        let mut nodes: BTreeSet<NodeId> = self.disks.all().map(|(node, _)| node).collect();
        nodes.extend(records.found.keys().chain(&records.unreported));
        let mut disks = Vec::new();
        let mut item_count = 0;
        for node_id in nodes.into_iter().filter(|node| state.node(*node).is_some()) {
            self.forget_reenrolled(state, node_id);
            let copies = self.disks.on(node_id).iter();
            let mut unclaimed: Vec<DiskVolume> =
                copies.filter(|copy| !state.volumes().names(node_id, copy)).cloned().collect();
            unclaimed.sort_by(|a, b| (a.is_leftover(), a).cmp(&(b.is_leftover(), b)));
            let mut note =
                DiskNote { node_id, found: unclaimed, is_reported: self.has_reported(node_id) };
            if records.lacks(&note) {
                let kept = records.within_limits(&note).len();
                note.found.truncate(kept);
                item_count += 1 + kept;
                disks.push(note);
            }
            if item_count >= ITEMS_PER_COMMAND_MAX {
                break;
            }
        }
        self.disks.is_recorded = disks.is_empty();
        (!disks.is_empty()).then_some(Command::NoteDisks { disks })
    }

    /// Use the log's records for the nodes that have not reported to this leader.
    pub(super) fn follow_disk_records(&mut self, state: &State) {
        let records = state.disk_records();
        let Some(before) = self.disks.replace_records(records) else { return };
        for node in before.found.keys().chain(records.found.keys()) {
            if !self.has_reported(*node) {
                self.disks.set(*node, records.on(*node));
            }
        }
        self.has_new_capacity |= records.unreported.is_empty() && !before.unreported.is_empty();
    }

    /// Forget the found copies of an absent node if a connected node reports the same copies: the
    /// machine has enrolled again under a new id.
    fn forget_reenrolled(&mut self, state: &State, node: NodeId) {
        let is_away = |node: NodeId| self.is_silent(node) || self.view.not_ready.contains(&node);
        if !is_away(node) {
            return;
        }
        let stays = |copy: &&DiskVolume| {
            state.volumes().names(node, copy)
                || !(self.disks.of_service(&copy.service).into_iter())
                    .any(|(other, same)| same == *copy && !is_away(other))
        };
        let kept: Vec<DiskVolume> = self.disks.on(node).iter().filter(stays).cloned().collect();
        self.disks.set(node, &kept);
    }

    /// Return the nodes that have not reported since a restore, and so may have unknown volumes.
    pub(super) fn unreported(&self) -> impl Iterator<Item = NodeId> {
        self.disks.unreported().filter(|node| !self.has_reported(*node))
    }
}
