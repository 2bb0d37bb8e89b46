//! Explains why a slot waits for its volumes, and suggests remedies.

use zlayer_core::advice::{Advice, AdviceVerb, Explanation};
use zlayer_core::project::local_name;
use zlayer_core::record::NodeId;
use zlayer_core::rollout::Stage;
use zlayer_core::service::{
    DiskVolume, Kind, ServiceRecord, SlotVolumes, Spec, shared_key, shared_name, volume_name,
};

use crate::placement::PlacementReason;

use super::fleet_state::FleetState;
use super::obstacles::Wanted;
use super::volumes::has_record;

/// Maximum number of waiting slots whose volumes are examined for one explanation.
const EXPLAINED_MAX: usize = 100;

impl FleetState {
    /// Explain why a placed replica does not run on its volumes, or may run on the wrong data.
    pub fn volume_trouble(&self, service: &ServiceRecord) -> Option<Explanation> {
        let mut slots = self.view.volumes.slots_of(&service.name);
        let slot_trouble = slots.find_map(|(slot, record)| {
            let replica = service.slots.get(&slot)?.replicas.last()?;
            let stage = self.view.replicas.get(&replica.fence).map(|observed| observed.stage);
            let serves = matches!(stage, Some(Stage::Healthy { .. }))
                && !self.view.not_ready.contains(&record.node);
            let spec = service.spec(replica.version).ok().filter(|_| !serves)?;
            self.slot_volume_trouble(&service.name, spec, slot)
        });
        let trouble = slot_trouble.or_else(|| {
            let spec = service.spec(service.rollout.target()).ok();
            let spec = spec.filter(|spec| spec.has_shared_volumes())?;
            service.replicas().find(|(_, replica)| {
                let stage = self.view.replicas.get(&replica.fence).map(|observed| observed.stage);
                !matches!(stage, Some(Stage::Healthy { .. }))
                    || self.view.not_ready.contains(&replica.grant.node)
            })?;
            self.shared_volume_trouble(service, spec)
        });
        trouble.or_else(|| self.explain_conflicting_copy(service))
    }

    fn explain_conflicting_copy(&self, service: &ServiceRecord) -> Option<Explanation> {
        let (node, copy) = self.conflicting_copy(service)?;
        let volume = volume_name(&copy.service, copy.slot, &copy.name);
        let discard = Self::advice_for_copy(AdviceVerb::VolumeDiscardFound, node, copy);
        let adopt = Self::advice_for_copy(AdviceVerb::VolumeAdopt, node, copy);
        let text = format!(
            "volume {} is in use, but other data for it was found on node {}: to use that instead, \
             stop the volume's users, export and remove the volume, and run {adopt}; to delete \
             the found data, run {discard}",
            local_name(&volume),
            self.names.display_name(node)
        );
        Some(Explanation::new(text).advising(adopt).advising(discard))
    }

    /// Name a node that keeps a slot from creating the volume `shown` after a restore. A lost node
    /// is preferred, because it needs an operator.
    fn explain_unreported_node(&self, spec: &Spec, slot: u32, shown: &str) -> Option<Explanation> {
        let may_have = |node: &NodeId| spec.kind != Kind::PerNode || *node == NodeId::from(slot);
        let nodes = || self.unreported().filter(may_have);
        let node = nodes().min_by_key(|node| !self.view.lost.contains_key(node))?;
        let others = match nodes().count() - 1 {
            0 => String::new(),
            count => format!(" (and {count} more)"),
        };
        let remove = Advice::new(AdviceVerb::NodeRemove, node);
        let text = format!(
            "volume {shown} would start empty, but node {}{others} has not reported since the \
             restore, and may have its data: start that node; if it is gone for good or has \
             enrolled again, run {remove}",
            self.names.display_name(node)
        );
        Some(Explanation::new(text).advising(remove))
    }

    fn shared_volume_trouble(&self, service: &ServiceRecord, spec: &Spec) -> Option<Explanation> {
        let mut keys = spec.shared_volumes().map(|name| shared_key(&service.name, name));
        keys.find_map(|key| self.slot_volume_trouble(&key, spec, 0))
    }

