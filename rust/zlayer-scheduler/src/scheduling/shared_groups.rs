//! Groups the services, jobs and volumes that must be on one node because they share volumes, and
//! finds nodes for each group.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::advice::{Advice, AdviceVerb};
use zlayer_core::project::{local_name, project_of};
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::service::{Intent, ServiceRecord, Spec, shared_key, shared_name, volume_name};
use zlayer_core::state::State;

use crate::placement::{Miss, PlacementReason};

use super::fleet_state::FleetState;

/// Maximum number of nodes on which a group's placement is tried. Each trial places the replicas
/// one by one.
const TRIED_MAX: usize = 16;

/// Maximum number of services and jobs that a message names; the rest are only counted.
const NAMED_MAX: usize = 5;

/// A service or job that uses shared volumes, with one of its declarations.
#[derive(Debug, Clone, Copy)]
pub(super) struct User<'a> {
    /// Id of the service or job; 0 if it is not stored yet.
    pub(super) id: ServiceId,
    pub(super) name: &'a str,
    pub(super) spec: &'a Spec,
    /// Number of replicas; 0 for a job.
    pub(super) replicas: u32,
}

impl<'a> User<'a> {
    pub(super) fn new(service: &'a ServiceRecord, spec: &'a Spec) -> Self {
        Self { id: service.id, name: &service.name, spec, replicas: service.wanted }
    }
}

/// Return the declarations that use this shared volume and are still active: they may start
/// replicas or tasks without a further request.
pub(super) fn users<'a>(state: &'a State, key: &str) -> Vec<User<'a>> {
    let name = shared_name(key).unwrap_or_default();
    let mut users = Vec::new();
    for service in state.users_of(key).filter(|service| service.intent != Intent::Remove) {
        let specs = service.pending_specs().filter(|spec| spec.shares(name));
        users.extend(specs.map(|spec| User::new(service, spec)));
    }
    users
}

/// Declarations that have to be on one node.
#[derive(Debug, Default)]
pub(super) struct Group<'a> {
    pub(super) users: Vec<User<'a>>,
    /// Keys of their shared volumes that have no node yet.
    pub(super) new: BTreeSet<String>,
    /// The nodes of their existing volumes, each with the qualified name of one volume there.
    pub(super) fixed: BTreeMap<NodeId, String>,
}

impl<'a> Group<'a> {
    /// Find the group of a declaration. Declarations in `given` replace stored ones with the same
    /// names.
    ///
    /// A volume that already has a node constrains each of its users separately, so its other users
    /// do not join the group.
    pub(super) fn find(state: &'a State, first: User<'a>, given: &[User<'a>]) -> Self {
        let mut group = Self::default();
        let mut open = vec![first];
        let is_given = |user: &User<'_>| {
            user.name == first.name || given.iter().any(|other| other.name == user.name)
        };
        while let Some(user) = open.pop() {
            let is_same = |other: &User<'_>| other.name == user.name && other.spec == user.spec;
            if group.users.iter().any(is_same) {
                continue;
            }
            group.users.push(user);
            if let Some(name) = user.spec.named_volumes().next() {
                let slots = state.volumes().slots_of(user.name);
                for (slot, record) in slots.filter(|(slot, _)| *slot < user.replicas) {
                    let name = record.names.keys().next().map_or(name, String::as_str);
                    group.fixed.entry(record.node).or_insert(volume_name(user.name, slot, name));
                }
            }
            for name in user.spec.shared_volumes() {
                let key = shared_key(user.name, name);
                if let Some(record) = state.volumes().of_slot(&key, 0) {
                    group.fixed.entry(record.node).or_insert(volume_name(&key, 0, name));
                } else if group.new.insert(key.clone()) {
                    open.extend(users(state, &key).into_iter().filter(|other| !is_given(other)));
                    open.extend(given.iter().filter(|other| other.spec.shares(name)));
                }
            }
        }
        group
    }

