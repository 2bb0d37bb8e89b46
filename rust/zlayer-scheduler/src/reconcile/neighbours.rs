//! The leader's index of the nodes in each private network, from which it derives the [`Reach`] of
//! a service.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use zlayer_core::node::network_support::NetworkSupport;
use zlayer_core::project::{DEFAULT, project_of, sibling};
use zlayer_core::record::network_report::{NETWORK_REPORTS_LEVEL, NetworkReport};
use zlayer_core::record::{Liveness, NodeId, NodeRecord};
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::{Neighbour, NetworkMember, Reach};
use zlayer_core::service::{ReplicaRecord, ServiceRecord, Spec};
use zlayer_core::state::State;

/// A set of replicas that a service may exchange packets with.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// The members of the network with this qualified name.
    Network(String),
    /// The ingresses of this project.
    Ingresses(String),
}

type Nodes = BTreeMap<NodeId, Neighbour>;

/// The nodes in each private network, with their reports.
#[derive(Debug, Clone, Default)]
pub(crate) struct Neighbours {
    reports: BTreeMap<NodeId, Arc<NetworkReport>>,
    groups: BTreeMap<Group, Nodes>,
    /// The nodes in `groups` whose leases have expired.
    lost: BTreeSet<NodeId>,
    /// The nodes whose workers report the maps that they load.
    pub(super) reporting: BTreeSet<NodeId>,
    /// Whether the index is up to date.
    is_built: bool,
    /// Services for which an operator has overridden the waits for network nodes. The value is the
    /// service's newest version at that time; a later version waits again.
    pub(crate) overridden: BTreeMap<ServiceId, u64>,
}

impl Neighbours {
    /// Update a node from the control state; `None` means that it was removed.
    pub(crate) fn follow_node(&mut self, id: NodeId, record: Option<&NodeRecord>) {
        if record.is_some_and(reports_map) {
            self.reporting.insert(id);
        } else {
            self.reporting.remove(&id);
        }
    }

    /// Store a worker's report on its networks.
    pub(crate) fn take_report(&mut self, node: NodeId, report: Option<&NetworkReport>) {
        if self.reports.get(&node).map(Arc::as_ref) != report {
            self.reports.remove(&node);
            self.reports.extend(report.map(|report| (node, Arc::new(report.clone()))));
            self.invalidate();
        }
    }

    /// Have the next [`Self::refresh`] rebuild the index.
    pub(crate) fn invalidate(&mut self) {
        self.is_built = false;
    }

    /// Rebuild the index if it is out of date, and return the names of the services whose
    /// neighbours have changed. That costs one pass over the replicas in networks.
    pub(crate) fn refresh(
        &mut self,
        state: &State,
        is_in_contact: impl Fn(NodeId) -> bool,
    ) -> BTreeSet<String> {
        if std::mem::replace(&mut self.is_built, true) {
            return BTreeSet::new();
        }
        self.reports.retain(|node, _| state.node(*node).is_some());
        self.overridden.retain(|id, _| state.service_by_id(*id).is_some());
        let groups_before = std::mem::take(&mut self.groups);
        let lost_before = std::mem::take(&mut self.lost);
        for service in state.network_users() {
            self.add_replicas(state, service, &is_in_contact);
        }
        let changed: BTreeSet<&Group> = (self.groups.keys().chain(groups_before.keys()))
            .filter(|group| {
                self.lost != lost_before || self.groups.get(*group) != groups_before.get(*group)
            })
            .collect();
        let is_affected = |service: &&Arc<ServiceRecord>| {
            let mut groups = service.live_specs().flat_map(|spec| groups_around(service, spec));
            service.job.is_none() && groups.any(|group| changed.contains(&&group))
        };
        state.network_users().filter(is_affected).map(|service| service.name.clone()).collect()
    }

    fn add_replicas(
        &mut self,
        state: &State,
        service: &ServiceRecord,
        is_in_contact: &impl Fn(NodeId) -> bool,
    ) {
        for (_, replica) in service.replicas().filter(|(_, replica)| !replica.stopping) {
            let node = replica.grant.node;
            let Some(record) = state.node(node).filter(|record| reports_map(record)) else {
                continue;
            };
            let Ok(spec) = service.spec(replica.version) else { continue };
            self.lost.extend((record.liveness == Liveness::Unreachable).then_some(node));
            let neighbour = Neighbour {
                node,
                first_fence: replica.fence,
                last_fence: replica.fence,
                has_ingress: spec.is_ingress(),
                is_in_contact: is_in_contact(node),
                report: self.reports.get(&node).cloned(),
            };
            let ingresses = || Group::Ingresses(project_of(&service.name).to_owned());
            for group in networks(service, spec).chain(spec.is_ingress().then(ingresses)) {
                merge(self.groups.entry(group).or_default(), &neighbour);
            }
        }
    }

