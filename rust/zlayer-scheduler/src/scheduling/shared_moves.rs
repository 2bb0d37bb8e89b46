//! Plans the move of volumes that must stay together because their users share a volume.

use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::project::{local_name, project_of};
use zlayer_core::record::NodeId;
use zlayer_core::selector::Selector;
use zlayer_core::service::{Intent, shared_key, shared_name};
use zlayer_core::state::State;

use crate::placement::PlacementReason;

use super::fleet_state::FleetState;
use super::shared_groups::User;

/// Volumes that have to move together.
#[derive(Debug)]
pub struct Move {
    /// Key and slot of each volume record, including the requested one.
    pub slots: BTreeSet<(String, u32)>,
    /// The node to move them to, or why there is none.
    pub target: Result<NodeId, String>,
}

impl FleetState {
    /// Plan the move of a slot's volumes to `to`, or else to the best node. Return `None` if the
    /// move involves no shared volume.
    pub fn shared_move(
        &self,
        state: &State,
        (key, slot): (&str, u32),
        to: Option<NodeId>,
    ) -> Option<Move> {
        let source = state.volumes().of_slot(key, slot)?.node;
        let mut slots = BTreeSet::new();
        let mut open = vec![(key.to_owned(), slot)];
        let mut users = Vec::new();
        let mut seen = BTreeSet::new();
        while let Some((key, slot)) = open.pop() {
            // Volumes that are already on another node stay there.
            let is_here =
                state.volumes().of_slot(&key, slot).is_some_and(|record| record.node == source);
            if !is_here || !slots.insert((key.clone(), slot)) {
                continue;
            }
            for service in state.users_of(&key).filter(|service| service.intent != Intent::Remove) {
                let is_tied = service.current_specs().chain(service.pending_specs()).any(|spec| {
                    shared_name(&key)
                        .map_or(spec.has_shared_volumes() && spec.has_named_volumes(), |name| {
                            spec.shares(name)
                        })
                });
                if !is_tied || !seen.insert(&service.name) {
                    continue;
                }
                for spec in service.current_specs().chain(service.pending_specs()) {
                    open.extend(
                        spec.shared_volumes().map(|name| (shared_key(&service.name, name), 0)),
                    );
                    let named = state.volumes().slots_of(&service.name);
                    let named = named.filter(|_| spec.has_named_volumes());
                    open.extend(named.map(|(slot, _)| (service.name.clone(), slot)));
                }
                let specs = service.pending_specs().filter(|spec| spec.has_shared_volumes());
                users.extend(specs.map(|spec| User::new(service, spec)));
            }
        }
        let select = state.project(project_of(key)).map(|project| &project.select);
        (shared_name(key).is_some() || !seen.is_empty()).then(|| Move {
            slots,
            target: self.find_move_target((state, select), &users, source, to),
        })
    }

    fn find_move_target(
        &self,
        (state, select): (&State, Option<&Selector>),
        users: &[User<'_>],
        source: NodeId,
        to: Option<NodeId>,
    ) -> Result<NodeId, String> {
        let is_open =
            |node| to.map_or(node != source && !self.disks.is_older(node), |to| node == to);
        let nowhere = || "there is no other node that can take a volume".to_owned();
        if users.is_empty() {
            let candidates = state
                .nodes()
                .filter(|node| select.is_none_or(|selector| selector.matches(&node.all_labels())));
            let candidates = candidates
                .map(|node| node.id)
                .filter(|id| is_open(*id) && self.fleet.is_available(*id));
            return to
                .or(candidates.min_by_key(|node| self.disks.count_on(*node)))
                .ok_or_else(nowhere);
        }
        let nodes = self.nodes_for(users, is_open);
        if let Some(best) = nodes.first().filter(|best| self.has_room(users, **best)) {
            return Ok(*best);
        }
        let Some(node) = to.or(nodes.first().copied()) else {
            return Err("there is no other node that suits all of its users".to_owned());
        };
        let obstacle = users.iter().find_map(|user| {
            let reasons = self.fleet.explain(user.id, &user.spec.demand(), None, &BTreeMap::new());
            let (_, reason) = reasons.into_iter().find(|(id, _)| *id == node)?;
            (reason != PlacementReason::NotChosen)
                .then(|| format!("for {}, {reason}", local_name(user.name)))
        });
        let obstacle = obstacle.unwrap_or_else(|| "it has no room for all users".to_owned());
        Err(format!("node {}: {obstacle}", self.names.display_name(node)))
    }
}
