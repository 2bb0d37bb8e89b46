//! Rules of private networks: conflicts over names and published ports, and address allocation.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::command::Refusal;
use crate::names::qualified::local_name;
use crate::node::network_support::HostNumber;
use crate::project::project_of;
use crate::record::NodeId;
use crate::service::{Intent, Network, ReplicaRecord, ServiceRecord, ServiceVerb, Spec};
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;
use crate::state::rules;
use crate::state::shared_store::SharedStore;

/// Maximum number of private addresses that services may request. Even with the reserve that
/// `SharedStore` adds to this limit, a /16 keeps 15,000 addresses for nodes, tasks and `per_node`
/// services.
const ADDRESSES_MAX: usize = 40_000;

impl ServiceRecord {
    /// Return the declarations that have replicas, or may get some without an operator.
    pub fn live_specs(&self) -> impl Iterator<Item = &Spec> {
        let running: BTreeSet<u64> = self.replicas().map(|(_, replica)| replica.version).collect();
        self.pending_specs().chain(running.into_iter().filter_map(|number| self.spec(number).ok()))
    }

    /// Return the service's names in a network; a job has none.
    pub fn names_in<'a>(&'a self, network: &'a Network) -> impl Iterator<Item = &'a str> {
        let service_name = self.job.is_none().then(|| local_name(&self.name));
        service_name.into_iter().chain(network.aliases.iter().map(String::as_str))
    }

    /// Count the addresses that the service may need at the same time: its own, and two per slot
    /// during an update.
    fn addresses_wanted(&self) -> usize {
        let has_network = self.pending_specs().any(|spec| spec.network.is_some());
        usize::from(has_network && self.job.is_none()) * (1 + 2 * self.wanted as usize)
    }

    pub(in crate::state) fn host_numbers(&self) -> impl Iterator<Item = HostNumber> {
        self.replicas().filter_map(|(_, replica)| replica.host_number).chain(self.host_number)
    }
}

impl State {
    /// Return the services and jobs that have a version which uses private networks, newest first.
    pub fn network_users(&self) -> impl Iterator<Item = &Arc<ServiceRecord>> {
        self.network_users.iter().rev().filter_map(|id| self.services.get(id))
    }

    /// Return the last 16 bits of a node's two private addresses: that of the host, and that of its
    /// hub, the network namespace that routes the private traffic.
    pub fn host_numbers_of(&self, node: NodeId) -> Option<[HostNumber; 2]> {
        self.address_book.nodes.get(&node).copied()
    }

    /// Whether a node is in [`ServiceRecord::destinations`] of some service. Its worker then has to
    /// follow the network map, even without a replica in a network.
    pub fn is_destination(&self, node: NodeId) -> bool {
        self.network_users().any(|service| service.destinations.contains_key(&node))
    }

    /// Raise the assignments' revision of the nodes that a change of a service adds to its
    /// destinations or drops from them. Their workers learn of that with the next update.
    pub(super) fn notify_destinations(
        &mut self,
        before: Option<&ServiceRecord>,
        after: Option<&ServiceRecord>,
    ) {
        for (service, other) in [(before, after), (after, before)] {
            for (node, fence) in service.iter().flat_map(|service| &service.destinations) {
                let is_in_both = other.is_some_and(|other| other.destinations.contains_key(node));
                if !is_in_both && self.nodes.contains_key(node) {
                    self.assignments.touch(self.applied_index, *node, *fence);
                }
            }
        }
    }

    /// Reject a verb that would give a service another service's name or port, or more addresses
    /// than are available.
    ///
    /// # Errors
    /// The refusal, which names the conflict or the limit.
    pub fn check_network_of(
        &self,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        self.check_address_capacity(service)?;
        let spec = match verb {
            ServiceVerb::Apply { spec, .. } => Some(&**spec),
            ServiceVerb::RollBack { .. } => service.spec(service.rollout.target()).ok(),
            _ => None,
        };
        let Some(ours) = spec.filter(|spec| spec.network.is_some() || !spec.place.ports.is_empty())
        else {
            return Ok(());
        };
        let check = |other: &Arc<ServiceRecord>| {
            let is_rival = other.name != service.name && other.intent != Intent::Remove;
            other.pending_specs().filter(|_| is_rival).try_for_each(|theirs| {
                check_names((service, ours), (other, theirs))?;
                check_ports((service, ours), (other, theirs))
            })
        };
        if ours.published().is_empty() {
            self.network_users().try_for_each(check)
        } else {
            self.services.values().try_for_each(check)
        }
    }

    fn check_address_capacity(&self, service: &ServiceRecord) -> Result<(), Refusal> {
        if service.job.is_some() || !service.uses_networks() {
            return Ok(());
        }
        let before = self.service(&service.name).map_or(0, |existing| existing.addresses_wanted());
        let used = self.network_users().map(|user| user.addresses_wanted()).sum();
        let project = project_of(&service.name);
        let project_users = self.network_users().filter(|user| project_of(&user.name) == project);
        let growth = service.addresses_wanted().saturating_sub(before);
        SharedStore { what: "private addresses", limit: ADDRESSES_MAX, used }
            .admit(self.feature_level, growth, project_users.map(|user| user.addresses_wanted()))
            .map_err(|_| {
                let reason = format!(
                    "the range of private addresses is full ({used} of {ADDRESSES_MAX} are taken, and it needs {growth} more, two for each replica): scale services down, or take some out of their networks"
                );
                rules::invalid("network", reason)
            })
    }