    /// List the names of the group's services and jobs for a message.
    pub(super) fn names(&self) -> String {
        let names: BTreeSet<&str> = self.users.iter().map(|user| local_name(user.name)).collect();
        let first = names.iter().take(NAMED_MAX).copied().collect::<Vec<_>>().join(", ");
        match names.len().saturating_sub(NAMED_MAX) {
            0 => first,
            more => format!("{first} and {more} more"),
        }
    }
}

impl FleetState {
    /// Check that the members of a group can run on the same node. A member that has no suitable
    /// node yet may wait for one, like any other service or job. Selectors that contradict each
    /// other are an error even then.
    ///
    /// # Errors
    /// The reason, and a remedy.
    pub(super) fn check_group(&self, state: &State, group: &Group<'_>) -> Result<(), String> {
        let mut fixed = group.fixed.iter();
        match (fixed.next(), fixed.next()) {
            (Some(first), Some(second)) => return Err(self.explain_split(first, second).0),
            (Some((node, volume)), None) => {
                let is_unsuited = |user: &&User<'_>| !self.fleet.suits(*node, &user.spec.place);
                let user = group.users.iter().find(is_unsuited).filter(|_| self.is_member(*node));
                return user.map_or(Ok(()), |user| {
                    Err(format!(
                        "volume {} is on node {}, which {} does not select: change its `select`, \
                         or move the volume with {}",
                        local_name(volume),
                        self.names.display_name(*node),
                        local_name(user.name),
                        Advice::new(AdviceVerb::VolumeMove, volume).with("NODE"),
                    ))
                });
            }
            _ => {}
        }
        let suits = |user: &User<'_>, node: NodeId| self.fleet.suits(node, &user.spec.place);
        let nodes = || state.nodes().filter(|node| node.inventory.is_some()).map(|node| node.id);
        if nodes().any(|node| group.users.iter().all(|user| suits(user, node))) {
            return Ok(());
        }
        let excludes = |(index, candidate): (usize, &User<'_>)| {
            let mut others = group.users[..index].iter();
            others.any(|other| candidate.spec.place.selector.excludes(&other.spec.place.selector))
        };
        if group.users.iter().enumerate().any(excludes)
            || group.users.iter().all(|user| nodes().any(|node| suits(user, node)))
        {
            return Err(format!(
                "{} share volumes, so they have to run on one node, and none suits them all: \
                 change their `select`",
                group.names()
            ));
        }
        Ok(())
    }

    /// Explain that two volumes are on different nodes, and how to bring them together.
    pub(super) fn explain_split(
        &self,
        (node, volume): (&NodeId, &String),
        (other_node, other): (&NodeId, &String),
    ) -> (String, Advice) {
        let advice = Advice::new(AdviceVerb::VolumeMove, other).with(node);
        let text = format!(
            "volume {} is on node {} and volume {} on node {}, but they are needed on one: run \
             {advice}",
            local_name(volume),
            self.names.display_name(*node),
            local_name(other),
            self.names.display_name(*other_node),
        );
        (text, advice)
    }

