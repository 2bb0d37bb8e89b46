//! The names of nodes, for messages.

use std::collections::BTreeMap;

use crate::record::NodeId;

/// The names of nodes, by id.
#[derive(Debug, Clone, Default)]
pub struct NodeNames(BTreeMap<NodeId, String>);

impl NodeNames {
    /// Set a node's name; `None` if the node was removed.
    pub fn set(&mut self, id: NodeId, name: Option<&str>) {
        match name.filter(|name| !name.is_empty()) {
            Some(name) => self.0.insert(id, name.to_owned()),
            None => self.0.remove(&id),
        };
    }

    /// Return a node's name; empty if it has none.
    pub fn get(&self, id: NodeId) -> &str {
        self.0.get(&id).map_or("", String::as_str)
    }

    /// Return how messages refer to a node: its name, or its id if it has none.
    pub fn display_name(&self, id: NodeId) -> String {
        self.0.get(&id).cloned().unwrap_or_else(|| id.to_string())
    }
}
