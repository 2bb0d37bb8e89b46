//! Why a slot waits for its volumes, and the possible remedies.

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
    /// Say why a replica that has a node does not run on its volumes, or may run on the wrong data.
    pub fn volume_trouble(&self, service: &ServiceRecord) -> Option<Explanation> {
        let mut slots = self.view.volumes.slots_of(&service.name);
        let of_slots = slots.find_map(|(slot, own)| {
            let replica = service.slots.get(&slot)?.replicas.last()?;
            let stage = self.view.replicas.get(&replica.fence).map(|seen| seen.stage);
            let serves = matches!(stage, Some(Stage::Healthy { .. }))
                && !self.view.not_ready.contains(&own.node);
            let spec = service.spec(replica.version).ok().filter(|_| !serves)?;
            self.trouble_of_slot(&service.name, spec, slot)
        });
        let trouble = of_slots.or_else(|| {
            let spec = service.spec(service.rollout.target()).ok();
            let spec = spec.filter(|spec| spec.has_shared_volumes())?;
            service.replicas().find(|(_, replica)| {
                let stage = self.view.replicas.get(&replica.fence).map(|seen| seen.stage);
                !matches!(stage, Some(Stage::Healthy { .. }))
                    || self.view.not_ready.contains(&replica.grant.node)
            })?;
            self.trouble_of_shared(service, spec)
        });
        trouble.or_else(|| self.other_data(service))
    }

    fn other_data(&self, service: &ServiceRecord) -> Option<Explanation> {
        let (node, copy) = self.found_beside(service)?;
        let volume = volume_name(&copy.service, copy.slot, &copy.name);
        let discard = Self::on_copy(AdviceVerb::VolumeDiscardFound, node, copy);
        let adopt = Self::on_copy(AdviceVerb::VolumeAdopt, node, copy);
        let text = format!(
            "volume {} is in use, but other data for it was found on node {}: to use that instead, \
             stop the volume's users, export and remove the volume, and run {adopt}; to delete \
             the found data, run {discard}",
            local_name(&volume),
            self.names.of(node)
        );
        Some(Explanation::new(text).advising(adopt).advising(discard))
    }

    /// Name a node that keeps a slot from making the volume `shown` after a restore: a lost one first, which needs an operator.
    fn unknown_disk(&self, spec: &Spec, slot: u32, shown: &str) -> Option<Explanation> {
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
            self.names.of(node)
        );
        Some(Explanation::new(text).advising(remove))
    }

    fn trouble_of_shared(&self, service: &ServiceRecord, spec: &Spec) -> Option<Explanation> {
        let mut keys = spec.shared_volumes().map(|name| shared_key(&service.name, name));
        keys.find_map(|key| self.trouble_of_slot(&key, spec, 0))
    }

    /// Say why its volumes keep a slot without a node.
    pub(super) fn awaited_volume(&self, wanted: &Wanted<'_>) -> Option<Explanation> {
        let Wanted { service, spec, slots, avoid, .. } = *wanted;
        if spec.has_shared_volumes() {
            let why = self.trouble_of_shared(service, spec);
            if let Some(why) = why.or_else(|| self.lack_of_one_node(service, spec)) {
                return Some(why);
            }
        }
        let slots = if spec.has_named_volumes() { slots } else { &[] };
        let mut explained = slots.iter().take(EXPLAINED_MAX);
        if let Some(why) =
            explained.find_map(|slot| self.trouble_of_slot(&service.name, spec, *slot))
        {
            return Some(why);
        }
        let own = |slot: &u32| Some((*slot, self.view.volumes.of_slot(&service.name, *slot)?));
        let (name, own) = if let Some((slot, own)) = slots.iter().find_map(own) {
            (volume_name(local_name(&service.name), slot, own.names.keys().next()?), own)
        } else {
            let (name, own) =
                self.view.volumes.shared(&service.name, spec.shared_volumes()).next()?;
            (name.to_owned(), own)
        };
        let mut misses = self.fleet.misses(service.id, &spec.demand(), Some(own.node), avoid);
        misses.retain(|miss| miss.node == own.node && miss.reason != PlacementReason::NotChosen);
        let why = self.obstacles(wanted, misses).pop()?.text;
        Some(format!("volume {name} is on node {}: {why}", self.names.of(own.node)).into())
    }

    /// Say what keeps a slot of a service from its data, or all users from the shared volume with this key, unless it is only that its node has no room or is closed.
    fn trouble_of_slot(&self, key: &str, spec: &Spec, slot: u32) -> Option<Explanation> {
        let own = self.view.volumes.of_slot(key, slot);
        let seen = self.holds.get(key).and_then(|holds| holds.get(&slot));
        let is_held =
            own.is_some_and(|own| own.hold.is_some()) && seen.is_none_or(|seen| !seen.has_ended);
        let found = self.found_of(key);
        let shared = shared_name(key);
        spec.named_volumes().filter(|_| shared.is_none()).chain(shared).find_map(|name| {
            let volume = volume_name(key, slot, name);
            let shown = local_name(&volume);
            if is_held {
                return Some(format!("volume {shown} is being copied").into());
            }
            let found = Self::in_the_way(&found, spec, (slot, name));
            // What a move has left behind is the last choice.
            let best = found.iter().min_by_key(|(node, copy)| {
                (copy.superseded_at.is_some(), copy.is_staged, self.view.not_ready.contains(node))
            });
            let is_made = |own: &&SlotVolumes| {
                has_record(Some(own), name)
                    && (own.identities.get(name).is_none_or(|identity| identity.made)
                        || !self.is_member(own.node)
                        || self.view.lost.contains_key(&own.node))
            };
            let Some(own) = own.filter(is_made) else {
                if best.is_none() && self.identifies && !has_record(own, name) {
                    return self.unknown_disk(spec, slot, shown);
                }
                let (node, copy) = best?;
                let discard = Self::on_copy(AdviceVerb::VolumeDiscardFound, *node, copy);
                let text = format!("to delete it, run {discard}");
                let adopt = self.adoption(*node, copy);
                let adopt = adopt.after(&format!("volume {shown} would start empty, but "));
                return Explanation::joined(
                    [adopt, Explanation::new(text).advising(discard)].map(Some),
                );
            };
            let node = self.names.of(own.node);
            let (what, mend) = if !self.is_member(own.node) {
                (format!("is on node {node}, which was removed"), "")
            } else if self.view.lost.contains_key(&own.node) {
                (format!("is on node {node}, which is lost"), "start that node; or ")
            } else if self.has_data(key, slot, name) == Some(false) {
                (format!("is missing on node {node}"), "mount or restore its disk; or ")
            } else {
                return None;
            };
            if let Some((node, copy)) = best {
                return Some(
                    self.adoption(*node, copy).after(&format!("volume {shown} {what}, and ")),
                );
            }
            let import = Advice::new(AdviceVerb::VolumeImport, &volume);
            let discard = Advice::new(AdviceVerb::VolumeDiscard, &volume);
            let text = format!(
                "volume {shown} {what}: {mend}restore an export with {import}; to start without \
                 the data, run {discard}"
            );
            Some(Explanation::new(text).advising(import).advising(discard))
        })
    }

    fn adoption(&self, node: NodeId, copy: &DiskVolume) -> Explanation {
        let what = match copy.superseded_at {
            Some(_) => "a copy from before a move, which may be out of date,",
            None => "data for it",
        };
        let adopt = Self::on_copy(AdviceVerb::VolumeAdopt, node, copy);
        let node = self.names.of(node);
        Explanation::new(format!("{what} was found on node {node}: to use that, run {adopt}"))
            .advising(adopt)
    }

    /// Make advice about a found copy. It has the node's id, since a machine that enrols again keeps its name.
    fn on_copy(verb: AdviceVerb, node: NodeId, copy: &DiskVolume) -> Advice {
        Advice::new(verb, volume_name(&copy.service, copy.slot, &copy.name)).with(node)
    }
}
