//! Commands that move, import or adopt volumes. A slot's data changes only while the slot has no
//! replica, and an operation's `Hold` keeps it that way.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::command::{Outcome, Refusal};
use crate::project::{local_name, project_of};
use crate::record::NodeId;
use crate::service::{
    Hold, SlotCopies, SlotVolumes, VolumeChange, VolumeIdentity, is_volume_name, may_hold,
    shared_name, volume_name,
};
use crate::state::control_state::{Applied, State};
use crate::state::rules;

use super::volumes::VolumeUse;

impl State {
    pub(in crate::state) fn change_volumes(
        &mut self,
        (service, slot): (&str, u32),
        token: u64,
        change: &VolumeChange,
    ) -> Applied {
        let shared = shared_name(service);
        if !may_hold(service, slot, shared.unwrap_or_default()) {
            return Err(rules::invalid("service", "the name of a service"));
        }
        let mut by_slot = self.volumes.of_service(service);
        let now = self.now;
        let label = shared.map_or_else(|| format!("{}.{slot}", local_name(service)), str::to_owned);
        let hold = by_slot.get(&slot).and_then(|volumes| volumes.hold);
        let is_holder = hold.is_some_and(|hold| hold.token == token);
        let interrupted = || {
            let reason = format!("{label} was not kept stopped, so nothing was changed: try again");
            rules::invalid("volume", reason)
        };
        let detail = match (change, by_slot.get_mut(&slot)) {
            (VolumeChange::Hold, _) if is_holder => return Ok(Outcome::Done),
            (VolumeChange::Release, _) if !is_holder => return Ok(Outcome::Done),
            (VolumeChange::Hold, Some(_)) if hold.is_some_and(|hold| hold.is_fresh(now)) => {
                let reason =
                    format!("another command is copying the volumes of {label}: wait for it");
                return Err(rules::invalid("volume", reason));
            }
            (VolumeChange::Hold, Some(volumes)) => {
                volumes.end_hold();
                volumes.hold =
                    Some(Hold { token, renewals: 0, renewed_ms: now, is_handed_over: false });
                Some(match shared {
                    Some(name) => format!("stop for a copy of the shared volume {name}"),
                    None => format!("stop slot {slot} for a copy of its volumes"),
                })
            }
            (VolumeChange::Renew | VolumeChange::HandOver, Some(volumes)) if is_holder => {
                if let Some(hold) = &mut volumes.hold {
                    hold.renewals = hold.renewals.wrapping_add(1);
                    hold.renewed_ms = now;
                    hold.is_handed_over |= *change == VolumeChange::HandOver;
                }
                None
            }
            (VolumeChange::Release, Some(volumes)) => {
                volumes.end_hold();
                Some(match shared {
                    Some(name) => format!("start again with the same shared volume {name}"),
                    None => format!("start slot {slot} again with the same volumes"),
                })
            }
            (VolumeChange::Switch { node_id, ids }, volumes) => {
                match volumes {
                    Some(volumes) if !is_holder && is_switched(volumes, *node_id, ids) => {
                        return Ok(Outcome::Done);
                    }
                    Some(_) if !is_holder => return Err(interrupted()),
                    // A slot without volumes can't have a hold, so the request must use the token
                    // 0, which stands for no hold.
                    None if token != 0 => return Err(interrupted()),
                    _ => self.check_switch((service, slot), *node_id, ids)?,
                }
                let volumes = by_slot.entry(slot).or_insert_with(|| SlotVolumes::on(*node_id));
                volumes.node = *node_id;
                volumes.hold = None;
                for (name, id) in ids {
                    volumes.names.entry(name.clone()).or_insert(now);
                    volumes.identities.insert(name.clone(), VolumeIdentity { id: *id, made: true });
                }
                let names = ids.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
                let slot_suffix =
                    shared.map_or_else(|| format!(" of slot {slot}"), |_| String::new());
                Some(format!("switch volume {names}{slot_suffix} to a copy on node {node_id}"))
            }
            _ => return Err(interrupted()),
        };
        self.digest.fold(&(service, slot, token, change));
        self.set_volumes(service, by_slot);
        if let Some(detail) = detail {
            // Raise the revisions, so that decisions the leader has made for the slot meanwhile are
            // rejected.
            for id in self.users_of(service).map(|user| user.id).collect::<Vec<_>>() {
                if let Some(record) = self.services.get_mut(&id) {
                    Arc::make_mut(record).revision = self.applied_index;
                }
            }
            self.record_volume_event(service, &detail);
        }
        Ok(Outcome::Done)
    }

    /// Switch several slots in one step: a service whose volumes were on two nodes could not run.
    pub(in crate::state) fn switch_volumes(
        &mut self,
        node_id: NodeId,
        slots: &[SlotCopies],
    ) -> Applied {
        let mut seen = BTreeSet::new();
        for SlotCopies { service, slot, token, ids } in slots {
            let volumes =
                self.volumes.of_slot(service, *slot).filter(|_| seen.insert((service, slot)));
            match volumes {
                Some(volumes)
                    if volumes.hold.is_some_and(|hold| hold.token == *token)
                        && ids.keys().eq(volumes.names.keys()) =>
                {
                    self.check_switch((service, *slot), node_id, ids)?;
                }
                Some(volumes) if volumes.hold.is_none() && is_switched(volumes, node_id, ids) => {}
                _ => {
                    let reason =
                        "their users were not kept stopped, so nothing was changed: try again";
                    return Err(rules::invalid("volume", reason));
                }
            }
        }
        for SlotCopies { service, slot, token, ids } in slots {
            let change = VolumeChange::Switch { node_id, ids: ids.clone() };
            self.change_volumes((service, *slot), *token, &change)?;
        }
        Ok(Outcome::Done)
    }

    fn check_switch(
        &self,
        (service, slot): (&str, u32),
        node_id: NodeId,
        ids: &BTreeMap<String, u64>,
    ) -> Result<(), Refusal> {
        let is_valid = |name: &str| is_volume_name(name) && may_hold(service, slot, name);
        if ids.is_empty() || !ids.iter().all(|(name, id)| is_valid(name) && *id != 0) {
            return Err(rules::invalid("ids", "names of volumes, each with an id above 0"));
        }
        self.existing_project(project_of(service))?;
        if self.node(node_id).is_none() {
            return Err(Refusal::NodeNotFound { node_id });
        }
        let volumes = self.volumes.of_slot(service, slot);
        let existing_names = volumes.into_iter().flat_map(|volumes| volumes.names.keys());
        let is_used = |name: &&String| self.volume_use(service, slot, name) == VolumeUse::InUse;
        if let Some(name) = ids.keys().chain(existing_names).find(is_used) {
            return Err(Refusal::VolumeInUse { name: volume_name(service, slot, name) });
        }
        let is_new =
            |name: &&String| volumes.is_none_or(|volumes| !volumes.names.contains_key(*name));
        self.check_volume_count(service, ids.keys().filter(is_new).count())
    }
}

/// Whether a slot has already been switched to these copies.
fn is_switched(volumes: &SlotVolumes, node_id: NodeId, ids: &BTreeMap<String, u64>) -> bool {
    volumes.node == node_id && ids.iter().all(|(name, id)| volumes.id_of(name) == *id)
}
