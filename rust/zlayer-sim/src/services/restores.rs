//! Backups, and the loss of all servers, after which an old backup is restored.

use std::collections::BTreeMap;

use zlayer_core::command::Command;
use zlayer_core::record::NodeId;
use zlayer_core::service::calendar::missed_firing_until;
use zlayer_core::state::State;

use super::host::{self, Host};
use crate::Ms;
use crate::journal::Journal;
use crate::rng::SimRng;

/// Backups and restores of one world.
pub(super) struct Restores {
    backup: Option<State>,
    /// Number of machines enrolled so far, used for their keys.
    enrolled: u64,
    /// Scheduled times that restores have counted as missed.
    pub(super) missed: u64,
    rng: SimRng,
}

impl Restores {
    pub(super) fn new(rng: SimRng) -> Self {
        Self { backup: None, enrolled: 0, missed: 0, rng }
    }

    /// Enrol a machine that runs nothing.
    pub(super) fn enrol(&mut self, now: Ms, journal: &mut Journal) -> Option<Host> {
        let (jti, token) = journal.token(1);
        journal.apply(now, token);
        let node_id = journal.enrol(now, &jti, self.enrolled)?;
        self.enrolled += 1;
        let inventory = Some(host::inventory());
        journal.apply(now, Command::NoteInventory { node_id, inventory });
        Some(Host::new(node_id))
    }

    /// Occasionally save a backup, or lose all servers and restore the last backup. Returns a
    /// description of the restore, if there was one.
    pub(super) fn back_up_or_restore(
        &mut self,
        now: Ms,
        journal: &mut Journal,
        hosts: &mut BTreeMap<NodeId, Host>,
    ) -> Option<&'static str> {
        // A restore does not cover machines that enrol after the backup.
        if hosts.values().all(|host| host.enrols_at.is_none()) && self.rng.once_in(1_200) {
            self.backup = Some(journal.state().clone());
        }
        let backup = self.backup.take_if(|_| self.rng.once_in(2_000))?;
        let stamp = journal.state().stamp();
        let firings =
            backup.services_after("").filter_map(|service| missed_firing_until(service, stamp));
        self.missed += firings.map(|firing| u64::from(firing.missed)).sum::<u64>();
        if !self.rng.once_in(4) {
            journal.begin_with(backup.resumed(1, stamp).ok()?);
            return Some("a backup is restored as the same cluster");
        }
        journal.begin_with(backup.restored(format!("zl-sim-{now}"), stamp));
        for host in hosts.values_mut() {
            host.enrols_at = Some(now + self.rng.skewed(500, 120_000));
        }
        Some("a backup is restored as a new cluster")
    }

    /// Re-enrol the machines that are due by this time. Returns their old and new ids.
    ///
    /// This follows the guide: a worker stops its replicas when it enrols, and then the operator
    /// removes its old node.
    pub(super) fn enrol_again(
        &mut self,
        (now, due): (Ms, Ms),
        journal: &mut Journal,
        hosts: &mut BTreeMap<NodeId, Host>,
    ) -> Vec<(NodeId, NodeId)> {
        let is_due = |host: &&Host| host.enrols_at.is_some_and(|at| at <= due);
        let old: Vec<NodeId> = hosts.values().filter(is_due).map(|host| host.id).collect();
        let mut replace = |node_id| {
            let host = self.enrol(now, journal)?;
            hosts.remove(&node_id);
            journal.apply(now, Command::RemoveNode { node_id, force: false });
            let ids = (node_id, host.id);
            hosts.insert(host.id, host);
            Some(ids)
        };
        old.into_iter().filter_map(&mut replace).collect()
    }
}
