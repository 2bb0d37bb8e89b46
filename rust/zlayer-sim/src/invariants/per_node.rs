//! A table with one value per node.

use zlayer_core::record::{FIRST_WORKER_ID, NodeId};

/// Values by node id. Ids are dense, so a vector suffices.
#[derive(Debug, Default)]
pub(super) struct PerNode<T>(Vec<T>);

impl<T: Default> PerNode<T> {
    pub(super) fn entry(&mut self, node: NodeId) -> &mut T {
        let index = (node - FIRST_WORKER_ID) as usize;
        if index >= self.0.len() {
            self.0.resize_with(index + 1, T::default);
        }
        &mut self.0[index]
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (NodeId, &mut T)> {
        (FIRST_WORKER_ID..).zip(self.0.iter_mut())
    }
}
