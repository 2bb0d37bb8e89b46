//! The causes of stops in events. Their wording is part of the control state, so a change of
//! wording needs a feature level.

use std::collections::BTreeMap;

use crate::events::record::EventKind;
use crate::names::qualified::local_name;
use crate::record::NodeId;
use crate::service::{ServiceRecord, ServiceStep, StopCause};
use crate::state::control_state::State;
use crate::state::legacy_rules::LegacyRule;

/// Maximum number of replicas that an event lists per cause. An event's detail is limited to 256
/// bytes.
const NAMED_MAX: usize = 3;

/// The stops of one service in one entry, by cause: their number, and the fences of the first ones.
#[derive(Default)]
pub(super) struct Stops(BTreeMap<StopCause, (usize, Vec<u64>)>);

impl Stops {
    /// Return the stops of a step.
    pub(super) fn from_step(step: &ServiceStep) -> Self {
        let mut stops = Self::default();
        step.caused().for_each(|(fence, cause)| stops.add(fence, cause));
        stops
    }

    /// Return the stops that appear in another node's copy of a service, but not in the local
    /// record.
    pub(super) fn between(local: &ServiceRecord, copy: &ServiceRecord) -> Self {
        let stopping =
            copy.replicas().map(|(slot, replica)| (slot, replica.fence, replica.stop_cause));
        let ended = copy.former.iter().map(|former| (former.slot, former.fence, former.stop_cause));
        let mut stops = Self::default();
        for (slot, fence, cause) in stopping.chain(ended) {
            if let Some(cause) = cause
                && let Some(slot) = local.slots.get(&slot)
                && slot.replicas.iter().any(|replica| replica.fence == fence && !replica.stopping)
            {
                stops.add(fence, cause);
            }
        }
        stops
    }

    fn add(&mut self, fence: u64, cause: StopCause) {
        let (count, named) = self.0.entry(cause).or_default();
        *count += 1;
        named.extend((*count <= NAMED_MAX).then_some(fence));
    }
}

impl State {
    /// Record a change of replicas in the event log. The text has the summary, and lists the
    /// stopped replicas of `before` by cause.
    ///
    /// A job gets an event only for stops that the events of its runs do not explain.
    pub(super) fn record_replica_changes(
        &mut self,
        before: &ServiceRecord,
        summary: String,
        Stops(mut stops): Stops,
    ) {
        use StopCause::{Cancelled, Failed, Idle, Preempted, Removed};
        if before.job.is_some() {
            stops.retain(|cause, _| {
                !matches!(cause, Cancelled | Failed | Idle | Preempted | Removed)
            });
            if stops.is_empty() {
                return;
            }
        }
        let mut parts = vec![summary];
        for (cause, (count, fences)) in stops {
            let named = before.replicas_among(&fences).map(|(slot, replica)| {
                let node = self.name_or_id(replica.grant.node);
                match replica.lane.as_deref().map(|lane| (lane.run, lane.tasks.first())) {
                    Some((run, Some(tasks))) => {
                        format!("task {} of run {run} on {node}", tasks.first)
                    }
                    Some((run, None)) => format!("run {run} on {node}"),
                    None => format!("{}.{slot} on {node}", local_name(&before.name)),
                }
            });
            let more = (count > NAMED_MAX).then(|| format!("and {} more", count - NAMED_MAX));
            let named: Vec<String> = named.chain(more).collect();
            parts.push(format!("{}: {}", cause.name(), named.join(", ")));
        }
        self.record_service_event(EventKind::ReplicasChanged, &before.name, &parts.join("; "));
    }

    /// Whether a node in mode `static` is too old to read the stop causes in this record, and so
    /// would reject its copy.
    pub(super) fn must_forget_causes(&self, service: &ServiceRecord) -> bool {
        !self.lineages().is_empty()
            && self.follows(LegacyRule::NoStopCauses)
            && service.has_causes()
    }

    fn name_or_id(&self, id: NodeId) -> String {
        let node = self.node(id).filter(|node| !node.name.is_empty());
        node.map_or_else(|| id.to_string(), |node| node.name.clone())
    }
}
