//! Explains why replicas and tasks have no node. All views show these texts.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use zlayer_core::advice::Explanation;
use zlayer_core::project::{DEFAULT, QualifiedName, project_of};
use zlayer_core::record::NodeId;
use zlayer_core::resources::{Demand, ServiceId};
use zlayer_core::service::{Kind, ServiceRecord, Spec};
use zlayer_core::usage::Holder;

use crate::placement::{Avoid, Miss, PlacementReason};
use crate::reconcile::{PlanBug, QueuePosition, bound_node};

use super::fleet_state::FleetState;

/// Maximum number of holders that a message names; the rest are only counted.
const HOLDERS_NAMED: usize = 3;

/// The capacity that a service or a run is waiting for.
#[derive(Debug, Clone, Copy)]
pub struct Wanted<'a> {
    /// The service or job.
    pub service: &'a ServiceRecord,
    /// The version that is to start.
    pub spec: &'a Spec,
    /// The slots of a service that have no node.
    pub slots: &'a [u32],
    /// The number of a job's run.
    pub run: Option<u64>,
    /// Nodes on which the version failed recently.
    pub avoid: &'a BTreeMap<NodeId, Avoid>,
}

impl<'a> Wanted<'a> {
    fn holder(&self) -> Holder<'a> {
        Holder::charged_for(self.service, self.service.rollout.target(), self.run.unwrap_or(0))
    }
}

/// The reason why a replica can't be placed on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The node, and the reason why it can't take the replica.
    pub miss: Miss,
    /// Names of the services and jobs that hold the missing resource, the largest holder first.
    pub holders: Vec<String>,
    /// The reason with its figures and holders, such as `gpu: wants 1, free 0, held by job train`.
    pub text: String,
}

/// Why a service or a run waits for room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// The obstacle on the node that comes closest to fitting the replica; `None` if the cause is
    /// not specific to a node.
    pub nearest: Option<Obstacle>,
    /// The reason, and the remedy if there is one.
    pub explanation: Explanation,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.explanation.fmt(f)
    }
}

impl FleetState {
    /// For each node, in order of ids, return why it does not take the replica, and how close it
    /// comes.
    pub fn misses(&self, wanted: &Wanted<'_>) -> Vec<Miss> {
        let Wanted { service, spec, slots, avoid, .. } = *wanted;
        let is_pinned = spec.kind == Kind::Service && spec.is_pinned();
        let mut bound = slots.iter().filter(|_| is_pinned);
        let pinned =
            bound.find_map(|slot| bound_node(service, *slot, spec, &self.fleet, &self.view));
        let mut misses =
            self.fleet.misses(service.id, &self.view.demand(service, spec), pinned, avoid);
        if spec.is_job() {
            misses.iter_mut().for_each(Miss::rank_for_job);
        }
        misses
    }

    /// Describe why each node in `misses` does not take the replica. This costs one pass over the
    /// replicas of the services on those nodes.
    pub fn obstacles(&self, wanted: &Wanted<'_>, misses: Vec<Miss>) -> Vec<Obstacle> {
        let mut held = self.held(wanted, &misses);
        let describe = |miss: Miss| {
            let mut holders: Vec<_> = held.remove(&miss.node).into_iter().flatten().collect();
            holders.sort_by_key(|(_, amount)| Reverse(*amount));
            let mut text = match &miss.reason {
                PlacementReason::Pinned { to } => {
                    format!("pinned to node {}", self.names.display_name(*to))
                }
                reason if miss.is_too_small => format!("{reason:#}"),
                reason => reason.to_string(),
            };
            let named = holders.iter().take(HOLDERS_NAMED);
            let mut named: Vec<_> = named
                .map(|((name, kind), _)| match *kind {
                    "project" => format!("project {name}"),
                    "job" if is_own(wanted, name) => "other tasks of this job".to_owned(),
                    _ if is_own(wanted, name) => "another replica of this service".to_owned(),
                    _ => format!("{kind} {}", display_name(wanted, name)),
                })
                .collect();
            if holders.len() > named.len() {
                named.push(format!("{} more", holders.len() - named.len()));
            }
            if let Some(last) = named.pop() {
                let and = if named.is_empty() { "" } else { " and " };
                text = format!("{text}, held by {}{and}{last}", named.join(", "));
            }
            let holders = holders.into_iter().map(|((name, _), _)| name.to_owned()).collect();
            Obstacle { miss, holders, text }
        };
        misses.into_iter().map(describe).collect()
    }

