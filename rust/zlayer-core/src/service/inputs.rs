//! The addresses and secrets with which replicas start.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::spec::Spec;
use crate::level_range::FeatureLevel;
use crate::workload::needs::Address;

/// Feature level that introduced `ServiceRecord::stale`. Below it, a new address or secret makes
/// a new version.
pub const REPAIRS_LEVEL: FeatureLevel = 10;

/// What a replica gets from the cluster at its start, in addition to its declaration.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inputs {
    /// The address of each needed service, by its local name.
    pub addresses: BTreeMap<String, Address>,
    /// The id of each secret's value, by the secret's qualified name.
    pub secrets: BTreeMap<String, String>,
}

impl Inputs {
    /// Return the environment variables with the addresses, except those that `spec` sets itself.
    pub fn variables(&self, spec: &Spec) -> BTreeMap<String, String> {
        let is_set_by_spec =
            |name: &str| spec.env.contains_key(name) || spec.env_from_secret.contains_key(name);
        let variables = self.addresses.iter().flat_map(|(name, address)| address.variables(name));
        variables.filter(|(name, _)| !is_set_by_spec(name)).collect()
    }

    /// Return the IP address of each needed service by its name, for a container's file `hosts`.
    pub fn hosts(&self, spec: &Spec) -> BTreeMap<String, String> {
        (self.addresses.iter())
            // In a common network, the network's map has the name.
            .filter(|(name, address)| spec.is_contained() && **name != address.host)
            .map(|(name, address)| (name.clone(), address.host.clone()))
            .collect()
    }

    /// Whether a replica of `spec` could tell these inputs from `other`.
    pub fn differ_from(&self, other: &Self, spec: &Spec) -> bool {
        self.secrets != other.secrets
            || self.addresses != other.addresses
                && (self.variables(spec) != other.variables(spec)
                    || self.hosts(spec) != other.hosts(spec))
    }
}
