//! The node's IP address in a replica's spec, which may change while the replica is assigned.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The node's address in a spec, and the strings that contain it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeAddress {
    pub(crate) ip: String,
    /// For each string that contains the address: its JSON pointer in the spec, and its parts
    /// around the address. The same digits elsewhere, such as in the address of another service,
    /// are not the replica's own.
    pub(crate) uses: Vec<(String, Vec<String>)>,
}

impl NodeAddress {
    /// Write a new address into the JSON of a spec; `None` if a pointer in `uses` does not resolve.
    pub(crate) fn replace(&self, spec: &mut Value, ip: &str) -> Option<()> {
        for (pointer, parts) in &self.uses {
            *spec.pointer_mut(pointer)? = Value::String(parts.join(ip));
        }
        *spec.pointer_mut("/address/ip")? = Value::String(ip.to_owned());
        Some(())
    }
}
