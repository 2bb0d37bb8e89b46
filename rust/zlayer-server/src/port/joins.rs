//! Limits of enrolment connections, which use the TLS server name `join.<cluster>`.

use std::net::IpAddr;
use std::sync::Arc;

use zlayer_net::admission::{Admission, SOURCE_LIMIT, Slot};
use zlayer_net::clock::Clock;
use zlayer_net::descriptors;
use zlayer_net::limits::{ConnectionLimit, RateLimits};
use zlayer_requests::options::ServerLimits;

/// Each class of join connections may use `1 / DESCRIPTORS_SHARE` of the process's descriptors. A
/// connection takes two or three.
const DESCRIPTORS_SHARE: u64 = 16;

/// The limits on connections to the join name. Addresses with a connected worker have separate
/// limits, so that certificate renewals do not compete with unknown sources.
#[derive(Debug)]
pub(crate) struct Joins {
    clock: Clock,
    unknown: Class,
    known: Class,
}

/// The limits of one class of sources.
#[derive(Debug)]
struct Class {
    places: Arc<Admission>,
    rates: RateLimits,
}

impl Joins {
    pub(crate) fn new(clock: Clock, limits: &ServerLimits) -> Self {
        let total_max = descriptors::cap_by_descriptor_share(limits.splices_max, DESCRIPTORS_SHARE);
        let class = || Class {
            places: Admission::new(total_max, limits.splices_per_source_max),
            rates: RateLimits::new(
                clock.now(),
                limits.splices_per_second,
                limits.splices_per_second_per_source,
            ),
        };
        Self { clock, unknown: class(), known: class() }
    }

    /// Admit a connection, evicting an older one if necessary; `None` above the rate limit.
    pub(crate) fn admit(&self, address: IpAddr, workers: &ConnectionLimit) -> Option<Slot> {
        let class = if workers.used_by(address) > 0 { &self.known } else { &self.unknown };
        class.rates.admit(self.clock.now(), address).then(|| class.places.admit(address))
    }

    /// Return the number of admitted connections.
    pub(crate) fn used(&self) -> usize {
        self.unknown.places.used() + self.known.places.used()
    }
}

/// Return the metric label for a join connection that was closed because of this limit.
pub(crate) fn reason(limit: &str) -> &'static str {
    if limit == SOURCE_LIMIT { "join_source_limit" } else { "join_port_limit" }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)] // A test fails by panicking.

    use super::*;

    #[test]
    fn unknown_sources_do_not_use_the_rate_limit_of_a_workers_address() {
        let limits = ServerLimits { splices_per_second: 2, ..ServerLimits::default() };
        let joins = Joins::new(Clock::new(), &limits);
        let workers = ConnectionLimit::new(9, 9);
        let worker = IpAddr::from([10, 0, 0, 1]);
        let _connected = workers.admit(worker).unwrap();
        let stranger = |last| joins.admit(IpAddr::from([10, 0, 1, last]), &workers);
        assert!((0..250).any(|last| stranger(last).is_none()));
        assert!(joins.admit(worker, &workers).is_some());
    }
}
