//! Services that are due, in the order in which they became due.

use std::collections::{BTreeSet, VecDeque};

/// A FIFO queue of names without duplicates.
#[derive(Debug, Clone, Default)]
pub(super) struct Backlog {
    order: VecDeque<String>,
    names: BTreeSet<String>,
}

impl Backlog {
    pub(super) fn push(&mut self, name: String) {
        if self.names.insert(name.clone()) {
            self.order.push_back(name);
        }
    }

    pub(super) fn pop(&mut self) -> Option<String> {
        self.order.pop_front().inspect(|name| _ = self.names.remove(name))
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }
}
