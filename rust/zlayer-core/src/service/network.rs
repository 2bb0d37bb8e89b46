//! The private networks of a declaration, with its internal and published ports.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::error::{ServiceError, invalid};
use crate::names::labels::{NAME_RULE, is_name};
use crate::node::network_support::Ipv4Text;
use crate::resources::{Demand, PortDemand};
use crate::workload::needs::Address;

/// Maximum number of networks, aliases and published ports of a service. These limits bound how
/// much one service adds to each node's network map and packet filter rules.
const NETWORKS_MAX: usize = 8;
const ALIASES_MAX: usize = 16;
const PUBLISHED_MAX: usize = 64;

/// The first port that `auto` stands for. It is below the kernel's ephemeral ports.
const FIRST_AUTO_PORT: u16 = 20_000;

/// The private networks that a replica is in. It then has a network namespace of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Network {
    /// Names of the networks, within the project.
    pub names: Vec<String>,
    /// Additional names of the service in these networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// The host name of the service's replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// The named ports in the replica's namespace. They replace `place.ports`, which are ports of
    /// the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PortDemand>,
    /// Node ports that are forwarded to the service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub publish: Vec<PublishedPort>,
}

/// A node port that is forwarded to a service's replicas on that node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PublishedPort {
    /// The node's IPv4 address on which the port is open; absent for all addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub address: Option<Ipv4Text>,
    /// Port of the node.
    pub port: u16,
    /// Port of the replicas.
    pub target: u16,
    /// Whether the port is UDP instead of TCP.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub udp: bool,
}

impl PublishedPort {
    /// Return the port and protocol, which no two services on a node may share.
    pub fn claim(&self) -> (u16, bool) {
        (self.port, self.udp)
    }
}

impl fmt::Display for PublishedPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "port {}{}", self.port, if self.udp { "/udp" } else { "" })
    }
}

impl Network {
    /// Return the numbers of `ports`, in order.
    pub fn port_numbers(&self) -> Vec<u16> {
        let is_free = |number: &u16| self.ports.iter().all(|port| port.port != *number);
        let mut free = (FIRST_AUTO_PORT..u16::MAX).filter(is_free);
        let ports = self.ports.iter();
        ports
            .filter_map(|port| if port.port == 0 { free.next() } else { Some(port.port) })
            .collect()
    }

    /// Return the name of a network that both declarations join. They must be in the same project.
    pub fn common_network_with(&self, other: &Self) -> Option<&String> {
        self.names.iter().find(|name| other.names.contains(name))
    }

    /// Map a node's address and a replica's internal ports to the published address and ports.
    pub fn seen_from_outside(&self, Address { host, ports }: Address) -> Address {
        let bind_address =
            self.publish.iter().map(|port| port.address.map(|address| address.0)).min().flatten();
        let open = self
            .publish
            .iter()
            .filter(|port| port.address.map(|address| address.0) == bind_address);
        let published = |(name, inner)| {
            let matching = open.clone().filter(|port| port.target == inner);
            Some((name, matching.min_by_key(|port| port.udp)?.port))
        };
        let ports = ports.into_iter().filter_map(published).collect();
        Address { host: bind_address.map_or(host, |address| address.to_string()), ports }
    }

    pub(super) fn check(&self) -> Result<(), ServiceError> {
        if self.names.is_empty() {
            return invalid("network", "at least one name");
        }
        check_names("network", &self.names, NETWORKS_MAX)?;
        check_names("aliases", &self.aliases, ALIASES_MAX)?;
        if self.aliases.iter().any(|alias| alias.eq_ignore_ascii_case("localhost")) {
            return invalid("aliases", "localhost is each replica's own name: choose another");
        }
        if let Some(name) = &self.hostname
            && (!is_name(name) || name.eq_ignore_ascii_case("localhost"))
        {
            return invalid("hostname", format!("a name other than localhost: {NAME_RULE}"));
        }
        if self.publish.len() > PUBLISHED_MAX {
            return invalid("publish", format!("at most {PUBLISHED_MAX} ports"));
        }
        let mut claims = BTreeSet::new();
        for published in &self.publish {
            if published.port == 0 || published.target == 0 {
                return invalid("publish", "ports from 1 to 65535");
            }
            if published.address.is_some_and(|address| address.0.is_unspecified()) {
                return invalid("publish", "no address instead of 0.0.0.0");
            }
            if !claims.insert(published.claim()) {
                return invalid("publish", format!("{published} is given twice: remove one"));
            }
        }
        let ports = Demand { ports: self.ports.clone(), ..Demand::default() };
        ports.check().or_else(|error| invalid(&error.field, error.why))
    }
}

fn check_names(field: &str, names: &[String], count_max: usize) -> Result<(), ServiceError> {
    if names.len() > count_max || !names.iter().all(|name| is_name(name)) {
        return invalid(field, format!("at most {count_max} names: {NAME_RULE}"));
    }
    let mut seen = BTreeSet::new();
    let duplicate = names.iter().find(|name| !seen.insert(name.to_ascii_lowercase()));
    duplicate.map_or(Ok(()), |name| invalid(field, format!("{name} is given twice: remove one")))
}
