//! Decisions about shared volumes: which declarations to reject, where a new volume goes, and which
//! services wait for one.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zlayer_core::advice::Explanation;
use zlayer_core::command::Refusal;
use zlayer_core::job::JobVerb;
use zlayer_core::project::{DEFAULT, Member, local_name, project_of};
use zlayer_core::record::NodeId;
use zlayer_core::service::{
    DiskVolume, Intent, NewReplica, ServiceRecord, ServiceVerb, Spec, VolumeIdentity, VolumeNote,
    shared_key, shared_name, volume_name,
};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use crate::reconcile::SharedView;

use super::fleet_state::FleetState;
use super::shared_groups::{Group, User, conflict, crowding_error, users};

/// How long the preferred nodes of a new shared volume are remembered, in milliseconds. Those nodes
/// suit all services and jobs that were announced as its users. The users' artifacts are uploaded
/// during this time.
const PREFERRED_MS: u64 = 600_000;

/// Maximum number of new volumes that the leader keeps hints for. Forgetting one loses only a
/// preference or an explanation.
const REMEMBERED_MAX: usize = 1_000;

/// A service or job that is about to be applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Announced {
    /// Name of the service or job, qualified by its project.
    pub name: String,
    /// Its number of replicas; 0 for a job.
    pub replicas: u32,
    /// The declaration that will be applied.
    pub spec: Spec,
}

/// The candidate nodes for the new shared volumes of a version.
#[derive(Debug)]
pub(super) struct Choice {
    /// Names of those volumes.
    names: Vec<String>,
    /// Keys of all new volumes that have to be on the same node.
    keys: BTreeSet<String>,
    /// Candidate nodes, the best first.
    nodes: Vec<NodeId>,
    /// Names of all services and jobs that use the volumes, if a node suits this one but no node
    /// suits them all.
    users: Option<String>,
}

impl FleetState {
    /// Refuse a verb after which a service could not run beside the other users of its shared
    /// volumes.
    pub(super) fn check_shared(
        &self,
        state: &State,
        service: &ServiceRecord,
        verb: &ServiceVerb,
    ) -> Result<(), Refusal> {
        use ServiceVerb::{Apply, Job, RollBack, Scale, ScaleBy, Start};
        let Ok(spec) = service.spec(service.declared()) else { return Ok(()) };
        let Some(first) = spec.shared_volumes().next() else { return Ok(()) };
        let starts = matches!(verb, Start | Job(JobVerb::Trigger | JobVerb::Retry { .. }));
        if !starts
            && !matches!(verb, Apply { .. } | RollBack { .. } | Scale { .. } | ScaleBy { .. })
        {
            return Ok(());
        }
        let user = User::new(service, spec);
        crowding_error(user).map_or(Ok(()), |reason| Err(refusal(first, reason)))?;
        for name in spec.shared_volumes() {
            let mut others = users(state, &shared_key(&service.name, name));
            // Skip the services and jobs whose declarations are outdated by a change of their
            // project. Each has to be applied again too, and then gets the project's new account.
            others.retain(|other| {
                state.service(other.name).is_some_and(|record| {
                    record.name != service.name
                        && record.intent == Intent::Run
                        && state.outdated(record, record.rollout.target()).is_none()
                })
            });
            let reason = others.into_iter().find_map(|other| conflict(user, other));
            reason.map_or(Ok(()), |reason| Err(refusal(name, reason)))?;
        }
        let group = Group::find(state, user, &[]);
        state.check_volume_count(&service.name, group.new.len())?;
        // Labels may have changed since the last apply, but applying the same files again must
        // still succeed.
        let before = state.service(&service.name);
        if before.is_some_and(|record| {
            record.spec(record.declared()) == Ok(spec) && record.wanted >= service.wanted
        }) {
            return Ok(());
        }
        self.check_group(state, &group).map_err(|reason| refusal(first, reason))
    }

