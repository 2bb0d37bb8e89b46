//! Why replicas and tasks have no node, in the words that every view shows.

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
use crate::reconcile::{PlanBug, QueuePosition, node_of};

use super::fleet_state::FleetState;

/// Maximum number of holders that a message names; the rest are only counted.
const HOLDERS_NAMED: usize = 3;

/// Room that a service or a run wants.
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
    /// Nodes on which it failed recently.
    pub avoid: &'a BTreeMap<NodeId, Avoid>,
}

impl<'a> Wanted<'a> {
    fn holder(&self) -> Holder<'a> {
        Holder::of(self.service, self.service.rollout.target(), self.run.unwrap_or(0))
    }
}

/// What keeps a replica from one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The node and its reason.
    pub miss: Miss,
    /// Names of the services and jobs that hold what is missing, those with the most first.
    pub holders: Vec<String>,
    /// The reason with its figures and holders, such as `gpu: wants 1, free 0, held by job train`.
    pub text: String,
}

/// Why a service or a run waits for room.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// The obstacle of the node that comes closest; none if no single node is in the way.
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
    /// Return the miss of each node, in order of their ids.
    pub fn misses(&self, wanted: &Wanted<'_>) -> Vec<Miss> {
        let Wanted { service, spec, slots, avoid, .. } = *wanted;
        let is_pinned = spec.kind == Kind::Service && spec.is_pinned();
        let mut bound = slots.iter().filter(|_| is_pinned);
        let pinned = bound.find_map(|slot| node_of(service, *slot, spec, &self.fleet, &self.view));
        let mut misses =
            self.fleet.misses(service.id, &self.view.demand(service, spec), pinned, avoid);
        if spec.is_job() {
            misses.iter_mut().for_each(Miss::rank_for_job);
        }
        misses
    }

    /// Describe each miss. This costs one pass over the replicas of the services on those nodes.
    pub fn obstacles(&self, wanted: &Wanted<'_>, misses: Vec<Miss>) -> Vec<Obstacle> {
        let mut held = self.held(wanted, &misses);
        let describe = |miss: Miss| {
            let mut holders: Vec<_> = held.remove(&miss.node).into_iter().flatten().collect();
            holders.sort_by_key(|(_, amount)| Reverse(*amount));
            let mut text = match &miss.reason {
                PlacementReason::Pinned { to } => format!("pinned to node {}", self.names.of(*to)),
                reason if miss.is_too_small => format!("{reason:#}"),
                reason => reason.to_string(),
            };
            let named = holders.iter().take(HOLDERS_NAMED);
            let mut named: Vec<_> = named
                .map(|((name, kind), _)| match *kind {
                    "project" => format!("project {name}"),
                    "job" if is_own(wanted, name) => "other tasks of this job".to_owned(),
                    _ if is_own(wanted, name) => "another replica of this service".to_owned(),
                    _ => format!("{kind} {}", shown(wanted, name)),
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

    /// Return how much of what each node lacks is held by whom: a name, and `service`, `job` or `project`.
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
        let mut own: BTreeMap<NodeId, u32> = BTreeMap::new();
        for holder in others.chain([wanted.service]) {
            for (_, replica) in holder.replicas() {
                let node = replica.grant.node;
                if let (Some(reason), Ok(spec)) = (reasons.get(&node), holder.spec(replica.version))
                {
                    *own.entry(node).or_default() += u32::from(holder.id == wanted.service.id);
                    add(holder, node, amount_held(reason, &spec.place, &replica.grant.ports));
                }
            }
        }
        for (id, reserved) in self.fleet.reservations() {
            let node = reserved.grant.node;
            if let (Some(reason), Some(holder)) = (reasons.get(&node), self.records.get(&id)) {
                add(holder, node, amount_held(reason, &reserved.demand, &reserved.grant.ports));
            }
        }
        // At its submission, a service holds places that no record has yet.
        let demand = &wanted.spec.place;
        let ports: Vec<u16> = demand.ports.iter().map(|port| port.port).collect();
        for (node, reason) in reasons {
            let recorded = own.get(&node).copied().unwrap_or(0);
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

    /// Say why a service or a run has no room. None if there is room, so that it waits for something else.
    pub fn shortage(&self, wanted: &Wanted<'_>) -> Option<Shortage> {
        if let Some(explanation) = self.awaited_volume(wanted) {
            return Some(Shortage { nearest: None, explanation });
        }
        let needed = wanted.spec.job.as_ref().map_or(1, |job| job.lanes_needed());
        let never_fits = self.never_fits(wanted.spec);
        let lack = self.view.quotas.left.lack(wanted.holder(), &wanted.spec.place, needed);
        if let Some(text) = lack.filter(|_| !never_fits) {
            return Some(Shortage { nearest: None, explanation: text.into() });
        }
        if self.fleet.is_empty() {
            let explanation = Explanation::new("there are no nodes");
            return Some(Shortage { nearest: None, explanation });
        }
        let mut misses = self.misses(wanted);
        let ahead =
            self.ahead_of(wanted, &misses).filter(|_| !never_fits).map(
                |name| match foreign_project(wanted, name) {
                    Some(project) => format!("project {project} is ahead in the queue"),
                    None if is_own(wanted, name) => {
                        "another run of this job is ahead in the queue".to_owned()
                    }
                    None => format!("{} is ahead in the queue", shown(wanted, name)),
                },
            );
        let has_room = |miss: &Miss| miss.reason == PlacementReason::NotChosen;
        let mut start = String::new();
        match wanted.spec.job.as_ref().filter(|job| job.gang) {
            Some(gang) if misses.iter().any(Miss::could_fit) => {
                (start, misses) = match self.gang_misses(wanted, gang.count) {
                    Ok(found) => found,
                    Err(text) => return Some(Shortage { nearest: None, explanation: text.into() }),
                };
            }
            _ if wanted.spec.kind == Kind::PerNode => {
                let waiting: BTreeSet<NodeId> =
                    wanted.slots.iter().map(|n| NodeId::from(*n)).collect();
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
        let of_node = nearest.as_ref().map(|Obstacle { miss, text, .. }| {
            let is_hopeless = miss.is_lasting() && wanted.spec.kind != Kind::PerNode;
            let start = if is_hopeless { "no node can run it; the closest is " } else { &start };
            format!("{start}node {}: {text}", self.names.of(miss.node))
        });
        let parts: Vec<String> = of_node.into_iter().chain(ahead).collect();
        (!parts.is_empty()).then(|| Shortage { nearest, explanation: parts.join("; ").into() })
    }

    /// Return the name of a service or job that is ahead in the queue, and has reserved a node or
    /// quota that this run could use.
    fn ahead_of(&self, wanted: &Wanted<'_>, misses: &[Miss]) -> Option<&str> {
        let run = wanted.run.filter(|_| wanted.spec.place.takes_room())?;
        let could_fit = |node: &NodeId| {
            let at = misses.binary_search_by_key(node, |miss| miss.node);
            at.is_ok_and(|at| misses[at].could_fit())
        };
        let (position, own) = (QueuePosition::of(wanted.service, run), &wanted.service.name);
        let is_limited =
            self.view.quotas.left.places(wanted.holder(), &wanted.spec.place) < u32::MAX;
        let for_quota =
            self.view.reservations.ahead_for_quota(own, position).filter(|_| is_limited);
        let mut ahead = self.view.reservations.ahead_of(position);
        ahead.find(|(node, _)| could_fit(node)).map(|(_, name)| name).or(for_quota)
    }

    /// Place as many tasks of a gang as fit. Return the start of a text that says so, and the misses of the next task on the
    /// nodes that would take more if they were empty.
    ///
    /// # Errors
    /// The whole text, if the gang would not fit even then.
    fn gang_misses(&self, wanted: &Wanted<'_>, count: u32) -> Result<(String, Vec<Miss>), String> {
        let (id, demand) = (wanted.service.id, &*self.view.demand(wanted.service, wanted.spec));
        let place_on_empty = |opens_nodes| {
            let mut empty = self.fleet.without_work(opens_nodes);
            (empty.place(id, demand, count, &BTreeMap::new()).len(), empty)
        };
        // An unavailable node is named only if the available nodes are too few.
        let (most, empty) = match place_on_empty(false) {
            (most, _) if most < count as usize => place_on_empty(true),
            enough => enough,
        };
        if most < count as usize {
            return Err(format!("the nodes could hold only {most}, even if they were empty"));
        }
        let mut fleet = self.fleet.clone();
        let placed = fleet.place(id, demand, count, wanted.avoid).len();
        let mut misses = fleet.misses(id, demand, None, wanted.avoid);
        let fitted = |node| fleet.replicas_on(id, node) - self.fleet.replicas_on(id, node);
        misses.retain(|miss| placed < most && empty.replicas_on(id, miss.node) > fitted(miss.node));
        misses.iter_mut().for_each(Miss::rank_for_job);
        let start =
            if placed > 0 { format!("{placed} would fit; for the next, ") } else { String::new() };
        Ok((start, misses))
    }
}

/// Whether a name is that of the service or job that wants room.
fn is_own(wanted: &Wanted<'_>, name: &str) -> bool {
    wanted.service.name == name
}

/// Return the project of a service or job whose name the readers of this reason may not see.
fn foreign_project<'a>(wanted: &Wanted<'_>, name: &'a str) -> Option<&'a str> {
    let own = project_of(&wanted.service.name);
    Some(project_of(name)).filter(|other| own != DEFAULT && *other != own)
}

/// Return the name of a service or job as it is read in the project that wants room.
fn shown(wanted: &Wanted<'_>, name: &str) -> String {
    QualifiedName::of(name).seen_from(project_of(&wanted.service.name))
}

/// Return how much a replica with this demand and these ports holds of what a reason says is missing.
fn amount_held(reason: &PlacementReason, demand: &Demand, ports: &[u16]) -> u64 {
    match reason {
        PlacementReason::Cpu { .. } => demand.cpu_millicores.into(),
        PlacementReason::Memory { .. } => demand.memory_bytes,
        PlacementReason::Device { kind, .. } => {
            let of_kind = demand.devices.iter().filter(|device| device.kind == *kind);
            of_kind.map(|device| u64::from(device.thousandths)).sum()
        }
        PlacementReason::Port { port } => ports.contains(port).into(),
        PlacementReason::PortRange { .. } => {
            demand.ports.iter().filter(|port| port.port == 0).count() as u64
        }
        _ => 0,
    }
}