    /// Return the nodes that could run all of a group, the best first: those with room for
    /// everything, and few volumes.
    pub(super) fn nodes_for(
        &self,
        users: &[User<'_>],
        is_open: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        // For each node: the number of users that it suits, how many of those it is too small for,
        // and how many it has no room for now.
        let mut nodes: BTreeMap<NodeId, (usize, usize, usize)> = BTreeMap::new();
        for user in users {
            let demand = user.spec.demand();
            let misses = self.fleet.misses(user.id, &demand, None, &BTreeMap::new());
            let is_candidate = |miss: &Miss| {
                is_open(miss.node)
                    && self.fleet.is_available(miss.node)
                    && self.fleet.suits(miss.node, &demand)
            };
            for miss in misses.into_iter().filter(is_candidate) {
                let (suited, small, full) = nodes.entry(miss.node).or_default();
                *suited += 1;
                *small += usize::from(miss.is_too_small);
                *full += usize::from(miss.reason != PlacementReason::NotChosen);
            }
        }
        let mut candidates: Vec<_> = (nodes.into_iter())
            .filter(|(_, (suited, ..))| *suited == users.len())
            .map(|(node, (_, small, full))| (small, full, self.disks.count_on(node), node))
            .collect();
        candidates.sort_unstable();
        let mut candidates: Vec<NodeId> = candidates.into_iter().map(|(.., node)| node).collect();
        if candidates.len() > 1 && users.iter().any(|user| user.spec.place.has_resources()) {
            let best =
                candidates.iter().take(TRIED_MAX).position(|node| self.has_room(users, *node));
            candidates[..=best.unwrap_or(0)].rotate_right(1);
        }
        candidates
    }

    /// Whether a node has room for all replicas of these services, and for one task of each job.
    pub(super) fn has_room(&self, users: &[User<'_>], node: NodeId) -> bool {
        let mut fleet = self.fleet.clone();
        let mut seen = BTreeSet::new();
        let avoid = BTreeMap::new();
        users.iter().filter(|user| seen.insert(user.name)).all(|user| {
            let demand = user.spec.demand();
            // Users that are not stored yet all have the id 0.
            let placed = if user.id == 0 { 0 } else { fleet.replicas_on(user.id, node) };
            let wanted = user.replicas.max(user.spec.is_job().into());
            (placed..wanted).all(|_| fleet.place_on(user.id, &demand, node, &avoid).is_ok())
        })
    }
}

/// Explain why the replicas of one declaration can't all be on one node, if they can't.
pub(super) fn crowding_error(User { name, spec, replicas, .. }: User<'_>) -> Option<String> {
    let place = &spec.place;
    let gang = spec.job.as_ref().filter(|job| job.gang).map(|job| job.count);
    let count = gang.unwrap_or(replicas);
    let reason = if count > 1 && place.ports.iter().any(|port| port.port != 0) {
        "a fixed port can't be used twice: make it `auto`"
    } else if (1..count).contains(&place.max_per_node) || (1..count).contains(&place.max_per_zone) {
        "`place` allows fewer there: raise its limit"
    } else {
        return None;
    };
    Some(format!(
        "all {count} replicas of {} run on this volume's node, and {reason}",
        local_name(name)
    ))
}

/// Explain why two declarations can't use one directory on one node, if they can't.
pub(super) fn conflict(user: User<'_>, other: User<'_>) -> Option<String> {
    let name = local_name(other.name);
    let is_service = !user.spec.is_job() && !other.spec.is_job();
    let mut ports = user.spec.place.ports.iter().map(|port| port.port).filter(|port| *port != 0);
    let is_taken =
        |port: &u16| other.spec.place.ports.iter().any(|declared| declared.port == *port);
    if let Some(port) = ports.find(is_taken).filter(|_| is_service) {
        return Some(format!("{name} runs on the same node, and has port {port}: choose another"));
    }
    let accounts_conflict =
        user.spec.owner != other.spec.owner || locks_out(user, other) || locks_out(other, user);
    accounts_conflict.then(|| {
        format!(
            "{name} has it as the account {}, and a folder has one owner: give both the same \
             `user`, or stop {name} first",
            other.spec.user.as_deref().unwrap_or("of its image or its worker")
        )
    })
}

/// Whether the service or job `other` would be locked out of a shared volume, because the worker
/// changes the volume's owner to the account of `user` at each start.
fn locks_out(user: User<'_>, other: User<'_>) -> bool {
    account(user).is_some()
        && user.spec.user != other.spec.user
        && (account(other).is_some() || other.spec.image.is_some())
}

/// Return the account to which a worker changes the volume's owner each time that this service or
/// job starts. Return `None` if the owner is left unchanged: without a `user`, for root, and for a
/// user of a container image.
fn account(User { name, spec, .. }: User<'_>) -> Option<&str> {
    let is_in_project = project_of(name) != zlayer_core::project::DEFAULT;
    let is_given = spec.image.as_ref().is_none_or(|image| is_in_project && !image.resolves_user);
    spec.user.as_deref().filter(|user| is_given && *user != "root")
}
