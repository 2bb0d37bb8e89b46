//! Decides which replicas in private networks borrow their node's host name.
//!
//! Programs such as `RabbitMQ` name their data after the host. Below feature level 9, every
//! replica with a volume had its node's name, so a replica keeps that name while it has such data.
//! All other replicas get their slot's name, and the node's name leads them to the node.

use super::control_state::State;
use super::legacy_rules::LegacyRule;
use crate::service::{ServiceRecord, Spec, Volume, VolumeIdentity, shared_key};

/// A bit in the id of a volume's copy: the data is not named after a node.
///
/// Workers store the id beside the data, so the bit also holds for a copy that is adopted after the
/// cluster has lost its record. Ids are otherwise below this bit, and with it still exact in JSON.
const SLOT_NAMED: u64 = 1 << 52;

impl State {
    /// Whether the replica of a slot has its node's host name.
    pub fn keeps_node_hostname(&self, service: &ServiceRecord, spec: &Spec, slot: u32) -> bool {
        let may_be_node_named = |(name, volume): (&String, &Volume)| {
            if self.follows(LegacyRule::VolumesUseNodeHostname) {
                return true;
            }
            if volume.host.is_some() {
                return !volume.read_only && !self.has_only_new_host_paths;
            }
            let record = if volume.shared {
                self.volumes.of_slot(&shared_key(&service.name, name), 0)
            } else {
                self.volumes.of_slot(&service.name, slot)
            };
            record.is_some_and(|record| {
                record.names.contains_key(name) && record.id_of(name) & SLOT_NAMED == 0
            })
        };
        spec.network.is_none()
            || spec.hostname().is_none() && spec.volumes.iter().any(may_be_node_named)
    }

    /// Return the bit for the id of a copy whose data is not named after a node; 0 if the feature
    /// level is too low for it.
    pub fn slot_named_bit(&self) -> u64 {
        if self.follows(LegacyRule::VolumesUseNodeHostname) { 0 } else { SLOT_NAMED }
    }

    /// Return the identity to record for a volume that the replica of a slot is the first to get.
    pub(super) fn first_identity(
        &self,
        identity: VolumeIdentity,
        service: &ServiceRecord,
        (slot, spec): (u32, &Spec),
    ) -> VolumeIdentity {
        if identity.made || self.keeps_node_hostname(service, spec, slot) {
            return identity;
        }
        VolumeIdentity { id: identity.id | self.slot_named_bit(), ..identity }
    }

    /// Describe how the declaration of `after` changes the host name of replicas with a volume.
    pub(super) fn hostname_change(
        &self,
        before: &ServiceRecord,
        after: &ServiceRecord,
    ) -> Option<String> {
        const OF_NODE: &str = "its node's";
        let old = before.spec(before.rollout.target()).ok()?;
        let new = after.spec(after.declared()).ok()?;
        if new.volumes.is_empty() || after.job.is_some() {
            return None;
        }
        let name_of = |spec, slot| {
            (!self.keeps_node_hostname(after, spec, slot)).then(|| after.replica_name(spec, slot))
        };
        let slots = before.slots.keys().copied().chain(before.slots.is_empty().then_some(0));
        let mut names = slots.map(|slot| (name_of(old, slot), name_of(new, slot)));
        let (from, to) = names.find(|(from, to)| from != to)?;
        if old.volumes.is_empty() {
            let text = "with a volume, its replicas get their node's host name, which does not lead peers to them. If the program announces its host name, set `hostname`";
            return (to.is_none() && new.network.is_some()).then(|| text.to_owned());
        }
        let fix = match &from {
            _ if old.hostname().is_none() && new.hostname().is_some() => "remove `hostname`".into(),
            Some(name) => format!("set `hostname: {name}`"),
            None => "set `hostname` to the node's name".into(),
        };
        let from = from.as_deref().unwrap_or(OF_NODE);
        let to = to.as_deref().unwrap_or(OF_NODE);
        Some(format!(
            "its host name changes from {from} to {to}. A program that names its data after the host, such as RabbitMQ, will not find that data in its volume. To keep the name, {fix}"
        ))
    }
}
