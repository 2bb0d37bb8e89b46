//! Rules of nodes: liveness changes, draining, removal, and their events.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::access::scope::Scope;
use crate::command::{DeclaredNode, Outcome, Refusal, Transition};
use crate::desired::ItemKey;
use crate::events::record::EventKind;
use crate::record::{
    Binding, DrainRecord, FIRST_WORKER_ID, Labels, Liveness, NodeId, NodeRecord, Profile, Reason,
};
use crate::state::control_state::{Applied, State};
use crate::state::legacy_rules::LegacyRule;
use crate::state::rules;

/// Maximum number of liveness changes in one command, which take about 10 ms to apply.
pub const TRANSITIONS_MAX: usize = 10_000;

/// Maximum length in bytes of the reason's detail in a node's record. The engine's texts have
/// about 60.
const REASON_DETAIL_MAX: usize = 128;

/// Feature level from which the end of a drain and a cordon change [`NodeRecord::since_ms`].
const OPERATOR_SINCE_LEVEL: u32 = 10;

impl State {
    pub(in crate::state) fn transition(&mut self, items: &[Transition]) -> Applied {
        if items.len() > TRANSITIONS_MAX {
            let reason = format!("at most {TRANSITIONS_MAX}, got {}", items.len());
            return Err(rules::invalid("items", reason));
        }
        let epochs = items.iter().map(|item| self.transition_one(item)).collect();
        Ok(Outcome::Transitioned { epochs })
    }

    /// Apply one liveness change. Returns the new epoch, or `None` if the change was decided at a
    /// different epoch.
    fn transition_one(&mut self, item: &Transition) -> Option<u64> {
        // Do not record `fence_at_start` in mode `static`, where another node assigns the fences,
        // so that the local `last_fence` may be behind.
        let records_start = !self.follows(LegacyRule::NoFenceAtStart) && self.lineages().is_empty();
        let records_detail = !self.follows(LegacyRule::NoLivenessDetail);
        let node = self.nodes.get_mut(&item.node_id).filter(|node| node.epoch == item.epoch)?;
        let node = Arc::make_mut(node);
        let kind = liveness_event_kind(node, item);
        if node.liveness != item.to {
            node.since_ms = self.now;
        }
        node.liveness = item.to;
        node.reason = item.reason;
        node.closed_by_peer = item.closed_by_peer;
        if records_detail {
            rules::cut(&item.detail, REASON_DETAIL_MAX).clone_into(&mut node.detail);
        }
        node.epoch += 1;
        if item.incarnation != 0 && item.incarnation != node.incarnation {
            node.fence_at_start = records_start.then_some(self.last_fence);
            node.incarnation = item.incarnation;
        }
        if item.ttl_ms != 0 {
            node.ttl_ms = item.ttl_ms;
        }
        let epoch = node.epoch;
        self.digest.fold(&*node);
        if matches!(item.to, Liveness::Unreachable | Liveness::Left) {
            self.delete_bound(&Binding::Node(item.node_id));
        }
        if let Some(kind) = kind {
            self.record_liveness_event(kind, item);
        }
        Some(epoch)
    }

