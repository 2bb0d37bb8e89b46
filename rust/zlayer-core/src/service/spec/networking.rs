//! Ports and networking derived from a spec, with or without `network`.

use std::collections::BTreeMap;

use super::Spec;
use crate::resources::PortDemand;
use crate::service::error::{ServiceError, invalid};
use crate::service::network::PublishedPort;

/// The variable that holds Traefik's polling URL, and the path in that URL. The ingress specs of
/// all releases contain both.
const INGRESS_POLL: (&str, &str) = ("TRAEFIK_PROVIDERS_HTTP_ENDPOINT", "/api/v1/discovery/traefik");

impl Spec {
    /// Return the named ports: those in the replica's network namespace, or else those of its node.
    pub fn declared_ports(&self) -> &[PortDemand] {
        self.network.as_ref().map_or(&self.place.ports, |network| &network.ports)
    }

    /// Return the number of each named port of a replica that was granted these ports of its node.
    pub fn ports_by_name(&self, granted: &[u16]) -> BTreeMap<String, u16> {
        let in_namespace = self.network.as_ref().map(|network| network.port_numbers());
        let names = self.declared_ports().iter().map(|port| port.name.clone());
        names.zip(in_namespace.as_deref().unwrap_or(granted).iter().copied()).collect()
    }

    /// Return the published ports.
    pub fn published(&self) -> &[PublishedPort] {
        self.network.as_ref().map_or(&[], |network| &network.publish)
    }

    /// Whether the replicas bind this port of their node.
    pub fn has_fixed_port(&self, number: u16) -> bool {
        self.place.ports.iter().any(|port| port.port == number)
    }

    /// Whether the service is an ingress, which proxies the cluster's routes from its node's
    /// network.
    pub fn is_ingress(&self) -> bool {
        let (variable, path) = INGRESS_POLL;
        self.network.is_none() && self.env.get(variable).is_some_and(|url| url.contains(path))
    }

    /// Whether the replicas are in a private network, or have to reach into one.
    pub fn uses_networks(&self) -> bool {
        self.network.is_some() || self.is_ingress()
    }

    pub(super) fn check_network(&self) -> Result<(), ServiceError> {
        let Some(network) = &self.network else { return Ok(()) };
        if !self.is_contained() {
            return invalid("network", "needs a container: set image, or sandbox: true");
        }
        if self.job.as_ref().is_some_and(|job| job.gang) {
            return invalid("network", "a gang uses its nodes' network: remove one of the two");
        }
        if self.is_job() && !(network.aliases.is_empty() && network.publish.is_empty()) {
            return invalid("network", "only a service has aliases and published ports");
        }
        if self.is_job() && network.hostname.is_some() {
            return invalid("hostname", "only a service can set its host name");
        }
        if !self.place.ports.is_empty() {
            return invalid("place.ports", "empty in a network: use network.ports");
        }
        network.check()
    }
}
