//! The node's IP address in a replica's spec, which may change while the replica is assigned.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The node's address in a spec, and the strings that contain it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NodeAddress {
    pub(crate) ip: String,
    /// Where the spec uses `ip`. Each item is the JSON pointer of a string, and the pieces of that
    /// string that give the string back when they are joined with `ip`. A text search would not do:
    /// the same IP address may appear elsewhere, such as in the address of another service, and
    /// must not be replaced there.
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
