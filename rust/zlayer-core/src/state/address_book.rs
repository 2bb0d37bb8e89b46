//! The private addresses of nodes, and the allocator of all private addresses.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zlayer_collections::{SortedMap, SortedSet};

use crate::node::network_support::HostNumber;
use crate::record::NodeId;
use crate::resources::ServiceId;
use crate::service::ServiceRecord;

/// The private addresses of nodes, and the allocation cursor. Requires feature level 7.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddressBook {
    /// The number allocated last. Allocation is cyclic, so that a number is reused as late as
    /// possible.
    pub(super) last: u16,
    /// For each node that has been in a private network: the addresses of both ends of the link
    /// between the host and its hub, the network namespace that routes the private traffic.
    pub(super) nodes: SortedMap<NodeId, [HostNumber; 2]>,
}

impl AddressBook {
    /// Whether no address has ever been allocated.
    pub(super) fn is_empty(&self) -> bool {
        self.last == 0
    }

    /// Advance the cursor by half a cycle after a restore, because the next numbers may have been
    /// allocated since the backup.
    pub(super) fn skip(&mut self) {
        if !self.is_empty() {
            self.last = self.last.wrapping_add(1 << 15).max(1);
        }
    }

    /// Allocate the next number that is not `used`. Skip addresses that end in 0 or 255, which some
    /// programs treat as broadcasts.
    pub(super) fn take(&mut self, used: &mut SortedSet<HostNumber>) -> Option<HostNumber> {
        let cycle = (1..=u16::MAX).map(|step| self.last.wrapping_add(step));
        let ordinary = cycle.filter(|number| !matches!(number & 0xff, 0 | 0xff));
        let number = ordinary.filter_map(HostNumber::new).find(|number| used.insert(*number))?;
        self.last = number.get();
        Some(number)
    }
}

/// Return the ids of the services that use private networks.
pub(super) fn network_users<'a>(
    services: impl Iterator<Item = &'a Arc<ServiceRecord>>,
) -> SortedSet<ServiceId> {
    services.filter(|service| service.uses_networks()).map(|service| service.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reuses_a_number_only_after_all_others_and_returns_none_when_full() {
        let mut book = AddressBook::default();
        let mut used = SortedSet::new();
        let first = book.take(&mut SortedSet::new());
        let all: Vec<_> = std::iter::from_fn(|| book.take(&mut used)).collect();
        assert_eq!((all.len(), all.last().copied()), (256 * 254, first));
    }
}
