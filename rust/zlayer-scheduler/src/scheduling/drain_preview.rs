//! Previews a drain: which replicas have no other place, and whether the drain stops them or waits.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zlayer_core::command::Refusal;
use zlayer_core::record::NodeId;
use zlayer_core::resources::ServiceId;
use zlayer_core::rollout::{Exits, Order, Stage};
use zlayer_core::service::{Intent, Kind, ReplicaRecord, ServiceRecord, Spec};
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

use super::planner::Planner;
use crate::placement::{Availability, Fleet};

/// Maximum number of replicas that a preview lists, to stay below the size limit of a message
/// between servers.
const LISTED_MAX: usize = 1_000;

const SURPLUS: &str = "it was kept after scaling down, until a remaining slot serves";

/// A drain to preview. It may have begun or ended already.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct DrainQuery {
    /// Ids of the nodes that are drained together.
    pub nodes: Vec<NodeId>,
    /// Whether the drain stops all replicas at once.
    pub force: bool,
    /// Whether the drain waits for all replicas that have no other place.
    pub keep_serving: bool,
}

/// The replicas of services that a drain finds no other place for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DrainPreview {
    /// The first 1,000, beginning with those that will be down.
    pub items: Vec<StrandedReplica>,
    /// Number of stranded replicas that are not listed.
    pub omitted: usize,
}

/// A replica that can't move off a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StrandedReplica {
    /// Qualified name of its service.
    pub service: String,
    /// Number of its slot.
    pub slot: u32,
    /// Id of the node that it runs on, or ran on last.
    pub node_id: NodeId,
    /// Name of that node.
    pub node_name: String,
    /// Whether it is or will be down. If not, it keeps running and the drain waits.
    pub down: bool,
    /// Why it can't move.
    pub reason: StrandedReason,
    /// The reason as human-readable text.
    pub text: String,
}

/// Why a replica can't move off a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum StrandedReason {
    /// The replica has a volume on the node.
    Volume,
    /// The replica has `place.affinity: pin`.
    Pinned,
    /// No other node suits it and has room.
    NoPlace,
}

impl StrandedReason {
    fn for_spec(spec: &Spec) -> Self {
        if spec.has_named_volumes() || spec.has_shared_volumes() {
            Self::Volume
        } else if spec.is_pinned() {
            Self::Pinned
        } else {
            Self::NoPlace
        }
    }

    fn text(self) -> &'static str {
        match self {
            Self::Volume => "it has a volume on this node",
            Self::Pinned => "it is pinned to this node",
            Self::NoPlace => "no other node can run it",
        }
    }
}

/// The slots of a service that need a new place.
struct Displaced<'a> {
    service: &'a ServiceRecord,
    /// The version in force, with its implied volumes.
    spec: Cow<'a, Spec>,
    /// Each slot's number, its node, and its replica unless that has exited.
    slots: Vec<(u32, NodeId, Option<&'a ReplicaRecord>)>,
    /// The slots were kept after scaling down, and so get no successors.
    is_surplus: bool,
}

impl Displaced<'_> {
    /// Whether a plain drain stops its replicas even if they have no other place.
    fn stops_without_replacement(&self) -> bool {
        let is_single = self.service.wanted == 1 && self.spec.update.order == Order::StopFirst;
        self.spec.singleton || self.spec.is_pinned() || is_single && !self.is_surplus
    }
}

impl Planner {
    /// Try the moves of a drain on a copy of the fleet. Drains in progress compete for the same
    /// capacity.
    ///
    /// # Errors
    /// [`Refusal::NodeNotFound`], or [`Refusal::Invalid`] for options that contradict each other.
    pub fn preview_drain(
        &self,
        state: &State,
        query: &DrainQuery,
        now: MonoMs,
    ) -> Result<DrainPreview, Refusal> {
        if let Some(&node_id) = query.nodes.iter().find(|id| state.node(**id).is_none()) {
            return Err(Refusal::NodeNotFound { node_id });
        }
        if query.force && query.keep_serving {
            let reason = "not possible in a forced drain".into();
            return Err(Refusal::Invalid { field: "keep_serving".into(), why: reason });
        }
        let requested: BTreeSet<NodeId> = query.nodes.iter().copied().collect();
        let closed: BTreeSet<_> = requested.union(&self.fleet().view.draining).copied().collect();
        let mut trial = self.fleet().fleet.clone();
        for node in &requested {
            trial.set_availability(*node, Availability::Draining);
        }
        let mut displaced = self.displaced(state, &closed);
        // Assume the worst order: the replicas that stop even without a place ask for room last.
        displaced.sort_by_key(Displaced::stops_without_replacement);
        let mut stranded = Vec::new();
        for group in &mut displaced {
            group.slots.sort_by_key(|(_, node, _)| requested.contains(node));
            let placed = self.place_displaced(group, &mut trial, now);
            for &(slot, node, replica) in
                group.slots.iter().skip(placed).filter(|(_, node, _)| requested.contains(node))
            {
                let down = replica.is_none_or(|replica| self.drain_stops(group, replica, query));
                stranded.push((
                    down,
                    group.service,
                    slot,
                    node,
                    StrandedReason::for_spec(&group.spec),
                ));
            }
        }
        stranded.sort_by_key(|&(down, service, slot, ..)| (!down, &service.name, slot));
        let items =
            stranded.iter().take(LISTED_MAX).map(|&(down, service, slot, node_id, reason)| {
                let text = if slot < service.wanted { reason.text() } else { SURPLUS };
                let service = service.name.clone();
                let text = text.to_owned();
                let node_name = self.fleet().names.display_name(node_id);
                StrandedReplica { service, slot, node_id, node_name, down, reason, text }
            });
        Ok(DrainPreview {
            items: items.collect(),
            omitted: stranded.len().saturating_sub(LISTED_MAX),
        })
    }

