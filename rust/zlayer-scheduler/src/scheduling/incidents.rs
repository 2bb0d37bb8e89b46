//! Tracks which worker incidents are in the event log, and which are still missing. A new leader
//! learns of stalls from the event log.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use zlayer_core::command::Command;
use zlayer_core::events::incident::{DeferredDeletion, GuardDeath, Incident, Stall};
use zlayer_core::events::record::{EventKind, EventRecord};
use zlayer_core::record::NodeId;
use zlayer_core::state::State;
use zlayer_core::time::MonoMs;

/// Minimum time between two rounds of commands, in milliseconds.
const ROUND_MS: u64 = 1_000;

/// Maximum number of commands per round. Applying each command costs a pass over all events of the
/// same class.
const COMMANDS_MAX: usize = 32;

/// Minimum time between two events of one kind about one node, milliseconds. A guard that keeps
/// dying must not displace all other events.
const EVENT_INTERVAL_MS_MIN: u64 = 10_000;

/// The incidents that are recorded, and those that workers have reported.
#[derive(Debug, Clone, Default)]
pub(super) struct Incidents {
    /// The nodes that are stalled according to the event log.
    pub(super) recorded_stalls: BTreeMap<NodeId, Stall>,
    /// Detail of each node's latest event `guard_died`.
    recorded_deaths: BTreeMap<NodeId, String>,
    /// The guard crash in each worker's latest report.
    reported_deaths: BTreeMap<NodeId, GuardDeath>,
    /// The deferred deletions in each worker's latest report, and whether each has been seen in the
    /// event log.
    reported_deletions: BTreeMap<NodeId, BTreeMap<DeferredDeletion, bool>>,
    /// The events that were proposed recently, and when.
    proposed: Vec<(NodeId, EventKind, MonoMs)>,
    next_round: MonoMs,
}

impl Incidents {
    /// Update the recorded incidents from an event.
    pub(super) fn follow(&mut self, EventRecord { kind, node_id, detail, .. }: &EventRecord) {
        match kind {
            EventKind::Stalled => {
                let is_guard = *detail == Incident::Stalled(Stall::Guard).detail();
                let stall = if is_guard { Stall::Guard } else { Stall::Daemon };
                self.recorded_stalls.insert(*node_id, stall);
            }
            EventKind::StallEnded => _ = self.recorded_stalls.remove(node_id),
            EventKind::GuardDied => _ = self.recorded_deaths.insert(*node_id, detail.clone()),
            _ => {}
        }
    }

    /// Store the guard crash in a worker's report, and return whether it is new.
    pub(super) fn record_guard_death(&mut self, node: NodeId, death: Option<GuardDeath>) -> bool {
        let Some(death) = death else {
            self.reported_deaths.remove(&node);
            return false;
        };
        self.reported_deaths.insert(node, death) != Some(death)
    }

    /// Store the deferred deletions in a worker's report.
    pub(super) fn take_deletions(&mut self, node: NodeId, deletions: &[DeferredDeletion]) {
        let known = self.reported_deletions.remove(&node).unwrap_or_default();
        if !deletions.is_empty() {
            let with_mark = |deletion: &DeferredDeletion| {
                (deletion.clone(), known.get(deletion).copied().unwrap_or(false))
            };
            self.reported_deletions.insert(node, deletions.iter().map(with_mark).collect());
        }
    }

    /// Return the reported deletions that the event log lacks.
    fn unrecorded_deletions(&mut self, state: &State) -> Vec<(NodeId, Incident)> {
        self.reported_deletions.retain(|node, _| state.node(*node).is_some());
        let events: LazyCell<BTreeSet<_>, _> = LazyCell::new(|| {
            state.incidents().map(|event| (event.node_id, event.detail.as_str())).collect()
        });
        let mut unrecorded = Vec::new();
        for (node, deletions) in &mut self.reported_deletions {
            for (deletion, is_recorded) in
                deletions.iter_mut().filter(|(_, was_recorded)| !**was_recorded)
            {
                let incident = Incident::DeletionDeferred(deletion.clone());
                *is_recorded = events.contains(&(*node, incident.detail().as_str()));
                if !*is_recorded {
                    unrecorded.push((*node, incident));
                }
            }
        }
        unrecorded
    }

    /// Return commands for events that are missing. A lost command is returned again later.
    pub(super) fn take_due(
        &mut self,
        state: &State,
        stalled: &BTreeMap<NodeId, Stall>,
        now: MonoMs,
    ) -> Vec<Command> {
        if now < self.next_round {
            return Vec::new();
        }
        self.next_round = now.plus(ROUND_MS);
        self.proposed.retain(|(.., at)| now.since(*at) < EVENT_INTERVAL_MS_MIN);
        self.recorded_stalls.retain(|node, _| state.node(*node).is_some());
        self.recorded_deaths.retain(|node, _| state.node(*node).is_some());
        self.reported_deaths.retain(|node, _| state.node(*node).is_some());
        let deletions = self.unrecorded_deletions(state);
        let begun = (stalled.iter())
            .filter(|(node, stall)| self.recorded_stalls.get(node) != Some(stall))
            .map(|(node, stall)| (*node, Incident::Stalled(*stall)));
        let ended = (self.recorded_stalls.keys())
            .filter(|node| !stalled.contains_key(node))
            .map(|node| (*node, Incident::StallEnded));
        let deaths = (self.reported_deaths.iter())
            .map(|(node, death)| (*node, Incident::GuardDied(*death)))
            .filter(|(node, death)| self.recorded_deaths.get(node) != Some(&death.detail()));
        let is_due = |(node, incident): &(NodeId, Incident)| {
            !self.proposed.iter().any(|(other, kind, _)| other == node && *kind == incident.kind())
        };
        let due: Vec<_> = begun
            .chain(ended)
            .chain(deaths)
            .chain(deletions)
            .filter(is_due)
            .take(COMMANDS_MAX)
            .collect();
        self.proposed.extend(due.iter().map(|(node, incident)| (*node, incident.kind(), now)));
        due.into_iter()
            .map(|(node_id, incident)| Command::NoteIncident { node_id, incident })
            .collect()
    }
}