    /// For each node, return who holds the missing resource and how much. A holder is a name and a
    /// kind: `service`, `job` or `project`.
    fn held<'a>(
        &'a self,
        wanted: &Wanted<'a>,
        misses: &[Miss],
    ) -> BTreeMap<NodeId, BTreeMap<(&'a str, &'static str), u64>> {
        let in_use = misses.iter().filter(|miss| miss.reason.is_passing() && !miss.is_too_small);
        let reasons: BTreeMap<NodeId, _> = in_use.map(|miss| (miss.node, &miss.reason)).collect();
        let ids = reasons.keys().flat_map(|node| self.fleet.services_on(*node));
        let ids: BTreeSet<ServiceId> = ids.copied().filter(|id| *id != wanted.service.id).collect();
        let least = u64::from(self.view.planted.is(PlanBug::BystandersNamed));
        let mut held: BTreeMap<NodeId, BTreeMap<_, u64>> = BTreeMap::new();
        let mut add = |holder: &'a ServiceRecord, node, amount: u64| {
            let kind = if holder.job.is_some() { "job" } else { "service" };
            let named = foreign_project(wanted, &holder.name)
                .map_or((&*holder.name, kind), |project| (project, "project"));
            if amount.max(least) > 0 {
                *held.entry(node).or_default().entry(named).or_default() += amount;
            }
        };
        let others = ids.iter().filter_map(|id| self.records.get(id)).map(AsRef::as_ref);
        let mut own_counts: BTreeMap<NodeId, u32> = BTreeMap::new();
        for holder in others.chain([wanted.service]) {
            for (_, replica) in holder.replicas() {
                let node = replica.grant.node;
                if let (Some(reason), Ok(spec)) = (reasons.get(&node), holder.spec(replica.version))
                {
                    *own_counts.entry(node).or_default() +=
                        u32::from(holder.id == wanted.service.id);
                    let granted = spec.place.as_granted(&replica.grant);
                    add(holder, node, amount_held(reason, &granted, &replica.grant.ports));
                }
            }
        }
        for (id, reserved) in self.fleet.reservations() {
            let node = reserved.grant.node;
            if let (Some(reason), Some(holder)) = (reasons.get(&node), self.records.get(&id)) {
                add(holder, node, amount_held(reason, &reserved.demand, &reserved.grant.ports));
            }
        }
        // A service that is being submitted already holds resources in the fleet that no record
        // shows yet.
        let demand = &wanted.spec.place;
        let ports: Vec<u16> = demand.ports.iter().map(|port| port.port).collect();
        for (node, reason) in reasons {
            let recorded = own_counts.get(&node).copied().unwrap_or(0);
            for _ in recorded..self.fleet.replicas_on(wanted.service.id, node) {
                add(wanted.service, node, amount_held(reason, demand, &ports));
            }
        }
        held
    }

    /// Whether the nodes could not start a version even if they were all ready and empty. This
    /// takes precedence over any other reason.
    pub fn never_fits(&self, spec: &Spec) -> bool {
        let needed = spec.job.as_ref().map_or(1, |job| job.lanes_needed());
        self.fleet.is_too_small_for(&spec.demand(), needed)
    }

    /// Explain why a service or a run has no capacity. Return `None` if there is capacity, and it
    /// therefore waits for something else.
    pub fn shortage(&self, wanted: &Wanted<'_>) -> Option<Shortage> {
        if let Some(explanation) = self.awaited_volume(wanted) {
            return Some(Shortage { nearest: None, explanation });
        }
        let needed = wanted.spec.job.as_ref().map_or(1, |job| job.lanes_needed());
        let never_fits = self.never_fits(wanted.spec);
        let quota = &self.view.quotas.left;
        let charged = quota.cheapest(wanted.holder(), &wanted.spec.place, needed, &self.fleet);
        let lack = quota.quota_shortage(wanted.holder(), &charged, needed);
        if let Some(text) = lack.filter(|_| !never_fits) {
            return Some(Shortage { nearest: None, explanation: text.into() });
        }
        if self.fleet.is_empty() {
            let explanation = Explanation::new("there are no nodes");
            return Some(Shortage { nearest: None, explanation });
        }
        let mut misses = self.misses(wanted);
        let oversized =
            quota.oversized_nodes(wanted.holder(), &wanted.spec.place, needed, &self.fleet);
        let oversized: BTreeMap<NodeId, Avoid> = oversized.into_iter().collect();
        misses.retain(|miss| never_fits || !oversized.contains_key(&miss.node));
        let ahead =
            self.ahead_of(wanted, &misses).filter(|_| !never_fits).map(
                |name| match foreign_project(wanted, name) {
                    Some(project) => format!("project {project} is ahead in the queue"),
                    None if is_own(wanted, name) => {
                        "another run of this job is ahead in the queue".to_owned()
                    }
                    None => format!("{} is ahead in the queue", display_name(wanted, name)),
                },
            );
        let has_room = |miss: &Miss| miss.reason == PlacementReason::NotChosen;
        let mut prefix = String::new();
        match wanted.spec.job.as_ref().filter(|job| job.gang) {
            Some(gang) if misses.iter().any(Miss::could_fit) => {
                (prefix, misses) = match self.gang_misses(wanted, gang.count) {
                    Ok(partial) => partial,
                    Err(text) => return Some(Shortage { nearest: None, explanation: text.into() }),
                };
            }
            _ if wanted.spec.kind == Kind::PerNode => {
                let waiting: BTreeSet<NodeId> =
                    wanted.slots.iter().map(|slot| NodeId::from(*slot)).collect();
                misses.retain(|miss| waiting.contains(&miss.node) && !has_room(miss));
            }
            _ if misses.iter().any(has_room) => misses.clear(),
            _ => {}
        }
        if self.view.planted.is(PlanBug::FirstNodeNamed) {
            misses.truncate(1);
        }
        let nearest = misses.into_iter().min_by_key(Miss::distance);
        let nearest = self.obstacles(wanted, nearest.into_iter().collect()).pop();
        let node_text = nearest.as_ref().map(|Obstacle { miss, text, .. }| {
            let is_hopeless = miss.is_lasting() && wanted.spec.kind != Kind::PerNode;
            let prefix = if is_hopeless { "no node can run it; the closest is " } else { &prefix };
            format!("{prefix}node {}: {text}", self.names.display_name(miss.node))
        });
        let parts: Vec<String> = node_text.into_iter().chain(ahead).collect();
        (!parts.is_empty()).then(|| Shortage { nearest, explanation: parts.join("; ").into() })
    }

    /// Return the name of a service or job that is ahead in the queue, and has reserved a node or
    /// quota that this run could use.
    fn ahead_of(&self, wanted: &Wanted<'_>, misses: &[Miss]) -> Option<&str> {
        let run = wanted.run.filter(|_| wanted.spec.place.reserves_capacity())?;
        let could_fit = |node: &NodeId| {
            let index = misses.binary_search_by_key(node, |miss| miss.node);
            index.is_ok_and(|index| misses[index].could_fit())
        };
        let position = QueuePosition::of(wanted.service, run);
        let service_name = &wanted.service.name;
        let is_limited =
            self.view.quotas.left.places(wanted.holder(), &wanted.spec.place) < u32::MAX;
        let for_quota =
            self.view.reservations.ahead_for_quota(service_name, position).filter(|_| is_limited);
        let mut ahead = self.view.reservations.ahead_of(position);
        ahead.find(|(node, _)| could_fit(node)).map(|(_, name)| name).or(for_quota)
    }

    /// Place as many tasks of a gang as fit. Return a message prefix with that number, and the
    /// reasons why the next task does not fit. The reasons cover only the nodes that would take
    /// more tasks if they were empty.
    ///
    /// # Errors Returns the complete message if the gang would not fit even on empty nodes.
    fn gang_misses(&self, wanted: &Wanted<'_>, count: u32) -> Result<(String, Vec<Miss>), String> {
        let id = wanted.service.id;
        let demand = &*self.view.demand(wanted.service, wanted.spec);
        let place_on_empty = |opens_nodes| {
            let mut empty = self.fleet.without_work(opens_nodes);
            (empty.place(id, demand, count, &BTreeMap::new()).len(), empty)
        };
        // An unavailable node is named only if the available nodes are too few.
        let (max_count, empty) = match place_on_empty(false) {
            (max_count, _) if max_count < count as usize => place_on_empty(true),
            enough => enough,
        };
        if max_count < count as usize {
            return Err(format!("the nodes could hold only {max_count}, even if they were empty"));
        }
        let mut fleet = self.fleet.clone();
        let placed = fleet.place(id, demand, count, wanted.avoid).len();
        let mut misses = fleet.misses(id, demand, None, wanted.avoid);
        let fitted = |node| fleet.replicas_on(id, node) - self.fleet.replicas_on(id, node);
        misses.retain(|miss| {
            placed < max_count && empty.replicas_on(id, miss.node) > fitted(miss.node)
        });
        misses.iter_mut().for_each(Miss::rank_for_job);
        let prefix =
            if placed > 0 { format!("{placed} would fit; for the next, ") } else { String::new() };
        Ok((prefix, misses))
    }
}

