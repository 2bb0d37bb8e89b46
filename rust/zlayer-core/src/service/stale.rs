//! Finds the replicas whose addresses or secrets have changed.
//!
//! A replica keeps its inputs for life. When an input changes, the service records the earlier
//! inputs of each replica that is affected, and the leader replaces those replicas in their own
//! versions. So a new address or secret makes no version, and no pause or rollback applies to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::inputs::Inputs;
use super::record::ServiceRecord;

impl ServiceRecord {
    /// Return the inputs that a new replica of this version gets.
    pub fn inputs(&self, version: u64) -> Inputs {
        let names = self.needs_of(version).iter();
        let addresses = names.filter_map(|name| self.addresses.get_key_value(name));
        Inputs {
            addresses: addresses.map(|(name, address)| (name.clone(), address.clone())).collect(),
            secrets: self.versions.get(&version).map_or_default(|record| record.secrets.clone()),
        }
    }

    /// Return the inputs of the replica with this fence and version.
    pub fn inputs_of(&self, fence: u64, version: u64) -> Inputs {
        self.stale.get(&fence).map_or_else(|| self.inputs(version), |inputs| Inputs::clone(inputs))
    }

    /// Return the name and the id of each value of a secret that a stale replica has.
    pub(crate) fn stale_secrets(&self) -> BTreeSet<(&String, &String)> {
        self.stale.values().flat_map(|inputs| &inputs.secrets).collect()
    }

    /// Let `change` set addresses or secrets, and record which replicas are stale afterwards. A
    /// replica whose inputs are current again is no longer stale.
    pub(crate) fn change_inputs(&mut self, change: impl FnOnce(&mut Self)) {
        let mut earlier: BTreeMap<u64, Arc<Inputs>> =
            self.versions.keys().map(|version| (*version, self.inputs(*version).into())).collect();
        change(self);
        let is_stale = |inputs: &Inputs, version: u64| {
            self.spec(version).is_ok_and(|spec| inputs.differ_from(&self.inputs(version), spec))
        };
        earlier.retain(|version, inputs| is_stale(inputs, *version));
        let stale = self.replicas().filter_map(|(_, replica)| {
            let inputs = match self.stale.get(&replica.fence) {
                Some(inputs) => is_stale(inputs, replica.version).then_some(inputs),
                None => earlier.get(&replica.version),
            };
            Some((replica.fence, Arc::clone(inputs?)))
        });
        self.stale = stale.collect();
        // A first version or a rollback has no alternative, and may have failed for the old inputs.
        let rollout = &mut self.rollout;
        if rollout.is_held() && !rollout.holds_update() && earlier.contains_key(&rollout.target()) {
            rollout.end_hold();
        }
    }
}