    /// Allocate the missing addresses of a service that is about to be stored, of its replicas, and
    /// of their nodes and its destinations.
    pub(super) fn allocate_addresses(&mut self, service: &mut ServiceRecord) {
        if !service.uses_networks() {
            service.host_number = None;
            return;
        }
        let versions = service.versions.iter();
        let private = versions.filter(|(_, version)| version.spec.network.is_some());
        let private: BTreeSet<u64> = private.map(|(number, _)| *number).collect();
        // An ingress alone allocates nothing, so that a state at an earlier feature level stays
        // unchanged.
        if private.is_empty() && self.address_book.is_empty() {
            return;
        }
        let needs_address = |replica: &ReplicaRecord| {
            replica.host_number.is_none() && private.contains(&replica.version)
        };
        let needs_service_address =
            service.host_number.is_none() && service.job.is_none() && !private.is_empty();
        let mut nodes: BTreeSet<NodeId> = self.nodes_without_address(service).collect();
        if !needs_service_address
            && nodes.is_empty()
            && !service.replicas().any(|(_, replica)| needs_address(replica))
        {
            return;
        }
        let mut used: BTreeSet<HostNumber> = service.host_numbers().collect();
        for user in self.network_users() {
            used.extend(user.host_numbers());
            nodes.extend(self.nodes_without_address(user));
        }
        let book = Arc::make_mut(&mut self.address_book);
        book.nodes.retain(|id, _| self.nodes.contains_key(id));
        used.extend(book.nodes.values().flatten());
        for node in nodes {
            let Some(pair) = book.take(&mut used).zip(book.take(&mut used)) else { break };
            book.nodes.insert(node, pair.into());
        }
        if needs_service_address {
            service.host_number =
                book.take_back(&service.name, &mut used).or_else(|| book.take(&mut used));
        }
        let replicas = service.slots.values_mut().flat_map(|slot| &mut slot.replicas);
        for replica in replicas.filter(|replica| needs_address(replica)) {
            let Some(number) = book.take(&mut used) else { break };
            replica.host_number = Some(number);
        }
        self.digest.fold(&book.last);
    }

    /// Remember the address of a service that is gone, in case the service is created again.
    pub(super) fn release_address(&mut self, service: &ServiceRecord) {
        if let Some(number) = service.host_number
            && !self.follows(LegacyRule::AddressesAreForgotten)
        {
            Arc::make_mut(&mut self.address_book).release(&service.name, number);
        }
    }

    fn nodes_without_address(&self, service: &ServiceRecord) -> impl Iterator<Item = NodeId> {
        let replicas = service.replicas().map(|(_, replica)| replica);
        replicas
            .filter(|replica| service.spec(replica.version).is_ok_and(Spec::uses_networks))
            .map(|replica| replica.grant.node)
            .chain(service.destinations.keys().copied().filter(|id| self.nodes.contains_key(id)))
            .filter(|node| !self.address_book.nodes.contains_key(node))
    }
}

type Declared<'a> = (&'a ServiceRecord, &'a Spec);

fn check_names(
    (service, ours): Declared<'_>,
    (other, theirs): Declared<'_>,
) -> Result<(), Refusal> {
    let is_taken = |name: &&str, theirs: &Network| {
        other
            .names_in(theirs)
            .chain(theirs.hostname.as_deref())
            .any(|taken| taken.eq_ignore_ascii_case(name))
    };
    if let Some((ours, theirs)) = ours.network.as_deref().zip(theirs.network.as_deref())
        && project_of(&service.name) == project_of(&other.name)
        && let Some(network) = ours.common_network_with(theirs)
        && let Some(name) = service
            .names_in(ours)
            .chain(ours.hostname.as_deref())
            .find(|name| is_taken(name, theirs))
    {
        let field = if name == local_name(&service.name) {
            "name"
        } else if ours.hostname.as_deref() == Some(name) {
            "hostname"
        } else {
            "aliases"
        };
        let reason = format!(
            "{name} is a name of service {} in the network {network}: choose another, or remove it there first",
            local_name(&other.name)
        );
        return Err(rules::invalid(field, reason));
    }
    Ok(())
}

/// Reject a port conflict. Placement ignores published ports, so each port belongs to one service
/// on every node where that service may run.
fn check_ports(
    (service, ours): Declared<'_>,
    (other, theirs): Declared<'_>,
) -> Result<(), Refusal> {
    if ours.place.node.zip(theirs.place.node).is_some_and(|(ours, theirs)| ours != theirs) {
        return Ok(());
    }
    let clash = |publisher: &Spec, rival: &Spec| {
        publisher.published().iter().copied().find(|port| {
            !port.udp && rival.has_fixed_port(port.port)
                || rival.published().iter().any(|taken| taken.claim() == port.claim())
        })
    };
    let Some(port) = clash(ours, theirs).or_else(|| clash(theirs, ours)) else { return Ok(()) };
    let holder = match project_of(&other.name) {
        project if project == project_of(&service.name) => local_name(&other.name).to_owned(),
        project => format!("project {project}"),
    };
    let reason = format!(
        "{port} is taken by {holder}: choose another, free it there first, or give each a node of its own with place.node"
    );
    Err(rules::invalid(if ours.network.is_some() { "publish" } else { "ports" }, reason))
}