/// Whether a name is that of the service or job that wants room.
fn is_own(wanted: &Wanted<'_>, name: &str) -> bool {
    wanted.service.name == name
}

/// Return the project of the service or job `name` if its name must be hidden from the waiting
/// project's users; otherwise `None`.
fn foreign_project<'a>(wanted: &Wanted<'_>, name: &'a str) -> Option<&'a str> {
    let project = project_of(&wanted.service.name);
    Some(project_of(name)).filter(|other| project != DEFAULT && *other != project)
}

/// Return the name of a service or job as seen from the waiting project.
fn display_name(wanted: &Wanted<'_>, name: &str) -> String {
    QualifiedName::parse(name).seen_from(project_of(&wanted.service.name))
}

/// Return how much of the resource that `reason` names is held by a replica with this demand and
/// these ports.
fn amount_held(reason: &PlacementReason, demand: &Demand, ports: &[u16]) -> u64 {
    match reason {
        PlacementReason::Cpu { .. } => demand.cpu_millicores.into(),
        PlacementReason::Memory { .. } => demand.memory_bytes,
        PlacementReason::Device { kind, .. } => {
            let of_kind = demand.devices.iter().filter(|device| device.kind == *kind);
            of_kind.map(|device| u64::from(device.thousandths)).sum()
        }
        PlacementReason::Exclusive => (demand.is_task.0 && demand.has_resources()).into(),
        PlacementReason::Port { port } => ports.contains(port).into(),
        PlacementReason::PortRange { .. } => {
            demand.ports.iter().filter(|port| port.port == 0).count() as u64
        }
        _ => 0,
    }
}