    /// Check that declarations of one project can be applied together, and prefer nodes that suit
    /// them all for their new volumes. Otherwise the first one could make a volume where a later
    /// one can't run.
    ///
    /// # Errors
    /// The reason, starting with the name of one declaration.
    pub(super) fn plan_shared_volumes(
        &mut self,
        state: &State,
        mut declarations: Vec<Announced>,
        now: MonoMs,
    ) -> Result<(), String> {
        for declaration in &mut declarations {
            if let Some(project) = state.project(project_of(&declaration.name))
                && project.name != DEFAULT
            {
                // The project's errors are reported when the declaration is applied.
                let _ = project.admit(&mut declaration.spec, Member { name: "", user: None });
            }
        }
        let mut given = Vec::new();
        for Announced { name, replicas, spec } in &declarations {
            let id = state.service(name).map_or(0, |known| known.id);
            given.push(User { id, name, spec, replicas: *replicas });
        }
        for (index, user) in given.iter().enumerate() {
            let named = |volume: &str, reason: String| {
                format!("{}: volumes.{volume}: {reason}", local_name(user.name))
            };
            for volume in user.spec.shared_volumes() {
                let mut others = given[..index].iter().filter(|other| other.spec.shares(volume));
                let reason = others.find_map(|other| conflict(*user, *other));
                reason.map_or(Ok(()), |reason| Err(named(volume, reason)))?;
            }
            let group = Group::find(state, *user, &given);
            let Some(volume) = group.new.first().and_then(|key| shared_name(key)) else { continue };
            self.check_group(state, &group).map_err(|reason| named(volume, reason))?;
            let mut nodes = self.nodes_for(&group.users, |node| is_open(&group, node));
            if nodes.first().is_some_and(|best| self.has_room(&group.users, *best)) {
                nodes.truncate(1);
            }
            for key in group.new {
                self.prefer(key, nodes.iter().copied().collect(), now);
            }
        }
        Ok(())
    }

    fn prefer(&mut self, key: String, nodes: BTreeSet<NodeId>, now: MonoMs) {
        if self.preferred.len() >= REMEMBERED_MAX {
            self.preferred.clear();
        }
        self.preferred.insert(key, (nodes, now.plus(PREFERRED_MS)));
    }

    /// Find the nodes for the shared volumes of a service that have none yet.
    pub(super) fn choices(&self, state: &State, service: &ServiceRecord) -> Vec<Choice> {
        let mut choices = Vec::new();
        for spec in service.pending_specs() {
            let is_new = |name: &&str| {
                state.volumes().of_slot(&shared_key(&service.name, name), 0).is_none()
            };
            let names: Vec<String> = spec.shared_volumes().filter(is_new).map(Into::into).collect();
            if names.is_empty() {
                continue;
            }
            let user = User::new(service, spec);
            let group = Group::find(state, user, &[]);
            let mut nodes = self.nodes_for(&group.users, |node| is_open(&group, node));
            let is_for_others = nodes.is_empty() && !self.nodes_for(&[user], |_| true).is_empty();
            if let Some(home) = self.home_of(state, &service.name, spec)
                && (home.has_files || nodes.contains(&home.node))
            {
                nodes.retain(|node| *node == home.node);
            }
            let users = is_for_others.then(|| group.names());
            choices.push(Choice { names, keys: group.new, nodes, users });
        }
        choices
    }

    /// Set [`crate::reconcile::View::shared`] for a decision about this service.
    pub(super) fn prepare_shared_view(
        &mut self,
        service: &ServiceRecord,
        choices: Vec<Choice>,
        now: MonoMs,
    ) {
        let mut shared = SharedView::default();
        for key in service.shared_keys() {
            let name = shared_name(&key).unwrap_or_default().to_owned();
            self.unplaced.remove(&key);
            if self.view.volumes.of_slot(&key, 0).is_none() {
                shared.new.insert(name, None);
                continue;
            }
            self.preferred.remove(&key);
            if !self.held_slots(&key, now).is_empty() {
                shared.held.insert(name);
            }
        }
        for Choice { names, keys, nodes, users } in choices {
            let keys_of = || names.iter().map(|name| shared_key(&service.name, name));
            // Do not create these volumes if their data may be on some node already.
            let may_exist = |key: String| !self.found_copies(&key).is_empty();
            if self.awaits_disk_reports(now) || keys_of().any(may_exist) {
                continue;
            }
            let preferred = keys.iter().filter_map(|key| self.preferred.get(key));
            let preferred: Vec<_> = preferred.filter(|(_, until)| now < *until).collect();
            let is_preferred = |node: &&NodeId| {
                preferred.iter().all(|(preferred_nodes, _)| preferred_nodes.contains(node))
            };
            let node = nodes.iter().find(is_preferred).or(nodes.first()).copied();
            for name in &names {
                shared.new.entry(name.clone()).and_modify(|chosen| *chosen = chosen.or(node));
            }
            if let Some(users) = users.filter(|_| self.unplaced.len() < REMEMBERED_MAX) {
                self.unplaced.extend(keys_of().map(|key| (key, users.clone())));
            }
        }
        self.view.shared = shared;
    }