    /// Start a drain, or change its options. Repeating the request without a reason changes
    /// nothing.
    ///
    /// A forced drain stays forced. `keep_serving` follows the latest request, so a plain drain
    /// always ends.
    pub(in crate::state) fn drain(
        &mut self,
        node_id: NodeId,
        force: bool,
        keep_serving: bool,
        reason: &str,
        by: &str,
    ) -> Applied {
        rules::check_reason(reason)?;
        if keep_serving && self.follows(LegacyRule::NoKeepServing) {
            let message = "needs version 0.4.0 on all servers: upgrade them, or drain without it";
            return Err(rules::invalid("keep_serving", message));
        }
        let Some(node) = self.nodes.get_mut(&node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        let existing = node.drain.as_ref();
        let is_forced = existing.is_some_and(|drain| drain.force);
        let has_same_reason =
            reason.is_empty() || existing.is_some_and(|drain| drain.reason == reason);
        if keep_serving && (force || is_forced) {
            let message =
                "not possible in a forced drain: undrain the node, and drain it without force";
            return Err(rules::invalid("keep_serving", message));
        }
        let is_same = keep_serving == existing.is_some_and(|drain| drain.keep_serving);
        if node.draining && has_same_reason && is_same && (is_forced || !force) {
            return Ok(Outcome::Done);
        }
        let reason = match existing {
            Some(existing) if reason.is_empty() => existing.reason.clone(),
            _ => reason.to_owned(),
        };
        let force = force || is_forced;
        self.set_drain(
            node_id,
            DrainRecord { by: by.to_owned(), reason, since_ms: self.now, force, keep_serving },
        );
        Ok(Outcome::Done)
    }

    /// Set a node's drain record to exactly `drain`.
    pub(in crate::state) fn set_drain(&mut self, node_id: NodeId, drain: DrainRecord) {
        let Some(node) = self.nodes.get_mut(&node_id) else { return };
        if node.drain.as_ref() == Some(&drain) {
            return;
        }
        let was_forced = node.drain.as_ref().is_some_and(|existing| existing.force);
        let drain_kind = if drain.force && !was_forced {
            "at once"
        } else if drain.keep_serving {
            "keep serving"
        } else {
            ""
        };
        let detail = [drain_kind, &drain.reason].into_iter().filter(|text| !text.is_empty());
        let detail = detail.collect::<Vec<_>>().join(": ");
        self.digest.fold(&(node_id, true));
        let node = Arc::make_mut(node);
        node.draining = true;
        if !LegacyRule::NoDrainRecord.applies_at(self.feature_level) {
            self.digest.fold(&drain);
            node.drain = Some(drain);
        }
        self.record_event(EventKind::DrainStarted, Some(node_id), None, &detail);
    }

    /// Record that an operator has changed the state in which a node is shown. A node that is not
    /// `Ready`, or is being drained, is shown in that state whatever else is true of it.
    fn restart_state_time(&mut self, node_id: NodeId) {
        if self.feature_level >= OPERATOR_SINCE_LEVEL
            && let Some(node) = self.nodes.get_mut(&node_id)
            && node.liveness == Liveness::Ready
            && !node.draining
        {
            Arc::make_mut(node).since_ms = self.now;
        }
    }

    pub(in crate::state) fn undrain(&mut self, node_id: NodeId) -> Applied {
        let Some(node) = self.nodes.get_mut(&node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        if node.draining {
            let node = Arc::make_mut(node);
            node.draining = false;
            node.drain = None;
            self.digest.fold(&(node_id, false));
            self.restart_state_time(node_id);
            self.record_event(EventKind::DrainStopped, Some(node_id), None, "");
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn set_cordoned(&mut self, node_id: NodeId, cordoned: bool) -> Applied {
        let Some(node) = self.nodes.get_mut(&node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        if node.cordoned != cordoned {
            Arc::make_mut(node).cordoned = cordoned;
            self.digest.fold(&(node_id, "cordoned", cordoned));
            self.restart_state_time(node_id);
            let kind = if cordoned { EventKind::Cordoned } else { EventKind::Uncordoned };
            self.record_event(kind, Some(node_id), None, "");
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn set_labels(
        &mut self,
        node_id: NodeId,
        set: &Labels,
        unset: &[String],
    ) -> Applied {
        let Some(node) = self.nodes.get_mut(&node_id) else {
            return Err(Refusal::NodeNotFound { node_id });
        };
        let mut labels = node.labels.clone();
        labels.retain(|key, _| !unset.contains(key));
        labels.extend(set.clone());
        rules::check_labels(&labels)?;
        if labels != node.labels {
            self.digest.fold(&(node_id, &labels));
            Arc::make_mut(node).labels = labels;
            let set = set.iter().map(|(key, value)| format!("{key}={value}"));
            let unset = unset.iter().map(|key| format!("{key}-"));
            let detail = set.chain(unset).collect::<Vec<_>>().join(", ");
            self.record_event(EventKind::LabelsChanged, Some(node_id), None, &detail);
        }
        Ok(Outcome::Done)
    }

    pub(in crate::state) fn note_software(
        &mut self,
        node_id: NodeId,
        version: &str,
        commit: &str,
    ) -> Applied {
        let node = self.nodes.get_mut(&node_id).ok_or(Refusal::NodeNotFound { node_id })?;
        let version = version.to_owned();
        let commit = commit.to_owned();
        let profile = Profile { version, commit, ..node.profile.clone() };
        rules::check_profile(&profile)?;
        self.digest.fold(&(node_id, &profile));
        Arc::make_mut(node).profile = profile;
        Ok(Outcome::Done)
    }

    /// Remove a node or a client permanently.
    pub(in crate::state) fn remove_node(&mut self, node_id: NodeId, force: bool) -> Applied {
        if self.clients.contains_key(&node_id) {
            return Ok(self.remove_client(node_id));
        }
        if !self.nodes.contains_key(&node_id) {
            return Err(Refusal::NodeNotFound { node_id });
        }
        if !force && self.guards_volumes_on(node_id) {
            self.check_no_volumes_on(node_id, "--force")?;
        }
        if let Some(service) = self.singleton_on(node_id).filter(|_| !force) {
            let service = Scope::All.show(service);
            let reason = format!(
                "{node_id} runs {service}, a singleton: drain the node first, or remove it with \
                 --force, which starts {service} elsewhere while it may still run there"
            );
            return Err(rules::invalid("node_id", reason));
        }
        self.record_event(EventKind::Removed, Some(node_id), Some(Reason::Removed), "");
        if node_id < FIRST_WORKER_ID {
            self.peers_removed.insert(node_id);
        }
        self.forget_replicas_of(node_id);
        self.forget_disk(node_id);
        self.delete_bound(&Binding::Node(node_id));
        if let Some(node) = self.nodes.remove(&node_id) {
            self.release_keys(&node);
        }
        Ok(Outcome::Done)
    }

    /// Add the node of a server that also runs replicas, or rename that node.
    pub(in crate::state) fn join_peer(
        &mut self,
        id: NodeId,
        name: &str,
        labels: &Labels,
    ) -> Applied {
        rules::check_server_id(id)?;
        rules::check_name(name)?;
        rules::check_labels(labels)?;
        if self.peers_removed.contains(&id) {
            return Err(Refusal::NodeNotFound { node_id: id });
        }
        let Some(node) = self.nodes.get_mut(&id) else {
            self.add_server_node(id, name.to_owned(), labels.clone());
            return Ok(Outcome::Done);
        };
        if node.name != name {
            let node = Arc::make_mut(node);
            name.clone_into(&mut node.name);
            self.digest.fold(&*node);
        }
        Ok(Outcome::Done)
    }

    /// Add and remove nodes to match a configuration's list.
    pub(in crate::state) fn declare_nodes(&mut self, nodes: &[DeclaredNode]) -> Applied {
        let mut declared = BTreeMap::new();
        for DeclaredNode { id, labels } in nodes {
            rules::check_server_id(*id)?;
            rules::check_labels(labels)?;
            if declared.insert(*id, labels).is_some() {
                return Err(rules::invalid("id", format!("{id} is there twice")));
            }
        }
        let undeclared = self.nodes.keys().copied().filter(|id| !declared.contains_key(id));
        for id in undeclared.collect::<Vec<_>>() {
            self.record_event(EventKind::Removed, Some(id), Some(Reason::Removed), "");
            self.forget_replicas_of(id);
            self.delete_bound(&Binding::Node(id));
            self.forget_disk(id);
            self.nodes.remove(&id);
            self.lineages.remove(&ItemKey::Node(id));
        }
        for (id, labels) in &declared {
            match self.nodes.get_mut(id) {
                None => {
                    self.add_server_node(*id, format!("node-{id}"), Labels::clone(labels));
                }
                Some(node) if node.labels != **labels => {
                    Arc::make_mut(node).labels.clone_from(labels);
                    self.record_event(EventKind::LabelsChanged, Some(*id), None, "");
                }
                Some(_) => {}
            }
        }
        self.digest.fold(&declared);
        Ok(Outcome::Done)
    }

    fn add_server_node(&mut self, id: NodeId, name: String, labels: Labels) {
        let node = NodeRecord {
            id,
            name,
            liveness: Liveness::Suspect,
            reason: Reason::Enrolled,
            detail: String::new(),
            closed_by_peer: false,
            since_ms: self.now,
            enrolled_ms: self.now,
            draining: false,
            drain: None,
            cordoned: false,
            labels,
            profile: Profile::default(),
            token_jti: String::new(),
            certificates: Vec::new(),
            epoch: 0,
            incarnation: 0,
            ttl_ms: 0,
            copied_ms: None,
            inventory: None,
            grants: Vec::new(),
            machine: None,
            other_machine: None,
            fence_at_start: None,
            readmitted: false,
        };
        self.digest.fold(&node);
        self.nodes.insert(id, Arc::new(node));
        self.record_event(EventKind::Enrolled, Some(id), Some(Reason::Enrolled), "");
    }

    /// Return the lowest id of `own_id` and the nodes that are alive: the leader of a cluster in
    /// mode `static`. Nodes that see the same nodes alive choose the same leader.
    pub fn lowest_alive(&self, own_id: NodeId) -> NodeId {
        self.nodes().find(|node| is_alive(node, own_id)).map_or(own_id, |node| node.id)
    }

    /// Return the number of nodes that are alive; `own_id` always is.
    pub fn alive(&self, own_id: NodeId) -> usize {
        self.nodes().filter(|node| is_alive(node, own_id)).count().max(1)
    }

    pub(in crate::state) fn hold_expiry(&mut self, due: u64, leases: u64) -> Outcome {
        let detail = format!("{due} of {leases} leases came due at once");
        self.record_event(EventKind::ExpiryHeld, None, None, &detail);
        Outcome::Done
    }
}

/// Whether a node is alive from the point of view of the node `own_id`.
fn is_alive(node: &NodeRecord, own_id: NodeId) -> bool {
    node.id == own_id || matches!(node.liveness, Liveness::Ready | Liveness::Suspect)
}

/// Return the kind of event that a liveness change causes, if any.
fn liveness_event_kind(before: &NodeRecord, item: &Transition) -> Option<EventKind> {
    let is_new = item.incarnation != 0 && item.incarnation != before.incarnation;
    match item.to {
        Liveness::Ready => {
            let was_away = before.liveness == Liveness::Left || before.reason == Reason::Enrolled;
            if is_new || was_away {
                Some(EventKind::Joined)
            } else {
                (before.liveness != Liveness::Ready).then_some(EventKind::Recovered)
            }
        }
        // Enrolling has an event of its own.
        Liveness::Suspect if item.reason == Reason::Enrolled => None,
        // The node came back and left again, too fast for its return to be recorded.
        Liveness::Left if item.folded > 0 => Some(EventKind::Left),
        same if same == before.liveness => None,
        Liveness::Suspect => Some(EventKind::Suspect),
        Liveness::Unreachable => Some(EventKind::Unreachable),
        Liveness::Left => Some(EventKind::Left),
    }
}
