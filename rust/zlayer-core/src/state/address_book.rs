//! The private addresses of nodes, and the allocator of all private addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::node::network_support::HostNumber;
use crate::record::NodeId;
use crate::resources::ServiceId;
use crate::service::ServiceRecord;

/// Number of removed services whose addresses are remembered.
const RELEASED_MAX: usize = 1_000;

/// The private addresses of nodes, and the allocation cursor.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AddressBook {
    /// The number allocated last. Allocation is cyclic, so that a number is reused as late as
    /// possible.
    pub(super) last: u16,
    /// For each node that has been in a private network: the addresses of both ends of the link
    /// between the host and its hub, the network namespace that routes the private traffic.
    pub(super) nodes: BTreeMap<NodeId, [HostNumber; 2]>,
    /// The names and addresses of removed services, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    released: Vec<(String, HostNumber)>,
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

    /// Remember the number of a removed service. The number is free for others meanwhile.
    pub(super) fn release(&mut self, service: &str, number: HostNumber) {
        self.released.retain(|(name, _)| name != service);
        if self.released.len() >= RELEASED_MAX {
            self.released.remove(0);
        }
        self.released.push((service.to_owned(), number));
    }

    /// Allocate the number that a removed service of this name had, unless it is `used`. Proxies
    /// such as nginx resolve a name only once.
    pub(super) fn take_back(
        &mut self,
        service: &str,
        used: &mut BTreeSet<HostNumber>,
    ) -> Option<HostNumber> {
        let index = self.released.iter().position(|(name, _)| name == service)?;
        let (_, number) = self.released.remove(index);
        used.insert(number).then_some(number)
    }

    /// Allocate the next number that is not `used`. Skip addresses that end in 0 or 255, which some
    /// programs treat as broadcasts.
    pub(super) fn take(&mut self, used: &mut BTreeSet<HostNumber>) -> Option<HostNumber> {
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
) -> BTreeSet<ServiceId> {
    services.filter(|service| service.uses_networks()).map(|service| service.id).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_number_is_taken_back_only_while_it_is_free_and_remembered() {
        let mut book = AddressBook::default();
        let number = HostNumber::MIN;
        (0..=RELEASED_MAX).for_each(|index| book.release(&format!("web{index}"), number));
        let mut used = BTreeSet::new();
        let taken = ["web0", "web1", "web2"].map(|name| book.take_back(name, &mut used));
        assert_eq!(taken, [None, Some(number), None]);
    }

    #[test]
    fn reuses_a_number_only_after_all_others_and_returns_none_when_full() {
        let mut book = AddressBook::default();
        let mut used = BTreeSet::new();
        let first = book.take(&mut BTreeSet::new());
        let all: Vec<_> = std::iter::from_fn(|| book.take(&mut used)).collect();
        assert_eq!((all.len(), all.last().copied()), (256 * 254, first));
    }
}