    /// Return the neighbours of a service's running versions, and of the version that it rolls out.
    pub(crate) fn reach(&self, service: &ServiceRecord) -> Reach {
        if self.groups.is_empty()
            || !service.uses_networks()
            || self.overridden.get(&service.id) == Some(&service.newest())
        {
            return Reach::default();
        }
        let running = service.replicas().map(|(_, replica)| replica.version);
        let versions: BTreeSet<u64> = running.chain([service.rollout.target()]).collect();
        let groups: BTreeMap<u64, Vec<Group>> = (versions.into_iter())
            .filter_map(|version| {
                Some((version, groups_around(service, service.spec(version).ok()?)))
            })
            .collect();
        let mut reach = Reach::default();
        for (version, around) in &groups {
            let mut nodes = Nodes::new();
            let members = around.iter().filter_map(|group| self.groups.get(group));
            members.flat_map(Nodes::values).for_each(|neighbour| merge(&mut nodes, neighbour));
            let hosts = (service.replicas())
                .filter(|(_, replica)| groups.get(&replica.version) == Some(around))
                .map(|(_, replica)| replica.grant.node);
            let hosts = hosts.collect();
            for lost in &self.lost {
                if nodes.contains_key(lost) && is_silent(*lost, &nodes, &hosts) {
                    nodes.remove(lost);
                }
            }
            reach.0.insert(*version, nodes);
        }
        reach
    }
}

/// Return a replica as a member of its networks.
pub(crate) fn network_member((slot, replica): (u32, &ReplicaRecord)) -> NetworkMember {
    NetworkMember { slot, fence: replica.fence, version: replica.version, node: replica.grant.node }
}

/// Whether a node is expected to report its map. A worker that has left runs nothing.
fn reports_map(node: &NodeRecord) -> bool {
    node.liveness != Liveness::Left
        && node.inventory.as_ref().is_some_and(|inventory| {
            let support = inventory.network.as_ref().map(|network| network.support);
            inventory.feature_level >= Some(NETWORK_REPORTS_LEVEL)
                && support == Some(NetworkSupport::Ready)
        })
}

/// Whether all of a service's nodes (`hosts`) have a tunnel to the lost node, and get no answer. If
/// the lost node answers, only its daemon is down, and its replicas still send requests.
fn is_silent(lost: NodeId, nodes: &Nodes, hosts: &BTreeSet<NodeId>) -> bool {
    let hosts = hosts.iter().filter_map(|node| nodes.get(node));
    let mut witnesses = hosts.filter(|host| host.is_in_contact).peekable();
    witnesses.peek().is_none()
        || witnesses.all(|host| host.misses(lost))
            && nodes.values().any(|neighbour| neighbour.finds_silent(lost))
}

fn networks(service: &ServiceRecord, spec: &Spec) -> impl Iterator<Item = Group> {
    let names = spec.network.iter().flat_map(|network| &network.names);
    names.map(|name| Group::Network(sibling(&service.name, name)))
}

/// Return the groups that exchange packets with a version. Another project's ingress is left out,
/// so that it can't hold up this project's changes.
fn groups_around(service: &ServiceRecord, spec: &Spec) -> Vec<Group> {
    let mut groups: Vec<Group> = networks(service, spec).collect();
    if spec.network.is_some() && spec.route.is_some() {
        let projects = [DEFAULT, project_of(&service.name)];
        groups.extend(projects.map(|project| Group::Ingresses(project.to_owned())));
    }
    groups
}

fn merge(nodes: &mut Nodes, new: &Neighbour) {
    let known = nodes.entry(new.node).or_insert_with(|| new.clone());
    known.first_fence = known.first_fence.min(new.first_fence);
    known.last_fence = known.last_fence.max(new.last_fence);
    known.has_ingress |= new.has_ingress;
}
