//! Admission control for unauthenticated connections on a public port.
//!
//! A new connection is always admitted. At a limit, the oldest connection is closed instead. An
//! honest peer finishes within milliseconds, so this evicts the peers that only occupy slots.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;

/// Reason for an eviction: the connection's source has reached the limit per source.
pub const SOURCE_LIMIT: &str = "source_limit";
/// Reason for an eviction: the port has reached its limit, and the connection's source has the most
/// connections.
pub(crate) const PORT_LIMIT: &str = "port_limit";

/// Return the address by which connections are counted. For IPv6 that is the /64 prefix, since one
/// host may use any address in it.
pub fn source_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)))
        }
        address @ IpAddr::V4(_) => address,
    }
}

/// Slots for connections of one kind, limited in total and per source.
#[derive(Debug)]
pub struct Admission {
    total_max: usize,
    source_max: usize,
    open: Mutex<Admitted>,
}

/// The admitted connections. Ids rise, so the first of a source is its oldest.
#[derive(Debug, Default)]
struct Admitted {
    total: usize,
    last_id: u64,
    by_source: HashMap<IpAddr, BTreeMap<u64, oneshot::Sender<&'static str>>>,
}

/// The slot of one connection; dropping it frees the slot.
#[derive(Debug)]
pub struct Slot {
    admission: Arc<Admission>,
    source: IpAddr,
    id: u64,
    closed: oneshot::Receiver<&'static str>,
}

impl Admission {
    /// Create slots for `total_max` connections in total, and for `source_max` per source.
    pub fn new(total_max: usize, source_max: usize) -> Arc<Self> {
        Arc::new(Self { total_max, source_max, open: Mutex::default() })
    }

    /// Admit a connection from `address`, evicting another one if necessary.
    pub fn admit(self: &Arc<Self>, address: IpAddr) -> Slot {
        let source = source_address(address);
        let (close, closed) = oneshot::channel();
        let mut open = self.open();
        let source_count = open.by_source.get(&source).map_or(0, BTreeMap::len);
        if source_count >= self.source_max {
            open.close_oldest(source, SOURCE_LIMIT);
        } else if open.total >= self.total_max
            && let Some(busiest_source) = open.busiest_source()
        {
            open.close_oldest(busiest_source, PORT_LIMIT);
        }
        open.last_id += 1;
        open.total += 1;
        let id = open.last_id;
        open.by_source.entry(source).or_default().insert(id, close);
        Slot { admission: Arc::clone(self), source, id, closed }
    }

    /// Return the number of admitted connections.
    pub fn used(&self) -> usize {
        self.open().total
    }

    fn open(&self) -> MutexGuard<'_, Admitted> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Admitted {
    /// Return the source with the most connections; on a tie, the one with the oldest connection.
    fn busiest_source(&self) -> Option<IpAddr> {
        let rank = |open: &BTreeMap<u64, _>| {
            let oldest = open.first_key_value().map_or(0, |(id, _)| *id);
            (open.len(), std::cmp::Reverse(oldest))
        };
        self.by_source.iter().max_by_key(|(_, open)| rank(open)).map(|(source, _)| *source)
    }

    fn close_oldest(&mut self, source: IpAddr, reason: &'static str) {
        let oldest = self.by_source.get(&source).and_then(|open| open.first_key_value());
        if let Some(id) = oldest.map(|(id, _)| *id)
            && let Some(close) = self.remove(source, id)
        {
            // The receiver is gone if the connection is already ending.
            let _ = close.send(reason);
        }
    }

    fn remove(&mut self, source: IpAddr, id: u64) -> Option<oneshot::Sender<&'static str>> {
        let open = self.by_source.get_mut(&source)?;
        let removed = open.remove(&id)?;
        self.total -= 1;
        if open.is_empty() {
            self.by_source.remove(&source);
        }
        Some(removed)
    }
}

impl Slot {
    /// Wait until the connection is evicted; return the reason.
    pub async fn closed(&mut self) -> &'static str {
        match (&mut self.closed).await {
            Ok(reason) => reason,
            // Only this slot's own drop discards the sender without a reason.
            Err(_) => std::future::pending().await,
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.admission.open().remove(self.source, self.id);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    fn source(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn closed(slot: &mut Slot) -> Option<&'static str> {
        slot.closed.try_recv().ok()
    }

    #[test]
    fn the_source_limit_evicts_the_oldest_connection_of_that_source() {
        let admission = Admission::new(9, 2);
        let mut first = admission.admit(source(1));
        let mut second = admission.admit(source(1));
        let mut other = admission.admit(source(2));
        let mut third = admission.admit(source(1));
        assert_eq!(closed(&mut first), Some(SOURCE_LIMIT));
        for slot in [&mut second, &mut other, &mut third] {
            assert_eq!(closed(slot), None);
        }
        assert_eq!(admission.used(), 3);
        drop(first);
        assert_eq!(admission.used(), 3, "its place was free already");
    }

    #[test]
    fn the_port_limit_evicts_from_the_source_with_the_most_connections() {
        let admission = Admission::new(4, 3);
        let mut single = admission.admit(source(1));
        let mut flood: Vec<_> = (0..3).map(|_| admission.admit(source(2))).collect();
        let mut newest = admission.admit(source(3));
        assert_eq!(closed(&mut flood[0]), Some(PORT_LIMIT));
        for slot in [&mut single, &mut newest] {
            assert_eq!(closed(slot), None);
        }
        assert_eq!((closed(&mut flood[1]), closed(&mut flood[2])), (None, None));
        drop((single, flood, newest));
        assert_eq!(admission.used(), 0);
        assert!(admission.open().by_source.is_empty());
    }

    #[test]
    fn the_oldest_connection_is_evicted_when_sources_tie() {
        let admission = Admission::new(3, 3);
        let mut slots: Vec<_> = (1..=4).map(|last| admission.admit(source(last))).collect();
        assert_eq!(closed(&mut slots[0]), Some(PORT_LIMIT));
        assert!(slots[1..].iter_mut().all(|slot| closed(slot).is_none()));
    }

    #[test]
    fn an_ipv6_network_of_64_bits_is_one_source() {
        let source = |text: &str| source_address(text.parse().unwrap());
        assert_eq!(source("2001:db8:1:2:3::4"), source("2001:db8:1:2:ffff:ffff:ffff:ffff"));
        assert_ne!(source("2001:db8:1:2::1"), source("2001:db8:1:3::1"));
        assert_eq!(source("::ffff:10.0.0.1"), source("10.0.0.1"));
        assert_ne!(source("::ffff:10.0.0.1"), source("::ffff:10.0.0.2"));
    }
}
