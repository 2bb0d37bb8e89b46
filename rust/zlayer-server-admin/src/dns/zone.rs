//! The names of all services and the endpoints of the watched ones, arranged for lookups by name.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zlayer_core::project::{QualifiedName, qualify};
use zlayer_requests::ServiceSelection;

use crate::services::table::{Item, NOTICE, TablePage};

/// Number of services plus replicas that are watched before any query names them, smallest services
/// first. Queries for them can be answered even if the first arrives while there is no leader. They
/// take a few megabytes.
const PRELOADED_MAX: usize = 5_000;

/// This server's latest view of all services.
#[derive(Debug, Default)]
pub(super) struct Zone {
    /// By name in lower case, then by name as it is written.
    services: BTreeMap<String, BTreeMap<Arc<str>, ServiceEntry>>,
    /// The feed has listed the watched services once.
    pub(super) is_listed: bool,
    /// A service was looked up for the first time since [`Zone::declare`].
    has_new_query: AtomicBool,
}

/// The endpoints of one service.
#[derive(Debug, Default)]
pub(super) struct ServiceEntry {
    items: BTreeMap<u64, Arc<Item>>,
    is_declared: bool,
    /// The service was looked up, and is watched for as long as it exists.
    was_queried: AtomicBool,
    /// The endpoints' addresses, without duplicates.
    pub(super) addresses: Vec<IpAddr>,
    /// The endpoints by the port's name in lower case. A port is listed even if none of its
    /// replicas is an endpoint.
    pub(super) ports: BTreeMap<String, Vec<SocketAddr>>,
}

impl Zone {
    /// Load the services of the control state, each with its number of replicas; return those to
    /// watch.
    pub(super) fn declare(&mut self, mut services: Vec<(usize, Arc<str>)>) -> ServiceSelection {
        self.entries().for_each(|entry| entry.is_declared = false);
        *self.has_new_query.get_mut() = false;
        services.sort_by_key(|(replicas, _)| *replicas);
        let mut total = 0;
        services.retain(|(replicas, name)| {
            let entry = self.entry(name);
            entry.is_declared = true;
            total += 1 + replicas;
            total <= PRELOADED_MAX || *entry.was_queried.get_mut()
        });
        self.services.retain(|_, spellings| {
            spellings.retain(|_, entry| entry.is_declared || !entry.items.is_empty());
            !spellings.is_empty()
        });
        ServiceSelection::named(services.into_iter().map(|(_, name)| name))
    }

    /// Whether [`Zone::declare`] may select more than it last did.
    pub(super) fn has_new_query(&self) -> bool {
        self.has_new_query.load(Ordering::Relaxed)
    }

    /// Apply consecutive pages of the table of services. A removed service's name stays until
    /// [`Zone::declare`].
    pub(super) fn follow(&mut self, pages: Vec<TablePage>) {
        let mut changed = BTreeSet::new();
        for page in pages {
            if page.reset {
                self.entries().for_each(|entry| entry.items.clear());
            }
            for change in page.changes.into_iter().filter(|change| change.fence != NOTICE) {
                let items = &mut self.entry(&change.service).items;
                match change.item {
                    Some(item) => items.insert(change.fence, item),
                    None => items.remove(&change.fence),
                };
                changed.insert(change.service.0);
            }
        }
        for name in changed {
            self.entry(&name).rebuild_endpoints();
        }
        self.is_listed = true;
    }

    fn entries(&mut self) -> impl Iterator<Item = &mut ServiceEntry> {
        self.services.values_mut().flat_map(BTreeMap::values_mut)
    }

    fn entry(&mut self, name: &Arc<str>) -> &mut ServiceEntry {
        let spellings = self.services.entry(name.to_ascii_lowercase()).or_default();
        spellings.entry(Arc::clone(name)).or_default()
    }

    /// Find a service by its name in lower case. Of several that differ only in case, one in lower
    /// case is preferred.
    pub(super) fn service(&self, project: &str, name: &str) -> Option<&ServiceEntry> {
        let entry = self.services.get(&qualify(project, name))?.values().next_back()?;
        if !entry.was_queried.swap(true, Ordering::Relaxed) {
            self.has_new_query.store(true, Ordering::Relaxed);
        }
        Some(entry)
    }

    /// Whether any service of the project is a subdomain of `name`, as `api.shop` is of `shop`.
    pub(super) fn has_subdomain(&self, project: &str, name: &str) -> bool {
        let all = self.services.keys().map(|known| QualifiedName::parse(known));
        let in_project = all.filter(|known| known.project == project);
        let mut prefixes = in_project.filter_map(|known| known.name.strip_suffix(name));
        prefixes.any(|prefix| prefix.ends_with('.'))
    }
}

impl ServiceEntry {
    /// Return this entry if its endpoints are known.
    pub(super) fn known(&self) -> Option<&Self> {
        self.items.contains_key(&0).then_some(self)
    }

    fn rebuild_endpoints(&mut self) {
        let mut addresses = BTreeSet::new();
        self.ports.clear();
        for item in self.items.values() {
            let Item::Replica(replica) = &**item else { continue };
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