    /// Explain how its volumes prevent a slot from being placed.
    pub(super) fn awaited_volume(&self, wanted: &Wanted<'_>) -> Option<Explanation> {
        let Wanted { service, spec, slots, avoid, .. } = *wanted;
        if spec.has_shared_volumes() {
            let reason = self.shared_volume_trouble(service, spec);
            if let Some(reason) = reason.or_else(|| self.explain_no_common_node(service, spec)) {
                return Some(reason);
            }
        }
        let slots = if spec.has_named_volumes() { slots } else { &[] };
        let mut explained = slots.iter().take(EXPLAINED_MAX);
        if let Some(reason) =
            explained.find_map(|slot| self.slot_volume_trouble(&service.name, spec, *slot))
        {
            return Some(reason);
        }
        let find_record =
            |slot: &u32| Some((*slot, self.view.volumes.of_slot(&service.name, *slot)?));
        let (name, record) = if let Some((slot, record)) = slots.iter().find_map(find_record) {
            (volume_name(local_name(&service.name), slot, record.names.keys().next()?), record)
        } else {
            let (name, record) =
                self.view.volumes.shared(&service.name, spec.shared_volumes()).next()?;
            (name.to_owned(), record)
        };
        let mut misses = self.fleet.misses(service.id, &spec.demand(), Some(record.node), avoid);
        misses.retain(|miss| miss.node == record.node && miss.reason != PlacementReason::NotChosen);
        let reason = self.obstacles(wanted, misses).pop()?.text;
        Some(
            format!("volume {name} is on node {}: {reason}", self.names.display_name(record.node))
                .into(),
        )
    }

    /// Explain why a slot, or all users of the shared volume with this key, can't reach the data.
    /// Return `None` if the only problem is that the node is full or closed.
    fn slot_volume_trouble(&self, key: &str, spec: &Spec, slot: u32) -> Option<Explanation> {
        let record = self.view.volumes.of_slot(key, slot);
        let observed = self.holds.get(key).and_then(|holds| holds.get(&slot));
        let is_held = record.is_some_and(|record| record.hold.is_some())
            && observed.is_none_or(|observed| !observed.has_ended);
        let copies = self.found_copies(key);
        let shared = shared_name(key);
        spec.named_volumes().filter(|_| shared.is_none()).chain(shared).find_map(|name| {
            let volume = volume_name(key, slot, name);
            let shown = local_name(&volume);
            if is_held {
                return Some(format!("volume {shown} is being copied").into());
            }
            let copies = Self::blocking_copies(&copies, spec, (slot, name));
            // If there are several copies, one that a move has left behind is suggested last.
            let best = copies.iter().min_by_key(|(node, copy)| {
                (copy.superseded_at.is_some(), copy.is_staged, self.view.not_ready.contains(node))
            });
            let is_made = |record: &&SlotVolumes| {
                has_record(Some(record), name)
                    && (record.identities.get(name).is_none_or(|identity| identity.made)
                        || !self.is_member(record.node)
                        || self.view.lost.contains_key(&record.node))
            };
            let Some(record) = record.filter(is_made) else {
                if best.is_none() && !has_record(record, name) {
                    return self.explain_unreported_node(spec, slot, shown);
                }
                let (node, copy) = best?;
                let discard = Self::advice_for_copy(AdviceVerb::VolumeDiscardFound, *node, copy);
                let text = format!("to delete it, run {discard}");
                let adopt = self.suggest_adoption(*node, copy);
                let adopt = adopt.after(&format!("volume {shown} would start empty, but "));
                return Explanation::joined(
                    [adopt, Explanation::new(text).advising(discard)].map(Some),
                );
            };
            let node = self.names.display_name(record.node);
            let (state, fix) = if !self.is_member(record.node) {
                (format!("is on node {node}, which was removed"), "")
            } else if self.view.lost.contains_key(&record.node) {
                (format!("is on node {node}, which is lost"), "start that node; or ")
            } else if self.has_data(key, slot, name) == Some(false) {
                (format!("is missing on node {node}"), "mount or restore its disk; or ")
            } else {
                return None;
            };
            if let Some((node, copy)) = best {
                return Some(
                    self.suggest_adoption(*node, copy)
                        .after(&format!("volume {shown} {state}, and ")),
                );
            }
            let import = Advice::new(AdviceVerb::VolumeImport, &volume);
            let discard = Advice::new(AdviceVerb::VolumeDiscard, &volume);
            let text = format!(
                "volume {shown} {state}: {fix}restore an export with {import}; to start without \
                 the data, run {discard}"
            );
            Some(Explanation::new(text).advising(import).advising(discard))
        })
    }

    fn suggest_adoption(&self, node: NodeId, copy: &DiskVolume) -> Explanation {
        let data = match copy.superseded_at {
            Some(_) => "a copy from before a move, which may be out of date,",
            None => "data for it",
        };
        let adopt = Self::advice_for_copy(AdviceVerb::VolumeAdopt, node, copy);
        let node = self.names.display_name(node);
        Explanation::new(format!("{data} was found on node {node}: to use that, run {adopt}"))
            .advising(adopt)
    }

    /// Create advice about a found copy. It uses the node's id, since a machine that enrols again
    /// keeps its name.
    fn advice_for_copy(verb: AdviceVerb, node: NodeId, copy: &DiskVolume) -> Advice {
        Advice::new(verb, volume_name(&copy.service, copy.slot, &copy.name)).with(node)
    }
}
