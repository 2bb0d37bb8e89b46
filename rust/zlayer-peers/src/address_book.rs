//! Alternative addresses of the other servers, besides those in the membership: the address that a
//! server announced, and the configured one. A wrong address does no harm, because the server's
//! certificate is verified.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use zlayer_net::admission::source_address;

/// Maximum number of hosts kept per server; the oldest is forgotten first. Enough for several
/// interfaces, before and after a move.
const HOSTS_MAX: usize = 8;

/// Addresses of one server.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct ServerAddresses {
    announced: Option<String>,
    configured: Option<String>,
    /// The hosts at which this server dials it, and those from which it has connected with its
    /// certificate.
    hosts: VecDeque<IpAddr>,
}

/// Further addresses of the other servers, by id.
#[derive(Debug, Default)]
pub struct AddressBook(Mutex<BTreeMap<u64, ServerAddresses>>);

impl AddressBook {
    fn known(&self) -> MutexGuard<'_, BTreeMap<u64, ServerAddresses>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Record a server's configured address.
    pub fn configure(&self, id: u64, addr: String) {
        self.known().entry(id).or_default().configured = Some(addr);
    }

    /// Record the address that the server itself has announced. Returns whether it is new.
    pub fn announce(&self, id: u64, addr: &str) -> bool {
        let mut known = self.known();
        let announced = &mut known.entry(id).or_default().announced;
        let is_new = announced.as_deref() != Some(addr);
        *announced = Some(addr.to_owned());
        is_new
    }

    /// Record an address at which this server dials another server, or from which that server has
    /// authenticated.
    pub(crate) fn record_host(&self, id: u64, address: IpAddr) {
        let host = source_address(address);
        let mut known = self.known();
        let hosts = &mut known.entry(id).or_default().hosts;
        if !hosts.contains(&host) {
            hosts.truncate(HOSTS_MAX - 1);
            hosts.push_front(host);
        }
    }

    /// Whether another server is known to be at this address.
    pub(crate) fn is_host(&self, address: IpAddr) -> bool {
        let host = source_address(address);
        self.known().values().any(|known| known.hosts.contains(&host))
    }

    /// The addresses to dial, in order: the one that the server announced, the membership's, and
    /// the configured one.
    pub(crate) fn candidates(&self, id: u64, member_addr: &str) -> Vec<String> {
        let known = self.known().get(&id).cloned().unwrap_or_default();
        let mut candidates = Vec::new();
        let addresses = [known.announced, Some(member_addr.to_owned()), known.configured];
        for addr in addresses.into_iter().flatten().filter(|addr| !addr.is_empty()) {
            if !candidates.contains(&addr) {
                candidates.push(addr);
            }
        }
        candidates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_announced_address_comes_first_and_duplicates_are_dropped() {
        let book = AddressBook::default();
        assert_eq!(book.candidates(2, "old:1"), ["old:1"]);
        book.configure(2, "file:1".into());
        assert_eq!(book.candidates(2, "old:1"), ["old:1", "file:1"]);
        assert!(book.announce(2, "new:1"));
        assert!(!book.announce(2, "new:1"));
        assert_eq!(book.candidates(2, "old:1"), ["new:1", "old:1", "file:1"]);
        assert_eq!(book.candidates(2, "new:1"), ["new:1", "file:1"]);
        assert_eq!(book.candidates(3, ""), Vec::<String>::new());
    }

    #[test]
    fn the_newest_hosts_of_each_server_are_known() {
        let book = AddressBook::default();
        let host = |last| IpAddr::from([10, 0, 0, last]);
        assert!(!book.is_host(host(1)));
        book.record_host(2, host(100));
        for last in 0..10 {
            book.record_host(3, host(last));
        }
        assert!(!book.is_host(host(1)), "forgotten");
        assert!((2..10).chain([100]).all(|last| book.is_host(host(last))));
    }
}
