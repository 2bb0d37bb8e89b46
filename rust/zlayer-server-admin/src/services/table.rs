//! The current state of the watched services and their replicas, ordered by their latest change.
//!
//! A reader that starts at position 0 gets each item once, and after that only changes. Removals
//! are retained for a while, for readers that reconnect. A reader that was away for longer starts
//! over.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use zlayer_requests::TablePosition;
use zlayer_requests::answers::names::Qualified;

pub use zlayer_requests::answers::service_watch::{Item, ItemChange, TablePage};
pub(crate) use zlayer_requests::answers::service_watch::{ReplicaSummary, ServiceSummary};

/// Maximum number of retained removals: enough for the rollout of a large service.
const REMOVED_MAX: usize = 10_000;

/// The fence of a notice, which only says that a service outside the table has changed. A notice is
/// retained like a removal.
pub(crate) const NOTICE: u64 = u64::MAX;

/// The key of an item: the service's name, and the replica's fence or 0 for the service itself.
pub(crate) type ItemKey = (Arc<str>, u64);

/// All items of one service, by fence.
pub(crate) type ServiceItems = BTreeMap<u64, Item>;

/// The watched services, indexed by key and by change number.
#[derive(Debug)]
pub(crate) struct ServiceTable {
    id: u64,
    /// Number of the newest change.
    newest: u64,
    items: BTreeMap<ItemKey, (u64, Option<Arc<Item>>)>,
    /// Each item once, by the number of its latest change.
    by_change: BTreeMap<u64, ItemKey>,
    /// Changes that removed something.
    removals: BTreeSet<u64>,
    /// All removals after this change are still retained.
    complete_after: u64,
    /// Services that a follower has copied only in part.
    pub(super) partial: BTreeSet<Arc<str>>,
}

impl Default for ServiceTable {
    fn default() -> Self {
        Self {
            // The standard library's hash keys are random. The id is never 0, which means "no
            // table".
            id: RandomState::new().hash_one(0) | 1,
            newest: 0,
            items: BTreeMap::new(),
            by_change: BTreeMap::new(),
            removals: BTreeSet::new(),
            complete_after: 0,
            partial: BTreeSet::new(),
        }
    }
}

impl ServiceTable {
    /// Set or remove an item. Setting the current value again does not count as a change.
    pub(crate) fn set(&mut self, key: ItemKey, item: Option<Arc<Item>>) {
        let current = self.items.get(&key);
        if key.1 != NOTICE && current.map_or(item.is_none(), |(_, current)| *current == item) {
            return;
        }
        if let Some((change, _)) = current {
            self.by_change.remove(change);
            self.removals.remove(change);
        }
        self.newest += 1;
        if item.is_none() {
            self.removals.insert(self.newest);
        }
        self.by_change.insert(self.newest, key.clone());
        self.items.insert(key, (self.newest, item));
        while self.removals.len() > REMOVED_MAX
            && let Some(oldest) = self.removals.pop_first()
        {
            self.complete_after = oldest;
            if let Some(key) = self.by_change.remove(&oldest) {
                self.items.remove(&key);
            }
        }
    }

    /// Set a service with all its replicas, or remove it with them.
    pub(crate) fn set_service(&mut self, name: &Arc<str>, items: ServiceItems) {
        self.partial.remove(name);
        let key_range = (Arc::clone(name), 0)..(Arc::clone(name), NOTICE);
        let current = self.items.range(key_range).map(|((_, fence), _)| *fence);
        let gone: Vec<u64> = current.filter(|fence| !items.contains_key(fence)).collect();
        for fence in gone {
            self.set((Arc::clone(name), fence), None);
        }
        for (fence, item) in items {
            self.set((Arc::clone(name), fence), Some(Arc::new(item)));
        }
    }

    /// Whether the table has a service with all its replicas.
    pub(crate) fn has(&self, name: &Arc<str>) -> bool {
        let summary = self.items.get(&(Arc::clone(name), 0));
        summary.is_some_and(|(_, item)| item.is_some()) && !self.partial.contains(name)
    }

    /// Return the fences of a service's endpoints.
    pub(crate) fn endpoints(&self, name: &Arc<str>) -> impl Iterator<Item = u64> {
        let items = self.items.range((Arc::clone(name), 0)..(Arc::clone(name), NOTICE));
        items.filter_map(|((_, fence), (_, item))| {
            matches!(item.as_deref()?, Item::Replica(replica) if replica.is_endpoint)
                .then_some(*fence)
        })
    }

    /// Return the names of all services.
    pub(crate) fn services(&self) -> BTreeSet<Arc<str>> {
        let present = self.items.iter().filter(|(_, (_, item))| item.is_some());
        present.map(|((service, _), _)| Arc::clone(service)).collect()
    }

    /// Remove all items but these.
    pub(crate) fn keep_only(&mut self, keys: &BTreeSet<ItemKey>) {
        let gone: Vec<ItemKey> = self
            .items
            .keys()
            .filter(|key| key.1 != NOTICE && !keys.contains(*key))
            .cloned()
            .collect();
        for key in gone {
            self.set(key, None);
        }
    }

    /// Return the position after the newest change.
    pub(crate) fn end(&self) -> TablePosition {
        TablePosition { table: self.id, change: self.newest, begin: 0 }
    }

    /// Whether a reader at this position has to start over.
    pub(crate) fn is_reset(&self, after: TablePosition) -> bool {
        after.table != self.id || after.change.max(after.begin) < self.complete_after
    }

    /// Return one change without an item for each service that has changed since a position. A
    /// reset returns none.
    pub(crate) fn read_names(&self, after: TablePosition) -> TablePage {
        let reset = self.is_reset(after);
        let keys = self.by_change.range(after.change + 1..).take_while(|_| !reset);
        let names: BTreeSet<&Arc<str>> = keys.map(|(_, (name, _))| name).collect();
        let changes = names.into_iter().map(|name| ItemChange {
            service: Qualified(Arc::clone(name)),
            fence: 0,
            item: None,
        });
        TablePage {
            changes: changes.collect(),
            position: self.end(),
            reset,
            more: false,
            stale: false,
        }
    }

    /// Read the changes after a position: at most `limit` of the items that are `wanted`.
    pub(crate) fn read(
        &self,
        after: TablePosition,
        wanted: impl Fn(&ItemKey) -> bool,
        limit: usize,
    ) -> TablePage {
        let reset = self.is_reset(after);
        let beginning = TablePosition { table: self.id, change: 0, begin: self.newest };
        let position = if reset { beginning } else { after };
        let mut page =
            TablePage { changes: Vec::new(), position, reset, more: false, stale: false };
        for (change, key) in self.by_change.range(position.change + 1..) {
            let entry = wanted(key).then(|| self.items.get(key)).flatten();
            // A reader that started after a removal never saw the item, so it skips the removal.
            if let Some((_, item)) = entry
                && (item.is_some() || *change > position.begin)
            {
                if page.changes.len() == limit {
                    page.more = true;
                    break;
                }
                let (service, fence) = key.clone();
                page.changes.push(ItemChange {
                    service: Qualified(service),
                    fence,
                    item: item.clone(),
                });
            }
            page.position.change = *change;
        }
        page
    }
}

#[cfg(test)]
mod tests;
