//! The endpoints of all services, arranged for lookups by name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use zlayer_core::project::{QualifiedName, qualify};

use crate::server::services::table::{Item, ServiceItems, TablePage};

/// All services, as this server last heard of them.
#[derive(Debug, Default)]
pub(super) struct Zone {
    /// By name in lower case, then by name as it is written.
    services: BTreeMap<String, BTreeMap<Arc<str>, ServiceEntry>>,
}

/// The endpoints of one service.
#[derive(Debug, Default)]
pub(super) struct ServiceEntry {
    items: ServiceItems,
    /// Each address once.
    pub(super) addresses: Vec<IpAddr>,
    /// By the port's name in lower case. A port of replicas that are no endpoints is there, too.
    pub(super) ports: BTreeMap<String, Vec<SocketAddr>>,
}

impl Zone {
    /// Take over consecutive pages of the table of services.
    pub(super) fn follow(&mut self, pages: Vec<TablePage>) {
        let mut changed = BTreeSet::new();
        for page in pages {
            if page.reset {
                self.services.clear();
            }
            for change in page.changes {
                let items = &mut self.entry(&change.service).items;
                match change.item {
                    Some(item) => items.insert(change.fence, Arc::unwrap_or_clone(item)),
                    None => items.remove(&change.fence),
                };
                changed.insert(change.service);
            }
        }
        for name in changed {
            self.entry(&name).arrange();
        }
        self.services.retain(|_, spellings| {
            spellings.retain(|_, entry| !entry.items.is_empty());
            !spellings.is_empty()
        });
    }

    fn entry(&mut self, name: &Arc<str>) -> &mut ServiceEntry {
        let spellings = self.services.entry(name.to_ascii_lowercase()).or_default();
        spellings.entry(Arc::clone(name)).or_default()
    }

    /// Find a service by its name in lower case. Of several that differ only in case, one in lower case is preferred.
    pub(super) fn service(&self, project: &str, name: &str) -> Option<&ServiceEntry> {
        self.services.get(&qualify(project, name))?.values().next_back()
    }

    /// Whether the name of a service ends with a dot and this name.
    pub(super) fn has_below(&self, project: &str, name: &str) -> bool {
        let all = self.services.keys().map(|known| QualifiedName::of(known));
        let own = all.filter(|known| known.project == project);
        let mut beginnings = own.filter_map(|known| known.name.strip_suffix(name));
        beginnings.any(|beginning| beginning.ends_with('.'))
    }
}

impl ServiceEntry {
    fn arrange(&mut self) {
        let mut addresses = BTreeSet::new();
        self.ports.clear();
        for item in self.items.values() {
            let Item::Replica(replica) = item else { continue };
            let address = replica.address.parse::<IpAddr>().ok().filter(|_| replica.is_endpoint);
            addresses.extend(address);
            for (name, port) in &replica.ports {
                let endpoints = self.ports.entry(name.to_ascii_lowercase()).or_default();
                endpoints.extend(address.map(|address| SocketAddr::new(address, *port)));
            }
        }
        self.addresses = addresses.into_iter().collect();
    }
}
