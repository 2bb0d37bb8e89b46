//! Chooses the IP address for the replicas of a worker that does not advertise one.

use core::net::{IpAddr, SocketAddr};

/// Where the connection of a worker comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Origin {
    /// The worker's local address, as it reports it; none if the worker is too old to report it.
    pub own: Option<SocketAddr>,
    /// The source address that the server sees, which may be that of a proxy or NAT.
    pub source: SocketAddr,
}

/// The address of a worker's replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeAddress {
    /// The address itself.
    pub ip: IpAddr,
    /// Whether other machines may be unable to reach the address.
    pub is_in_doubt: bool,
}

impl Origin {
    /// Whether the worker is on the server's machine, and connects directly over loopback. A
    /// connection through a tunnel is recognised because the port that the worker reports differs
    /// from the one that the server sees.
    pub fn is_local(&self) -> bool {
        let canonical = |address: SocketAddr| (address.ip().to_canonical(), address.port());
        let source = canonical(self.source);
        source.0.is_loopback() && self.own.is_none_or(|local| canonical(local) == source)
    }

    /// Choose the address.
    ///
    /// # Arguments
    /// * `outward` - the source address that the server's machine uses to reach another machine of
    ///   the cluster; none if there is no other machine.
    /// * `in_use` - the node's current address, if replicas may be listening on it. It is kept if
    ///   it still reaches them.
    pub fn choose(&self, outward: Option<IpAddr>, in_use: Option<IpAddr>) -> NodeAddress {
        let source = self.source.ip().to_canonical();
        if self.is_local() {
            // After a restart, the server may not have found the other machines yet.
            let kept = in_use.filter(|ip| ip.is_loopback() || outward.is_none());
            let ip = kept.or(outward).unwrap_or(source);
            // A worker that does not report its local address may be elsewhere, behind a proxy on
            // this machine.
            let is_in_doubt = outward.is_some() && (ip.is_loopback() || self.own.is_none());
            return NodeAddress { ip, is_in_doubt };
        }
        let local = self.own.map_or(source, |local| local.ip().to_canonical());
        if local.is_loopback() || in_use == Some(source) {
            return NodeAddress {
                ip: source,
                is_in_doubt: local != source && !source.is_loopback(),
            };
        }
        NodeAddress {
            ip: local,
            is_in_doubt: !source.is_loopback() && !are_neighbours(local, source),
        }
    }
}

/// Whether two addresses are in the same /24, or the same /64 for IPv6. The two sides of a NAT are
/// not.
fn are_neighbours(left: IpAddr, right: IpAddr) -> bool {
    match (left, right) {
        (IpAddr::V4(left), IpAddr::V4(right)) => (left.to_bits() ^ right.to_bits()) >> 8 == 0,
        (IpAddr::V6(left), IpAddr::V6(right)) => (left.to_bits() ^ right.to_bits()) >> 64 == 0,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chosen_address_is_reachable_or_marked_as_in_doubt() {
        const LO: &str = "127.0.0.1:5";
        // Columns: the worker's local address, the source, `outward`, `in_use`, and the expected
        // address, with `?` if it is in doubt.
        for (case, own, source, outward, in_use, expected) in [
            ("direct", "10.0.0.2:5", "10.0.0.2:5", "10.0.0.1", "", "10.0.0.2"),
            ("dual stack", "10.0.0.2:5", "[::ffff:10.0.0.2]:5", "", "", "10.0.0.2"),
            ("renumbered", "10.0.0.3:5", "10.0.0.3:5", "", "10.0.0.2", "10.0.0.3"),
            ("old worker", "", "10.0.0.2:5", "", "", "10.0.0.2"),
            ("one machine", LO, LO, "", "", "127.0.0.1"),
            ("beside the server", LO, LO, "10.0.0.1", "", "10.0.0.1"),
            ("the same, old", "", LO, "10.0.0.1", "", "10.0.0.1?"),
            ("the same, serving", LO, LO, "10.0.0.1", "127.0.0.1", "127.0.0.1?"),
            ("server restarted", LO, LO, "", "10.0.0.1", "10.0.0.1"),
            ("balancer", "10.0.0.2:5", "10.0.0.9:6", "", "", "10.0.0.2"),
            ("IPv6 balancer", "[fd00::2]:5", "[fd00::9]:6", "", "", "fd00::2"),
            ("balancer beside the server", "10.0.0.2:5", LO, "10.0.0.1", "", "10.0.0.2"),
            ("NAT", "192.168.1.2:5", "10.0.0.9:5", "", "", "192.168.1.2?"),
            ("NAT, serving", "192.168.1.2:5", "10.0.0.9:5", "", "10.0.0.9", "10.0.0.9?"),
            ("proxy beside the worker", LO, "10.0.0.2:6", "", "", "10.0.0.2?"),
            ("tunnel", LO, "127.0.0.1:6", "10.0.0.1", "", "127.0.0.1"),
        ] {
            let Ok(source) = source.parse() else { panic!("{case}") };
            let origin = Origin { own: own.parse().ok(), source };
            let chosen = origin.choose(outward.parse().ok(), in_use.parse().ok());
            let mark = if chosen.is_in_doubt { "?" } else { "" };
            assert_eq!(format!("{}{mark}", chosen.ip), expected, "{case}");
        }
    }
}