    /// Finish a decision, and return its records of shared volumes. New volumes get the id
    /// `new_id`.
    pub(super) fn shared_notes(
        &mut self,
        service: &ServiceRecord,
        starts: &[NewReplica],
        (new_id, now): (u64, Option<MonoMs>),
    ) -> Vec<VolumeNote> {
        self.view.shared = SharedView::default();
        let mut notes = Vec::new();
        for key in service.shared_keys() {
            let name = shared_name(&key).unwrap_or_default();
            let uses_volume =
                |new: &&NewReplica| service.spec(new.version).is_ok_and(|spec| spec.shares(name));
            let start = starts.iter().find(uses_volume);
            let (node, identity) = if let Some(record) = self.view.volumes.of_slot(&key, 0) {
                let Some(&VolumeIdentity { id, made }) = record.identities.get(name) else {
                    continue;
                };
                let is_volume = |copy: &DiskVolume| copy.service == key && copy.id == id;
                let is_reported = !made && self.disks.on(record.node).iter().any(is_volume);
                if start.is_none() && !is_reported {
                    continue;
                }
                (record.node, VolumeIdentity { id, made: made || is_reported })
            } else {
                let Some(node) = start.map(|new| new.grant.node) else { continue };
                // Another service or job that uses this volume may be decided on before this entry
                // is committed, so make it prefer the same node.
                if let Some(now) = now {
                    self.prefer(key.clone(), [node].into(), now);
                }
                (node, VolumeIdentity { id: new_id, made: false })
            };
            let name = name.to_owned();
            notes.push(VolumeNote {
                slot: 0,
                name,
                node,
                identity,
                shared: true,
                is_of_image: false,
            });
        }
        notes
    }

    /// Explain that a version waits because its volumes are on different nodes, or because no node
    /// suits all users of a volume.
    pub(super) fn explain_no_common_node(
        &self,
        service: &ServiceRecord,
        spec: &Spec,
    ) -> Option<Explanation> {
        let mut nodes = BTreeMap::new();
        for name in spec.shared_volumes() {
            let key = shared_key(&service.name, name);
            if let Some(record) = self.view.volumes.of_slot(&key, 0) {
                nodes.insert(record.node, volume_name(&key, 0, name));
            } else if let Some(users) = self.unplaced.get(&key) {
                return Some(
                    format!("volume {name} needs an available node that suits {users}").into(),
                );
            }
        }
        let slots = self.view.volumes.slots_of(&service.name).filter(|_| spec.has_named_volumes());
        for (slot, record) in slots.filter(|(slot, _)| *slot < service.wanted) {
            let name = record.names.keys().next().map_or("", String::as_str);
            nodes.entry(record.node).or_insert(volume_name(&service.name, slot, name));
        }
        let mut nodes = nodes.iter();
        let (text, advice) = self.explain_split(nodes.next()?, nodes.next()?);
        Some(Explanation::new(text).advising(advice))
    }
}

/// Whether a group's other volumes allow this node.
fn is_open(group: &Group<'_>, node: NodeId) -> bool {
    group.fixed.keys().all(|fixed| *fixed == node)
}

fn refusal(volume: &str, reason: String) -> Refusal {
    Refusal::Invalid { field: format!("volumes.{volume}"), why: reason }
}
