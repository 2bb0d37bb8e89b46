//! Finds the replicas that are relevant to one node, and builds the node's network map from them.

use std::collections::{BTreeMap, BTreeSet};

use core::net::{Ipv4Addr, SocketAddr};

use zlayer_core::node::network_support::{NetworkSupport, NodeNetwork};
use zlayer_core::project::{DEFAULT, project_of, sibling};
use zlayer_core::record::{Liveness, NodeId};
use zlayer_core::service::{PublishedPort, ReplicaRecord, ServiceRecord, Spec};
use zlayer_core::state::State;

use super::document::{
    LocalReplica, NetworkMap, NodeAddresses, OpenPort, ReplicaPort, ServiceAddress, TunnelPeer,
};

const RANGE_FULL: &str = "the range of private addresses is full: run fewer replicas in networks";

/// A replica with its service and spec.
#[derive(Clone, Copy)]
struct Placed<'a> {
    service: &'a ServiceRecord,
    slot: u32,
    replica: &'a ReplicaRecord,
    spec: &'a Spec,
}

impl Placed<'_> {
    fn name(&self) -> String {
        self.service.replica_name(self.spec, self.slot)
    }

    /// Whether the replica is stopping, or is withdrawn because it is about to.
    fn is_retiring(&self) -> bool {
        self.replica.stopping || self.service.withdrawn.contains_key(&self.replica.fence)
    }

    /// Return the fence of the replica's withdrawal, or else the replica's own.
    fn newest_fence(&self) -> u64 {
        self.service.withdrawn.get(&self.replica.fence).copied().unwrap_or(self.replica.fence)
    }

    fn service_names(&self) -> impl Iterator<Item = String> {
        let names = self.spec.network.iter().flat_map(|network| self.service.names_in(network));
        names.map(str::to_owned)
    }

    fn as_local(&self, address: Ipv4Addr, state: &State) -> LocalReplica {
        let borrows_name = state.keeps_node_hostname(self.service, self.spec, self.slot);
        LocalReplica {
            fence: self.replica.fence,
            address,
            hostname: (!borrows_name).then(|| self.name()),
            own_names: self.service_names().collect(),
        }
    }
}

fn placed(service: &ServiceRecord) -> impl Iterator<Item = Placed<'_>> {
    service.replicas().filter_map(move |(slot, replica)| {
        Some(Placed { service, slot, replica, spec: service.spec(replica.version).ok()? })
    })
}

/// Return the qualified names of a declaration's networks.
fn networks_of(service: &ServiceRecord, spec: &Spec) -> Vec<String> {
    let names = spec.network.iter().flat_map(|network| &network.names);
    names.map(|name| sibling(&service.name, name)).collect()
}

/// Return the port of a declaration's route, if the service is in a private network.
fn private_route(spec: &Spec) -> Option<u16> {
    let route = spec.route.as_ref().filter(|_| spec.network.is_some())?;
    spec.ports_by_name(&[]).get(&route.port).copied()
}

/// The private networks around one node.
#[derive(Debug)]
pub struct Neighbourhood<'a> {
    state: &'a State,
    node: NodeId,
    /// Fences (unique numbers) of the node's replicas, by the qualified names of their networks.
    networks: BTreeMap<String, Vec<u64>>,
    /// Fences of the node's replicas that have a route. `ingresses` has those of the replicas that
    /// proxy requests for routes.
    routed: Vec<u64>,
    ingresses: Vec<u64>,
}

impl<'a> Neighbourhood<'a> {
    /// Build the neighbourhood from a node's assignments.
    pub fn new(state: &'a State, node: NodeId) -> Self {
        let mut networks = BTreeMap::new();
        let mut routed = Vec::new();
        let mut ingresses = Vec::new();
        for item in state.assignments(node).iter().flat_map(|assigned| assigned.items()) {
            let Some(service) = state.service_by_id(item.service) else { continue };
            let Ok(spec) = service.spec(item.version) else { continue };
            for name in networks_of(service, spec) {
                networks.entry(name).or_insert_with(Vec::new).push(item.fence);
            }
            routed.extend(private_route(spec).map(|_| item.fence));
            ingresses.extend(spec.is_ingress().then_some(item.fence));
        }
        Self { state, node, networks, routed, ingresses }
    }