    /// Find the slots that run only on the `closed` (draining) nodes, and those that ran there last
    /// and wait for a place.
    fn displaced<'a>(&self, state: &'a State, closed: &BTreeSet<NodeId>) -> Vec<Displaced<'a>> {
        let mut assigned: BTreeMap<ServiceId, BTreeSet<u32>> = BTreeMap::new();
        for item in closed
            .iter()
            .filter_map(|node| state.assignments(*node))
            .flat_map(|assignments| assignments.items())
        {
            assigned.entry(item.service).or_default().insert(item.slot);
        }
        let is_elsewhere = |replica: &ReplicaRecord| {
            !replica.stopping
                && !closed.contains(&replica.grant.node)
                && !self.fleet().view.not_ready.contains(&replica.grant.node)
        };
        let mut displaced = Vec::new();
        for service in state.services_after("") {
            let Ok(spec) = service.spec(service.rollout.in_force()) else { continue };
            if service.job.is_some() || service.intent != Intent::Run || spec.kind != Kind::Service
            {
                continue;
            }
            let filled = assigned.remove(&service.id).into_iter().flatten().filter_map(|slot| {
                let replicas = &service.slots.get(&slot)?.replicas;
                let here = replicas.iter().filter(|replica| closed.contains(&replica.grant.node));
                let replica = here.min_by_key(|replica| replica.stopping)?;
                (!replicas.iter().any(is_elsewhere)).then_some((
                    slot,
                    replica.grant.node,
                    Some(replica),
                ))
            });
            // A replica whose start is proposed but not yet committed already has a node.
            let lacks_room = || {
                self.memory(&service.name)
                    .is_none_or(|memory| memory.pending > 0 || !memory.in_flight)
            };
            let emptied = service.former.iter().filter(|former| {
                closed.contains(&former.node)
                    && !service.slots.contains_key(&former.slot)
                    && lacks_room()
            });
            let slots = filled.chain(emptied.map(|former| (former.slot, former.node, None)));
            let (wanted, mut surplus): (Vec<_>, Vec<_>) =
                slots.partition(|(slot, ..)| *slot < service.wanted);
            surplus.retain(|(.., replica)| replica.is_some_and(|replica| !replica.stopping));
            for (slots, is_surplus) in [(wanted, false), (surplus, true)] {
                if !slots.is_empty() {
                    let spec = state.implied_volumes(service, None).add_to(spec);
                    displaced.push(Displaced { service, spec, slots, is_surplus });
                }
            }
        }
        displaced
    }

    /// Place the slots in `trial`, a copy of the fleet; return how many of them get a node.
    fn place_displaced(&self, group: &Displaced<'_>, trial: &mut Fleet, now: MonoMs) -> usize {
        let Displaced { service, spec, slots, is_surplus } = group;
        if *is_surplus || spec.is_pinned() {
            return 0;
        }
        // The displaced replicas count towards the limits of their zones only until they have left.
        for replica in slots.iter().filter_map(|(.., replica)| *replica) {
            if let Ok(replica_spec) = service.spec(replica.version) {
                trial.release(service.id, &replica_spec.place, &replica.grant);
            }
        }
        let avoid = self.memory(&service.name).map(|memory| memory.failures.avoided(now));
        trial
            .place(service.id, &spec.demand(), slots.len() as u32, &avoid.unwrap_or_default())
            .len()
    }

    /// Whether the drain stops a replica that has no other place.
    fn drain_stops(
        &self,
        group: &Displaced<'_>,
        replica: &ReplicaRecord,
        query: &DrainQuery,
    ) -> bool {
        let view = &self.fleet().view;
        if replica.stopping || query.force || view.forced.contains(&replica.grant.node) {
            return true;
        }
        let stage = view.replicas.get(&replica.fence).map(|observed| observed.stage);
        let keeps_exiting = matches!(stage, Some(Stage::Failed | Stage::Unhealthy { .. }))
            && view.exits.get(&replica.fence).is_some_and(Exits::is_loop);
        StrandedReason::for_spec(&group.spec) != StrandedReason::Volume
            && !query.keep_serving
            && (keeps_exiting || group.stops_without_replacement())
    }
}