    /// Return the services in the node's networks. The node's map depends on their endpoints.
    pub fn services(&self) -> impl Iterator<Item = &'a ServiceRecord> {
        self.state.network_users().map(AsRef::as_ref).filter(|service| {
            service.job.is_none()
                && service.live_specs().any(|spec| !self.shared_networks(service, spec).is_empty())
        })
    }

    /// Build the map, given the fences of the endpoints of [`Self::services`].
    pub fn map(&self, endpoints: &BTreeSet<u64>) -> NetworkMap {
        let mut map = NetworkMap::default();
        let replicas = self.state.network_users().flat_map(|service| placed(service));
        let near = replicas.map(|other| (other, self.local_peers_of(other.service, other.spec)));
        let near: Vec<_> = near.filter(|(_, fences)| !fences.is_empty()).collect();
        let tested = self.tested_peers();
        if near.is_empty() && tested.is_empty() {
            return map;
        }
        let (local, addresses) = match self.network_settings(self.node) {
            Ok(settings) => settings,
            Err(reason) => {
                let fences: BTreeSet<u64> =
                    near.into_iter().flat_map(|(_, fences)| fences).collect();
                map.faults = fences.into_iter().map(|fence| (fence, reason.to_owned())).collect();
                return map;
            }
        };
        map.node = Some(addresses);
        map.ingresses.clone_from(&self.ingresses);
        let fences = near.iter().map(|(other, _)| other.newest_fence());
        let fences = fences.chain(tested.iter().map(|(_, fence)| *fence));
        map.newest_fence = fences.chain(self.ingresses.iter().copied()).max();
        let mut peers = BTreeMap::new();
        for (node, _) in tested.into_iter().filter(|(node, _)| *node != self.node) {
            peers.entry(node).or_insert_with(|| self.peer(local, node));
        }
        let mut faults = BTreeMap::new();
        for (other, mut fences) in near {
            let node = other.replica.grant.node;
            let fence = other.replica.fence;
            let address = other.replica.host_number.map(|number| local.address(number));
            for name in self.shared_networks(other.service, other.spec) {
                map.networks.entry(name).or_default().members.extend(address);
            }
            let route = address.zip(private_route(other.spec));
            map.routed.extend(route.map(|(address, port)| ReplicaPort { address, port }));
            if node == self.node {
                map.replicas.extend(address.map(|address| other.as_local(address, self.state)));
                if address.is_none() && other.spec.network.is_some() {
                    faults.insert(fence, RANGE_FULL.to_owned());
                }
                continue;
            }
            // A lost node is reported in the verdicts of its own services, not as a tunnel fault.
            if self.liveness(node) != Some(Liveness::Ready) {
                fences.clear();
            }
            // One project's ingress must not degrade another project's services.
            fences.retain(|fence| !self.is_foreign_ingress(other, *fence));
            match peers.entry(node).or_insert_with(|| self.peer(local, node)) {
                Ok(peer) => {
                    peer.replicas.extend(address);
                    peer.fences.extend(fences);
                }
                Err(reason) => {
                    faults.extend(fences.into_iter().map(|fence| (fence, reason.clone())));
                }
            }
        }
        map.no_tunnel = peers.iter().filter(|(_, peer)| peer.is_err()).map(|(id, _)| *id).collect();
        map.peers = peers.into_values().flatten().collect();
        map.faults = faults.into_iter().collect();
        for service in self.services() {
            self.add_service(&mut map, local, service, endpoints);
            self.add_published(&mut map, local, service, endpoints);
        }
        for service in self.state.network_users() {
            self.add_replica_names(&mut map, local, service, endpoints);
        }
        map
    }

    /// Return those of a declaration's networks that the node is in.
    fn shared_networks(&self, service: &ServiceRecord, spec: &Spec) -> Vec<String> {
        let mut names = networks_of(service, spec);
        names.retain(|name| self.networks.contains_key(name));
        names
    }

    /// Return the fences of the node's replicas that exchange packets with a declaration's replicas.
    fn local_peers_of(&self, service: &ServiceRecord, spec: &Spec) -> Vec<u64> {
        let shared = self.shared_networks(service, spec);
        let neighbours = shared.iter().flat_map(|name| &self.networks[name]);
        let proxies = self.ingresses.iter().filter(|_| private_route(spec).is_some());
        let backends = self.routed.iter().filter(|_| spec.is_ingress());
        neighbours.chain(proxies).chain(backends).copied().collect()
    }

    /// Return the far ends of the tunnels that test [`ServiceRecord::destinations`], each with the
    /// destination's fence. A destination gets the tunnels that a replica there would need, but
    /// none of the addresses and names in the service's networks.
    fn tested_peers(&self) -> Vec<(NodeId, u64)> {
        let mut peers = Vec::new();
        for service in self.state.network_users().filter(|user| !user.destinations.is_empty()) {
            let Ok(spec) = service.spec(service.rollout.target()) else { continue };
            if !self.local_peers_of(service, spec).is_empty() {
                peers.extend(service.destinations.iter().map(|(node, fence)| (*node, *fence)));
            }
            let Some(&fence) = service.destinations.get(&self.node) else { continue };
            let networks = networks_of(service, spec);
            let is_client = |other: &Placed<'_>| {
                networks_of(other.service, other.spec).iter().any(|name| networks.contains(name))
                    || other.spec.is_ingress() && private_route(spec).is_some()
            };
            let replicas = self.state.network_users().flat_map(|user| placed(user));
            peers.extend(replicas.filter(is_client).map(|other| (other.replica.grant.node, fence)));
        }
        peers
    }

    /// Whether `other` is a project's ingress, and the local replica with this fence belongs to a
    /// different project.
    fn is_foreign_ingress(&self, other: Placed<'_>, fence: u64) -> bool {
        let project = project_of(&other.service.name);
        let local_version = || self.state.assigned_version(self.node, fence);
        other.spec.is_ingress()
            && project != DEFAULT
            && local_version().is_none_or(|(service, _)| project_of(&service.name) != project)
    }

    fn liveness(&self, node: NodeId) -> Option<Liveness> {
        self.state.node(node).map(|record| record.liveness)
    }

    /// Return a node's network settings and addresses, or the reason why it can't have a hub (the
    /// network namespace that routes private traffic).
    fn network_settings(
        &self,
        node: NodeId,
    ) -> Result<(&'a NodeNetwork, NodeAddresses), &'static str> {
        let inventory = self.state.node(node).and_then(|record| record.inventory.as_ref());
        let settings = inventory.and_then(|inventory| inventory.network.as_deref());
        let support = settings.map_or_default(|settings| settings.support);
        let settings = settings.filter(|_| support == NetworkSupport::Ready);
        let settings = settings.ok_or_else(|| support.remedy())?;
        let numbers = self.state.host_numbers_of(node).ok_or(RANGE_FULL)?;
        let [host, hub] = numbers.map(|number| settings.address(number));
        Ok((settings, NodeAddresses { host, hub }))
    }

    /// Return another node as a peer, or why there can be no tunnel to it.
    fn peer(&self, local: &NodeNetwork, id: NodeId) -> Result<TunnelPeer, String> {
        let record = self.state.node(id);
        let name = record.map(|record| record.name.clone()).filter(|name| !name.is_empty());
        let name = name.unwrap_or_else(|| format!("node {id}"));
        let fault = |reason: &str| format!("no tunnel to {name}: {reason}");
        let (remote, node) =
            self.network_settings(id).map_err(|reason| fault(&format!("there, {reason}")))?;
        if local.key.is_empty() || remote.key.is_empty() {
            return Err(fault("install wireguard-tools on both nodes, and restart their daemons"));
        }
        if local.range != remote.range {
            return Err(fault("set services.network.range to the same value on both nodes"));
        }
        let address = record.and_then(|record| record.address()?.parse().ok());
        let address = address.ok_or_else(|| fault("it has no address: set --advertise on it"))?;
        Ok(TunnelPeer {
            id: Some(id),
            name,
            key: remote.key.clone(),
            endpoint: SocketAddr::new(address, remote.port),
            node,
            replicas: BTreeSet::new(),
            fences: BTreeSet::new(),
        })
    }

    fn add_service(
        &self,
        map: &mut NetworkMap,
        local: &NodeNetwork,
        service: &ServiceRecord,
        endpoints: &BTreeSet<u64>,
    ) {
        let Some(address) = service.host_number.map(|number| local.address(number)) else { return };
        for spec in service.live_specs() {
            for network in self.shared_networks(service, spec) {
                let names = &mut map.networks.entry(network).or_default().names;
                for name in spec.network.iter().flat_map(|declared| service.names_in(declared)) {
                    // A service that is being removed gives way to a newer service with the same
                    // name.
                    names.entry(name.to_owned()).or_insert(address);
                }
            }
        }
        let address_of = |other: &Placed<'_>| Some(local.address(other.replica.host_number?));
        let is_reachable = |other: &Placed<'_>| {
            let node = other.replica.grant.node;
            !self.shared_networks(service, other.spec).is_empty()
                && (node == self.node || self.peer(local, node).is_ok())
        };
        let reached: Vec<_> = placed(service).filter(is_reachable).collect();
        let targets = self.targets(reached.clone(), endpoints);
        if !targets.iter().any(|target| self.is_lost(target)) {
            map.lost
                .extend(reached.iter().filter(|other| self.is_lost(other)).filter_map(address_of));
        }
        let chosen: BTreeSet<u64> = targets.iter().map(|target| target.replica.fence).collect();
        let others = reached.into_iter().filter(|other| !chosen.contains(&other.replica.fence));
        let standby =
            self.targets(others.collect(), endpoints).iter().filter_map(address_of).collect();
        let targets = targets.iter().filter_map(address_of).collect();
        map.services.push(ServiceAddress { address, targets, standby });
    }

    /// Add the host names of a service's or job's replicas, and the list for `tasks.NAME`.
    fn add_replica_names(
        &self,
        map: &mut NetworkMap,
        local: &NodeNetwork,
        service: &ServiceRecord,
        endpoints: &BTreeSet<u64>,
    ) {
        let is_near = |other: &Placed<'_>| !self.shared_networks(service, other.spec).is_empty();
        let replicas: Vec<_> = placed(service).filter(is_near).collect();
        // During an update, the two replicas of a slot share a host name. The name moves to the new
        // replica when the service's connections do.
        let are_namesakes = |old: &Placed<'_>, new: &Placed<'_>| {
            old.slot == new.slot && old.spec.hostname() == new.spec.hostname()
        };
        for namesakes in replicas.chunk_by(are_namesakes) {
            let holder = self.targets(namesakes.to_vec(), endpoints).pop();
            for other in namesakes {
                let address = other.replica.host_number.map(|number| local.address(number));
                for network in self.shared_networks(service, other.spec) {
                    let network = map.networks.entry(network).or_default();
                    if holder.is_some_and(|holder| holder.replica.fence == other.replica.fence) {
                        network.hosts.entry(other.name()).or_default().extend(address);
                    }
                    for name in other.service_names().filter(|_| !other.is_retiring()) {
                        network.tasks.entry(name).or_default().extend(address);
                    }
                }
            }
        }
    }

    /// Add a service's published ports. Each address of a port is listed separately, oldest first,
    /// so that a version with a wrong address does not close another version's port.
    fn add_published(
        &self,
        map: &mut NetworkMap,
        settings: &NodeNetwork,
        service: &ServiceRecord,
        endpoints: &BTreeSet<u64>,
    ) {
        let mut local: Vec<_> =
            placed(service).filter(|other| other.replica.grant.node == self.node).collect();
        local.sort_by_key(|other| other.replica.fence);
        let taken: BTreeSet<_> = map.published.iter().map(|open| open.declared.claim()).collect();
        for &declared in local.iter().flat_map(|other| other.spec.published()) {
            let has_claim = |port: &PublishedPort| port.claim() == declared.claim();
            let is_same =
                |port: &PublishedPort| has_claim(port) && port.address == declared.address;
            if taken.contains(&declared.claim())
                || map.published.iter().any(|open| is_same(&open.declared))
            {
                continue;
            }
            let port_of = |other: &Placed<'_>| {
                let port = other.spec.published().iter().find(|port| is_same(port))?.target;
                Some(ReplicaPort { address: settings.address(other.replica.host_number?), port })
            };
            let holds_port = |other: &Placed<'_>| other.spec.has_fixed_port(declared.port);
            let rivals = local
                .iter()
                .filter(|other| other.spec.published().iter().any(has_claim) || holds_port(other));
            let targets = self.targets(rivals.copied().collect(), endpoints);
            let publishing = local.iter().filter(|other| port_of(other).is_some());
            map.published.push(OpenPort {
                declared,
                targets: targets.iter().filter_map(port_of).collect(),
                fences: publishing.map(|other| other.replica.fence).collect(),
                is_inherited: local.iter().any(holds_port),
            });
        }
    }

    fn is_lost(&self, other: &Placed<'_>) -> bool {
        let node = other.replica.grant.node;
        node != self.node
            && !matches!(self.liveness(node), Some(Liveness::Ready | Liveness::Suspect))
    }

    /// Choose the targets of new connections: endpoints first, then replicas that may become
    /// endpoints, then withdrawn and stopping replicas. Replicas on a lost node come last; they may
    /// still work if only the daemon is gone.
    fn targets<'s>(
        &self,
        mut candidates: Vec<Placed<'s>>,
        endpoints: &BTreeSet<u64>,
    ) -> Vec<Placed<'s>> {
        let serves =
            |replica: &ReplicaRecord| endpoints.contains(&replica.fence) && !replica.stopping;
        // Without a probe, a replica counts as healthy before it listens on its port. So it gets
        // connections only once it has replaced its predecessor.
        let is_unproven = |other: &Placed<'_>| {
            let mut slot = other.service.slots[&other.slot].replicas.iter();
            other.spec.health.is_none()
                && slot.any(|earlier| earlier.fence < other.replica.fence && serves(earlier))
        };
        let rank = |other: &Placed<'_>| {
            (
                self.is_lost(other),
                other.replica.stopping,
                other.is_retiring(),
                !serves(other.replica),
                is_unproven(other),
            )
        };
        let best = candidates.iter().map(rank).min();
        candidates.retain(|other| Some(rank(other)) == best);
        candidates
    }
}
